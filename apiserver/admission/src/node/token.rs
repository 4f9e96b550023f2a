//! Tokens that a kubelet asks for: of the accounts of its own pods, for the audiences that those pods name.
use super::{Restriction, Write, core_object};
use crate::stored_object;
use keelson_api_common::Attributes;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde_json::Value;

/// The fields of a pod that decide which tokens its node may request.
const POD_FIELDS: &str =
    "metadata(uid),spec(nodeName,volumes(*,projected(sources(serviceAccountToken(audience,path)))))";

/// CSI drivers that stand in for volumes that were once built in (upstream: k8s.io/csi-translation-lib).
const MIGRATED: [(&str, &str); 7] = [
    ("awsElasticBlockStore", "ebs.csi.aws.com"),
    ("azureDisk", "disk.csi.azure.com"),
    ("azureFile", "file.csi.azure.com"),
    ("cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "pd.csi.storage.gke.io"),
    ("portworxVolume", "pxd.portworx.com"),
    ("vsphereVolume", "csi.vsphere.vmware.com"),
];

/// The CSI driver of a volume of a pod, or of the spec of a PersistentVolume.
fn driver(source: &Value) -> Option<&str> {
    let migrated = || MIGRATED.iter().find(|(field, _)| source[*field].is_object());
    source["csi"]["driver"]
        .as_str()
        .or_else(|| migrated().map(|(_, name)| *name))
}

impl Restriction {
    pub(super) async fn token(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let bound = &w.object["spec"]["boundObjectRef"];
        let name = text(&bound["name"]);
        if text(&bound["apiVersion"]) != "v1" || text(&bound["kind"]) != "Pod" || name.is_empty() {
            return w.refuse("node requested token not bound to a pod");
        }
        let uid = text(&bound["uid"]);
        if uid.is_empty() {
            return w.refuse("node requested token with a pod binding without a uid");
        }
        let pods = keelson_kinds::require("", "v1", "pods")?;
        let Some(pod) = self
            .objects
            .get_fields(pods, w.request.namespace, name, POD_FIELDS)
            .await?
        else {
            return Err(ApiError::not_found("", "pods", name));
        };
        if meta::uid(&pod) != uid {
            return w.refuse(format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted and then recreated"
            ));
        }
        if text(&pod["spec"]["nodeName"]) != w.node {
            return w.refuse("node requested token bound to a pod scheduled on a different node");
        }
        let audience = match items(&w.object["spec"]["audiences"]) {
            [] => "",
            [one] => text(one),
            _ => return w.refuse("node may only request 0 or 1 audiences"),
        };
        if self.names_audience(&pod, audience).await? || self.may_ask(w, audience).await {
            return Ok(());
        }
        let user = &w.request.user.name;
        w.refuse(format!(
            "audience {audience:?} not found in pod spec volume, {user} is not authorized to request tokens for this audience"
        ))
    }

    /// The verb by which an administrator lets nodes ask for other audiences (image credentials need it).
    async fn may_ask(&self, w: &Write<'_>, audience: &str) -> bool {
        let asked = Attributes {
            user: w.request.user.clone(),
            verb: "request-serviceaccounts-token-audience".into(),
            namespace: w.request.namespace.into(),
            version: "v1".into(),
            resource: audience.into(),
            name: w.request.name.into(),
            is_resource: true,
            ..Attributes::default()
        };
        self.authorizer.authorize(&asked).await.is_allowed()
    }

    /// Whether a projected token of the pod, or a CSI driver that its volumes use, wants that audience.
    async fn names_audience(&self, pod: &Value, audience: &str) -> Result<bool, ApiError> {
        for v in items(&pod["spec"]["volumes"]) {
            let tokens = items(&v["projected"]["sources"])
                .iter()
                .map(|s| &s["serviceAccountToken"]);
            if tokens
                .filter(|t| t.is_object())
                .any(|t| text(&t["audience"]) == audience)
            {
                return Ok(true);
            }
            let claim = if v["ephemeral"].is_object() {
                format!("{}-{}", meta::name(pod), text(&v["name"]))
            } else {
                text(&v["persistentVolumeClaim"]["claimName"]).to_owned()
            };
            let of_claim = match claim.as_str() {
                "" => None,
                claim => self.driver_of_claim(meta::namespace(pod), claim).await?,
            };
            let Some(driver) = of_claim.or_else(|| driver(v).map(str::to_owned)) else {
                continue;
            };
            let found = stored_object(&self.objects, "storage.k8s.io", "csidrivers", "", &driver).await?;
            let wanted = found.unwrap_or_default();
            if items(&wanted["spec"]["tokenRequests"])
                .iter()
                .any(|t| text(&t["audience"]) == audience)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn driver_of_claim(&self, namespace: &str, claim: &str) -> Result<Option<String>, ApiError> {
        let claim = core_object(&self.objects, "persistentvolumeclaims", namespace, claim).await?;
        let claim = claim.unwrap_or_default();
        let volume = match text(&claim["spec"]["volumeName"]) {
            "" => return Ok(None),
            name => core_object(&self.objects, "persistentvolumes", "", name).await?,
        };
        Ok(volume.as_ref().and_then(|v| driver(&v["spec"])).map(str::to_owned))
    }
}
