//! ResourceQuota: a write is charged to the quotas of its namespace before it is stored, or it is refused.
//!
//! A charge is a guarded update of `status.used`, so several servers cannot spend the same amount twice. If the write
//! fails afterwards, the quota controller takes the charge back.
mod batch;
mod devices;

use super::policies::Policies;
use super::{Operation, Plugin, Request};
use batch::{Batches, Verdict};
use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::entries;
use keelson_quota::{CLAIMS, PODS, RESOURCE_CLAIMS, is_only_counted, limits_extended_resource, resource_of};
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

pub struct ResourceQuota {
    quotas: Policies,
    batches: Arc<Batches>,
    objects: Arc<dyn Objects>,
    /// Whether the devices of a claim also count as extended resources.
    counts_devices: bool,
}

impl ResourceQuota {
    pub fn new(objects: Arc<dyn Objects>, features: &Features) -> Self {
        ResourceQuota {
            quotas: Policies::new(objects.clone(), "resourcequotas"),
            batches: Batches::new(objects.clone()),
            objects,
            counts_devices: features.has(Gate::DRAExtendedResource),
        }
    }
}

/// The resource with its group, if the request can consume quota.
fn consumer<'a>(r: &Request<'a>) -> Option<Cow<'a, str>> {
    let kind = r.resource;
    if !kind.namespaced || !kind.is_stored() {
        return None;
    }
    let resource = match &*kind.group {
        "" => Cow::Borrowed(&*kind.plural),
        group => Cow::Owned(format!("{}.{group}", kind.plural)),
    };
    let consumes = match (r.operation, r.subresource) {
        (Operation::Create, "") => true,
        (Operation::Update, "") => !is_only_counted(&resource),
        (Operation::Update, "resize") => resource == PODS,
        (Operation::Update, "status") => resource == CLAIMS,
        _ => false,
    };
    consumes.then_some(resource)
}

/// The spec counts too, because the cached status may be older than the stored one.
fn limits(quota: &Value, resource: &str, counts_devices: bool) -> bool {
    let mut names = entries(&quota["spec"]["hard"]).chain(entries(&quota["status"]["hard"]));
    names.any(|(name, _)| resource_of(name) == Some(resource) || counts_devices && limits_extended_resource(name))
}

#[async_trait::async_trait]
impl Plugin for ResourceQuota {
    fn name(&self) -> &'static str {
        "ResourceQuota"
    }

    async fn validate(&self, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let Some(resource) = consumer(r) else { return Ok(()) };
        let namespace = meta::namespace(object);
        let quotas = self.quotas.of(namespace).await?;
        let counts_devices = self.counts_devices && resource == RESOURCE_CLAIMS && r.old.is_none();
        let names: Vec<String> = quotas
            .iter()
            .filter(|quota| limits(quota, &resource, counts_devices))
            .map(|quota| meta::name(quota).to_owned())
            .collect();
        if names.is_empty() {
            return Ok(());
        }
        let Some(mut request) = keelson_quota::Request::new(&resource, object, r.old, jiff::Timestamp::now()) else {
            return Ok(());
        };
        if counts_devices {
            Box::pin(devices::charge(&self.objects, object, &mut request.new)).await?;
        }
        request.may_exceed = r.subresource == "status";
        let verdict = self
            .batches
            .submit(self.quotas.kind()?, namespace, names, request, r.dry_run);
        match tokio::time::timeout(DECISION_TIMEOUT, verdict).await {
            Ok(Ok(Verdict::Admitted)) => Ok(()),
            Ok(Ok(Verdict::Refused(why))) => Err(r.forbidden(object, &why)),
            Ok(Ok(Verdict::Failed(error))) => Err(error),
            Ok(Err(_)) | Err(_) => Err(ApiError::internal("resource quota evaluation timed out")),
        }
    }
}
