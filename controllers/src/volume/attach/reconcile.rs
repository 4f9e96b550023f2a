//! Gathers the facts about one volume and carries out its steps.
use super::objects::{NodeView, attachment_name, is_shareable, needs_volumes, split_unique_name, state};
use super::plan::{Facts, Step, step};
use super::{ATTACHMENTS, BY_SOURCE, BY_UNIQUE_NAME};
use crate::common::keyed::{Reconcile, done};
use crate::common::untyped::field;
use crate::common::{Context, Error, Outcome, key, pods};
use crate::volume::{BY_CLAIM, uses};
use k8s_openapi::api::core::v1::{AttachedVolume, Node};
use keelson_client::{Api, DeleteParams, DynamicObject, ObjectExt, Patch, PatchParams, Store};
use keelson_machinery::tree::text;
use keelson_pods::slim::SlimPod;
use keelson_volumes::{Claim, ClaimExt, Volume};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The attach-detach controller.
pub struct Attacher {
    pub ctx: Context,
    pub volumes: Store<Volume>,
    pub claims: Store<Claim>,
    pub pods: Store<SlimPod>,
    pub nodes: Store<Node>,
    pub attachments: Store<DynamicObject>,
    pub drivers: Store<DynamicObject>,
    /// By unique name and node.
    pub notes: Mutex<HashMap<String, Vec<(String, Note)>>>,
}

/// What is remembered between reconciles. A restart loses it, which only delays a forced detach.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Note {
    /// The attachment was created or deleted, and the cache may not show it yet.
    written: bool,
    unwanted_since: Option<Instant>,
}

/// A volume on one node.
#[derive(Default)]
struct Site {
    /// The pods that need it there, and their PersistentVolume.
    pods: Vec<Arc<SlimPod>>,
    volume: Arc<Volume>,
    attachment_name: String,
    attachment: Option<Arc<DynamicObject>>,
    note: Note,
}

type Sites = BTreeMap<String, Site>;

impl Reconcile for Attacher {
    async fn reconcile(&self, unique: &str) -> Outcome {
        let Some((driver, handle)) = split_unique_name(unique) else {
            return Ok(None);
        };
        let mut sites = self.sites(unique, driver);
        for (node, site) in &mut sites {
            site.attachment_name = attachment_name(driver, handle, node);
            self.read_attachment(site).await?;
        }
        // A failure on one node must not hold up the others.
        let mut outcome = Ok(None);
        for node in sites.keys().cloned().collect::<Vec<_>>() {
            let Some(mut site) = sites.remove(&node) else { continue };
            let next = self.advance(unique, &node, &mut site, &sites).await;
            outcome = outcome.and_then(|wait| Ok(next?.into_iter().chain(wait).min()));
            sites.insert(node, site);
        }
        let notes = sites.into_iter().map(|(node, site)| (node, site.note));
        let notes: Vec<_> = notes.filter(|(_, note)| *note != Note::default()).collect();
        if notes.is_empty() {
            self.notes.lock().remove(unique);
        } else {
            self.notes.lock().insert(unique.to_owned(), notes);
        }
        outcome
    }
}

impl Attacher {
    /// Every node that needs the volume or may have it.
    fn sites(&self, unique: &str, driver: &str) -> Sites {
        let mut sites = Sites::new();
        let attachable = self
            .drivers
            .get(driver)
            .is_none_or(|d| field(&d, "spec")["attachRequired"] != false);
        for volume in self.volumes.by_index(BY_UNIQUE_NAME, unique) {
            for attachment in self.attachments.by_index(BY_SOURCE, volume.name()) {
                sites
                    .entry(text(&field(&attachment, "spec")["nodeName"]).into())
                    .or_default();
            }
            for pod in attachable.then(|| self.users(&volume)).into_iter().flatten() {
                let site = sites.entry(pods::node_name(&pod).into()).or_default();
                site.volume = volume.clone();
                site.pods.push(pod);
            }
        }
        for node in self.nodes.by_index(BY_UNIQUE_NAME, unique) {
            sites.entry(node.name().into()).or_default();
        }
        for (node, note) in self.notes.lock().get(unique).into_iter().flatten() {
            sites.entry(node.clone()).or_default().note = *note;
        }
        sites
    }

    /// The scheduled pods that need `volume`.
    fn users(&self, volume: &Volume) -> Vec<Arc<SlimPod>> {
        let is_bound =
            |c: &Arc<Claim>| c.phase() == "Bound" && c.volume_name() == Some(volume.name()) && volume.points_to(c);
        let Some(claim) = volume
            .claim_key()
            .and_then(|key| self.claims.get(&key))
            .filter(is_bound)
        else {
            return Vec::new();
        };
        let mut pods = self.pods.by_index(BY_CLAIM, &key(&claim.metadata));
        pods.retain(|p| !pods::node_name(p).is_empty() && needs_volumes(p) && uses(p, &claim).next().is_some());
        pods
    }

    /// Asks the server until the cache has caught up with this controller's own write.
    async fn read_attachment(&self, site: &mut Site) -> Result<(), Error> {
        site.attachment = self.attachments.get(&site.attachment_name);
        if site.note.written {
            let api = ATTACHMENTS.api(&self.ctx.client, "");
            let live = api.get_opt(&site.attachment_name).await?.map(Arc::new);
            let version = |a: &Option<Arc<DynamicObject>>| a.as_ref()?.metadata.resource_version.clone();
            site.note.written = version(&live) != version(&site.attachment);
            site.attachment = live;
        }
        Ok(())
    }

    async fn advance(&self, unique: &str, node_name: &str, site: &mut Site, others: &Sites) -> Outcome {
        let node = self.nodes.get(node_name);
        let view = node.as_deref().map(NodeView::of).unwrap_or_default();
        // A deleted node may still run its pods, so their volumes stay until the pods are deleted too.
        if !view.managed && (node.is_some() || !site.pods.is_empty()) {
            return Ok(None);
        }
        let since = site
            .pods
            .is_empty()
            .then(|| site.note.unwanted_since.unwrap_or_else(Instant::now));
        site.note.unwanted_since = since.filter(|_| site.attachment.is_some());
        let holders = || others.values().filter(|s| s.attachment.is_some() || s.note.written);
        let facts = Facts {
            unwanted_for: since.map(|since| since.elapsed()),
            attachment: state(site.attachment.as_deref()),
            reported: view.attached.iter().any(|v| v.name == unique),
            mounted: view.in_use.iter().any(|v| v == unique),
            node_ready: view.ready,
            out_of_service: view.out_of_service,
            held_elsewhere: !is_shareable(&site.volume) && holders().next().is_some(),
        };
        let volume = format!("volume {:?}", site.volume.name());
        match step(facts, self.ctx.options.force_detach_after) {
            Step::Wait(wait) => {
                let error = site.attachment.as_ref().map(|a| &field(a, "status")["attachError"]);
                if let Some(why) = error.and_then(|e| e["message"].as_str()) {
                    self.warn(site, |_| format!("AttachVolume.Attach failed for {volume} : {why}"));
                }
                return Ok(wait);
            }
            Step::Attach => {
                site.note.written = true;
                let api = ATTACHMENTS.api(&self.ctx.client, "");
                let created = api.create(&new_attachment(site, node_name)).await;
                created
                    .inspect_err(|e| self.warn(site, |_| format!("AttachVolume.Attach failed for {volume} : {e}")))?;
            }
            Step::Refuse => {
                let users: Vec<&SlimPod> = holders().flat_map(|s| &s.pods).map(Arc::as_ref).collect();
                self.warn(site, |pod| {
                    format!("Multi-Attach error for {volume} {}", refusal(pod, &users))
                });
            }
            Step::Report(attached) => {
                self.report(node.as_deref(), unique, attached).await?;
                for pod in site.pods.iter().filter(|_| attached) {
                    let message = format!("AttachVolume.Attach succeeded for {volume} ");
                    self.ctx.event(&**pod, "Normal", "SuccessfulAttachVolume", message);
                }
            }
            Step::Detach => {
                self.report(node.as_deref(), unique, false).await?;
                site.note.written = true;
                let api = ATTACHMENTS.api(&self.ctx.client, "");
                done(api.delete(&site.attachment_name, &DeleteParams::default()).await)?;
            }
        }
        Ok(site.note.written.then_some(CONFIRM_WRITE_AFTER))
    }

    /// Updates the node's `volumesAttached`. This conflicts if the kubelet has meanwhile declared the volume in use.
    async fn report(&self, node: Option<&Node>, unique: &str, attached: bool) -> Result<(), Error> {
        let Some(node) = node else { return Ok(()) };
        let mut list = NodeView::of(node).attached.to_vec();
        list.retain(|v| v.name != unique);
        list.extend(attached.then(|| AttachedVolume {
            name: unique.to_owned(),
            device_path: String::new(),
        }));
        let version = &node.metadata.resource_version;
        let patch =
            Patch::Merge(json!({"metadata": {"resourceVersion": version}, "status": {"volumesAttached": list}}));
        let api = Api::<Node>::all(self.ctx.client.clone());
        api.patch_status(node.name(), &PatchParams::default(), &patch).await?;
        Ok(())
    }

    fn warn(&self, site: &Site, message: impl Fn(&SlimPod) -> String) {
        for pod in &site.pods {
            self.ctx.event(&**pod, "Warning", "FailedAttachVolume", message(pod));
        }
    }
}

/// The event of a write comes sooner, except when the PersistentVolume that links it to its key is gone.
const CONFIRM_WRITE_AFTER: Duration = Duration::from_secs(60);

fn new_attachment(site: &Site, node: &str) -> DynamicObject {
    let driver = site.volume.csi().map(|(driver, _)| driver);
    let spec = json!({"attacher": driver, "nodeName": node, "source": {"persistentVolumeName": site.volume.name()}});
    let mut attachment = DynamicObject {
        api_version: "storage.k8s.io/v1".into(),
        kind: "VolumeAttachment".into(),
        ..DynamicObject::default()
    };
    attachment.metadata.name = Some(site.attachment_name.clone());
    attachment.data.insert("spec".into(), spec);
    attachment
}

/// Tells `pod` who has its volume, without naming pods of other namespaces.
fn refusal(pod: &SlimPod, users: &[&SlimPod]) -> String {
    let local = users.iter().filter(|p| p.namespace() == pod.namespace());
    let mut names: Vec<&str> = local.map(|p| p.name()).collect();
    names.sort_unstable();
    let whom = match (names.join(", ").as_str(), users.len() - names.len()) {
        ("", 0) => return "Volume is already exclusively attached to one node and can't be attached to another".into(),
        ("", foreign) => format!("{foreign} pod(s) in different namespaces"),
        (names, 0) => format!("pod(s) {names}"),
        (names, foreign) => format!("pod(s) {names} and {foreign} pod(s) in different namespaces"),
    };
    format!("Volume is already used by {whom}")
}
