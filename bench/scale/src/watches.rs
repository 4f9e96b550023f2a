//! The watches of a worker. A test holds this table against a real one.

use keelson_client::node::{NAMESPACE_FIELDS, PEER_FIELDS, ROUTE_FIELDS, SERVICE_FIELDS, SLICE_FIELDS};
use keelson_machinery::codec::WITHOUT_MANAGED_FIELDS;

const PROXY: &str = "system:kube-proxy";
const INGRESS: &str = "system:keelson-ingress";
const DNS: &str = "system:serviceaccount:kube-system:kube-dns";
const NETWORK: &str = "system:serviceaccount:kube-system:keelson-network";
const POLICY: &str = "system:serviceaccount:kube-system:network-policy";

/// One watch of a node.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The collection.
    pub path: String,
    /// A field selector, or nothing.
    pub selector: String,
    /// The component that the node impersonates; empty for the node itself.
    pub user: &'static str,
    /// The projection.
    pub fields: &'static str,
    /// Whether it accepts batches.
    pub is_batched: bool,
    /// Whether it is closed after its first list.
    pub is_brief: bool,
}

impl Watch {
    pub(crate) fn new(path: impl Into<String>, user: &'static str) -> Watch {
        Watch {
            path: path.into(),
            selector: String::new(),
            user,
            fields: WITHOUT_MANAGED_FIELDS,
            is_batched: false,
            is_brief: false,
        }
    }

    fn named(self, name: &str) -> Watch {
        Watch {
            selector: format!("metadata.name={name}"),
            ..self
        }
    }

    fn batched(self, fields: &'static str) -> Watch {
        Watch {
            fields,
            is_batched: true,
            ..self
        }
    }
}

pub(crate) fn pods_of(node: &str, user: &'static str) -> Watch {
    Watch {
        selector: format!("spec.nodeName={node}"),
        ..Watch::new("/api/v1/pods", user)
    }
}

/// What a worker without pods watches while the cluster has a NetworkPolicy. The kubelet's pods and Node come first.
pub fn of_worker(node: &str) -> Vec<Watch> {
    let setting = |name, user| Watch::new("/api/v1/namespaces/kube-system/configmaps", user).named(name);
    let networking = |plural, user| Watch::new(format!("/apis/networking.k8s.io/v1/{plural}"), user);
    vec![
        pods_of(node, ""),
        Watch::new("/api/v1/nodes", "").named(node),
        Watch {
            fields: PEER_FIELDS,
            ..pods_of(node, POLICY)
        },
        Watch::new("/api/v1/services", "").batched(SERVICE_FIELDS),
        Watch::new("/apis/discovery.k8s.io/v1/endpointslices", PROXY).batched(SLICE_FIELDS),
        Watch::new("/api/v1/nodes", NETWORK).batched(ROUTE_FIELDS),
        Watch::new("/api/v1/namespaces", DNS).batched(NAMESPACE_FIELDS),
        Watch::new("/api/v1/namespaces", POLICY).batched(NAMESPACE_FIELDS),
        Watch::new("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", "").named("kubernetes"),
        setting("keelson-cluster", ""),
        setting("coredns", DNS),
        setting("coredns-custom", DNS),
        networking("servicecidrs", PROXY),
        networking("networkpolicies", POLICY),
        networking("ingressclasses", INGRESS).batched(WITHOUT_MANAGED_FIELDS),
        networking("ingresses", INGRESS).batched(WITHOUT_MANAGED_FIELDS),
        Watch::new("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", INGRESS),
        Watch::new("/api/v1/persistentvolumeclaims", ""),
        Watch::new("/api/v1/persistentvolumes", ""),
    ]
}

/// Returns the watches of a stock kubelet without pods. That of all Services is left out: for 5,000 nodes, its first
/// lists alone would be tens of gigabytes.
pub(crate) fn of_stock_kubelet(node: &str) -> Vec<Watch> {
    vec![
        pods_of(node, ""),
        Watch::new("/api/v1/nodes", "").named(node),
        Watch::new("/apis/storage.k8s.io/v1/csidrivers", ""),
        Watch::new("/apis/node.k8s.io/v1/runtimeclasses", ""),
    ]
}

/// What the kubelet reads in each namespace in which it has a pod, and watches in one of them. A stock kubelet watches it in all.
pub(crate) fn root_ca(namespace: &str) -> Watch {
    Watch::new(format!("/api/v1/namespaces/{namespace}/configmaps"), "").named("kube-root-ca.crt")
}

/// What a node watches while the policy of one of its pods names peers in `namespace`.
pub(crate) fn peers(namespace: &str) -> Watch {
    Watch::new(format!("/api/v1/namespaces/{namespace}/pods"), POLICY).batched(PEER_FIELDS)
}
