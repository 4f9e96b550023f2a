//! GET and LIST of NodeMetrics and PodMetrics.

use super::negotiate::{self, Form, Include};
use super::{list, respond};
use crate::cacher::ListOptions;
use crate::resource_metrics::{GROUP, Measured, ResourceMetrics};
use http::{HeaderMap, Response};
use keelson_api_common::RequestInfo;
use keelson_api_common::computed::Resource;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use serde_json::{Value, json};

/// Answers an authorized request for a resource of the group.
pub async fn serve(
    metrics: &ResourceMetrics,
    resource: &'static Resource,
    info: &RequestInfo,
    headers: &HeaderMap,
) -> Result<Response<Body>, ApiError> {
    let wanted = negotiate::accept_of(headers, false)?;
    let include = Include::parse(info.query.text("includeObject"))?;
    let found = metrics.list(resource, selection(info)?).await?;
    let one = match info.verb.as_str() {
        "get" => Some(
            found
                .first()
                .ok_or_else(|| ApiError::not_found(GROUP, resource.plural, &info.name))?,
        ),
        _ => None,
    };
    let answer = match (wanted.form, one) {
        (Form::Table, _) => table(&info.version, resource, &found, include),
        (Form::Object, Some(one)) => typed(&info.version, resource.kind, one.object.clone()),
        (Form::PartialMetadata, Some(one)) => respond::partial(&one.object),
        (Form::Object, None) => {
            let items: Value = found.into_iter().map(|m| m.object).collect();
            typed(
                &info.version,
                &format!("{}List", resource.kind),
                json!({"metadata": {}, "items": items}),
            )
        }
        (Form::PartialMetadata, None) => {
            let items: Value = found.iter().map(|m| respond::partial(&m.object)).collect();
            json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "items": items})
        }
    };
    respond::value(200, &answer, wanted.encoding)
}

fn selection(info: &RequestInfo) -> Result<ListOptions, ApiError> {
    let (labels, mut fields) = list::selectors(info)?;
    let mut paths = fields.terms.iter().map(|(path, ..)| path.as_str());
    if let Some(path) = paths.find(|path| !matches!(*path, "metadata.name" | "metadata.namespace")) {
        return Err(list::unknown_field(path));
    }
    if !info.name.is_empty() {
        fields.terms.push(("metadata.name".into(), true, info.name.clone()));
    }
    Ok(ListOptions {
        namespace: info.namespace.clone(),
        labels,
        fields,
        ..ListOptions::default()
    })
}

fn typed(version: &str, kind: &str, mut object: Value) -> Value {
    object["kind"] = kind.into();
    object["apiVersion"] = format!("{GROUP}/{version}").into();
    object
}

fn table(version: &str, resource: &Resource, found: &[Measured], include: Include) -> Value {
    let columns = [
        ("Name", "name"),
        ("cpu", "quantity"),
        ("memory", "quantity"),
        ("Window", "duration"),
    ];
    let columns = columns.map(
        |(name, format)| json!({"name": name, "type": "string", "format": format, "description": "", "priority": 0}),
    );
    let row = |Measured { object, total }: &Measured| {
        let usage = total.quantities();
        let mut row = json!({"cells": [object["metadata"]["name"], usage["cpu"], usage["memory"], object["window"]]});
        match include {
            Include::None => {}
            Include::Name => row["object"] = respond::name_only(object),
            Include::Metadata => row["object"] = respond::partial(object),
            Include::Object => row["object"] = typed(version, resource.kind, object.clone()),
        }
        row
    };
    respond::table_of(json!(columns), &json!({}), found.iter().map(row).collect())
}
