//! A pod's spec, on its own or within a template (upstream: ValidatePodSpec).
use super::super::field::{Errors, Field};
use super::super::{ip, meta, names};
use super::volumes::{Owner, volumes};
use super::{affinity, annotations, container, env, resources, security};
use keelson_machinery::status::FieldError;
use std::collections::HashSet;

const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
/// Characters of all search paths, with the spaces between them.
const SEARCH_CHARS_MAX: usize = 2048;
const HOSTNAME_MAX: usize = 64;

/// All containers of a pod, of each sort.
pub fn all_containers<'p, 'v>(lists: &'p [Field<'p, 'v>; 3]) -> Vec<Field<'p, 'v>> {
    lists.iter().flat_map(Field::items).collect()
}

/// The three lists of containers.
pub fn container_lists<'p, 'v>(spec: &'p Field<'p, 'v>) -> [Field<'p, 'v>; 3] {
    ["initContainers", "containers", "ephemeralContainers"].map(|list| spec.at(list))
}

pub fn validate(spec: &Field, owner: Owner, errors: &mut Errors) {
    let lists = container_lists(spec);
    let all = all_containers(&lists);
    let known_volumes = volumes(&spec.at("volumes"), owner, errors);
    let pod = container::Pod {
        volumes: known_volumes,
        claims: resource_claims(&spec.at("resourceClaims"), errors),
        grace_period: spec.at("terminationGracePeriodSeconds").int(),
        restart_policy: spec.at("restartPolicy").text(),
        host_users: !spec.at("hostUsers").is_false(),
    };
    container::regular(spec, &pod, errors);
    container::init(spec, &pod, errors);
    container::ephemeral(spec, &pod, errors);
    resources::of_pod(spec, &pod.claims, errors);
    host_network(spec, owner, errors);
    spec.at("restartPolicy")
        .one_of(&["Always", "OnFailure", "Never"], errors);
    spec.at("dnsPolicy")
        .one_of(&["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"], errors);
    meta::labels(&spec.at("nodeSelector"), errors);
    security::of_pod(spec, errors);
    affinity::affinity(spec, errors);
    dns(spec, errors);
    for gate in spec.at("readinessGates").items() {
        meta::label_key(&gate.at("conditionType"), errors);
    }
    scheduling_gates(&spec.at("schedulingGates"), errors);
    affinity::spread(&spec.at("topologySpreadConstraints"), errors);
    security::host_process(spec, &all, errors);
    host_users(spec, &all, errors);
    hostname_override(spec, errors);
    for key in ["serviceAccountName", "nodeName"] {
        spec.at(key).valid_or_empty(names::dns_subdomain, errors);
    }
    spec.at("activeDeadlineSeconds").within(1, i64::from(i32::MAX), errors);
    spec.at("hostname").valid_or_empty(names::dns_label, errors);
    spec.at("subdomain").valid_or_empty(names::dns_label, errors);
    tolerations(&spec.at("tolerations"), errors);
    for alias in spec.at("hostAliases").items() {
        ip::valid(&alias.at("ip"), errors);
        for name in alias.at("hostnames").items() {
            name.valid(names::dns_subdomain, errors);
        }
    }
    spec.at("priorityClassName")
        .valid_or_empty(names::dns_subdomain, errors);
    spec.at("runtimeClassName").valid_if_set(names::dns_subdomain, errors);
    preemption_policy(&spec.at("preemptionPolicy"), errors);
    overhead(&spec.at("overhead"), errors);
    security::of_system(spec, &all, errors);
    env::file_volumes(&all, &spec.at("volumes"), errors);
}

/// A pod template: labels, annotations and spec (upstream: ValidatePodTemplateSpec).
pub fn template(t: &Field, errors: &mut Errors) {
    // Upstream leaves `metadata` out of these paths.
    let metadata = t.with(&t.value["metadata"]);
    let (labels, notes, spec) = (metadata.at("labels"), metadata.at("annotations"), t.at("spec"));
    let lists = container_lists(&spec);
    let all = all_containers(&lists);
    meta::labels(&labels, errors);
    meta::annotations(&notes, errors);
    annotations::check(&notes, &spec, &all, errors);
    let owner = Owner {
        pod_name: "",
        is_pod: false,
    };
    validate(&spec, owner, errors);
    annotations::agree_with_fields(&notes, &spec, &all, errors);
    if spec.at("ephemeralContainers").len() > 0 {
        let why = "ephemeral containers not allowed in pod template";
        spec.at("ephemeralContainers").forbidden(why, errors);
    }
}

/// What the runtime itself takes; named like a container's limits.
pub fn overhead(amounts: &Field, errors: &mut Errors) {
    if amounts.is_set() {
        let as_limits = serde_json::json!({ "limits": amounts.value });
        resources::of_container(&amounts.with(&as_limits), &Default::default(), errors);
    }
}

fn resource_claims<'v>(list: &Field<'_, 'v>, errors: &mut Errors) -> resources::Claims<'v> {
    let mut seen = resources::Claims::new();
    for claim in list.items() {
        let (name, of, template) = (
            claim.at("name"),
            claim.at("resourceClaimName"),
            claim.at("resourceClaimTemplateName"),
        );
        if name.text().is_empty() {
            name.required("", errors);
        } else if !seen.insert(name.text()) {
            name.duplicate(errors);
        } else {
            name.valid(names::dns_label, errors);
        }
        match (of.is_set(), template.is_set()) {
            (true, true) => {
                let why = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified";
                claim.invalid_type("core.v1.PodResourceClaim", why, errors);
            }
            (false, false) => {
                let why = "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`";
                claim.invalid_type("core.v1.PodResourceClaim", why, errors);
            }
            _ => {}
        }
        for field in [of, template].iter().filter(|f| f.is_set()) {
            field.valid(names::dns_subdomain, errors);
        }
    }
    seen
}

fn host_network(spec: &Field, owner: Owner, errors: &mut Errors) {
    if !spec.at("hostNetwork").is_true() {
        return;
    }
    for container in spec.at("containers").items() {
        for port in container.at("ports").items() {
            let (host, own) = (port.at("hostPort"), port.at("containerPort").int().unwrap_or(0));
            let number = host.int().unwrap_or(0);
            if (owner.is_pod || number != 0) && number != own {
                let why = "must match `containerPort` when `hostNetwork` is true";
                host.invalid_as(&number.into(), why, errors);
            }
        }
    }
}

/// A pod with a user namespace of its own has no part of the host's others.
fn host_users(spec: &Field, containers: &[Field], errors: &mut Errors) {
    if !spec.at("hostUsers").is_false() {
        return;
    }
    let why = "when `hostUsers` is false";
    for (key, shown) in [
        ("hostNetwork", "hostNetwork"),
        ("hostPID", "HostPID"),
        ("hostIPC", "HostIPC"),
    ] {
        if spec.at(key).is_true() {
            spec.at(shown).forbidden(why, errors);
        }
    }
    for container in containers {
        if container.at("volumeDevices").len() > 0 {
            container.at("volumeDevices").forbidden(why, errors);
        }
    }
}

fn hostname_override(spec: &Field, errors: &mut Errors) {
    let name = spec.at("hostnameOverride");
    if !name.is_set() {
        return;
    }
    if spec.at("setHostnameAsFQDN").is_true() {
        name.forbidden("may not be specified when setHostnameAsFQDN is true", errors);
    }
    if spec.at("hostNetwork").is_true() {
        name.forbidden("may not be specified when hostNetwork is true", errors);
    }
    name.at_most_bytes(HOSTNAME_MAX, errors);
    name.valid(names::dns_subdomain, errors);
}

fn dns(spec: &Field, errors: &mut Errors) {
    let config = spec.at("dnsConfig");
    let servers = config.at("nameservers");
    if spec.at("dnsPolicy").text() == "None" {
        if !config.is_set() {
            return config.required("must provide `dnsConfig` when `dnsPolicy` is None", errors);
        }
        if servers.len() == 0 {
            let why = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return servers.required(why, errors);
        }
    }
    if servers.len() > NAMESERVERS_MAX {
        let why = format!("must not have more than {NAMESERVERS_MAX} nameservers");
        servers.invalid(&why, errors);
    }
    servers.items().for_each(|s| ip::valid(&s, errors));
    let searches = config.at("searches");
    if searches.len() > SEARCHES_MAX {
        let why = format!("must not have more than {SEARCHES_MAX} search paths");
        searches.invalid(&why, errors);
    }
    let chars: usize = searches.items().map(|s| s.text().len() + 1).sum();
    if chars > SEARCH_CHARS_MAX + 1 {
        let why =
            format!("must not have more than {SEARCH_CHARS_MAX} characters (including spaces) in the search list");
        searches.invalid(&why, errors);
    }
    for search in searches.items().filter(|s| s.text() != ".") {
        let path = search.text().strip_suffix('.').unwrap_or(search.text());
        for why in names::dns_subdomain_with_underscore(path) {
            search.invalid_as(&path.into(), &why, errors);
        }
    }
    for option in config.at("options").items() {
        if option.at("name").text().is_empty() {
            option.required("must not be empty", errors);
        }
    }
}

fn scheduling_gates(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for gate in list.items() {
        let name = gate.at("name");
        for why in names::qualified_name(name.text()) {
            gate.invalid_as(&name.text().into(), &why, errors);
        }
        if !seen.insert(name.text()) {
            errors.push(FieldError::duplicate(gate.to_string(), name.value));
        }
    }
}

pub fn preemption_policy(policy: &Field, errors: &mut Errors) {
    if policy.is_set() {
        policy.one_of(&["PreemptLowerPriority", "Never"], errors);
    }
}

pub fn tolerations(list: &Field, errors: &mut Errors) {
    for t in list.items() {
        let (key, operator, value) = (t.at("key"), t.at("operator"), t.at("value").text());
        if !key.text().is_empty() {
            meta::label_key(&key, errors);
        } else if operator.text() != "Exists" {
            let why = "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
            operator.invalid_as(&operator.text().into(), why, errors);
        }
        if t.at("tolerationSeconds").is_set() && t.at("effect").text() != "NoExecute" {
            let why = "effect must be 'NoExecute' when `tolerationSeconds` is set";
            t.at("effect").invalid_as(&t.at("effect").text().into(), why, errors);
        }
        match operator.text() {
            "" | "Equal" => {
                let wrong = names::label_value(value);
                if !wrong.is_empty() {
                    operator.invalid_as(&value.into(), &wrong.join(";"), errors);
                }
            }
            "Exists" if !value.is_empty() => {
                operator.invalid_as(&value.into(), "value must be empty when `operator` is 'Exists'", errors);
            }
            "Exists" => {}
            "Lt" | "Gt" => operator.not_supported(&["Equal", "Exists", "Lt", "Gt"], errors),
            _ => operator.not_supported(&["Equal", "Exists"], errors),
        }
        if !t.at("effect").text().is_empty() {
            effect(&t.at("effect"), errors);
        }
    }
}

/// A taint's effect.
pub fn effect(field: &Field, errors: &mut Errors) {
    field.one_of(&["NoSchedule", "PreferNoSchedule", "NoExecute"], errors);
}
