//! Renews a node's Lease as a stock kubelet does, by replacing the whole object in protobuf.

use crate::Result;
use crate::connection::Connection;
use http::Method;
use jiff::Timestamp;
use keelson_machinery::{codec, resources};

/// A Lease, and the server's last response for it.
pub struct StockLease {
    path: String,
    last_response: Option<Vec<u8>>,
}

impl StockLease {
    pub fn new(path: &str) -> StockLease {
        StockLease {
            path: format!("{path}?timeout=10s"),
            last_response: None,
        }
    }

    /// Writes the present time. The first renewal reads the Lease before that, and so does one after a failure.
    pub async fn renew(&mut self, connection: &Connection) -> Result<()> {
        let stored = match self.last_response.take() {
            Some(response) => response,
            None => connection.send_protobuf(Method::GET, &self.path, Vec::new()).await?,
        };
        let renewed = with_present_time(&stored)?;
        self.last_response = Some(connection.send_protobuf(Method::PUT, &self.path, renewed).await?);
        Ok(())
    }
}

fn with_present_time(enveloped: &[u8]) -> Result<Vec<u8>> {
    let type_id = resources::type_of("coordination.k8s.io", "v1", "Lease").ok_or("Leases are unknown")?;
    let envelope = codec::unwrap_envelope(enveloped)?;
    let mut lease = codec::proto_to_value(type_id, envelope.raw)?;
    lease["spec"]["renewTime"] = format!("{:.6}", Timestamp::now()).into();
    let mut message = Vec::new();
    codec::value_to_proto(type_id, &lease, &mut message)?;
    let mut renewed = Vec::new();
    codec::wrap_envelope(envelope.api_version, envelope.kind, &message, &mut renewed);
    Ok(renewed)
}
