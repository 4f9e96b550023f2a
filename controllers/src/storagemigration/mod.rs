//! Carries out StorageVersionMigrations (KEP-4192).
//!
//! An empty patch makes the API server store an object in the current version and under the current key. It writes nothing
//! for an object that is stored so already, so an interrupted migration simply starts again.

use crate::common::keyed::{Reconcile, done, enqueue_own, serve};
use crate::common::untyped::{self, Resource, escape, field};
use crate::common::{Context, Error, Outcome, conditions, mapper, time};
use http::Method;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Client, DynamicApi, DynamicObject, GroupVersionResource, ObjectExt, Store, WorkQueue};
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::time::Duration;

const MIGRATIONS: Resource = Resource("storagemigration.k8s.io", "v1", "storageversionmigrations");
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
const PAGE_OBJECTS: usize = 200;
const MESSAGE_BYTES_MAX: usize = 4096;
/// How long a migration waits for its resource to appear, and how often it looks.
const DISCOVERY_SECONDS_MAX: i64 = 60;
const DISCOVERY_RETRY: Duration = Duration::from_secs(2);
/// The time that all API servers get to learn a definition's new storage version. Upstream's servers allow as much before
/// they establish a definition.
const DEFINITION_SETTLING: Duration = Duration::from_secs(5);

/// Runs the controller until it is dropped.
pub async fn run(context: Context) {
    let migrations = MIGRATIONS.informer(&context).await;
    let queue = WorkQueue::new("storage-version-migrator-controller");
    enqueue_own(&migrations, &queue);
    let migrator = Migrator {
        client: context.client.clone(),
        migrations: migrations.store(),
    };
    serve(&context, &queue, migrator).await;
}

struct Migrator {
    client: Client,
    migrations: Store<DynamicObject>,
}

/// Why a migration has stopped.
enum Stop {
    /// It is tried again.
    Interrupted(Error),
    /// Another attempt would end in the same way.
    Failed(String),
}

impl From<keelson_client::Error> for Stop {
    fn from(error: keelson_client::Error) -> Stop {
        match error.code() {
            400 | 403 | 405 | 413 | 415 | 422 => Stop::Failed(error.to_string()),
            _ => Stop::Interrupted(error.into()),
        }
    }
}

impl Reconcile for Migrator {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(migration) = self.migrations.get(name).filter(|migration| !migration.is_deleting()) else {
            return Ok(None);
        };
        let mut status = field(&migration, "status").clone();
        let holds = |kind| conditions::find(&status, kind)["status"] == "True";
        if holds("Succeeded") || holds("Failed") {
            return Ok(None);
        }
        let wanted = &field(&migration, "spec")["resource"];
        let is_wanted = |mapping: &mapper::Mapping| wanted["resource"] == mapping.gvr.resource;
        let created = migration.metadata.creation_timestamp.as_ref();
        let is_young = created.and_then(|created| time::remaining(created, DISCOVERY_SECONDS_MAX, Timestamp::now()));
        let outcome = match mapper::find(&self.client, text(&wanted["group"]), &is_wanted).await? {
            None if is_young.is_some() => return Ok(Some(DISCOVERY_RETRY)),
            None => Err(Stop::Failed(
                "the resource does not exist: see `kubectl api-resources`".into(),
            )),
            Some(mapping) if !mapping.can_watch => {
                Err(Stop::Failed("the objects of this resource are not stored".into()))
            }
            Some(mapping) if holds("Running") => self.migrate(&migration, &mapping).await.map(|()| {
                conditions::set(
                    &mut status,
                    conditions::new(
                        "Succeeded",
                        true,
                        "StorageVersionMigrationSucceeded",
                        "Migration completed",
                    ),
                );
            }),
            Some(mapping) => self.begin(&mapping.gvr, &mut status).await,
        };
        match outcome {
            Ok(()) => {}
            Err(Stop::Interrupted(error)) => return Err(error),
            Err(Stop::Failed(reason)) => {
                let message = keelson_machinery::status::shorten(&reason, MESSAGE_BYTES_MAX);
                conditions::set(
                    &mut status,
                    conditions::new("Failed", true, "StorageVersionMigrationFailed", &message),
                );
            }
        }
        if ["Succeeded", "Failed"]
            .iter()
            .any(|kind| conditions::find(&status, kind)["status"] == "True")
        {
            conditions::set(
                &mut status,
                conditions::new("Running", false, "MigrationCompleted", "The migration has ended"),
            );
        }
        done(MIGRATIONS.replace_status(&self.client, &migration, status).await)
    }
}

impl Migrator {
    async fn begin(&self, resource: &GroupVersionResource, status: &mut Value) -> Result<(), Stop> {
        if status["resourceVersion"].is_null() {
            status["resourceVersion"] = meta::resource_version(&self.page(resource, "").await?).into();
        }
        conditions::set(
            status,
            conditions::new("Running", true, "MigrationRunning", "The objects are being rewritten"),
        );
        Ok(())
    }

    /// Rewrites all objects. If they are custom ones, their definition then lists only its storage version as stored.
    async fn migrate(&self, migration: &DynamicObject, mapping: &mapper::Mapping) -> Result<(), Stop> {
        let path = format!("{DEFINITIONS}/{}", escape(&mapping.qualified()));
        let before = match untyped::get(&self.client, &path).await {
            Err(error) if error.is_not_found() => return self.rewrite_all(migration, &mapping.gvr).await,
            found => found?,
        };
        let message = format!("Migration {}", migration.name());
        let report = async |definition: &mut Value, is_running: bool, reason: &str| {
            let condition = conditions::new("StorageMigrating", is_running, reason, &message);
            conditions::set(&mut definition["status"], condition);
            let patch = json!({"metadata": {"resourceVersion": meta::resource_version(definition)}, "status": definition["status"]});
            self.patch(&format!("{path}/status"), &patch).await
        };
        report(&mut before.clone(), true, "MigrationRunning").await?;
        tokio::time::sleep(DEFINITION_SETTLING).await;
        let outcome = self.rewrite_all(migration, &mapping.gvr).await;
        let mut after = untyped::get(&self.client, &path).await?;
        if outcome.is_err() {
            report(&mut after, false, "MigrationFailed").await?;
            return outcome;
        }
        // The storage version may have changed meanwhile.
        if ["uid", "generation"]
            .iter()
            .any(|key| after["metadata"][key] != before["metadata"][key])
        {
            return Err(Stop::Interrupted(Error::Behind));
        }
        let stored = items(&before["spec"]["versions"])
            .iter()
            .filter(|version| version["storage"] == true);
        after["status"]["storedVersions"] = stored.map(|version| version["name"].clone()).collect();
        Ok(report(&mut after, false, "MigrationSucceeded").await?)
    }

    async fn rewrite_all(&self, migration: &DynamicObject, resource: &GroupVersionResource) -> Result<(), Stop> {
        for path in self.object_paths(resource).await? {
            let current = self.migrations.get(migration.name());
            if current.is_none_or(|current| current.metadata.uid != migration.metadata.uid) {
                return Err(Stop::Interrupted(Error::Behind));
            }
            match self.patch(&path, &json!({})).await {
                // Whoever has deleted or written it meanwhile has done the work.
                Err(error) if error.is_outdated() => {}
                patched => patched?,
            }
        }
        Ok(())
    }

    /// Returns the paths of all objects. They are listed before any is rewritten, because a list expires after some minutes.
    async fn object_paths(&self, resource: &GroupVersionResource) -> Result<Vec<String>, Stop> {
        let mut paths = Vec::new();
        let mut token = String::new();
        loop {
            let page = self.page(resource, &token).await?;
            for object in items(&page["items"]) {
                let namespace = object["metadata"]["namespace"].as_str().map(str::to_owned);
                let api = DynamicApi::new(self.client.clone(), resource.clone(), namespace);
                paths.push(api.path(Some(meta::name(object)), None));
            }
            token = text(&page["metadata"]["continue"]).to_owned();
            if token.is_empty() {
                return Ok(paths);
            }
        }
    }

    async fn page(&self, resource: &GroupVersionResource, token: &str) -> Result<Value, Stop> {
        let collection = DynamicApi::new(self.client.clone(), resource.clone(), None).path(None, None);
        let path = format!("{collection}?limit={PAGE_OBJECTS}&continue={}", escape(token));
        let body = self
            .client
            .exchange(Method::GET, &path, "application/json", METADATA_LIST, None)
            .await?;
        serde_json::from_slice(&body).map_err(|error| Stop::Failed(format!("read the list: {error}")))
    }

    async fn patch(&self, path: &str, patch: &Value) -> keelson_client::Result<()> {
        keelson_client::untyped::send(&self.client, Method::PATCH, path, Some(patch))
            .await
            .map(drop)
    }
}
