//! Objects of every kind with the extreme values of each field. What the stock server accepts, ours accepts. What ours
//! accepts is read back in every form, decodes in the client's types, is written back unchanged, and can be deleted.
//!
//! A sample runs by default; `KEELSON_SEED` chooses another, and `KEELSON_TEST_ALL=1` runs every case.
//! `KEELSON_GENERATED=REGEX` runs those whose title matches.
use super::changes::{Change, Generator};
use super::{extremes, schemas};
use crate::alike::{self, Pair};
use crate::harness::{Answer, Cluster, JSON, PROTOBUF, TABLE, User};
use crate::peer::Peer;
use crate::pointer::set;
use crate::{DEFINITIONS, definition_of};
use http::Method;
use http_body_util::BodyExt;
use k8s_openapi::api::{apps, batch, coordination, core, discovery, networking, policy};
use keelson_client::transport::full;
use keelson_client::{DynamicObject, json};
use keelson_machinery::{codec, meta, resources};
use keelson_upstream::KubernetesVersion;
use rand::prelude::*;
use regex::Regex;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::LazyLock;

/// Cases of each kind that run by default.
const SAMPLE_PER_KIND: usize = 8;
const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// What upstream accepts and we refuse: JSON that no tree holds, outside of `fieldsV1`, and a negative capacity that
/// passes upstream's check by an overflow.
static REFUSED: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(spec|data|parameters|default|example|enum/0)="@(127|500|huge|half)|^/status/capacity/.*="-8Ei""#)
        .unwrap()
});
static EXTREME_TIME: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""(0000|9999)-[^"]*""#).unwrap());

/// The object after it was decoded as components decode its kind, and encoded again.
fn rewritten(api_version: &str, kind: &str, text: &[u8]) -> serde_json::Result<Vec<u8>> {
    macro_rules! typed {
        ($($type:ty),*) => {$(
            if (api_version, kind) == (<$type as k8s_openapi::Resource>::API_VERSION, <$type as k8s_openapi::Resource>::KIND) {
                return json::to_vec(&json::from_slice::<$type>(text)?);
            }
        )*};
    }
    let dynamic = json::to_vec(&json::from_slice::<DynamicObject>(text)?)?;
    typed!(
        core::v1::ConfigMap,
        core::v1::Endpoints,
        core::v1::Event,
        core::v1::Namespace,
        core::v1::Node
    );
    typed!(
        core::v1::PersistentVolumeClaim,
        core::v1::Pod,
        core::v1::ReplicationController,
        core::v1::Secret
    );
    typed!(
        core::v1::Service,
        core::v1::ServiceAccount,
        coordination::v1::Lease,
        discovery::v1::EndpointSlice
    );
    typed!(
        apps::v1::ControllerRevision,
        apps::v1::DaemonSet,
        apps::v1::Deployment,
        apps::v1::ReplicaSet
    );
    typed!(
        apps::v1::StatefulSet,
        batch::v1::CronJob,
        batch::v1::Job,
        networking::v1::NetworkPolicy
    );
    typed!(policy::v1::PodDisruptionBudget);
    Ok(dynamic)
}

fn extreme_times(text: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(text);
    let mut times: Vec<_> = EXTREME_TIME.find_iter(&text).map(|m| m.as_str().to_owned()).collect();
    times.sort();
    times
}

fn succeeded(what: &str, answer: Answer) -> Result<Vec<u8>, String> {
    match answer.code {
        ..300 => Ok(answer.body),
        code => Err(format!("{what}: {code} {:.300}", answer.text())),
    }
}

/// A kind, with a valid object.
struct Subject<'a> {
    ours: &'a User,
    peer: &'a User,
    collection: &'a str,
    object: &'a Value,
}

impl Subject<'_> {
    fn path(&self) -> String {
        format!("{}/{}", self.collection, meta::name(self.object))
    }

    /// Creates the changed object, or changes the status of the one that exists. `None` if the server resets the
    /// stream, as the stock one does when a value makes its handler panic.
    async fn write(&self, user: &User, change: &Change, query: &str) -> Option<Answer> {
        let (method, path, mut object) = match change.pointer.starts_with("/status") {
            true => (Method::PUT, self.path() + "/status", user.get(&self.path()).await.ok()),
            false => (Method::POST, self.collection.to_owned(), self.object.clone()),
        };
        set(&mut object, &change.pointer, &change.value);
        let request = http::Request::builder()
            .method(method)
            .uri(path + query)
            .header("content-type", JSON);
        let response = user.0.send(request.body(full(extremes::body(&object))).unwrap()).await;
        let (head, body) = response.ok()?.into_parts();
        Some(Answer {
            code: head.status.as_u16(),
            headers: head.headers,
            body: body.collect().await.ok()?.to_bytes().into(),
        })
    }

    /// Returns whether our server accepted it.
    async fn run(&self, change: &Change) -> Result<bool, String> {
        let is_status = change.pointer.starts_with("/status");
        if is_status {
            succeeded("create", self.ours.post(self.collection, self.object.clone()).await)?;
        }
        let (ours, peer) = tokio::join!(
            self.write(self.ours, change, ""),
            self.write(self.peer, change, "?dryRun=All")
        );
        let (mut ours, peer) = (ours.ok_or("no response")?, peer.map_or(500, |answer| answer.code));
        // A controller within the server has written the status first.
        for _ in 0..10 {
            if is_status && ours.code == 409 {
                ours = self.write(self.ours, change, "").await.ok_or("no response")?;
            }
        }
        let checked = match ours.code {
            ..300 => self.read_back().await.map(|()| true),
            400..500 if peer >= 300 || REFUSED.is_match(&change.title) => Ok(false),
            _ => succeeded(&format!("upstream responds {peer}, we"), ours).map(|_| false),
        };
        self.delete().await.and(checked)
    }

    async fn read_back(&self) -> Result<(), String> {
        let get = async |path: &str, accept: &str| succeeded(accept, self.ours.get_as(path, accept).await);
        let (api_version, kind) = (
            self.object["apiVersion"].as_str().unwrap(),
            self.object["kind"].as_str().unwrap(),
        );
        let text = get(&self.path(), JSON).await?;
        let again = rewritten(api_version, kind, &text).map_err(|e| format!("decode: {e}"))?;
        if extreme_times(&again) != extreme_times(&text) {
            return Err(format!("written back with {:?}", extreme_times(&again)));
        }
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        if let Some(id) = resources::type_of(group, version, kind) {
            let message = get(&self.path(), PROTOBUF).await?;
            let decoded = codec::unwrap_envelope(&message).and_then(|e| codec::proto_to_value(id, e.raw));
            decoded.map_err(|e| format!("protobuf: {e}"))?;
            get(self.collection, PROTOBUF).await?;
        }
        let name = meta::name(self.object);
        for accept in [JSON, TABLE, METADATA] {
            let list = get(
                &format!("{}?fieldSelector=metadata.name%3D{name}", self.collection),
                accept,
            )
            .await?;
            let list: Value = json::from_slice(&list).map_err(|e| format!("{accept}: {e}"))?;
            if list["items"].as_array().or(list["rows"].as_array()).map(Vec::len) != Some(1) {
                return Err(format!("{accept}: it is not listed"));
            }
        }
        Ok(())
    }

    /// No controller runs here, so this takes the finalizers off.
    async fn delete(&self) -> Result<(), String> {
        let path = self.path();
        let query = "?gracePeriodSeconds=0&propagationPolicy=Background";
        let deleted = self.ours.delete(&format!("{path}{query}")).await;
        if deleted.code == 404 {
            return Ok(());
        }
        succeeded("delete", deleted)?;
        if self.object["kind"] != "CustomResourceDefinition" {
            let freed = self
                .ours
                .patch(&path, "merge", json!({"metadata": {"finalizers": null}}))
                .await;
            if freed.code != 404 {
                succeeded("remove the finalizers", freed)?;
            }
        }
        if self.object["kind"] == "Namespace" {
            let empty = json!({"metadata": self.object["metadata"], "spec": {"finalizers": []}});
            self.ours.put(&format!("{path}/finalize"), empty).await;
        }
        self.ours.until_code(&path, 404).await;
        Ok(())
    }
}

/// Defines a custom kind whose `spec` takes any JSON. Returns its collection, an object, and the changes.
async fn custom_kind(pair: &Pair, users: [&User; 2]) -> (String, Value, Vec<Change>) {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    pair.make(DEFINITIONS, &definition_of("Extreme", "Namespaced", schema))
        .await;
    let collection = "/apis/example.com/v1/namespaces/default/extremes";
    for user in users {
        user.until_code(collection, 200).await;
    }
    let object = json!({"apiVersion": "example.com/v1", "kind": "Extreme", "metadata": {"name": "a"}});
    let id = resources::type_of("meta.k8s.io", "v1", "PartialObjectMetadata").unwrap();
    let mut changes = Generator::of_extremes(&Value::Null, &object).changes(id, &object);
    changes.extend(
        extremes::any_json()
            .into_iter()
            .map(|value| Change::new("/spec", value)),
    );
    (collection.to_owned(), object, changes)
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn whatever_is_accepted_is_read_and_deleted() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let peer = Peer::start(&cluster).await;
    let (pair, ours) = (Pair::new(&cluster, &peer).await, cluster.admin());
    let variable = |name| std::env::var(name).ok();
    let chosen = variable("KEELSON_GENERATED").map(|pattern| Regex::new(&pattern).unwrap());
    let runs_all = chosen.is_some() || crate::is_full_run();
    let seed = variable("KEELSON_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(seed);

    let (mut subjects, mut seen) = (vec![custom_kind(&pair, [&ours, &pair.peer]).await], HashSet::new());
    for kind in alike::kinds_in(&cluster.options.features) {
        let served = kind.served();
        if seen.insert(served.id) {
            let schemas = schemas(&pair.peer, &served.api_version()).await;
            let changes =
                Generator::of_extremes(&schemas, &kind.object).changes(served.type_id().unwrap(), &kind.object);
            subjects.push((kind.path, kind.object, changes));
        }
    }
    let (mut count, mut accepted, mut wrong) = (0, 0, 0);
    for (collection, object, mut changes) in subjects {
        let title = |change: &Change| format!("{} {}", object["kind"].as_str().unwrap(), change.title);
        // The name is how the object is found again.
        changes.retain(|change| change.pointer != "/metadata");
        changes.retain(|change| chosen.as_ref().is_none_or(|chosen| chosen.is_match(&title(change))));
        if !runs_all {
            changes.shuffle(&mut rng);
            changes.truncate(SAMPLE_PER_KIND);
        }
        let subject = Subject {
            ours: &ours,
            peer: &pair.peer,
            collection: &collection,
            object: &object,
        };
        // The stock server gets only dry runs. It has the object while the status is changed.
        let (of_status, others): (Vec<_>, _) = changes.iter().partition(|c| c.pointer.starts_with("/status"));
        for (changes, exists) in [(others, false), (of_status, true)] {
            if exists && !changes.is_empty() {
                pair.peer.post(&collection, object.clone()).await;
            }
            for change in changes {
                count += 1;
                match subject.run(change).await {
                    Ok(is_accepted) => accepted += usize::from(is_accepted),
                    Err(why) => {
                        eprintln!("{}\n    {why}", title(change));
                        wrong += 1;
                    }
                }
            }
        }
    }
    eprintln!("seed {seed}: {count} cases, {accepted} accepted");
    assert_eq!(wrong, 0, "seed {seed}");
    assert!(accepted > count / 4, "too few cases are valid");
}
