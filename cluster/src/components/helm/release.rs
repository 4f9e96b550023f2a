//! Helm's own record of a release, which has one Secret or ConfigMap for each revision.

use super::spec::{Driver, Spec};
use crate::operations::helm::{self, SECRETS};
use keelson_client::{Client, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_stdx::failure::{Context, Result};
use serde_json::Value;

const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// The state of a release's newest revision.
#[derive(Debug, PartialEq)]
pub enum State {
    Missing,
    Deployed,
    /// A run of `helm` was interrupted. Helm refuses to go on while the object at this path exists.
    Pending(String),
    Failed,
    /// It is being uninstalled, or was uninstalled with its history kept.
    Other,
}

/// Identifies a release.
pub struct Release {
    pub name: String,
    pub namespace: String,
    pub driver: Driver,
}

impl Release {
    pub fn from_chart(chart: &Value, spec: &Spec) -> Result<Release> {
        Ok(Release {
            name: meta::name(chart).into(),
            namespace: spec.namespace(chart)?.into(),
            driver: spec.driver,
        })
    }

    pub async fn state(&self, client: &Client) -> Result<State> {
        let plural = match self.driver {
            Driver::Secret => SECRETS,
            Driver::ConfigMap => "configmaps",
        };
        let selector = format!("owner=helm,name={}", self.name);
        let path = format!(
            "/api/v1/namespaces/{}/{plural}?labelSelector={}",
            self.namespace,
            untyped::escape(&selector)
        );
        let step = || "read the release";
        let body = client.exchange(http::Method::GET, &path, "", METADATA_LIST, None).await;
        let list: Value = serde_json::from_slice(&body.context(step)?).context(step)?;
        let revision = |record: &&Value| meta::label(record, "version").and_then(|number| number.parse::<u64>().ok());
        let Some(newest) = items(&list["items"]).iter().max_by_key(revision) else {
            return Ok(State::Missing);
        };
        Ok(match meta::label(newest, "status").unwrap_or_default() {
            "deployed" => State::Deployed,
            "failed" => State::Failed,
            status if status.starts_with("pending-") => {
                State::Pending(helm::path(plural, &self.namespace, meta::name(newest)))
            }
            _ => State::Other,
        })
    }
}
