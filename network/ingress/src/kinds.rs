//! The kinds that are read and written as JSON.

use crate::translate::GATEWAY_GROUP;
use keelson_client::{Client, DynamicApi, GroupVersionResource, ListParams};
use std::time::Duration;
use tokio::time::sleep;

const PROBE_PAUSE: Duration = Duration::from_millis(500);

/// Group, version, resource and kind.
#[derive(Clone, Copy)]
pub struct Kind(pub &'static str, pub &'static str, pub &'static str, pub &'static str);

pub const INGRESS: Kind = Kind("networking.k8s.io", "v1", "ingresses", "Ingress");
pub const INGRESS_CLASS: Kind = Kind("networking.k8s.io", "v1", "ingressclasses", "IngressClass");
pub const GATEWAY_CLASS: Kind = Kind(GATEWAY_GROUP, "v1", "gatewayclasses", "GatewayClass");
pub const ROLES: Kind = Kind("rbac.authorization.k8s.io", "v1", "roles", "Role");
pub const GATEWAY_API: [Kind; 4] = [
    GATEWAY_CLASS,
    Kind(GATEWAY_GROUP, "v1", "gateways", "Gateway"),
    Kind(GATEWAY_GROUP, "v1", "httproutes", "HTTPRoute"),
    Kind(GATEWAY_GROUP, "v1", "referencegrants", "ReferenceGrant"),
];
/// The kinds that older releases of Gateway API lack.
pub const GATEWAY_API_OPTIONAL: [Kind; 3] = [
    Kind(GATEWAY_GROUP, "v1", "grpcroutes", "GRPCRoute"),
    Kind(GATEWAY_GROUP, "v1", "tlsroutes", "TLSRoute"),
    Kind(GATEWAY_GROUP, "v1", "backendtlspolicies", "BackendTLSPolicy"),
];
pub const CONFIG_MAPS: Kind = Kind("", "v1", "configmaps", "ConfigMap");
pub const DEFINITION: Kind = Kind(
    "apiextensions.k8s.io",
    "v1",
    "customresourcedefinitions",
    "CustomResourceDefinition",
);
pub const NAMESPACE: Kind = Kind("", "v1", "namespaces", "Namespace");

impl Kind {
    /// The `apiVersion` of its objects.
    pub fn api_version(self) -> String {
        format!("{}/{}", self.0, self.1).trim_start_matches('/').into()
    }

    /// Waits until a new definition is served, and returns the version to watch.
    pub async fn served(self, client: &Client) -> Kind {
        loop {
            if let Some(kind) = self.newest(client).await {
                return kind;
            }
            sleep(PROBE_PAUSE).await;
        }
    }

    /// The newest version that may be listed now. Older releases of Gateway API have no `v1` of some kinds.
    pub async fn newest(self, client: &Client) -> Option<Kind> {
        let one = ListParams {
            limit: Some(1),
            ..ListParams::default()
        };
        for version in ["v1", "v1beta1", "v1alpha3", "v1alpha2"] {
            let kind = Kind(self.0, version, self.2, self.3);
            loop {
                match kind.api(client, "").list_page(&one).await {
                    Ok(_) => return Some(kind),
                    Err(error) if matches!(error.code(), 403 | 404) => break,
                    Err(_) => sleep(PROBE_PAUSE).await,
                }
            }
        }
        None
    }

    /// Access to the kind in one namespace, or in all if it is empty.
    pub fn api(self, client: &Client, namespace: &str) -> DynamicApi {
        let resource = GroupVersionResource {
            group: self.0.into(),
            version: self.1.into(),
            resource: self.2.into(),
        };
        DynamicApi::new(
            client.clone(),
            resource,
            (!namespace.is_empty()).then(|| namespace.into()),
        )
    }
}
