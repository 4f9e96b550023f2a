//! The cluster under test, the flows that run on it, and the real clients.

pub use crate::commands::{Printed, WAIT, eventually, tool};
use crate::lifecycle;
use crate::suite::{self, Test};
use regex::Regex;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::panic::{catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The lines of the cluster's log that are printed after a failure.
const LOG_LINES: usize = 40;

/// One thing that a user does. A flow depends on no other flow.
pub struct Flow {
    name: &'static str,
    needs: Needs,
    run: fn(&Cluster),
}

/// What the harness prepares for a flow.
enum Needs {
    Nothing,
    RunningCluster,
    OwnNamespace,
}

/// Returns a flow in a new namespace, which is kubectl's default and is deleted afterwards.
pub fn flow(name: &'static str, run: fn(&Cluster)) -> Flow {
    let needs = Needs::OwnNamespace;
    Flow { name, needs, run }
}

/// Returns a flow whose subject is the whole cluster, or that creates its namespaces itself.
pub fn cluster_flow(name: &'static str, run: fn(&Cluster)) -> Flow {
    let needs = Needs::RunningCluster;
    Flow { name, needs, run }
}

/// Returns a flow that runs before the cluster's first start. It must come first in the list.
pub fn flow_before_start(name: &'static str, run: fn(&Cluster)) -> Flow {
    let needs = Needs::Nothing;
    Flow { name, needs, run }
}

/// The cluster under test, as one flow sees it.
#[derive(Clone)]
pub struct Cluster {
    pub name: String,
    /// A directory for the kubeconfig and other files of the flows.
    pub dir: PathBuf,
    /// The namespace in which kubectl works by default.
    pub namespace: String,
}

impl Cluster {
    fn new() -> Self {
        let name = format!("e2e-{}", std::process::id());
        let dir = std::env::temp_dir().join(&name);
        std::fs::create_dir_all(&dir).unwrap();
        let namespace = "default".to_owned();
        Cluster { name, dir, namespace }
    }

    /// Creates a namespace, and returns the cluster with that namespace as kubectl's default.
    fn with_new_namespace(&self, namespace: String) -> Cluster {
        self.kubectl(&format!("create namespace {namespace}"));
        let config: Value = serde_json::from_str(&self.kubectl("config view --minify -o json")).unwrap();
        let mut context = config["contexts"][0]["context"].clone();
        context["namespace"] = namespace.as_str().into();
        let overlay = json!({"apiVersion": "v1", "kind": "Config", "current-context": namespace,
            "contexts": [{"name": namespace, "context": context}]});
        let cluster = Cluster {
            namespace,
            ..self.clone()
        };
        std::fs::write(cluster.namespace_kubeconfig(), overlay.to_string()).unwrap();
        cluster.await_text(
            "get serviceaccount/default configmap/kube-root-ca.crt -o name",
            "default\nconfigmap",
        );
        cluster
    }

    /// Returns the path of the file that selects the flow's namespace. kubectl ignores it if it does not exist.
    fn namespace_kubeconfig(&self) -> PathBuf {
        self.dir.join(format!("{}.kubeconfig", self.namespace))
    }

    /// Returns the value of `KUBECONFIG` for kubectl.
    pub fn kubectl_config(&self) -> OsString {
        std::env::join_paths([self.namespace_kubeconfig(), self.kubeconfig()]).unwrap()
    }

    /// Returns the path of the kubeconfig that `keelson up` writes.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    /// The binary under test, with arguments; the cluster's name is added.
    pub fn keelson(&self, args: &[&str]) -> Printed {
        Self::keelson_named(&self.name, &self.kubeconfig(), args)
    }

    /// The same, which must succeed; returns its standard output.
    #[track_caller]
    pub fn keelson_ok(&self, args: &[&str]) -> String {
        self.keelson(args).success(&format!("keelson {}", args.join(" ")))
    }

    /// The same for a reader that has gone before the first line, as in `keelson up | head -0`.
    pub fn keelson_unread(&self, args: &[&str]) -> Printed {
        let mut c = Command::new(env!("CARGO_BIN_EXE_keelson"));
        c.args(args)
            .args(["--name", &self.name])
            .env("KUBECONFIG", self.kubeconfig())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = c.spawn().unwrap();
        drop(child.stdout.take());
        Printed::of(child.wait_with_output().unwrap())
    }

    pub fn keelson_named(name: &str, kubeconfig: &Path, args: &[&str]) -> Printed {
        let mut c = Command::new(env!("CARGO_BIN_EXE_keelson"));
        c.args(args).args(["--name", name]).env("KUBECONFIG", kubeconfig);
        Printed::of(c.output().unwrap())
    }

    /// kubectl with the [`words`] of a command line.
    pub fn command(&self, line: &str) -> Command {
        let mut c = Command::new(tool("KUBECTL", "kubectl"));
        c.args(words(line))
            .env("KUBECONFIG", self.kubectl_config())
            .env("HOME", &self.dir);
        c
    }

    /// kubectl, whatever comes of it.
    pub fn try_kubectl(&self, line: &str) -> Printed {
        Printed::of(self.command(line).output().unwrap())
    }

    /// kubectl, which must succeed; returns its standard output.
    pub fn kubectl(&self, line: &str) -> String {
        self.try_kubectl(line).success(&format!("kubectl {line}"))
    }

    /// kubectl with a manifest on its standard input.
    pub fn kubectl_with(&self, line: &str, input: &str) -> String {
        self.try_kubectl_with(line, input).success(&format!("kubectl {line}"))
    }

    pub fn try_kubectl_with(&self, line: &str, input: &str) -> Printed {
        Printed::with_input(self.command(line), input)
    }

    pub fn create(&self, object: &Value) {
        self.kubectl_with("create -f -", &object.to_string());
    }

    /// Repeats kubectl, which must succeed each time, until it prints what is wanted.
    pub fn await_output(&self, line: &str, is_wanted: impl Fn(&str) -> bool) {
        eventually(&format!("kubectl {line}"), WAIT, || {
            let out = self.kubectl(line);
            if is_wanted(&out) { Ok(()) } else { Err(out) }
        });
    }

    /// Waits until a pod has been evicted for its disk usage, and returns its status.
    pub fn await_storage_eviction(&self, pod: &str) -> Value {
        // The kubelet keeps a slow measurement of a pod's files for up to a minute, and looks every ten seconds.
        const MEASUREMENT_AGE_MAX: Duration = Duration::from_secs(70);
        eventually(&format!("the eviction of {pod}"), WAIT + MEASUREMENT_AGE_MAX, || {
            let status = self.get(&format!("pod {pod}"))["status"].take();
            let is_evicted = status["phase"] == "Failed" && status["reason"] == "Evicted";
            if is_evicted {
                Ok(status)
            } else {
                Err(status.to_string())
            }
        })
    }

    /// Repeats kubectl, which may fail at first, until its output contains `text`.
    pub fn await_text(&self, line: &str, text: &str) {
        eventually(&format!("kubectl {line} prints {text:?}"), WAIT, || {
            let p = self.try_kubectl(line);
            if p.out.contains(text) {
                Ok(())
            } else {
                Err(p.out + &p.err)
            }
        });
    }

    /// Runs a package of the Go module `cluster/tests/<module>` against the cluster, in that folder. Go keeps the
    /// program in its cache. It is not optimized, which shortens the first build.
    pub fn go_run(&self, module: &str, package: &str, args: &[&str]) -> Printed {
        let mut go = Command::new(tool("GO", "go"));
        // The flags of `bench/peers/build --quick`, whose compiled packages serve here too.
        go.args(["run", "-trimpath", "-gcflags=all=-N -l -dwarf=false"])
            .args(["-gcflags=std=-dwarf=false", package])
            .args(args)
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(module))
            .envs([("CGO_ENABLED", "0"), ("GOGC", "400")])
            .env("KUBECONFIG", self.kubeconfig())
            .envs(["KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME"].map(|name| (name, &self.dir)));
        Printed::of(go.output().unwrap_or_else(|e| panic!("run go: {e}")))
    }

    /// `keelson status -o json`.
    pub fn status(&self) -> Value {
        let p = self.keelson(&["status", "-o", "json"]);
        serde_json::from_str(&p.out).unwrap_or_else(|e| panic!("status: {e}: {}{}", p.out, p.err))
    }

    /// A JSON object of the API.
    pub fn get(&self, what: &str) -> Value {
        serde_json::from_str(&self.kubectl(&format!("get -o json {what}"))).unwrap()
    }
}

/// Splits a command line at spaces. A word that begins with a quote ends at the next one of its kind.
fn words(line: &str) -> impl Iterator<Item = &str> {
    static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"'([^']*)'|"([^"]*)"|(\S+)"#).unwrap());
    WORD.captures_iter(line).map(|word| word.extract::<1>().1[0])
}

pub fn run_tool(program: &Path, args: &[&str]) -> Printed {
    Printed::of(
        Command::new(program)
            .args(args)
            .output()
            .unwrap_or_else(|e| panic!("run {}: {e}", program.display())),
    )
}

/// The owner of the cluster. Dropping it purges the cluster.
struct Fixture(Cluster);

impl Fixture {
    fn run(&self, flow: &Flow, index: usize) {
        let cluster = &self.0;
        match flow.needs {
            Needs::Nothing => (flow.run)(cluster),
            Needs::RunningCluster => {
                lifecycle::start_once(cluster);
                (flow.run)(cluster);
            }
            Needs::OwnNamespace => {
                lifecycle::start_once(cluster);
                let namespaced = cluster.with_new_namespace(format!("flow-{index}"));
                let outcome = catch_unwind(|| (flow.run)(&namespaced));
                let deletion = cluster.try_kubectl(&format!("delete namespace {} --wait=false", namespaced.namespace));
                outcome.unwrap_or_else(|panic| resume_unwind(panic));
                deletion.success("delete the flow's namespace");
            }
        }
    }

    fn print_log(&self) {
        let path = format!("/var/lib/keelson/{}/log/keelson.log", self.0.name);
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        println!("the last lines of the cluster's log:");
        for line in &lines[lines.len().saturating_sub(LOG_LINES)..] {
            println!("  {line}");
        }
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let purge = self.0.keelson(&["down", "--purge", "--now"]);
        if !purge.ok && !purge.err.contains("there is no cluster") {
            println!("purge: {}{}", purge.out, purge.err);
        }
        let _ = std::fs::remove_dir_all(&self.0.dir);
    }
}

/// Runs the flows that the command line selects.
pub fn run(flows: Vec<Flow>) -> ExitCode {
    let fixture = Arc::new(Fixture(Cluster::new()));
    let mut tests = Vec::new();
    for (index, flow) in flows.into_iter().enumerate() {
        let fixture_of_body = fixture.clone();
        let fixture_of_log = fixture.clone();
        tests.push(Test {
            name: flow.name,
            body: Box::new(move || fixture_of_body.run(&flow, index)),
            on_failure: Box::new(move || fixture_of_log.print_log()),
        });
    }
    suite::run(tests)
}
