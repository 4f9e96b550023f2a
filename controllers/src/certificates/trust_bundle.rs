//! Publishes the CA of the API servers as a ClusterTrustBundle, and deletes the bundles of earlier CAs.

use crate::common::keyed::{Reconcile, enqueue, serve, unless_gone};
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Error, Outcome};
use keelson_client::{Client, DynamicObject, ListParams, ObjectExt, Store, WorkQueue};
use keelson_machinery::well_known::API_SERVING_SIGNER;
use keelson_pki::Certificate;
use serde_json::json;
use sha2::{Digest, Sha256};

const BUNDLES: Resource = Resource("certificates.k8s.io", "v1", "clustertrustbundles");

/// Returns whether the file can be a bundle. That of envtest cannot: it is the server's own certificate.
pub fn has_only_cas(options: &crate::Options) -> bool {
    Certificate::all_from_pem(options.root_ca_pem.as_bytes())
        .is_ok_and(|certificates| !certificates.is_empty() && certificates.iter().all(Certificate::is_ca))
}

/// Runs the controller until it is dropped.
pub async fn run(context: Context) {
    let of_signer = ListParams::fields(format!("spec.signerName={API_SERVING_SIGNER}"));
    let bundles = BUNDLES.filtered_informer(&context, "", of_signer).await;
    let certificates = context.options.root_ca_pem.clone();
    let hash = hex::encode(&Sha256::digest(&certificates)[..12]);
    let name = format!("{}:{hash}", API_SERVING_SIGNER.replace('/', ":"));
    let queue = WorkQueue::new("ca_cert_publisher_cluster_trust_bundles");
    // What a standby queues expires, and no event would bring this one back.
    context.stand_by(&queue).await;
    queue.add(name.clone());
    enqueue(&bundles, &queue, move |_| [name.clone()]);
    let publisher = Publisher {
        client: context.client.clone(),
        bundles: bundles.store(),
        certificates,
    };
    serve(&context, &queue, publisher).await;
}

struct Publisher {
    client: Client,
    bundles: Store<DynamicObject>,
    certificates: String,
}

impl Reconcile for Publisher {
    async fn reconcile(&self, name: &str) -> Outcome {
        let api = BUNDLES.api(&self.client, "");
        let spec = json!({"signerName": API_SERVING_SIGNER, "trustBundle": self.certificates});
        let stored = self.bundles.get(name);
        if stored.as_ref().is_none_or(|bundle| *field(bundle, "spec") != spec) {
            let mut bundle = stored.as_deref().cloned().unwrap_or_default();
            bundle.metadata.name = Some(name.into());
            bundle.data.insert("spec".into(), spec);
            let written = match stored {
                Some(_) => api.replace(name, &bundle).await,
                None => api.create(&bundle).await,
            };
            written.map_err(|error| {
                if error.is_already_exists() {
                    Error::Behind
                } else {
                    error.into()
                }
            })?;
        }
        for earlier in self.bundles.list().iter().filter(|bundle| bundle.name() != name) {
            unless_gone(api.delete(earlier.name(), &earlier.if_unchanged()).await)?;
        }
        Ok(None)
    }
}
