//! `POST /checkpoint/NAMESPACE/POD/CONTAINER`, which saves the memory and files of a running container for analysis.
use super::answer::{self, Refusal};
use super::query::Query;
use super::target;
use crate::agent::Agent;
use crate::pod::PodExt;
use http::Response;
use k8s_openapi::api::core::v1::Pod;
use keelson_client::Body;
use serde_json::json;
use std::os::unix::fs::DirBuilderExt;

pub async fn serve(agent: &Agent, pod: &Pod, container_name: &str, query: &Query) -> Result<Response<Body>, Refusal> {
    let timeout_seconds = query
        .get("timeout")
        .map_or(Ok(0), str::parse)
        .map_err(|_| Refusal::not_found("cannot parse value of timeout parameter"))?;
    if crate::pod::all_containers(pod).all(|container| container.name != container_name) {
        return Err(Refusal::not_found(format!("container {container_name} does not exist")));
    }
    let container = target::container(&agent.cri, pod, container_name).await?;
    // An archive has all secrets that the container has in memory.
    let directory = agent.options.root_dir.join("checkpoints");
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)
        .map_err(Refusal::internal)?;
    let name = pod.name();
    let namespace = pod.namespace();
    let location = format!(
        "{}/checkpoint-{name}_{namespace}-{container_name}-{:.0}.tar",
        directory.display(),
        jiff::Timestamp::now()
    );
    match agent.cri.checkpoint(&container.id, &location, timeout_seconds).await {
        Ok(()) => answer::json(&json!({"items": [location]})),
        Err(error) => Err(Refusal::internal(format!(
            "checkpointing of {namespace}/{name}/{container_name} failed ({error})"
        ))),
    }
}
