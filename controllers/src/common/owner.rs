//! Controlling owners: who owns an object, adoption of orphans, release of what no longer matches.
use super::Error;
use super::mapper::group_of;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use keelson_client::api::Object;
use keelson_client::events::controller_ref;
use keelson_client::informer::OWNER_INDEX;
use keelson_client::{Api, Client, DynamicObject, ObjectExt, Patch, PatchParams, Store};
use keelson_machinery::labels::Selector;
use serde_json::json;
use std::sync::Arc;

/// The index of objects without a controlling owner, by namespace; [`index_orphans`] adds it.
const ORPHAN_INDEX: &str = "orphan";

/// The reference to the controlling owner.
pub fn controller_of(meta: &ObjectMeta) -> Option<&OwnerReference> {
    meta.owner_references
        .iter()
        .flatten()
        .find(|r| r.controller == Some(true))
}

/// The key of the controlling owner, if it is of kind `K`.
pub fn owner_key<K: Object>(meta: &ObjectMeta) -> Option<String> {
    let r = controller_of(meta)?;
    (r.kind == K::KIND && group_of(&r.api_version) == group_of(K::API_VERSION))
        .then(|| format!("{}/{}", meta.namespace.as_deref().unwrap_or_default(), r.name))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    Keep,
    Adopt,
    Release,
    Ignore,
}

/// What `owner` does about an object: it keeps what it controls and selects, releases what it no longer selects,
/// and adopts a matching orphan, unless either of the two is being deleted.
pub fn claim(owner: &ObjectMeta, selector: &Selector, object: &ObjectMeta) -> Claim {
    let matches = selector.matches_map(object.labels.as_ref());
    match controller_of(object) {
        Some(r) if Some(r.uid.as_str()) == owner.uid.as_deref() => {
            match (matches, owner.deletion_timestamp.is_some()) {
                (true, _) => Claim::Keep,
                (false, true) => Claim::Ignore,
                (false, false) => Claim::Release,
            }
        }
        Some(_) => Claim::Ignore,
        None => {
            let deleting = owner.deletion_timestamp.is_some() || object.deletion_timestamp.is_some();
            if matches && !deleting && owner.namespace == object.namespace {
                Claim::Adopt
            } else {
                Claim::Ignore
            }
        }
    }
}

/// Lets [`candidates`] find the orphans of `store`.
pub fn index_orphans<K: Object>(store: &Store<K>) {
    store.add_index(ORPHAN_INDEX, |o| {
        let m = o.metadata();
        let orphan = controller_of(m).is_none();
        orphan
            .then(|| m.namespace.clone().unwrap_or_default())
            .into_iter()
            .collect()
    });
}

/// What [`claim_all`] has to look at: what `owner` controls, and the orphans beside it that it selects. It visits no
/// object that another owner controls.
pub fn candidates<K: Object>(store: &Store<K>, owner: &ObjectMeta, selector: &Selector) -> Vec<Arc<K>> {
    let mut found = store.by_index(OWNER_INDEX, owner.uid.as_deref().unwrap_or_default());
    // A reference from another namespace is void, whatever uid it names.
    found.retain(|o| o.metadata().namespace == owner.namespace);
    let orphans = store.by_index(ORPHAN_INDEX, owner.namespace.as_deref().unwrap_or_default());
    found.extend(
        orphans
            .into_iter()
            .filter(|o| selector.matches_map(o.metadata().labels.as_ref())),
    );
    found
}

/// An owner as [`claim_all`] needs it, whatever its kind.
pub struct Claimant<'a> {
    pub client: &'a Client,
    pub meta: &'a ObjectMeta,
    pub reference: OwnerReference,
    /// Where the API serves the owner.
    pub path: String,
    pub selector: &'a Selector,
    /// A condition that its objects meet besides the selector.
    pub fits: &'a (dyn Fn(&ObjectMeta) -> bool + Sync),
    /// Added on adoption, or the owner would lose sight of the object; removed on release, since nobody else would.
    pub finalizer: Option<&'a str>,
}

impl<'a> Claimant<'a> {
    /// An owner that claims all that it selects, and has no finalizer.
    pub fn new<O: Object>(client: &'a Client, owner: &'a O, selector: &'a Selector) -> Self {
        let meta = owner.metadata();
        let api = Api::<O>::namespaced(client.clone(), meta.namespace.as_deref().unwrap_or_default());
        Claimant {
            client,
            meta,
            reference: controller_ref(owner),
            path: api.path(meta.name.as_deref(), None),
            selector,
            fits: &|_| true,
            finalizer: None,
        }
    }

    fn claim(&self, object: &ObjectMeta) -> Claim {
        match claim(self.meta, self.selector, object) {
            claim if (self.fits)(object) => claim,
            Claim::Keep | Claim::Release if self.meta.deletion_timestamp.is_none() => Claim::Release,
            _ => Claim::Ignore,
        }
    }

    /// Fails if the cache is behind the owner's deletion. The orphans may then be the owner's own, which it must
    /// neither take back nor replace.
    async fn confirm_alive(&self) -> Result<(), Error> {
        match self
            .client
            .json::<DynamicObject>(http::Method::GET, &self.path, None)
            .await
        {
            Ok(fresh) if fresh.metadata.uid == self.meta.uid && !fresh.is_deleting() => Ok(()),
            Err(e) if !e.is_not_found() => Err(e.into()),
            _ => Err(Error::Behind),
        }
    }

    fn patch(&self, object: &ObjectMeta, adopting: bool) -> Patch {
        let (reference, finalizers) = if adopting {
            (json!(self.reference), "finalizers")
        } else {
            (
                json!({"$patch": "delete", "uid": self.meta.uid}),
                "$deleteFromPrimitiveList/finalizers",
            )
        };
        let mut patch = json!({"metadata": {"uid": object.uid, "ownerReferences": [reference]}});
        if let Some(finalizer) = self.finalizer {
            patch["metadata"][finalizers] = json!([finalizer]);
        }
        Patch::Strategic(patch)
    }
}

/// Applies [`claim`] to `candidates` and returns those that `owner` controls then.
pub async fn claim_all<K: Object>(owner: &Claimant<'_>, candidates: Vec<Arc<K>>) -> Result<Vec<Arc<K>>, Error> {
    let api = Api::<K>::namespaced(
        owner.client.clone(),
        owner.meta.namespace.as_deref().unwrap_or_default(),
    );
    let mut mine = Vec::with_capacity(candidates.len());
    let mut alive = false;
    for object in candidates {
        let meta = object.metadata();
        let adopting = match owner.claim(meta) {
            Claim::Keep => {
                mine.push(object);
                continue;
            }
            Claim::Ignore => continue,
            Claim::Adopt => true,
            Claim::Release => false,
        };
        if adopting && !alive {
            owner.confirm_alive().await?;
            alive = true;
        }
        let name = meta.name.as_deref().unwrap_or_default();
        match api
            .patch(name, &PatchParams::default(), &owner.patch(meta, adopting))
            .await
        {
            Ok(adopted) if adopting => mine.push(Arc::new(adopted)),
            Ok(_) => {}
            // Gone, or another object of the same name: nothing to claim.
            Err(e) if e.is_not_found() || e.is_invalid() => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(mine)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(v: serde_json::Value) -> ObjectMeta {
        serde_json::from_value(v).unwrap()
    }

    #[test]
    fn claims_follow_owner_and_labels() {
        let owner = meta(json!({"namespace": "d", "name": "o", "uid": "1"}));
        let sel = Selector::parse("app=x").unwrap();
        let of = |uid: &str| json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "o", "uid": uid, "controller": true}]);
        let c = |o| claim(&owner, &sel, &meta(o));
        let app = json!({"app": "x"});
        assert_eq!(
            c(json!({"namespace": "d", "labels": app, "ownerReferences": of("1")})),
            Claim::Keep
        );
        assert_eq!(c(json!({"namespace": "d", "ownerReferences": of("1")})), Claim::Release);
        assert_eq!(
            c(json!({"namespace": "d", "labels": app, "ownerReferences": of("2")})),
            Claim::Ignore
        );
        assert_eq!(c(json!({"namespace": "d", "labels": app})), Claim::Adopt);
        assert_eq!(c(json!({"namespace": "d"})), Claim::Ignore);
        let dying = json!({"namespace": "d", "labels": app, "deletionTimestamp": "2026-01-01T00:00:00Z"});
        assert_eq!(c(dying), Claim::Ignore);
    }
}
