//! Removes what the cluster itself has written for other Kubernetes versions, once no machine speaks those.

use keelson_auth::default_policy::{self, Entry};
use keelson_client::untyped::Pages;
use keelson_client::{Client, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_stdx::failure::Result;
use keelson_upstream::{Features, Gate, KubernetesVersion};
use serde_json::{Value, json};

/// Does the cleanup. It can be repeated.
pub async fn run(client: &Client, features: &Features) -> Result<()> {
    remove_newer_roles(client, features.version()).await?;
    align_defaults(client, features).await?;
    align_defaults_of_drivers(client, features).await
}

/// Stores or removes the default of `preventPodSchedulingIfMissing`.
async fn align_defaults_of_drivers(client: &Client, features: &Features) -> Result<()> {
    const DRIVERS: &str = "/apis/storage.k8s.io/v1/csidrivers";
    const FIELD: &str = "preventPodSchedulingIfMissing";
    let outdated = if features.has(Gate::VolumeLimitScaling) {
        Value::Null
    } else {
        json!(false)
    };
    let mut pages = Pages::new(client, DRIVERS);
    while let Some(drivers) = pages.next().await? {
        for driver in drivers.iter().filter(|driver| driver["spec"][FIELD] == outdated) {
            let patch = json!({"metadata": {"resourceVersion": meta::resource_version(driver)}, "spec": {FIELD: null}});
            untyped::patch(client, &format!("{DRIVERS}/{}", meta::name(driver)), &patch).await?;
        }
    }
    Ok(())
}

/// Stores or removes the default of `maxUnavailable`, because reads return an object as it is stored.
async fn align_defaults(client: &Client, features: &Features) -> Result<()> {
    let outdated = if features.has(Gate::MaxUnavailableStatefulSet) {
        Value::Null
    } else {
        json!(1)
    };
    let mut pages = Pages::new(client, "/apis/apps/v1/statefulsets");
    while let Some(sets) = pages.next().await? {
        for set in &sets {
            let rolling = &set["spec"]["updateStrategy"]["rollingUpdate"];
            if rolling.is_object() && rolling["maxUnavailable"] == outdated {
                let path = format!(
                    "/apis/apps/v1/namespaces/{}/statefulsets/{}",
                    meta::namespace(set),
                    meta::name(set)
                );
                let patch = json!({
                    "metadata": {"resourceVersion": meta::resource_version(set)},
                    "spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": null}}},
                });
                untyped::patch(client, &path, &patch).await?;
            }
        }
    }
    Ok(())
}

fn path(entry: &Entry) -> String {
    let scope = match entry.namespace {
        "" => String::new(),
        namespace => format!("namespaces/{namespace}/"),
    };
    format!(
        "/apis/rbac.authorization.k8s.io/v1/{scope}{}/{}",
        entry.plural,
        meta::name(&entry.object)
    )
}

async fn remove_newer_roles(client: &Client, version: KubernetesVersion) -> Result<()> {
    let is_ours = |object: &Value| {
        meta::label(object, "kubernetes.io/bootstrapping") == Some("rbac-defaults")
            && !default_policy::is_protected(object)
    };
    let newer = default_policy::additions(KubernetesVersion::NEWEST, version);
    for path in newer.objects.iter().map(path) {
        if is_ours(&untyped::get(client, &path).await?) {
            untyped::delete(client, &path).await?;
        }
    }
    for addition in &newer.rules {
        let role = untyped::get(client, &path(addition)).await?;
        let rules = items(&role["rules"]);
        let kept: Vec<&Value> = rules
            .iter()
            .filter(|rule| !items(&addition.object["rules"]).contains(rule))
            .collect();
        if is_ours(&role) && kept.len() < rules.len() {
            let patch = json!({"metadata": {"resourceVersion": meta::resource_version(&role)}, "rules": kept});
            untyped::patch(client, &path(addition), &patch).await?;
        }
    }
    Ok(())
}
