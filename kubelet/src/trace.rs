//! The kubelet's spans, under upstream's names.

use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use keelson_client::{Client, transport};
use keelson_trace::{Context, Kind, Span, causes};
use std::time::Duration;

pub const SERVICE: &str = "kubelet";
/// After it, a pod starts outside its trace.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The span that has brought a pod to this node, as the API server knows it.
pub async fn cause(client: &Client, pod: &Pod) -> Option<Context> {
    let request = http::Request::get(format!("/api/v1/namespaces/{}/pods/{}", pod.namespace(), pod.name()));
    let response = tokio::time::timeout(CAUSE_TIMEOUT, client.request(request.body(transport::empty()).ok()?));
    Context::from_header(response.await.ok()?.ok()?.headers(), causes::HEADER)
}

/// One step of a pod's worker.
pub fn pod_step(name: &str, pod: &Pod, cause: Option<Context>) -> Span {
    Span::new(SERVICE, name, cause)
        .charged_to(pod.namespace())
        .with("k8s.pod.uid", pod.uid())
        .with("k8s.pod.name", pod.name())
        .with("k8s.namespace.name", pod.namespace())
}

/// A call of a CRI method, which is named in snake case.
pub fn runtime_call(client: &str, method: &str) -> Span {
    let name = std::fmt::from_fn(|f| {
        write!(
            f,
            "runtime.v1.{}Service/",
            if client == "images" { "Image" } else { "Runtime" }
        )?;
        let mut words = method.split('_').filter_map(|word| word.split_at_checked(1));
        words.try_for_each(|(first, rest)| write!(f, "{}{rest}", first.to_uppercase()))
    });
    Span::child(name).kind(Kind::Client)
}
