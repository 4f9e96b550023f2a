//! Where a node's kubelet listens (upstream: pkg/kubelet/client/kubelet_client.go).

use super::dial::Backend;
use super::tls::Trust;
use super::{Call, Streaming, row};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use keelson_client::transport::empty;
use keelson_machinery::status::ApiError;
use serde_json::Value;

/// The port of a kubelet that has not said which one it has.
const KUBELET_PORT: u16 = 10250;
/// Addresses by preference, where nothing else is said.
pub(super) const ADDRESS_TYPES: [&str; 5] = ["InternalIP", "ExternalIP", "InternalDNS", "Hostname", "ExternalDNS"];
/// The largest answer that the server reads from a kubelet for its own use.
const ANSWER_BYTES_MAX: usize = 16 << 20;

impl Streaming {
    fn kubelet(&self, node: &Value) -> Result<Backend, ApiError> {
        let name = keelson_machinery::meta::name(node);
        if self.are_nodes_simulated {
            return Err(ApiError::bad_request(format!(
                "the node {name} is simulated: its pods run no process, so they have no logs, shells or ports"
            )));
        }
        let mut backend = locate(node, &self.address_types)?;
        backend.tunnel = self.tunnels.get(name);
        // No master can check the address of such a node, so its certificate has only its name.
        if backend.tunnel.is_some() {
            backend.host = name.to_owned();
        }
        Ok(backend)
    }

    /// Reads a document from a node's kubelet. The caller sets the deadline.
    pub(crate) async fn kubelet_get(&self, node: &str, path: &str) -> Result<Bytes, String> {
        let body = Limited::new(self.kubelet_open(node, path).await?, ANSWER_BYTES_MAX)
            .collect()
            .await;
        Ok(body.map_err(|e| e.to_string())?.to_bytes())
    }

    /// The body of a successful response of a node's kubelet.
    pub(crate) async fn kubelet_open(&self, node: &str, path: &str) -> Result<hyper::body::Incoming, String> {
        let backend = async {
            let found = self.objects.get_known(row("", "v1", "nodes")?, "", node).await?;
            self.kubelet(found.as_deref().ok_or_else(|| ApiError::not_found("", "nodes", node))?)
        };
        let backend = backend.await.map_err(|e| e.message)?;
        let request = http::Request::get(path).header(http::header::HOST, backend.authority());
        let request = request.body(empty()).map_err(|e| e.to_string())?;
        let answer = backend.send(self, request).await.map_err(|e| e.to_string())?;
        if !answer.status().is_success() {
            return Err(format!("the kubelet answered {}", answer.status()));
        }
        Ok(answer.into_body())
    }
}

pub(super) async fn kubelet(call: &Call<'_>, node: &str) -> Result<Backend, ApiError> {
    call.streaming.kubelet(&call.core("nodes", "", node).await?)
}

fn locate(node: &Value, types: &[String]) -> Result<Backend, ApiError> {
    let addresses = node["status"]["addresses"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let host = types
        .iter()
        .find_map(|t| addresses.iter().find(|a| a["type"] == t.as_str())?["address"].as_str())
        .filter(|h| !h.is_empty())
        .ok_or_else(|| {
            let known: Vec<String> = addresses.iter().map(Value::to_string).collect();
            super::unknown(
                500,
                format!("no preferred addresses found; known addresses: [{}]", known.join(" ")),
            )
        })?;
    let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64();
    let port = port
        .and_then(|p| u16::try_from(p).ok())
        .filter(|p| *p > 0)
        .unwrap_or(KUBELET_PORT);
    Ok(Backend {
        tunnel: None,
        host: host.to_owned(),
        port,
        trust: Some(Trust::Kubelet),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_internal_address_and_the_port_that_the_kubelet_tells() {
        let types = ADDRESS_TYPES.map(str::to_owned);
        let locate = |node: &Value| super::locate(node, &types);
        let mut node = json!({"status": {
            "addresses": [
                {"type": "Hostname", "address": "a"},
                {"type": "ExternalIP", "address": "192.0.2.1"},
                {"type": "InternalIP", "address": "10.0.0.1"},
            ],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 12345}},
        }});
        assert_eq!(locate(&node).unwrap().authority(), "10.0.0.1:12345");
        node["status"]["addresses"] = json!([{"type": "Hostname", "address": "a"}]);
        node["status"]["daemonEndpoints"] = json!({});
        assert_eq!(locate(&node).unwrap().authority(), "a:10250");
        node["status"]["addresses"] = json!([]);
        let e = locate(&node).unwrap_err();
        assert_eq!(
            (e.code, e.message.as_str()),
            (500, "no preferred addresses found; known addresses: []")
        );
    }
}
