//! Exact counts, and the namespaces that a user may see. No object is decoded.

use crate::request::item;
use crate::view::{self, View, built_in};
use crate::{List, Request, Result, fingerprint};
use keelson_kinds::stored::Object;
use keelson_machinery::work;
use serde_json::json;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

/// A namespace is visible to whoever may get it, or list one of these in it.
const USUAL: [(&str, &str); 7] = [
    ("", "pods"),
    ("apps", "deployments"),
    ("", "services"),
    ("", "configmaps"),
    ("", "secrets"),
    ("batch", "jobs"),
    ("", "events"),
];

/// The namespace of a group of pods, if all have the same, and its name.
type Key<'a> = (&'a str, Cow<'a, str>);

#[derive(Default)]
struct Counts {
    ready: usize,
    phases: BTreeMap<&'static str, usize>,
}

pub async fn list(view: &View, request: &Request) -> Result<List> {
    let by = Some(request.text("by")).filter(|by| !by.is_empty()).unwrap_or("phase");
    let key: fn(&Object) -> Key<'_> = match by {
        "phase" => |pod| ("", pod.digest.phase().into()),
        "node" => |pod| ("", view::node_name(pod).into()),
        "namespace" => |pod| (&pod.meta.namespace, (&*pod.meta.namespace).into()),
        "owner" => |pod| {
            (
                &pod.meta.namespace,
                <[String; 2]>::from(view::workload(pod)).join("/").into(),
            )
        },
        "kind" => return kinds(view, request).await,
        _ => return Err(request.invalid("by", "use phase, node, namespace, owner or kind")),
    };
    let pods = view.select(built_in("pods")?, request).await?;
    let mut groups = HashMap::<Key, Counts>::new();
    // Pods of one controller are neighbours, and its key is the costly one.
    let runs = pods.chunk_by(|a, b| {
        by == "owner"
            && a.meta.namespace == b.meta.namespace
            && view::controller(a).is_some_and(|owner| owner.0 != "Node" && Some(owner) == view::controller(b))
    });
    for run in runs {
        work::step(run.len());
        let counts = groups.entry(key(&run[0])).or_default();
        for pod in run {
            counts.ready += usize::from(pod.digest.is_well);
            *counts.phases.entry(pod.digest.phase()).or_default() += 1;
        }
    }
    let sorted = BTreeMap::from_iter(groups).into_iter();
    sorted.map(|((namespace, key), Counts { ready, phases })| {
        let fields = json!({"by": by, "key": key, "count": phases.values().sum::<usize>(), "ready": ready, "phases": phases});
        view.keep(item(namespace, &fingerprint(&key), fields))
    }).collect()
}

async fn kinds(view: &View, request: &Request) -> Result<List> {
    let mut list = List::default();
    for kind in view.kinds() {
        if kind.is("", "events") || !(kind.namespaced || view.namespace.is_empty()) {
            continue;
        }
        let key = format!("{}.{}", kind.plural, kind.group)
            .trim_end_matches('.')
            .to_owned();
        match view.select(&kind, request).await.map(|objects| objects.len()) {
            Ok(0) => {}
            Ok(count) => list
                .items
                .push(item("", &key, json!({"by": "kind", "key": key, "count": count}))),
            Err(error) => view.warn(format!("{key} are not counted: {}", error.reason)),
        }
    }
    Ok(list)
}

pub async fn namespaces(view: &View) -> Result<List> {
    let mut list = List::default();
    for namespace in view.unchecked().objects(built_in("namespaces")?, "", "").await? {
        work::step(100);
        let name = &namespace.meta.name;
        if sees_namespace(view, name).await {
            list.items.push(item("", name, json!({})));
        }
    }
    Ok(list)
}

/// Returns whether the user may read a namespace, or list one of the usual kinds in it.
pub async fn sees_namespace(view: &View, name: &str) -> bool {
    let mut is_visible =
        view.may_list("", "namespaces", "").await || view.may("get", "", "namespaces", name, name).await;
    for (group, plural) in USUAL {
        is_visible = is_visible || view.may_list(group, plural, name).await;
    }
    is_visible
}
