//! What a valid pod or pod template is warned of (upstream: pkg/api/pod/warnings.go).
use super::super::field::Field;
use super::super::ip;
use super::super::warnings::{fractions, node_label_key, node_selector_term, of_claim_spec, of_node_label};
use super::annotations::{APP_ARMOR, SECCOMP, SECCOMP_OF_CONTAINER};
use super::{env, prepare, spec};
use keelson_api_common::limits::WARNINGS_MAX;
use keelson_machinery::limits::MESSAGE_BYTES_MAX;
use keelson_machinery::status::shorten;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const ANNOTATIONS: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/unsafe-sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
];
const VOLUMES: [(&str, &str); 9] = [
    ("photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    ("gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
];
/// Earlier ports of the same number and protocol that a port is compared with.
const COMPARED_PORTS_MAX: usize = 16;
const SECCOMP_MOVED: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
const APP_ARMOR_MOVED: &str = "deprecated since v1.30; use the \"appArmorProfile\" field instead";

/// `pod` is a pod or a template: what has `metadata` and `spec`.
pub fn of_spec(pod: &Field, found: &mut Vec<String>) {
    let (metadata, spec) = (pod.at("metadata"), pod.at("spec"));
    let annotations = metadata.at("annotations");
    let lists = spec::container_lists(&spec);
    let containers = spec::all_containers(&lists);
    nodes(&spec, found);
    for (key, why) in ANNOTATIONS {
        let annotation = annotations.key(key);
        if annotation.is_set() {
            found.push(format!("{annotation}: {why}"));
        }
    }
    volumes(&spec.at("volumes"), found);
    twice(&spec.at("hostAliases"), "ip", found);
    let secrets = spec.at("imagePullSecrets");
    twice(&secrets, "name", found);
    for secret in secrets.items().filter(|s| s.at("name").text().is_empty()) {
        found.push(format!("{}: invalid empty name \"\"", secret.at("name")));
    }
    fractions(&spec.at("overhead"), &["memory", "ephemeral-storage"], found);
    let of_pod = spec.at("securityContext");
    if !of_pod.at("seccompProfile").is_set() && annotations.key(SECCOMP).is_set() {
        found.push(format!("{}: {SECCOMP_MOVED}", annotations.key(SECCOMP)));
    }
    for c in &containers {
        profiles(c, &annotations, &of_pod, found);
        for resource in ["memory", "ephemeral-storage"] {
            for list in ["limits", "requests"] {
                fractions(&c.at("resources").at(list), &[resource], found);
            }
        }
        env::warnings(c, found);
    }
    ports(&containers, found);
    let grace = spec.at("terminationGracePeriodSeconds");
    if grace.int().is_some_and(|n| n < 0) {
        found.push(format!(
            "{grace}: must be >= 0; negative values are invalid and will be treated as 1"
        ));
    }
    let affinity = spec.at("affinity");
    for kind in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.at(kind);
        for term in pods.at(REQUIRED).items() {
            selects_nothing(&term.at("labelSelector"), found);
        }
        for weighted in pods.at(PREFERRED).items() {
            selects_nothing(&weighted.at("podAffinityTerm").at("labelSelector"), found);
        }
    }
    for server in spec.at("dnsConfig").at("nameservers").items() {
        ip::warnings(&server, found);
    }
    for alias in spec.at("hostAliases").items() {
        ip::warnings(&alias.at("ip"), found);
    }
}

fn nodes(spec: &Field, found: &mut Vec<String>) {
    for (key, selected) in spec.at("nodeSelector").entries() {
        if let Some(why) = of_node_label(key) {
            found.push(format!("{selected}: {why}"));
        }
    }
    let affinity = spec.at("affinity");
    let nodes = affinity.at("nodeAffinity");
    for term in nodes.at(REQUIRED).at("nodeSelectorTerms").items() {
        node_selector_term(&term, false, found);
    }
    for preferred in nodes.at(PREFERRED).items() {
        node_selector_term(&preferred.at("preference"), true, found);
    }
    for constraint in spec.at("topologySpreadConstraints").items() {
        node_label_key(&constraint.at("topologyKey"), found);
        selects_nothing(&constraint.at("labelSelector"), found);
    }
}

fn selects_nothing(selector: &Field, found: &mut Vec<String>) {
    if !selector.is_set() {
        found.push(format!("{selector}: a null labelSelector results in matching no pod"));
    }
}

fn twice(list: &Field, key: &str, found: &mut Vec<String>) {
    let mut seen = HashSet::new();
    for item in list.items() {
        let value = item.at(key);
        if !seen.insert(value.text()) {
            found.push(format!("{value}: duplicate {key} {:?}", value.text()));
        }
    }
}

/// Profiles that annotations of earlier versions name.
fn profiles(container: &Field, annotations: &Field, of_pod: &Field, found: &mut Vec<String>) {
    let (name, context) = (container.at("name").text(), container.at("securityContext"));
    let key = format!("{SECCOMP_OF_CONTAINER}{name}");
    if !context.at("seccompProfile").is_set() && annotations.key(&key).is_set() {
        found.push(format!("{}: {SECCOMP_MOVED}", annotations.key(&key)));
    }
    let key = format!("{APP_ARMOR}{name}");
    let annotation = annotations.key(&key);
    if !annotation.is_set() {
        return;
    }
    let named = prepare::app_armor_profile(annotation.text());
    let own = context.at("appArmorProfile");
    // Into pods the server has written the profile itself.
    let moved = !own.is_set() || named.as_ref() == Some(own.value);
    if moved && named.as_ref() != Some(of_pod.at("appArmorProfile").value) {
        found.push(format!("{annotation}: {APP_ARMOR_MOVED}"));
    }
}

fn ports(containers: &[Field], found: &mut Vec<String>) {
    let lists: Vec<Field> = containers.iter().map(|c| c.at("ports")).collect();
    let all: Vec<Field> = lists.iter().flat_map(Field::items).collect();
    let number = |port: &Field, key: &str| port.value[key].as_i64().unwrap_or(0);
    let mut earlier: HashMap<(i64, &str), Vec<&Field>> = HashMap::new();
    for port in &all {
        if found.len() >= WARNINGS_MAX {
            return;
        }
        let (host_ip, host_port) = (port.at("hostIP").text(), number(port, "hostPort"));
        let (own, protocol) = (number(port, "containerPort"), port.at("protocol").text());
        if !host_ip.is_empty() && host_port == 0 {
            let name = port.at("name").text();
            found.push(format!(
                "{port}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{own} Protocol:{protocol} HostIP:{host_ip}}}"
            ));
        }
        let same = earlier.entry((own, protocol)).or_default();
        for other in same.iter() {
            let (other_ip, other_port) = (other.at("hostIP").text(), number(other, "hostPort"));
            let how = if host_ip == other_ip && host_port == other_port {
                "duplicate"
            } else if host_port == 0 || other_port == 0 {
                "overlapping"
            } else if host_port == other_port && host_ip.is_empty() != other_ip.is_empty() {
                "dangerously ambiguous"
            } else {
                continue;
            };
            found.push(format!("{port}: {how} port definition with {other}"));
        }
        if same.len() < COMPARED_PORTS_MAX {
            same.push(port);
        }
    }
    let mut names: HashMap<&str, &Field> = HashMap::new();
    for port in all.iter().filter(|p| !p.at("name").text().is_empty()) {
        let name = port.at("name").text();
        match names.get(name) {
            Some(first) => found.push(format!(
                "{port}: duplicate port name {name:?} with {first}, services and probes that select ports by name will use {first}"
            )),
            None => drop(names.insert(name, port)),
        }
    }
}

fn volumes(list: &Field, found: &mut Vec<String>) {
    for volume in list.items() {
        for (kind, why) in VOLUMES {
            if volume.at(kind).is_set() {
                found.push(format!("{}: {why}", volume.at(kind)));
            }
        }
        let template = volume.at("ephemeral");
        let template = template.at("volumeClaimTemplate");
        of_claim_spec(&template.at("spec"), found);
    }
    for volume in list.items() {
        overlaps(&volume, found);
    }
}

/// A path within a volume, and what puts a file there (empty where the volume has one source).
#[derive(PartialEq, Eq)]
struct Placed {
    path: String,
    by: Rc<str>,
}

impl std::fmt::Display for Placed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.path)?;
        if self.by.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", self.by)
    }
}

/// Files that a volume would put into one another's place.
fn overlaps(volume: &Field, found: &mut Vec<String>) {
    let name = volume.at("name").text();
    let placed = |items: &Field, by: &str| -> Vec<Placed> {
        let paths = items.items().map(|item| item.at("path").text());
        let by = Rc::from(by);
        paths.map(|path| place(path, &by)).collect()
    };
    for (kind, shown, key) in [
        ("configMap", "ConfigMap ", "name"),
        ("secret", "Secret ", "secretName"),
        ("downwardAPI", "DownwardAPI", ""),
    ] {
        let source = volume.at(kind);
        let of = if key.is_empty() {
            String::new()
        } else {
            format!("{:?}", source.at(key).text())
        };
        compare(
            placed(&source.at("items"), ""),
            &format!("volume {name:?} ({shown}{of})"),
            found,
        );
    }
    let mut all = Vec::new();
    for source in volume.at("projected").at("sources").items() {
        if source.len() == 0 {
            found.push(format!("volume {name:?} (Projected) has no sources provided"));
        }
        for (kind, shown) in [("configMap", "ConfigMap"), ("secret", "Secret")] {
            let of = source.at(kind);
            let by = format!("{shown} {:?}", of.at("name").text());
            all.extend(placed(&of.at("items"), &by));
        }
        all.extend(placed(&source.at("downwardAPI").at("items"), "DownwardAPI"));
        let token = source.at("serviceAccountToken");
        if token.is_set() {
            all.push(place(token.at("path").text(), &"ServiceAccountToken".into()));
        }
    }
    compare(all, &format!("volume {name:?} (Projected)"), found);
}

fn place(path: &str, by: &Rc<str>) -> Placed {
    Placed {
        path: path.trim_end_matches('/').to_owned(),
        by: by.clone(),
    }
}

fn compare(all: Vec<Placed>, volume: &str, found: &mut Vec<String>) {
    let within = |a: &str, b: &str| a == b || a.strip_prefix(b).is_some_and(|rest| rest.starts_with('/'));
    // In this order a path comes right before the paths within it.
    let mut order: Vec<usize> = (0..all.len()).filter(|i| !all[*i].path.is_empty()).collect();
    order.sort_by(|a, b| all[*a].path.split('/').cmp(all[*b].path.split('/')));
    let (mut around, mut pairs): (Vec<usize>, Vec<(usize, usize)>) = (Vec::new(), Vec::new());
    for i in order {
        while around
            .pop_if(|outer| !within(&all[i].path, &all[*outer].path))
            .is_some()
        {}
        let left = WARNINGS_MAX.saturating_sub(found.len() + pairs.len());
        pairs.extend(around.iter().take(left).map(|outer| (i.max(*outer), i.min(*outer))));
        around.push(i);
    }
    pairs.sort_unstable();
    for (later, earlier) in pairs {
        let warning = format!("{volume}: overlapping paths: {} with {}", all[later], all[earlier]);
        found.push(shorten(&warning, MESSAGE_BYTES_MAX).into_owned());
    }
}
