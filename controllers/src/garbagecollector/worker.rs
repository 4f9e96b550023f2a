//! Looks at one object with the server's own knowledge, and deletes, patches or leaves it.
use super::graph::{FOREGROUND, Graph, Node, ORPHAN, Uid, Work, has};
use super::monitors::{LISTING_PAUSE, Monitors};
use super::owners::{Owner, Owners, api, latest};
use crate::common::keyed::unless_gone;
use crate::common::{Context, Error, Outcome};
use futures::StreamExt;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use keelson_client::{DeleteParams, DynamicApi, Patch, PatchParams, Propagation};
use parking_lot::MutexGuard;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

pub struct Collector {
    ctx: Context,
    monitors: Arc<Monitors>,
    owners: Owners,
}

impl Collector {
    pub fn new(ctx: &Context, monitors: Arc<Monitors>) -> Self {
        Collector {
            owners: Owners::new(ctx.client.clone(), monitors.clone()),
            ctx: ctx.clone(),
            monitors,
        }
    }

    pub async fn handle(&self, work: Work) -> Outcome {
        let (Work::Examine(uid) | Work::Orphan(uid)) = &work;
        let Some(node) = self.node(uid) else { return Ok(None) };
        // An owner is released only when all its dependents are known.
        if (node.foreground || node.orphaning) && !self.monitors.have_listed() {
            return Ok(Some(LISTING_PAUSE));
        }
        match &work {
            Work::Orphan(_) => self.orphan(uid, &node).await?,
            Work::Examine(_) if node.foreground && !self.graph().is_blocked(uid) => {
                self.remove_finalizer(uid, &node, FOREGROUND).await?
            }
            Work::Examine(_) if node.deleting => {}
            Work::Examine(_) => self.examine(uid, &node).await?,
        }
        Ok(None)
    }

    fn graph(&self) -> MutexGuard<'_, Graph> {
        self.monitors.graph.lock()
    }

    fn node(&self, uid: &str) -> Option<Arc<Node>> {
        self.graph().get(uid).cloned()
    }

    fn api_of(&self, node: &Node) -> DynamicApi {
        api(&self.ctx.client, &node.kind, &node.namespace)
    }

    /// Decides by the graph where that is enough.
    async fn examine(&self, uid: &Uid, node: &Node) -> Result<(), Error> {
        if node.owners.iter().all(|r| self.graph().is_solid(r, &node.namespace)) {
            return Ok(());
        }
        if !node.has_finalizers
            && node.resource_version.is_some()
            && node.owners.iter().all(|r| self.graph().saw_deleted(r, &node.namespace))
        {
            // The precondition proves that the graph's copy is current, which saves reading the object.
            match self
                .delete(uid, node, node.resource_version.clone(), Propagation::Background)
                .await
            {
                Err(Error::Client(e)) if e.is_conflict() => {}
                done => return done,
            }
        }
        self.examine_live(uid, node).await
    }

    async fn examine_live(&self, uid: &Uid, node: &Node) -> Result<(), Error> {
        let api = self.api_of(node);
        // If it is gone, its watch will say so.
        let Some(latest) = latest(&api, uid, &node.name).await? else {
            return Ok(());
        };
        let owners = latest.owner_references.as_deref().unwrap_or_default();
        let (mut solid, mut remove, mut waiting) = (Vec::new(), Vec::new(), false);
        for r in owners {
            if self.graph().crosses_namespaces(r, &node.namespace) {
                self.report_crossing(uid, node, r);
            }
            match self.owners.classify(r, &node.namespace).await? {
                Owner::Invalid => return Ok(()),
                Owner::Solid => solid.push(r),
                Owner::Dangling => remove.push(r.uid.clone()),
                Owner::Waiting => {
                    waiting = true;
                    remove.push(r.uid.clone());
                }
            }
        }
        if solid.is_empty() && !owners.is_empty() {
            let propagation = self.propagation(&api, uid, &latest, waiting).await?;
            return self.delete(uid, node, latest.resource_version, propagation).await;
        }
        self.drop_owners(&api, &latest, &remove).await?;
        // No watch may ever report the end of an owner that none has seen, so it is looked up again.
        let all_seen = solid.iter().all(|r| self.graph().knows_owner(r, &node.namespace));
        if all_seen { Ok(()) } else { Err(Error::Behind) }
    }

    async fn delete(&self, uid: &str, node: &Node, version: Option<String>, how: Propagation) -> Result<(), Error> {
        let params = DeleteParams {
            propagation: Some(how),
            precondition_uid: Some(uid.to_owned()),
            precondition_resource_version: version,
            ..DeleteParams::default()
        };
        tracing::debug!(
            kind = node.kind.kind,
            namespace = node.namespace,
            name = node.name,
            "collecting"
        );
        unless_gone(self.api_of(node).delete(&node.name, &params).await)
    }

    /// How to delete: in the foreground where an owner waits and there are dependents in turn; otherwise as
    /// the finalizers say, and in the background by default.
    async fn propagation(
        &self,
        api: &DynamicApi,
        uid: &Uid,
        latest: &ObjectMeta,
        waiting: bool,
    ) -> Result<Propagation, Error> {
        let (dependents, circular) = {
            let g = self.graph();
            let deps = g.dependents(uid);
            let circular = deps.iter().any(|d| g.get(d).is_some_and(|n| n.foreground));
            (!deps.is_empty(), circular)
        };
        if waiting && dependents {
            if circular {
                // Two that wait for each other would wait for ever.
                self.unblock_owners(api, latest).await?;
            }
            return Ok(Propagation::Foreground);
        }
        Ok(if has(latest, ORPHAN) {
            Propagation::Orphan
        } else if has(latest, FOREGROUND) {
            Propagation::Foreground
        } else {
            Propagation::Background
        })
    }

    fn report_crossing(&self, uid: &Uid, node: &Node, r: &OwnerReference) {
        let namespace = &node.namespace;
        let about = ObjectReference {
            api_version: Some(node.kind.api_version()),
            kind: Some(node.kind.kind.clone()),
            namespace: Some(namespace.to_owned()),
            name: Some(node.name.clone()),
            uid: Some(uid.to_string()),
            ..ObjectReference::default()
        };
        let message = format!(
            "ownerRef [{}/{}, namespace: {namespace}, name: {}, uid: {}] does not exist in namespace {namespace:?}",
            r.api_version, r.kind, r.name, r.uid
        );
        self.ctx
            .events
            .event(&about, "Warning", "OwnerRefInvalidNamespace", message);
    }

    async fn orphan(&self, uid: &Uid, owner: &Node) -> Result<(), Error> {
        let dependents = self.graph().dependents(uid);
        let mut releases = futures::stream::iter(dependents)
            .map(|d| self.release(d, uid))
            .buffer_unordered(self.ctx.workers);
        // One dependent that fails does not hold up the others.
        let mut outcome = Ok(());
        while let Some(released) = releases.next().await {
            outcome = outcome.and(released);
        }
        outcome?;
        self.remove_finalizer(uid, owner, ORPHAN).await
    }

    async fn release(&self, dependent: Uid, owner: &str) -> Result<(), Error> {
        let Some(node) = self.node(&dependent) else {
            return Ok(());
        };
        let api = self.api_of(&node);
        match latest(&api, &dependent, &node.name).await? {
            Some(latest) => self.drop_owners(&api, &latest, &[owner.to_owned()]).await,
            None => Ok(()),
        }
    }

    /// Merge patches with a resourceVersion work for every kind, custom ones too.
    async fn patch(&self, api: &DynamicApi, latest: &ObjectMeta, mut change: Value) -> Result<(), Error> {
        change["uid"] = json!(latest.uid);
        change["resourceVersion"] = json!(latest.resource_version);
        let patch = Patch::Merge(json!({"metadata": change}));
        let name = latest.name.as_deref().unwrap_or_default();
        unless_gone(api.patch(name, &PatchParams::default(), &patch).await)
    }

    async fn drop_owners(&self, api: &DynamicApi, latest: &ObjectMeta, uids: &[String]) -> Result<(), Error> {
        let all = latest.owner_references.as_deref().unwrap_or_default();
        let uids: HashSet<_> = uids.iter().collect();
        let kept: Vec<&OwnerReference> = all.iter().filter(|r| !uids.contains(&r.uid)).collect();
        if kept.len() == all.len() {
            return Ok(());
        }
        self.patch(api, latest, json!({"ownerReferences": kept})).await
    }

    async fn unblock_owners(&self, api: &DynamicApi, latest: &ObjectMeta) -> Result<(), Error> {
        let mut owners = latest.owner_references.clone().unwrap_or_default();
        for r in &mut owners {
            r.block_owner_deletion = Some(false);
        }
        self.patch(api, latest, json!({"ownerReferences": owners})).await
    }

    async fn remove_finalizer(&self, uid: &str, node: &Node, finalizer: &str) -> Result<(), Error> {
        let api = self.api_of(node);
        let Some(latest) = latest(&api, uid, &node.name).await? else {
            return Ok(());
        };
        let all = latest.finalizers.as_deref().unwrap_or_default();
        let kept: Vec<&String> = all.iter().filter(|f| *f != finalizer).collect();
        if kept.len() == all.len() {
            return Ok(());
        }
        self.patch(&api, &latest, json!({"finalizers": kept})).await
    }
}
