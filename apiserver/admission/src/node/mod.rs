//! NodeRestriction and TaintNodesByCondition: what a kubelet may write, where only the object tells
//! (upstream: plugin/pkg/admission/noderestriction, nodetaint). What the request alone tells is the Node authorizer's.
pub(super) mod labels;
mod pod_certificate;
mod pods;
mod token;

use super::{Operation, Plugin, Request, core_object};
use base64::Engine;
use keelson_auth::Authorizer;
use keelson_auth::node::{LEASE_NAMESPACE, USER_PREFIX, name_of};
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, same, set, text};
use serde_json::{Value, json};
use std::sync::Arc;

const NOT_READY: &str = "node.kubernetes.io/not-ready";
/// Signers of kubelets' certificates: a request names the node that asks.
const KUBELET_SIGNERS: [&str; 2] = [
    "kubernetes.io/kubelet-serving",
    "kubernetes.io/kube-apiserver-client-kubelet",
];

pub struct Restriction {
    objects: Arc<dyn Objects>,
    authorizer: Arc<dyn Authorizer>,
}

impl Restriction {
    pub fn new(objects: Arc<dyn Objects>, authorizer: Arc<dyn Authorizer>) -> Self {
        Restriction { objects, authorizer }
    }
}

/// A request of a node, with what it writes.
struct Write<'a> {
    request: &'a Request<'a>,
    node: &'a str,
    object: &'a Value,
}

impl Write<'_> {
    fn refuse(&self, why: impl AsRef<str>) -> Result<(), ApiError> {
        Err(self.request.forbidden(self.object, why.as_ref()))
    }

    /// The name that the request is about: at a create it may stand in the body only.
    fn name(&self) -> &str {
        match self.request.name {
            "" => text(&self.object["metadata"]["name"]),
            name => name,
        }
    }

    fn own_node(&self) -> Result<(), ApiError> {
        let (node, name) = (self.node, self.name());
        if name != node {
            return self.refuse(format!("node {node:?} is not allowed to modify node {name:?}"));
        }
        let Some(old) = self.request.old else {
            if !self.object["spec"]["configSource"].is_null() {
                let why = format!("node {node:?} is not allowed to create pods with a non-nil configSource");
                return self.refuse(why);
            }
            return match labels::forbidden(&self.object["metadata"]["labels"], &Value::Null) {
                Some(list) => self.refuse(format!(
                    "node {node:?} is not allowed to set the following labels: {list}"
                )),
                None => Ok(()),
            };
        };
        if self.request.operation == Operation::Delete {
            return Ok(());
        }
        let source = &self.object["spec"]["configSource"];
        if !source.is_null() && !same(source, &old["spec"]["configSource"]) {
            let why = format!("node {node:?} is not allowed to update configSource to a new non-nil configSource");
            return self.refuse(why);
        }
        for (what, parent, field) in [
            ("taints", "spec", "taints"),
            ("ownerReferences", "metadata", "ownerReferences"),
        ] {
            if !same(&self.object[parent][field], &old[parent][field]) {
                return self.refuse(format!("node {node:?} is not allowed to modify {what}"));
            }
        }
        match labels::forbidden(&self.object["metadata"]["labels"], &old["metadata"]["labels"]) {
            Some(list) => self.refuse(format!("is not allowed to modify labels: {list}")),
            None => Ok(()),
        }
    }

    fn claim_status(&self) -> Result<(), ApiError> {
        let (Operation::Update, "status", Some(old)) =
            (self.request.operation, self.request.subresource, self.request.old)
        else {
            return self.refuse("may only update PVC status");
        };
        let rest = |claim: &Value| {
            let mut rest = claim.clone();
            for field in ["resourceVersion", "managedFields"] {
                keelson_machinery::meta::unset(&mut rest, field);
            }
            for field in [
                "capacity",
                "conditions",
                "allocatedResourceStatuses",
                "allocatedResources",
            ] {
                keelson_machinery::tree::remove(&mut rest, "status", field);
            }
            json!([rest["metadata"], rest["spec"], rest["status"]])
        };
        if same(&rest(old), &rest(self.object)) {
            return Ok(());
        }
        let node = self.node;
        self.refuse(format!(
            "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
        ))
    }

    fn lease(&self) -> Result<(), ApiError> {
        if self.request.namespace != LEASE_NAMESPACE {
            return self.refuse(format!(
                "can only access leases in the {LEASE_NAMESPACE:?} system namespace"
            ));
        }
        self.named_after_the_node("node lease")
    }

    fn named_after_the_node(&self, what: &str) -> Result<(), ApiError> {
        if self.name() == self.node {
            return Ok(());
        }
        self.refuse(format!(
            "can only access {what} with the same name as the requesting node"
        ))
    }

    fn slice(&self) -> Result<(), ApiError> {
        let (object, doing) = match self.request.operation {
            Operation::Create => (self.object, "create"),
            Operation::Delete => (self.request.old.unwrap_or(&Value::Null), "delete"),
            Operation::Update | Operation::Connect => return Ok(()),
        };
        if text(&object["spec"]["nodeName"]) == self.node {
            return Ok(());
        }
        self.refuse(format!(
            "can only {doing} ResourceSlice with the same NodeName as the requesting node"
        ))
    }

    fn certificate_request(&self) -> Result<(), ApiError> {
        let spec = &self.object["spec"];
        if self.request.operation != Operation::Create || !KUBELET_SIGNERS.contains(&text(&spec["signerName"])) {
            return Ok(());
        }
        let expected = format!("{USER_PREFIX}{}", self.node);
        match common_name(text(&spec["request"])) {
            Err(why) => self.refuse(format!("unable to parse csr: {why}")),
            Ok(name) if name == expected => Ok(()),
            Ok(_) => self.refuse(format!("can only create a node CSR with CN={expected}")),
        }
    }
}

/// The common name in a certificate request: base64 of PEM.
fn common_name(request: &str) -> Result<String, String> {
    let pem = base64::engine::general_purpose::STANDARD
        .decode(request)
        .map_err(|e| e.to_string())?;
    Ok(keelson_pki::Request::from_pem(&pem)?.subject.common_name().to_owned())
}

#[async_trait::async_trait]
impl Plugin for Restriction {
    fn name(&self) -> &'static str {
        "NodeRestriction"
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        let Some(node) = name_of(r.user) else { return Ok(()) };
        let write = Write {
            request: r,
            node,
            object,
        };
        if node.is_empty() {
            return write.refuse(format!("could not determine node from user {:?}", r.user.name));
        }
        match (&*r.resource.group, &*r.resource.plural) {
            ("", "pods") => self.pod(&write).await,
            ("", "nodes") => write.own_node(),
            ("", "persistentvolumeclaims") => write.claim_status(),
            ("", "serviceaccounts") if r.subresource == "token" => self.token(&write).await,
            ("certificates.k8s.io", "podcertificaterequests") => self.pod_certificate(&write).await,
            ("certificates.k8s.io", "certificatesigningrequests") => write.certificate_request(),
            ("coordination.k8s.io", "leases") => write.lease(),
            ("storage.k8s.io", "csinodes") => write.named_after_the_node("CSINode"),
            ("resource.k8s.io", "resourceslices") => write.slice(),
            _ => Ok(()),
        }
    }
}

/// A new node takes no pods before it says that it is ready.
pub struct Taints;

#[async_trait::async_trait]
impl Plugin for Taints {
    fn name(&self) -> &'static str {
        "TaintNodesByCondition"
    }

    async fn mutate(&self, r: &Request<'_>, node: &mut Value) -> Result<(), ApiError> {
        if !r.is("", "nodes", "") || r.operation != Operation::Create {
            return Ok(());
        }
        let mut taints = items(&node["spec"]["taints"]).to_vec();
        let there = |t: &Value| text(&t["key"]) == NOT_READY && text(&t["effect"]) == "NoSchedule";
        if !taints.iter().any(there) {
            taints.push(json!({"key": NOT_READY, "effect": "NoSchedule"}));
            set(node, "spec", "taints", taints.into());
        }
        Ok(())
    }
}
