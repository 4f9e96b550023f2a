//! Containers of a pod (upstream: validateContainers and what it calls).
use super::super::field::{Errors, Field};
use super::super::names;
use super::resources::{self, Claims};
use super::volumes::Volumes;
use super::{env, mounts, probe, security};
use keelson_machinery::status::FieldError;
use keelson_machinery::tree;
use keelson_pods::declared_features::RESTART_ALL_CONTAINERS;
use keelson_upstream::Gate;
use std::collections::HashSet;

const RESTART_POLICIES: [&str; 3] = ["Always", "Never", "OnFailure"];
const RESTART_RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;

/// What containers need to know of their pod.
pub struct Pod<'v> {
    pub volumes: Volumes<'v>,
    pub claims: Claims<'v>,
    pub grace_period: Option<i64>,
    pub restart_policy: &'v str,
    /// False when the pod has a user namespace of its own.
    pub host_users: bool,
}

pub fn regular(spec: &Field, pod: &Pod, errors: &mut Errors) {
    let containers = spec.at("containers");
    if containers.len() == 0 {
        return containers.required("", errors);
    }
    let mut seen = HashSet::new();
    for c in containers.items() {
        common(&c, pod, errors);
        c.at("name").unique(&mut seen, errors);
        probe::lifecycle(&c, pod.grace_period, errors);
        probe::all(&c, pod.grace_period, errors);
        restart_rules(&c, false, errors);
    }
    host_ports(containers.items(), errors);
}

pub fn init(spec: &Field, pod: &Pod, errors: &mut Errors) {
    let (regular, list) = (spec.at("containers"), spec.at("initContainers"));
    let mut seen: HashSet<&str> = regular
        .items()
        .map(|c| c.value["name"].as_str().unwrap_or_default())
        .collect();
    for c in list.items() {
        common(&c, pod, errors);
        restart_rules(&c, true, errors);
        let name = c.at("name");
        if !name.text().is_empty() && !seen.insert(name.text()) {
            name.duplicate(errors);
        }
        host_ports(std::iter::once(c), errors);
        if c.at("restartPolicy").text() == "Always" {
            probe::lifecycle(&c, pod.grace_period, errors);
            probe::all(&c, pod.grace_period, errors);
            continue;
        }
        for key in ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"] {
            let why = "may not be set for init containers without restartPolicy=Always";
            c.at(key).forbidden_if_set(why, errors);
        }
    }
}

pub fn ephemeral(spec: &Field, pod: &Pod, errors: &mut Errors) {
    let name = |c: Field| c.value["name"].as_str().unwrap_or_default().to_owned();
    let others = ["containers", "initContainers"].map(|list| spec.at(list).items().map(name).collect::<Vec<_>>());
    let others: HashSet<String> = others.into_iter().flatten().collect();
    let mut seen = others.clone();
    for c in spec.at("ephemeralContainers").items() {
        common(&c, pod, errors);
        image_without_spaces(&c, errors);
        if !seen.insert(c.at("name").text().to_owned()) {
            c.at("name").duplicate(errors);
        }
        let target = c.at("targetContainerName");
        if !target.text().is_empty() && !others.contains(target.text()) {
            target.not_found(errors);
        }
        let why = "cannot be set for an Ephemeral Container";
        for key in [
            "ports",
            "resources",
            "resizePolicy",
            "restartPolicy",
            "restartPolicyRules",
            "livenessProbe",
            "readinessProbe",
            "startupProbe",
            "lifecycle",
        ] {
            if !tree::is_empty(c.at(key).value) || (key == "lifecycle" && c.at(key).is_set()) {
                c.at(key).forbidden(why, errors);
            }
        }
        for mount in c.at("volumeMounts").items() {
            for key in ["subPath", "subPathExpr"] {
                if !mount.at(key).text().is_empty() {
                    mount.at(key).forbidden(why, errors);
                }
            }
        }
    }
}

/// Templates may have such an image, pods not.
pub fn image_without_spaces(container: &Field, errors: &mut Errors) {
    let image = container.at("image");
    if image.text().trim() != image.text() {
        image.invalid("must not have leading or trailing whitespace", errors);
    }
}

fn common(c: &Field, pod: &Pod, errors: &mut Errors) {
    c.at("name").required_and_valid(names::dns_label, errors);
    c.at("image").not_empty(errors);
    c.at("terminationMessagePolicy")
        .one_of(&["File", "FallbackToLogsOnError"], errors);
    ports(&c.at("ports"), errors);
    env::variables(c, errors);
    mounts::mounts(c, &pod.volumes, errors);
    mounts::devices(c, &pod.volumes, errors);
    c.at("imagePullPolicy")
        .one_of(&["Always", "IfNotPresent", "Never"], errors);
    resources::of_container(&c.at("resources"), &pod.claims, errors);
    resize_policy(&c.at("resizePolicy"), pod.restart_policy, errors);
    security::of_container(&c.at("securityContext"), pod.host_users, errors);
}

fn ports(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for port in list.items() {
        let name = port.at("name");
        if !name.text().is_empty() {
            let wrong = names::port_name(name.text());
            if !wrong.is_empty() {
                name.each(wrong, errors);
            } else if !seen.insert(name.text()) {
                name.duplicate(errors);
            }
        }
        if port.at("containerPort").int().unwrap_or(0) == 0 {
            port.at("containerPort").required("", errors);
        } else {
            probe::port_number(&port.at("containerPort"), errors);
        }
        if port.at("hostPort").int().unwrap_or(0) != 0 {
            probe::port_number(&port.at("hostPort"), errors);
        }
        port.at("protocol").one_of(&["SCTP", "TCP", "UDP"], errors);
    }
}

fn host_ports<'p, 'v: 'p>(containers: impl Iterator<Item = Field<'p, 'v>>, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for c in containers {
        for port in c.at("ports").items() {
            let number = port.at("hostPort").int().unwrap_or(0);
            let used = format!("{}/{}/{number}", port.at("protocol").text(), port.at("hostIP").text());
            if number != 0 && seen.contains(&used) {
                let at = port.at("hostPort").to_string();
                errors.push(FieldError::duplicate(at, &used.into()));
            } else {
                seen.insert(used);
            }
        }
    }
}

fn resize_policy(list: &Field, restart_policy: &str, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for policy in list.items() {
        let (resource, restart) = (policy.at("resourceName"), policy.at("restartPolicy"));
        if !seen.insert(resource.text()) {
            errors.push(FieldError::duplicate(policy.to_string(), resource.value));
        }
        // Upstream says the list, and not which of its items.
        for (field, supported) in [
            (&resource, ["cpu", "memory"]),
            (&restart, ["NotRequired", "RestartContainer"]),
        ] {
            list.with(field.value).one_of(&supported, errors);
        }
        if restart_policy == "Never" && restart.text() != "NotRequired" {
            let why = "must be 'NotRequired' when `restartPolicy` is 'Never'";
            list.invalid_as(&restart.text().into(), why, errors);
        }
    }
}

/// Whether a container restarts, where it says so itself (KEP-5307).
fn restart_rules(c: &Field, initial: bool, errors: &mut Errors) {
    let (policy, rules) = (c.at("restartPolicy"), c.at("restartPolicyRules"));
    if policy.is_set() {
        policy.one_of_if_set(&RESTART_POLICIES, errors);
    } else if rules.len() > 0 {
        let why = "must specify restartPolicy when restart rules are used";
        policy.required(why, errors);
    }
    if initial && policy.text() != "Always" && c.has_gate(Gate::InPlacePodVerticalScalingInitContainers) {
        for resize in c
            .at("resizePolicy")
            .items()
            .filter(|resize| resize.value["restartPolicy"] == "RestartContainer")
        {
            let why = "must not be set to 'RestartContainer' for non-sidecar initContainers";
            resize.at("restartPolicy").invalid(why, errors);
        }
    }
    let can_restart_all = c.has_gate(Gate::RestartAllContainersOnContainerExits);
    let actions: &[&str] = if can_restart_all {
        &["Restart", RESTART_ALL_CONTAINERS]
    } else {
        &["Restart"]
    };
    if initial && policy.text() == "Always" && rules.len() > 0 && !can_restart_all {
        let why = "restartPolicyRules are not allowed for init containers with restart policy Always";
        return rules.forbidden(why, errors);
    }
    if rules.len() > RESTART_RULES_MAX {
        rules.too_long(RESTART_RULES_MAX, errors);
    }
    for rule in rules.items() {
        rule.at("action").supported(actions, errors);
        let codes = rule.at("exitCodes");
        if !codes.is_set() {
            codes.required("must be specified", errors);
            continue;
        }
        codes.at("operator").supported(&["In", "NotIn"], errors);
        if codes.at("values").len() > EXIT_CODES_MAX {
            codes.at("values").too_long(EXIT_CODES_MAX, errors);
        }
    }
}
