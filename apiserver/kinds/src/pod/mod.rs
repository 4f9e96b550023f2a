//! Pods (upstream: pkg/registry/core/pod/strategy.go).
use super::field::{Errors, Field};
use super::{Context, Strategy, ip, names, standard};
use keelson_machinery::tree;
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use tree::{items, text};

pub(super) mod affinity;
mod annotations;
mod container;
mod device_status;
mod env;
mod mounts;
pub(super) mod prepare;
mod probe;
mod projected;
mod resize;
pub(super) mod resources;
mod security;
pub(super) mod sources;
pub(super) mod spec;
mod status;
mod update;
pub(super) mod volumes;
pub(super) mod warnings;

pub(super) use affinity::node_selector;
pub(super) use probe::{port, port_number};

pub struct Pod;

/// Metadata aside, what holds for each pod that is written (upstream: validatePodMetadataAndSpec).
fn validate(root: &Field, e: &mut Errors) {
    let (metadata, spec) = (root.at("metadata"), root.at("spec"));
    let lists = spec::container_lists(&spec);
    annotations::check(&metadata.at("annotations"), &spec, &spec::all_containers(&lists), e);
    let owner = volumes::Owner {
        pod_name: metadata.at("name").text(),
        is_pod: true,
    };
    spec::validate(&spec, owner, e);
    if spec.at("serviceAccountName").text().is_empty() {
        for volume in spec.at("volumes").items() {
            for source in volume.at("projected").at("sources").items() {
                let token = source.at("serviceAccountToken");
                token.forbidden_if_set("must not be specified when serviceAccountName is not set", e);
            }
        }
    }
    for list in ["containers", "initContainers"] {
        for c in spec.at(list).items() {
            container::image_without_spaces(&c, e);
        }
    }
}

impl Strategy for Pod {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn indexed_field(&self) -> Option<&'static str> {
        Some("spec.nodeName")
    }
    fn default_gated(&self, features: &Features, pod: &mut Value) {
        // With the gate, this waits until admission has added its containers.
        if !features.has(Gate::PodLevelResourcesFixDefaulting) {
            keelson_machinery::defaults::apply_pod_resources(pod, features);
        }
    }
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        prepare::create(object, &c.features);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        if c.features.has(Gate::PodLevelResourcesFixDefaulting) && object["spec"]["resources"].is_null() {
            tree::keep_in(object, old, "spec", "resources");
        }
        match c.subresource {
            "status" => status::prepare(object, old),
            "ephemeralcontainers" => {
                let ephemeral = object["spec"]["ephemeralContainers"].clone();
                tree::keep(object, old, "spec");
                tree::keep(object, old, "status");
                standard::keep_metadata(object, old);
                if !ephemeral.is_null() {
                    tree::set(object, "spec", "ephemeralContainers", ephemeral);
                }
            }
            "resize" => resize::prepare(object, old, &c.features),
            _ => tree::keep(object, old, "status"),
        }
        if c.subresource != "status" {
            prepare::grace_period(object);
            prepare::align_account_names(object, Some(old), &["spec"]);
            standard::set_generation(c.resource, object, old);
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        validate(root, e);
        let spec = root.at("spec");
        if spec.at("ephemeralContainers").len() > 0 {
            spec.at("ephemeralContainers").forbidden("cannot be set on create", e);
        }
        if !spec.at("nodeName").text().is_empty() && spec.at("schedulingGates").len() > 0 {
            let why = "cannot be set until all schedulingGates have been cleared";
            spec.at("nodeName").forbidden(why, e);
        }
        let lists = spec::container_lists(&spec);
        let containers = spec::all_containers(&lists);
        annotations::agree_with_fields(&root.at("metadata").at("annotations"), &spec, &containers, e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "status" => status::validate(root, old, errors),
            "ephemeralcontainers" => update::ephemeral(root, old, errors),
            "resize" => resize::validate(root, old, &c.features, errors),
            // The binding writes nodeName; that is its purpose.
            "binding" | "eviction" => {}
            _ => update::main(root, old, errors),
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        match (old, c.subresource) {
            (None, "") => {
                let wrong = names::dns_label(text(&object["metadata"]["name"]));
                if !wrong.is_empty() {
                    found.push(format!(
                        "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: [{}]",
                        wrong.join(" ")
                    ));
                }
                warnings::of_spec(&root, &mut found);
            }
            (Some(_), "status") => {
                for list in ["podIPs", "hostIPs"] {
                    for address in root.at("status").at(list).items() {
                        ip::warnings(&address.at("ip"), &mut found);
                    }
                }
            }
            _ => {}
        }
        found
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &[
            "spec.nodeName",
            "spec.restartPolicy",
            "spec.schedulerName",
            "spec.serviceAccountName",
            "spec.hostNetwork",
            "status.phase",
            "status.podIP",
            "status.podIPs",
            "status.nominatedNodeName",
        ]
    }

    fn selectable_field(&self, object: &Value, path: &str) -> String {
        match path {
            "spec.hostNetwork" => object["spec"]["hostNetwork"].as_bool().unwrap_or(false).to_string(),
            "status.podIPs" => {
                let ips = items(&object["status"]["podIPs"]).iter().map(|p| text(&p["ip"]));
                ips.collect::<Vec<_>>().join(",")
            }
            _ => standard::scalar_at(object, path),
        }
    }

    fn grace_period_seconds(&self, object: &Value, asked: Option<i64>) -> Option<i64> {
        let period = asked
            .or_else(|| object["spec"]["terminationGracePeriodSeconds"].as_i64())
            .unwrap_or(0);
        let never_ran = text(&object["spec"]["nodeName"]).is_empty();
        let finished = matches!(text(&object["status"]["phase"]), "Failed" | "Succeeded");
        Some(match period {
            _ if never_ran || finished => 0,
            p if p < 0 => 1,
            p => p,
        })
    }
}

#[cfg(test)]
mod tests;
