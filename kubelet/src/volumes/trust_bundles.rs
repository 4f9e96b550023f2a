//! The CA certificates of `clusterTrustBundle` volume sources. The node watches bundles only while a pod uses one.

use crate::objects::{SYNC_TIMEOUT, Wake};
use crate::{Error, Result};
use k8s_openapi::api::core::v1::ClusterTrustBundleProjection;
use keelson_client::informer::InformerHandle;
use keelson_client::{Client, DynamicApi, DynamicObject, GroupVersionResource, Informer, ListParams, Store};
use keelson_machinery::labels::Selector;
use keelson_pki::pem;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The node's copy of the ClusterTrustBundles.
pub struct TrustBundles {
    client: Client,
    wake: Wake,
    watch: Mutex<Option<Watch>>,
}

struct Watch {
    informer: InformerHandle<DynamicObject>,
    /// The uids of the pods that a change wakes.
    users: Arc<Mutex<BTreeSet<String>>>,
    _stop: DropGuard,
}

impl TrustBundles {
    /// Returns a copy that watches nothing yet.
    pub fn new(client: Client, wake: Wake) -> Self {
        TrustBundles {
            client,
            wake,
            watch: Mutex::default(),
        }
    }

    /// Returns the PEM text of a source, and wakes the pod when a bundle changes.
    pub async fn get(&self, pod_uid: &str, source: &ClusterTrustBundleProjection) -> Result<String> {
        let informer = {
            let mut watch = self.watch.lock();
            let watch = watch.get_or_insert_with(|| self.start());
            watch.users.lock().insert(pod_uid.to_owned());
            watch.informer.clone()
        };
        let synced = tokio::time::timeout(SYNC_TIMEOUT, informer.wait_synced()).await;
        synced.map_err(|_| Error::Config("ClusterTrustBundles could not be listed yet".into()))?;
        let bundles = select(&informer.store(), source).map_err(Error::Config)?;
        let blocks = bundles
            .iter()
            .flat_map(|bundle| pem::blocks(spec_text(bundle, "trustBundle").as_bytes()));
        // The order must not depend on that of the bundles, or the file would be rewritten without a change.
        let certificates: BTreeSet<Vec<u8>> = blocks.map(|block| block.der).collect();
        Ok(certificates.iter().map(|der| pem::encode("CERTIFICATE", der)).collect())
    }

    fn start(&self) -> Watch {
        let resource = GroupVersionResource {
            group: "certificates.k8s.io".into(),
            version: "v1".into(),
            resource: "clustertrustbundles".into(),
        };
        let informer = Informer::dynamic(
            DynamicApi::new(self.client.clone(), resource, None),
            ListParams::default(),
        );
        let users = Arc::<Mutex<BTreeSet<String>>>::default();
        let woken = users.clone();
        let wake = self.wake.clone();
        informer.on_event(move |_| {
            let uids = woken.lock().clone();
            uids.iter().for_each(|uid| wake(uid));
        });
        let stop = CancellationToken::new();
        Watch {
            informer: informer.run(stop.clone()),
            users,
            _stop: stop.drop_guard(),
        }
    }

    /// Notes that a pod is gone. The watch ends with its last user.
    pub fn forget(&self, pod_uid: &str) {
        self.watch.lock().take_if(|watch| {
            let mut users = watch.users.lock();
            users.remove(pod_uid);
            users.is_empty()
        });
    }
}

fn spec_text<'a>(bundle: &'a DynamicObject, key: &str) -> &'a str {
    bundle
        .data
        .get("spec")
        .and_then(|spec| spec[key].as_str())
        .unwrap_or_default()
}

fn select(
    bundles: &Store<DynamicObject>,
    source: &ClusterTrustBundleProjection,
) -> Result<Vec<Arc<DynamicObject>>, String> {
    let mut selected = Vec::new();
    if let Some(name) = &source.name {
        selected.extend(bundles.get(name));
    } else if let Some(selector) = &source.label_selector {
        let selector = Selector::from_structured(selector)?;
        selected = bundles.list();
        selected.retain(|bundle| {
            source.signer_name.as_deref() == Some(spec_text(bundle, "signerName"))
                && selector.matches_map(bundle.metadata.labels.as_ref())
        });
    }
    match &source.name {
        _ if !selected.is_empty() || source.optional == Some(true) => Ok(selected),
        Some(name) => Err(format!(
            "while getting ClusterTrustBundle: clustertrustbundle.certificates.k8s.io {name:?} not found"
        )),
        None => Err("combination of signerName and labelSelector matched zero ClusterTrustBundles".into()),
    }
}
