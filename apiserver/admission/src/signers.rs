//! Who may approve and sign for a signer, and what nobody may ask it for (upstream: plugin/pkg/admission/certificates).
use super::{Operation, Plugin, Request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_api_common::Attributes;
use keelson_auth::Authorizer;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{same, text};
use serde_json::Value;
use std::sync::Arc;

const GROUP: &str = "certificates.k8s.io";
const REQUESTS: &str = "certificatesigningrequests";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// Returns whether the user has `verb` on a signer, or on all signers of its domain.
async fn is_permitted(authorizer: &dyn Authorizer, r: &Request<'_>, signer: &str, verb: &str) -> bool {
    let domain = signer.split('/').next().unwrap_or_default();
    for name in [signer.to_owned(), format!("{domain}/*")] {
        let asked = Attributes {
            user: r.user.clone(),
            verb: verb.into(),
            group: GROUP.into(),
            version: "*".into(),
            resource: "signers".into(),
            name,
            is_resource: true,
            ..Attributes::default()
        };
        if authorizer.authorize(&asked).await.is_allowed() {
            return true;
        }
    }
    false
}

/// Requires `verb` on the signer of `csr`.
async fn require(authorizer: &dyn Authorizer, r: &Request<'_>, csr: &Value, verb: &str) -> Result<(), ApiError> {
    let signer = text(&csr["spec"]["signerName"]);
    if is_permitted(authorizer, r, signer, verb).await {
        return Ok(());
    }
    let why = format!("user not permitted to {verb} requests with signerName {signer:?}");
    Err(r.forbidden(csr, &why))
}

/// Approving or denying needs the verb `approve` on the signer.
pub struct Approval(pub Arc<dyn Authorizer>);

#[async_trait::async_trait]
impl Plugin for Approval {
    fn name(&self) -> &'static str {
        "CertificateApproval"
    }

    async fn validate(&self, r: &Request<'_>, _csr: &Value) -> Result<(), ApiError> {
        match r.old {
            Some(old) if r.is(GROUP, REQUESTS, "approval") => require(&*self.0, r, old, "approve").await,
            _ => Ok(()),
        }
    }
}

/// Changing the status needs the verb `sign` on the signer.
pub struct Signing(pub Arc<dyn Authorizer>);

#[async_trait::async_trait]
impl Plugin for Signing {
    fn name(&self) -> &'static str {
        "CertificateSigning"
    }

    async fn validate(&self, r: &Request<'_>, csr: &Value) -> Result<(), ApiError> {
        match r.old {
            Some(old) if r.is(GROUP, REQUESTS, "status") && !same(&old["status"], &csr["status"]) => {
                require(&*self.0, r, old, "sign").await
            }
            _ => Ok(()),
        }
    }
}

/// The plugin that requires the verb `attest` on the signer of a trust bundle.
pub struct Attestation(pub Arc<dyn Authorizer>);

#[async_trait::async_trait]
impl Plugin for Attestation {
    fn name(&self) -> &'static str {
        "ClusterTrustBundleAttest"
    }

    async fn validate(&self, request: &Request<'_>, bundle: &Value) -> Result<(), ApiError> {
        if !request.is(GROUP, "clustertrustbundles", "") {
            return Ok(());
        }
        let signer = text(&bundle["spec"]["signerName"]);
        // The garbage collector changes owners and finalizers. Labels decide which pods trust the bundle.
        let is_unchanged = |old: &Value| {
            same(&old["spec"], &bundle["spec"])
                && ["labels", "annotations"]
                    .iter()
                    .all(|key| same(&old["metadata"][key], &bundle["metadata"][key]))
        };
        if signer.is_empty()
            || request.old.is_some_and(is_unchanged)
            || is_permitted(&*self.0, request, signer, "attest").await
        {
            return Ok(());
        }
        Err(request.forbidden(
            bundle,
            &format!("user not permitted to attest for signerName {signer:?}"),
        ))
    }
}

/// The rule that the response to a PodCertificateRequest needs the verb `sign` on its signer. No flag disables it.
pub struct PodCertificateSigning(pub Arc<dyn Authorizer>);

#[async_trait::async_trait]
impl Plugin for PodCertificateSigning {
    fn name(&self) -> &'static str {
        "PodCertificateSigning"
    }

    async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let Some(old) = request
            .old
            .filter(|_| request.is(GROUP, "podcertificaterequests", "status"))
        else {
            return Ok(());
        };
        let signer = text(&old["spec"]["signerName"]);
        if same(&old["status"], &object["status"]) || is_permitted(&*self.0, request, signer, "sign").await {
            return Ok(());
        }
        let reason = format!(
            "User {:?} is not permitted to \"sign\" for signer {signer:?}",
            request.user.name
        );
        let cause = FieldError::forbidden("spec.signerName", &reason);
        Err(ApiError::invalid(
            GROUP,
            "PodCertificateRequest",
            request.name,
            &[cause],
        ))
    }
}

/// Refuses client certificates for `system:masters`, whose rights no policy can take away.
pub struct SubjectRestriction;

#[async_trait::async_trait]
impl Plugin for SubjectRestriction {
    fn name(&self) -> &'static str {
        "CertificateSubjectRestriction"
    }

    async fn validate(&self, r: &Request<'_>, csr: &Value) -> Result<(), ApiError> {
        if r.operation != Operation::Create || !r.is(GROUP, REQUESTS, "") || csr["spec"]["signerName"] != CLIENT_SIGNER
        {
            return Ok(());
        }
        let why = match groups(text(&csr["spec"]["request"])) {
            Ok(groups) if groups.iter().all(|g| g != "system:masters") => return Ok(()),
            Ok(_) => format!("use of {CLIENT_SIGNER} signer with system:masters group is not allowed"),
            Err(e) => format!("failed to parse CSR: {e}"),
        };
        Err(r.forbidden(csr, &why))
    }
}

/// An organization that cannot be read is an error, since a signer might be able to read it.
fn groups(request: &str) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let pem = STANDARD.decode(request)?;
    let subject = keelson_pki::Request::from_pem(&pem)?.subject;
    Ok(subject
        .values(keelson_pki::Attribute::Organization)
        .into_iter()
        .map(str::to_owned)
        .collect())
}
