//! The environment of one container (upstream: pkg/kubelet/kubelet_pods.go, makeEnvironmentVariables).
mod file;
mod variables;

pub use variables::Variables;

use crate::agent::Agent;
use crate::limits::Budget;
use crate::objects::{Object, ObjectKey, Source};
use crate::pod::fields::{self, Facts};
use crate::pod::{PodExt, services};
use crate::volumes::{Ready, inside};
use k8s_openapi::api::core::v1::{Container, EnvVarSource, FileKeySelector, Pod, Service};

use std::sync::Arc;
use std::time::Duration;

const SERVICES_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// All variables by name. An error is told as CreateContainerConfigError.
pub async fn variables(
    agent: &Agent,
    pod: &Pod,
    c: &Container,
    facts: &Facts,
    ready: &Ready,
    budget: &mut Budget,
) -> Result<Variables, String> {
    let services = service_variables(agent, pod, budget).await?;
    let (mut own, mut reads) = (Variables::default(), Budget::for_env_files());
    for from in c.env_from.iter().flatten() {
        let prefix = from.prefix.as_deref().unwrap_or_default();
        let (source, name, optional) = match (&from.config_map_ref, &from.secret_ref) {
            (Some(r), _) => (Source::ConfigMap, &r.name, r.optional),
            (None, Some(r)) => (Source::Secret, &r.name, r.optional),
            (None, None) => continue,
        };
        let object = agent
            .objects
            .require(&ObjectKey::new(source, pod.namespace(), name), optional)
            .await;
        for (key, value) in object.map_err(|e| e.to_string())?.iter().flat_map(Object::texts) {
            own.set(format!("{prefix}{key}"), &value, budget)?;
        }
    }
    for e in c.env.iter().flatten() {
        match (&e.value, &e.value_from) {
            (Some(v), _) if !v.is_empty() => own.set_expanded(&e.name, v, &services, budget)?,
            (_, Some(source)) => {
                // An optional reference without a target leaves the variable unset.
                if let Some(value) = referenced(agent, pod, c, source, facts, ready, &mut reads).await? {
                    own.set(e.name.clone(), &value, budget)?;
                }
            }
            _ => own.set(e.name.clone(), "", budget)?,
        }
    }
    own.add_missing(services);
    Ok(own)
}

async fn referenced(
    agent: &Agent,
    pod: &Pod,
    c: &Container,
    source: &EnvVarSource,
    facts: &Facts,
    ready: &Ready,
    reads: &mut Budget,
) -> Result<Option<String>, String> {
    if let Some(f) = &source.field_ref {
        return fields::field(pod, &f.field_path, facts).map(Some);
    }
    if let Some(r) = &source.resource_field_ref {
        return fields::resource(pod, c, r, facts).map(Some);
    }
    let (kind, name, key, optional) = match (&source.config_map_key_ref, &source.secret_key_ref, &source.file_key_ref) {
        (Some(r), ..) => (Source::ConfigMap, &r.name, &r.key, r.optional),
        (_, Some(r), _) => (Source::Secret, &r.name, &r.key, r.optional),
        (.., Some(r)) => return from_file(r, ready, reads),
        _ => return Err("unsupported source of an environment variable".into()),
    };
    let object = agent
        .objects
        .require(&ObjectKey::new(kind, pod.namespace(), name), optional)
        .await;
    let Some(object) = object.map_err(|e| e.to_string())? else {
        return Ok(None);
    };
    match object.text(key) {
        None if optional != Some(true) => Err(format!(
            "couldn't find key {key} in {kind:?} {}/{name}",
            pod.namespace()
        )),
        found => Ok(found.map(String::from)),
    }
}

fn from_file(r: &FileKeySelector, ready: &Ready, reads: &mut Budget) -> Result<Option<String>, String> {
    let optional = r.optional == Some(true);
    let Some(volume) = ready.paths.get(&r.volume_name) else {
        return Err(format!(
            "cannot find the volume {:?} referenced by FileKeyRef",
            r.volume_name
        ));
    };
    let text = inside::read_inside(volume, &r.path).map_err(|e| e.to_string())?;
    reads.spend(text.as_ref().map_or(0, String::len))?;
    let found = match text {
        // What the file says may be secret: neither it nor its faults are told in an event.
        Some(text) => file::value(&text, &r.key).map_err(|why| {
            tracing::info!(volume = r.volume_name, file = r.path, why, "read variables from a file");
            "couldn't parse env file".to_owned()
        })?,
        None => None,
    };
    match found {
        None if !optional => Err(format!(
            "environment variable key {:?} not found in file {:?}",
            r.key,
            volume.join(&r.path)
        )),
        found => Ok(found),
    }
}

/// `kubernetes` of the default namespace always; the pod's own namespace unless enableServiceLinks is off.
async fn service_variables(agent: &Agent, pod: &Pod, budget: &mut Budget) -> Result<Variables, String> {
    // A static pod may be the API server itself.
    if !crate::pod::is_static(pod)
        && tokio::time::timeout(SERVICES_SYNC_TIMEOUT, agent.services.wait_synced())
            .await
            .is_err()
    {
        return Err("services have not yet been read at least once, cannot construct envvars".into());
    }
    let store = agent.services.store();
    let mut all: Vec<Arc<Service>> = store.get("default/kubernetes").into_iter().collect();
    if pod.spec().enable_service_links != Some(false) {
        if store
            .get(&format!("{}/kubernetes", pod.namespace()))
            .is_some_and(|own| !services::environment([&*own]).is_empty())
        {
            all.clear();
        }
        all.extend(store.list_namespace(pod.namespace()));
    }
    let mut variables = Variables::default();
    for (name, value) in all.iter().flat_map(|service| services::environment([&**service])) {
        variables.set(name, &value, budget)?;
    }
    Ok(variables)
}
