//! A node may request certificates only for its own pods. Signers believe the names and uids that pass here.

use super::{Restriction, Write};
use crate::Operation;
use keelson_api_common::Attributes;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde_json::Value;

impl Restriction {
    pub(super) async fn pod_certificate(&self, write: &Write<'_>) -> Result<(), ApiError> {
        let request = write.request;
        let node = write.node;
        let spec = &write.object["spec"];
        if request.operation != Operation::Create {
            return write.refuse("a node may only create PodCertificateRequests");
        }
        if spec["nodeName"] != node {
            return write.refuse(format!(
                "PodCertificateRequest.Spec.NodeName={}, which is not the requesting node {node:?}",
                spec["nodeName"]
            ));
        }
        self.named_object(write, "node", "nodes").await?;
        let pod = self.named_object(write, "pod", "pods").await?;
        let pod_name = format!("{}/{}", request.namespace, meta::name(&pod));
        if pod["spec"]["nodeName"] != node {
            return write.refuse(format!(
                "pod {pod_name:?} is not running on node {node:?} named in the PodCertificateRequest"
            ));
        }
        if meta::annotation(&pod, "kubernetes.io/config.mirror").is_some() {
            return write.refuse(format!("pod {pod_name:?} is a mirror pod"));
        }
        if pod["spec"]["serviceAccountName"] != spec["serviceAccountName"] {
            return write.refuse(format!(
                "PodCertificateRequest for pod {pod_name:?} contains serviceAccountName ({}) that differs from running pod ({})",
                spec["serviceAccountName"], pod["spec"]["serviceAccountName"]
            ));
        }
        self.named_object(write, "serviceAccount", "serviceaccounts").await?;

        let signer = text(&spec["signerName"]);
        let permission = Attributes {
            user: request.user.clone(),
            verb: "request-serviceaccounts-podcertificate-signer".into(),
            namespace: request.namespace.into(),
            group: request.resource.group.to_string(),
            version: request.resource.version.to_string(),
            resource: signer.replace('/', ":"),
            name: text(&spec["serviceAccountName"]).into(),
            is_resource: true,
            ..Attributes::default()
        };
        if mounts_certificate(&pod, signer) || self.authorizer.authorize(&permission).await.is_allowed() {
            return Ok(());
        }
        write.refuse(format!(
            "pod {pod_name:?} does not mount a podCertificate projected volume for signer {signer:?}"
        ))
    }

    /// Returns the object that the fields `PREFIXName` and `PREFIXUID` of the request name.
    async fn named_object(&self, write: &Write<'_>, prefix: &str, plural: &str) -> Result<Value, ApiError> {
        let kind = keelson_kinds::require("", "v1", plural)?;
        let namespace = if kind.namespaced { write.request.namespace } else { "" };
        let name = text(&write.object["spec"][format!("{prefix}Name")]);
        let uid = text(&write.object["spec"][format!("{prefix}UID")]);
        let found = self.objects.get(kind, namespace, name).await?;
        found.filter(|object| meta::uid(object) == uid).ok_or_else(|| {
            let reason = format!("there is no {} {name:?} with the UID {uid:?}", kind.kind);
            write.request.forbidden(write.object, &reason)
        })
    }
}

fn mounts_certificate(pod: &Value, signer: &str) -> bool {
    let mut sources = items(&pod["spec"]["volumes"])
        .iter()
        .flat_map(|volume| items(&volume["projected"]["sources"]));
    sources.any(|source| source["podCertificate"]["signerName"] == signer)
}
