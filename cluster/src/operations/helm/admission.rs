//! The admission plugin that maintains the [record of writers](super::writers).
//!
//! A change adds its user to the earlier writers, because the rest of the object is still theirs. Otherwise an
//! administrator's tool that corrects one field would lend its rights to what somebody else has put into another.

use super::writers::{self, ANNOTATION, CONTROLLER, RecordKey, TAKE_OVER, Writer};
use super::{CHARTS, CONFIGS, GROUP, SECRETS};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_admission::{Operation, Plugin, PluginFactory, Request};
use keelson_auth::Authorizer;
use keelson_auth::rbac::MASTERS;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items};
use serde_json::Value;
use std::sync::Arc;

/// The controllers that delete an object with its namespace or its owner.
const COLLECTORS: [&str; 2] = [
    "system:serviceaccount:kube-system:namespace-controller",
    "system:serviceaccount:kube-system:generic-garbage-collector",
];

/// Creates the plugin for the cluster with this layout.
#[derive(Debug)]
pub struct Factory(pub Layout);

impl PluginFactory for Factory {
    fn create(&self, authorizer: Arc<dyn Authorizer>) -> Box<dyn Plugin> {
        let keys = Pki::of(&self.0);
        Box::new(RecordWriters { keys, authorizer })
    }
}

struct RecordWriters {
    keys: Pki,
    authorizer: Arc<dyn Authorizer>,
}

/// Returns the resource of a request that may concern an input of `helm`.
fn input_resource(request: &Request<'_>) -> Option<&'static str> {
    let (_, plural) = [("", SECRETS), (GROUP, CHARTS), (GROUP, CONFIGS)]
        .into_iter()
        .find(|(group, plural)| request.resource.is(group, plural))?;
    let is_controller = request.user.name == CONTROLLER && request.user.groups.iter().any(|group| group == MASTERS);
    (request.subresource.is_empty() && !is_controller).then_some(plural)
}

fn requester(request: &Request<'_>) -> Writer {
    Writer {
        name: request.user.name.clone(),
        uid: request.user.uid.clone(),
        groups: request.user.groups.clone(),
        extra: request.user.extra.clone(),
    }
}

/// Returns whether a Secret gets a record. Most have nothing to do with Helm, and must stay as they are.
fn may_hold_values(secret: &Value) -> bool {
    let mut keys = entries(&secret["data"]).chain(entries(&secret["stringData"]));
    meta::annotation(secret, ANNOTATION).is_some() || keys.any(|(key, _)| key.to_lowercase().contains("values"))
}

/// A new owner counts as a change, because its deletion would uninstall the chart.
fn is_changed(plural: &str, old: &Value, new: &Value) -> bool {
    let old_owners = items(&old["metadata"]["ownerReferences"]);
    let has_new_owner = items(&new["metadata"]["ownerReferences"])
        .iter()
        .any(|owner| !old_owners.contains(owner));
    has_new_owner || writers::content(plural, old) != writers::content(plural, new)
}

impl RecordWriters {
    async fn is_administrator(&self, request: &Request<'_>, writer: &Writer) -> bool {
        let mut attributes = request.attributes("*");
        attributes.user.name.clone_from(&writer.name);
        attributes.user.uid.clone_from(&writer.uid);
        attributes.user.groups.clone_from(&writer.groups);
        attributes.user.extra.clone_from(&writer.extra);
        attributes.group = "*".into();
        attributes.resource = "*".into();
        attributes.namespace.clear();
        attributes.name.clear();
        self.authorizer.authorize(&attributes).await.is_allowed()
    }

    /// Returns the earlier writers that remain after a takeover. Administrators limit no rights, but they keep a
    /// restricted user from deleting their HelmChartConfig.
    async fn remaining_writers(&self, request: &Request<'_>, earlier: Vec<Writer>) -> Vec<Writer> {
        let mut remaining = Vec::new();
        if !self.is_administrator(request, &requester(request)).await {
            for writer in earlier {
                if self.is_administrator(request, &writer).await {
                    remaining.push(writer);
                }
            }
        }
        remaining
    }

    /// Returns the record that the object is stored with.
    async fn record(&self, request: &Request<'_>, plural: &str, object: &Value) -> Option<String> {
        let is_taken_over = meta::annotation(object, ANNOTATION) == Some(TAKE_OVER);
        if let Some(old) = request.old
            && !is_taken_over
            && !is_changed(plural, old, object)
        {
            return meta::annotation(old, ANNOTATION).map(str::to_owned);
        }
        let key = RecordKey::load(&self.keys).ok()?;
        let earlier = request.old.map_or(Some(Vec::new()), |old| key.writers(plural, old));
        let mut all = if is_taken_over {
            self.remaining_writers(request, earlier.unwrap_or_default()).await
        } else {
            // If the earlier writers are unknown, they stay so.
            earlier?
        };
        writers::add(&mut all, [requester(request)]);
        key.record(plural, request.namespace, object, all)
    }
}

#[async_trait::async_trait]
impl Plugin for RecordWriters {
    fn name(&self) -> &'static str {
        "HelmChartWriters"
    }

    async fn mutate(&self, request: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        let is_write = matches!(request.operation, Operation::Create | Operation::Update);
        let Some(plural) = input_resource(request).filter(|_| is_write) else {
            return Ok(());
        };
        if plural == SECRETS && !may_hold_values(object) && !request.old.is_some_and(may_hold_values) {
            return Ok(());
        }
        match self.record(request, plural, object).await {
            Some(record) => meta::set_annotation(object, ANNOTATION, &record),
            None => {
                if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
                    annotations.remove(ANNOTATION);
                }
            }
        }
        Ok(())
    }

    /// A deletion makes `helm` act as the HelmChart's writers, so it must not come from somebody with fewer rights.
    async fn validate(&self, request: &Request<'_>, _: &Value) -> Result<(), ApiError> {
        if request.operation != Operation::Delete || COLLECTORS.contains(&request.user.name.as_str()) {
            return Ok(());
        }
        let Some(plural) = input_resource(request).filter(|plural| *plural != SECRETS) else {
            return Ok(());
        };
        let recorded = || RecordKey::load(&self.keys).ok()?.writers(plural, request.old?);
        let Some(all) = recorded() else { return Ok(()) };
        let user = requester(request);
        let is_writer = match plural {
            CHARTS => all.iter().any(|writer| writer.is(&user)),
            _ => all.iter().all(|writer| writer.is(&user)),
        };
        if is_writer || self.is_administrator(request, &user).await {
            return Ok(());
        }
        let name = request.old.map_or(request.name, meta::name);
        let why = format!(
            "another user has written it, and helm would act with their rights: let a cluster administrator delete it, \
             or take it over with the annotation {ANNOTATION}={TAKE_OVER}"
        );
        Err(ApiError::forbidden(GROUP, plural, name, &why))
    }
}
