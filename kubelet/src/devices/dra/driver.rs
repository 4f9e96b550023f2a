//! The calls to one instance of a DRA driver.
use super::health::HealthWatch;
use crate::plugins::{Plugin, within};
use keelson_proto_node::dra::{self as pb, dra_plugin_client::DraPluginClient};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tower::util::MapRequest;

const V1: &str = "v1.DRAPlugin";
const V1BETA1: &str = "v1beta1.DRAPlugin";
const CALL_TIMEOUT: Duration = Duration::from_secs(45);

type Request = http::Request<tonic::body::Body>;
type Versioned = fn(Request) -> Request;

/// A prepared device.
#[derive(Clone, Serialize, Deserialize)]
pub struct Device {
    pub driver: String,
    pub pool: String,
    pub name: String,
    pub cdi_ids: Vec<String>,
    #[serde(default)]
    pub share_id: Option<String>,
    requests: Vec<String>,
}

impl Device {
    /// Whether it belongs to that request of its claim, or to a subrequest of it. The empty name means all requests.
    pub fn serves(&self, request: &str) -> bool {
        let mut own = self.requests.iter();
        request.is_empty() || self.requests.is_empty() || own.any(|name| name.split('/').next() == Some(request))
    }
}

#[derive(Clone)]
pub struct Driver {
    pub socket: PathBuf,
    /// It is `None` while the health of devices is not reported.
    pub health: Option<Arc<HealthWatch>>,
    name: String,
    client: DraPluginClient<MapRequest<Channel, Versioned>>,
}

/// Sends a request to another version of its service. The versions differ in the path alone.
pub fn with_version(mut request: Request, compiled: &str, wanted: &str) -> Request {
    if let Ok(uri) = request.uri().to_string().replace(compiled, wanted).parse() {
        *request.uri_mut() = uri;
    }
    request
}

impl Driver {
    pub fn new(plugin: &Plugin) -> Result<Self, String> {
        let offers = |service| plugin.versions.iter().any(|offered| offered == service);
        let versioned: Versioned = match (offers(V1), offers(V1BETA1)) {
            (true, _) => std::convert::identity,
            (_, true) => |request| with_version(request, V1, V1BETA1),
            _ => {
                return Err(format!(
                    "none of services supported by the plugin ({:?}) are supported by the kubelet ({:?})",
                    plugin.versions,
                    [V1, V1BETA1]
                ));
            }
        };
        Ok(Driver {
            socket: plugin.endpoint.clone(),
            health: None,
            name: plugin.name.clone(),
            client: DraPluginClient::new(MapRequest::new(keelson_grpc::unix_channel(&plugin.endpoint), versioned)),
        })
    }

    /// Returns each device with the uid of its claim.
    pub async fn prepare(mut self, batch: pb::Claims) -> Result<Vec<(String, Device)>, String> {
        const CALL: &str = "NodePrepareResources";
        let answer = within(CALL_TIMEOUT, self.client.node_prepare_resources(batch.clone())).await;
        let results = answer.map_err(|e| format!("{CALL}: {e}"))?.claims;
        check(CALL, &batch, results.iter().map(|(uid, r)| (uid, &r.error)).collect())?;
        let device = |d: pb::Device| Device {
            driver: self.name.clone(),
            pool: d.pool,
            name: d.name,
            cdi_ids: d.cdi_ids,
            share_id: d.share_id,
            requests: d.requests,
        };
        let mut devices = Vec::new();
        for (uid, result) in results {
            devices.extend(result.devices.into_iter().map(|d| (uid.clone(), device(d))));
        }
        Ok(devices)
    }

    pub async fn unprepare(mut self, batch: pb::Claims) -> Result<(), String> {
        const CALL: &str = "NodeUnprepareResources";
        let answer = within(CALL_TIMEOUT, self.client.node_unprepare_resources(batch.clone())).await;
        let results = answer.map_err(|e| format!("{CALL}: {e}"))?.claims;
        check(CALL, &batch, results.iter().map(|(uid, r)| (uid, &r.error)).collect())
    }
}

/// Passes if there is a result without an error for exactly the claims of the batch.
fn check(call: &str, batch: &pb::Claims, errors: Vec<(&String, &String)>) -> Result<(), String> {
    for &(uid, error) in &errors {
        let claim = batch.claims.iter().find(|claim| claim.uid == *uid);
        let claim = claim.ok_or_else(|| format!("{call} returned result for unknown claim UID {uid}"))?;
        if !error.is_empty() {
            return Err(format!("{call} failed for ResourceClaim {}: {error}", claim.name));
        }
    }
    match batch.claims.len().saturating_sub(errors.len()) {
        0 => Ok(()),
        skipped => Err(format!("{call} skipped {skipped} ResourceClaims")),
    }
}
