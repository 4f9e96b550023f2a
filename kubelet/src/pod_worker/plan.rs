//! What a pod needs next, from what the runtime has: a pure function (upstream: computePodActions and
//! computeInitContainerActions in pkg/kubelet/kuberuntime).
use crate::cri::{ContainerView, PodView, RunState};
use crate::pod::{
    PodExt, RestartPolicy, container_hash, container_policy, ephemeral_as_container, is_sidecar, restarts_after,
};
use crate::probes::results::Health;
use crate::status::EXIT_CODE_UNKNOWN;
use k8s_openapi::api::core::v1::{Container, Pod};

/// Which of the pod's lists a container is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Init,
    Main,
    Ephemeral,
}

impl Section {
    /// The value of `container_type` in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Section::Init => "init_container",
            Section::Main => "container",
            Section::Ephemeral => "ephemeral_container",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Start {
    pub section: Section,
    pub container: Container,
    /// The dead predecessor, whose crash loop may hold the start back.
    pub after: Option<ContainerView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillReason {
    Liveness,
    Startup,
    Changed,
    /// The sandbox it belongs to is dead or replaced.
    SandboxGone,
    /// The main containers have ended.
    PodDone,
    /// The runtime does not know what became of it.
    Unknown,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Kill {
    pub id: String,
    pub name: String,
    pub reason: KillReason,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Make a sandbox with this attempt number.
    pub sandbox: Option<u32>,
    pub kills: Vec<Kill>,
    pub starts: Vec<Start>,
    /// Nothing of this pod will ever be started again.
    pub done: bool,
}

/// What the worker knows of containers beside the runtime, by their ids.
pub trait Knowledge {
    fn health(&self, id: &str) -> Health;
    /// It was ended to be started again, whatever the restart policy says of its exit code.
    fn to_restart(&self, id: &str) -> bool;
    /// The exit code of a container that the runtime no longer has, by its name. `None` if it has never run.
    fn lost_exit_code(&self, name: &str) -> Option<i32>;
    /// Returns how often all containers have been restarted. Init containers run again in each round.
    fn round(&self) -> u32 {
        0
    }
}

pub fn plan(pod: &Pod, view: &PodView, known: &dyn Knowledge) -> Plan {
    Planner { pod, view, known }.plan()
}

struct Planner<'a> {
    pod: &'a Pod,
    view: &'a PodView,
    known: &'a dyn Knowledge,
}

impl Planner<'_> {
    fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let Some(sandbox) = self.usable_sandbox() else {
            if self.finished() {
                plan.done = true;
            } else {
                plan.sandbox = Some(self.view.sandboxes.first().map_or(0, |s| s.attempt.saturating_add(1)));
            }
            plan.kills = self.kill_all(KillReason::SandboxGone, |_| true);
            return plan;
        };
        // Leftovers of an earlier sandbox.
        plan.kills = self.kill_all(KillReason::SandboxGone, |c| c.sandbox_id != sandbox);
        let initialized = match self.init(sandbox, &mut plan) {
            Init::Failed => {
                plan.done = true;
                plan.starts.clear();
                plan.kills = self.kill_all(KillReason::PodDone, |_| true);
                return plan;
            }
            Init::Done => true,
            Init::Pending => false,
        };
        self.ephemeral(&mut plan);
        if initialized {
            self.main(&mut plan);
        }
        if self.all_ended() {
            plan.done = true;
            plan.starts.clear();
            // Sidecars and debuggers end with the pod.
            plan.kills = self.kill_all(KillReason::PodDone, |_| true);
        }
        plan
    }

    /// The newest sandbox, when it can carry containers.
    fn usable_sandbox(&self) -> Option<&str> {
        let s = self.view.ready_sandbox()?;
        let second = self.view.sandboxes.iter().filter(|s| s.ready).count() > 1;
        let network_fits = s.host_network == self.pod.host_network();
        let has_address = s.host_network || !s.ips.is_empty();
        (!second && network_fits && has_address).then_some(s.id.as_str())
    }

    /// Without a sandbox: whether the pod has run to its end.
    fn finished(&self) -> bool {
        let mut init = self.pod.init_containers().iter().filter(|c| !is_sidecar(c));
        let is_failed = |c: &Container| self.final_exit_code(c, true).is_some_and(|code| code != 0);
        // A new sandbox would run its init containers a second time.
        let never_restarts = |c| container_policy(self.pod, c, false) == RestartPolicy::Never;
        let runs_once = self.pod.restart_policy() == RestartPolicy::Never
            && self.pod.spec().containers.iter().all(never_restarts)
            && !self.view.containers.is_empty();
        init.any(is_failed) || self.all_ended() || runs_once
    }

    /// Whether no main container runs or will run again.
    fn all_ended(&self) -> bool {
        self.pod
            .spec()
            .containers
            .iter()
            .all(|c| self.final_exit_code(c, false).is_some())
    }

    /// The exit code of a container that has ended and is not started again, also if the runtime has lost it.
    fn final_exit_code(&self, c: &Container, init: bool) -> Option<i32> {
        let code = match self.view.latest(&c.name) {
            Some(v) => (v.exited() && !self.known.to_restart(&v.id)).then_some(v.exit_code),
            None => self.known.lost_exit_code(&c.name),
        };
        code.filter(|code| !restarts_after(self.pod, c, init, *code))
    }

    fn kill_all(&self, reason: KillReason, which: impl Fn(&ContainerView) -> bool) -> Vec<Kill> {
        let running = |c: &&ContainerView| matches!(c.state, RunState::Running | RunState::Unknown);
        let found = self.view.containers.iter().filter(running).filter(|c| which(c));
        found.map(|c| kill(c, reason)).collect()
    }

    /// Init containers one by one; sidecars as soon as the ones before them are done.
    fn init(&self, sandbox: &str, plan: &mut Plan) -> Init {
        let main = &self.pod.spec().containers;
        let of_sandbox = |name: &str| {
            self.view
                .latest(name)
                .filter(|v| v.sandbox_id == sandbox && v.round >= self.known.round())
        };
        let all = self.pod.init_containers().iter().chain(main).enumerate();
        // What comes before a container of this sandbox has run, even if someone has removed it since.
        let reached = all
            .filter(|(_, c)| of_sandbox(&c.name).is_some())
            .last()
            .map_or(0, |(at, _)| at);
        for (at, c) in self.pod.init_containers().iter().enumerate() {
            let passed = at < reached;
            let found = of_sandbox(&c.name);
            if is_sidecar(c) {
                match self.sidecar(c, found, plan) {
                    true => {}
                    false if passed => {}
                    false => return Init::Pending,
                }
                continue;
            }
            if passed {
                continue;
            }
            match found {
                Some(v) if v.exited() && self.init_exit_code(v) == 0 => {}
                Some(v) if v.exited() => {
                    if !restarts_after(self.pod, c, true, self.init_exit_code(v)) {
                        return Init::Failed;
                    }
                    plan.starts.push(start(Section::Init, c, Some(v)));
                    return Init::Pending;
                }
                Some(v) if v.running() => return Init::Pending,
                Some(v) => {
                    if v.state == RunState::Unknown {
                        plan.kills.push(kill(v, KillReason::Unknown));
                    }
                    plan.starts.push(start(Section::Init, c, None));
                    return Init::Pending;
                }
                None if self.final_exit_code(c, true).is_some_and(|code| code != 0) => return Init::Failed,
                None => {
                    plan.starts.push(start(Section::Init, c, self.view.latest(&c.name)));
                    return Init::Pending;
                }
            }
        }
        Init::Done
    }

    /// An init container that was cut short has not done its work, even if it exits with 0. A shell does that when the
    /// kernel kills only its child.
    fn init_exit_code(&self, v: &ContainerView) -> i32 {
        let was_cut_short = v.reason == "OOMKilled" || self.known.to_restart(&v.id);
        match v.exit_code {
            0 if was_cut_short => EXIT_CODE_UNKNOWN,
            code => code,
        }
    }

    /// Returns whether what comes after it may start.
    fn sidecar(&self, c: &Container, found: Option<&ContainerView>, plan: &mut Plan) -> bool {
        match found {
            Some(v) if v.running() => {
                if let Some(reason) = self.sick(c, v) {
                    plan.kills.push(kill(v, reason));
                    return false;
                }
                self.known.health(&v.id).has_started(c)
            }
            other => {
                if let Some(v) = other.filter(|v| v.state == RunState::Unknown) {
                    plan.kills.push(kill(v, KillReason::Unknown));
                }
                plan.starts
                    .push(start(Section::Init, c, other.or_else(|| self.view.latest(&c.name))));
                false
            }
        }
    }

    fn sick(&self, c: &Container, v: &ContainerView) -> Option<KillReason> {
        if !v.hash.is_empty() && v.hash != container_hash(c) {
            return Some(KillReason::Changed);
        }
        let health = self.known.health(&v.id);
        if health.live == Some(false) {
            return Some(KillReason::Liveness);
        }
        (health.started == Some(false)).then_some(KillReason::Startup)
    }

    fn main(&self, plan: &mut Plan) {
        for c in &self.pod.spec().containers {
            match self.view.latest(&c.name) {
                _ if self.final_exit_code(c, false).is_some() => {}
                None => plan.starts.push(start(Section::Main, c, None)),
                Some(v) if v.running() => {
                    if let Some(reason) = self.sick(c, v) {
                        plan.kills.push(kill(v, reason));
                    }
                }
                Some(v) if v.exited() => plan.starts.push(start(Section::Main, c, Some(v))),
                Some(v) => {
                    if v.state == RunState::Unknown {
                        plan.kills.push(kill(v, KillReason::Unknown));
                    }
                    plan.starts.push(start(Section::Main, c, None));
                }
            }
        }
    }

    /// Debuggers start once and are never restarted.
    fn ephemeral(&self, plan: &mut Plan) {
        for e in self.pod.ephemeral_containers() {
            let has_run = match self.view.latest(&e.name) {
                Some(v) => v.state != RunState::Created,
                None => self.known.lost_exit_code(&e.name).is_some(),
            };
            if !has_run {
                plan.starts
                    .push(start(Section::Ephemeral, &ephemeral_as_container(e), None));
            }
        }
    }
}

enum Init {
    Done,
    Pending,
    Failed,
}

fn start(section: Section, c: &Container, after: Option<&ContainerView>) -> Start {
    Start {
        section,
        container: c.clone(),
        after: after.cloned(),
    }
}

fn kill(c: &ContainerView, reason: KillReason) -> Kill {
    Kill {
        id: c.id.clone(),
        name: c.name.clone(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cri::SandboxView;
    use serde_json::json;

    fn pod(policy: &str) -> Pod {
        let spec = json!({"restartPolicy": policy,
            "initContainers":[{"name":"i"},{"name":"s","restartPolicy":"Always","startupProbe":{}}],
            "containers":[{"name":"a"},{"name":"b"}]});
        Pod::clone(&crate::fixture::typed_pod("p", spec))
    }
    fn sandbox(ready: bool) -> SandboxView {
        SandboxView {
            id: "sb".into(),
            ready,
            attempt: 0,
            created_at: 1,
            host_network: false,
            handler: String::new(),
            ips: vec!["10.0.0.1".into()],
            pod_name: "p".into(),
            pod_namespace: "n".into(),
            pod_uid: "u".into(),
        }
    }
    fn c(name: &str, state: RunState, exit_code: i32) -> ContainerView {
        let mut v = ContainerView::new(Default::default(), "sb");
        v.name = name.into();
        v.id = name.into();
        v.state = state;
        v.exit_code = exit_code;
        v
    }
    fn running(name: &str) -> ContainerView {
        c(name, RunState::Running, 0)
    }
    fn exited(name: &str, code: i32) -> ContainerView {
        c(name, RunState::Exited, code)
    }
    /// One health for all, or a dead one for `a`; and what was ended to be started again.
    #[derive(Default)]
    struct Known {
        started: Option<bool>,
        dead: &'static str,
        to_restart: &'static str,
    }
    impl Knowledge for Known {
        fn health(&self, id: &str) -> Health {
            Health {
                started: self.started,
                live: Some(id != self.dead),
                ..Default::default()
            }
        }
        fn to_restart(&self, id: &str) -> bool {
            id == self.to_restart
        }
        fn lost_exit_code(&self, _: &str) -> Option<i32> {
            None
        }
    }
    fn started() -> Known {
        Known {
            started: Some(true),
            ..Default::default()
        }
    }
    fn check(pod: &Pod, containers: Vec<ContainerView>, want: &str) {
        let view = PodView::new(vec![sandbox(true)], containers);
        let p = plan(pod, &view, &started());
        let starts: Vec<_> = p.starts.iter().map(|s| s.container.name.as_str()).collect();
        let kills: Vec<_> = p.kills.iter().map(|k| k.name.as_str()).collect();
        let text = format!("start {} kill {} done {}", starts.join(","), kills.join(","), p.done);
        assert_eq!(text, want);
    }

    #[test]
    fn a_new_pod_wants_a_sandbox() {
        let p = plan(&pod("Always"), &PodView::default(), &started());
        assert_eq!(p.sandbox, Some(0));
        let p = plan(
            &pod("Always"),
            &PodView::new(vec![sandbox(false)], vec![running("a")]),
            &started(),
        );
        assert_eq!((p.sandbox, p.kills.len()), (Some(1), 1));
        let ended = vec![exited("a", 0), exited("b", 1)];
        let p = plan(&pod("Never"), &PodView::new(vec![sandbox(false)], ended), &started());
        assert_eq!((p.sandbox, p.done), (None, true));
    }

    #[test]
    fn init_in_order() {
        let pod = pod("Always");
        check(&pod, vec![], "start i kill  done false");
        check(&pod, vec![running("i")], "start  kill  done false");
        check(&pod, vec![exited("i", 1)], "start i kill  done false");
        check(&pod, vec![exited("i", 0)], "start s kill  done false");
        check(&pod, vec![exited("i", 0), running("s")], "start a,b kill  done false");
        check(
            &pod,
            vec![exited("i", 0), exited("s", 0), running("a"), running("b")],
            "start s kill  done false",
        );
    }

    #[test]
    fn a_sidecar_that_has_not_started_holds_the_rest() {
        let view = PodView::new(vec![sandbox(true)], vec![exited("i", 0), running("s")]);
        assert!(plan(&pod("Always"), &view, &Known::default()).starts.is_empty());
    }

    #[test]
    fn endings() {
        check(&pod("Never"), vec![exited("i", 3)], "start  kill  done true");
        for (policy, a, b, want) in [
            ("Never", 1, running("b"), "start  kill  done false"),
            ("Never", 1, exited("b", 0), "start  kill s done true"),
            ("OnFailure", 1, exited("b", 0), "start a kill  done false"),
            ("Always", 0, running("b"), "start a kill  done false"),
        ] {
            let containers = vec![exited("i", 0), running("s"), exited("a", a), b];
            check(&pod(policy), containers, want);
        }
    }

    #[test]
    fn probes_kill() {
        let view = PodView::new(
            vec![sandbox(true)],
            vec![exited("i", 0), running("s"), running("a"), running("b")],
        );
        let ill = Known { dead: "a", ..started() };
        let p = plan(&pod("Always"), &view, &ill);
        assert_eq!(p.kills.len(), 1);
        assert_eq!(p.kills[0].reason, KillReason::Liveness);
    }

    #[test]
    fn what_was_ended_to_be_started_again_is() {
        let ended = vec![exited("i", 0), running("s"), exited("a", 0), exited("b", 0)];
        let view = PodView::new(vec![sandbox(true)], ended);
        assert!(plan(&pod("OnFailure"), &view, &started()).done);
        let known = Known {
            to_restart: "a",
            ..started()
        };
        let p = plan(&pod("OnFailure"), &view, &known);
        assert!(!p.done);
        assert_eq!(p.starts.len(), 1);
    }

    #[test]
    fn an_init_container_runs_once() {
        check(&pod("Always"), vec![running("s")], "start a,b kill  done false");
        let dead = PodView::new(vec![sandbox(false)], vec![exited("i", 0)]);
        assert!(plan(&pod("Never"), &dead, &started()).done);
    }

    #[test]
    fn an_init_container_that_was_cut_short_has_not_succeeded() {
        for (policy, reason, to_restart, starts, done) in [
            ("Always", "Completed", "", vec!["s"], false),
            ("Always", "OOMKilled", "", vec!["i"], false),
            ("OnFailure", "OOMKilled", "", vec!["i"], false),
            ("Never", "OOMKilled", "", vec![], true),
            ("OnFailure", "Completed", "i", vec!["i"], false),
        ] {
            let mut ended = exited("i", 0);
            ended.reason = reason.into();
            let known = Known {
                to_restart,
                ..started()
            };
            let p = plan(&pod(policy), &PodView::new(vec![sandbox(true)], vec![ended]), &known);
            let planned: Vec<_> = p.starts.iter().map(|s| s.container.name.as_str()).collect();
            assert_eq!((planned, p.done), (starts, done), "{policy} {reason}");
        }
    }

    #[test]
    fn the_pods_own_policy_decides_on_a_second_sandbox() {
        for (of_pod, of_container, next) in [
            ("Always", "Never", Some(1)),
            ("OnFailure", "Never", Some(1)),
            ("Never", "Always", Some(1)),
            ("Never", "Never", None),
        ] {
            let spec = json!({"restartPolicy": of_pod, "initContainers": [{"name": "i"}],
                "containers": [{"name": "a", "restartPolicy": of_container}]});
            let view = PodView::new(vec![sandbox(false)], vec![exited("i", 0)]);
            let p = plan(&crate::fixture::typed_pod("p", spec), &view, &started());
            assert_eq!(p.sandbox, next, "{of_pod} {of_container}");
        }
    }
}
