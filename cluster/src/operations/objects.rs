//! Creates and updates the API objects that Keelson needs beside upstream's bootstrap objects, such as roles.

use keelson_client::api::Object;
use keelson_client::{Api, Client, untyped};
use keelson_machinery::meta;
use keelson_stdx::failure::{Context, Result};
use serde_json::{Value, json};

const GRANT_CHECK: std::time::Duration = std::time::Duration::from_millis(10);
const GRANT_CHECKS_MAX: u32 = 200;

/// The path of the RBAC API.
pub const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Creates `object` in the collection at that path, or replaces those of its top-level fields that differ. Existing
/// metadata stays.
pub async fn set(client: &Client, collection: &str, object: Value) -> Result<()> {
    change(client, collection, object).await.map(drop)
}

/// Does what [`set`] does, and returns whether it had to write.
async fn change(client: &Client, collection: &str, object: Value) -> Result<bool> {
    let path = format!("{collection}/{}", meta::name(&object));
    loop {
        let (method, target, body) = match client.json::<Value>(http::Method::GET, &path, None).await {
            Ok(old) => {
                let mut new = old.as_object().cloned().unwrap_or_default();
                let fields = object.as_object().cloned().into_iter().flatten();
                new.extend(fields.filter(|(key, _)| key != "metadata"));
                if old.as_object() == Some(&new) {
                    return Ok(false);
                }
                (http::Method::PUT, path.as_str(), Value::Object(new))
            }
            Err(e) if e.is_not_found() => (http::Method::POST, collection, object.clone()),
            Err(e) => return Err(e).context(|| format!("read {path}")),
        };
        match client
            .json::<Value>(method, target, Some(body.to_string().into()))
            .await
        {
            // Another control-plane node wrote it meanwhile.
            Err(e) if e.is_already_exists() || e.is_conflict() => {}
            written => return written.map(|_| true).context(|| format!("write {path}")),
        }
    }
}

/// Creates or updates a ClusterRole, and binds it to `subject`. The authorizer learns of that a moment later, so this
/// waits until the last rule takes effect.
pub async fn grant(admin: &Client, role: Value, subject: Value) -> Result<()> {
    use keelson_machinery::tree::{items, text};
    let user = match subject["namespace"].as_str() {
        Some(namespace) => format!("system:serviceaccount:{namespace}:{}", text(&subject["name"])),
        None => text(&subject["name"]).to_owned(),
    };
    let name = text(&role["metadata"]["name"]);
    let roles = format!("{RBAC}/clusterroles");
    let bindings = format!("{RBAC}/clusterrolebindings");
    let written = tokio::try_join!(
        change(admin, &roles, role.clone()),
        change(admin, &bindings, binding(name, name, subject))
    )?;
    // A review passes admission, so a webhook that is down would refuse it.
    let Some(rule) = items(&role["rules"]).last().filter(|_| written != (false, false)) else {
        return Ok(());
    };
    let resource = text(&rule["resources"][0]);
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let review = json!({"spec": {"user": user, "resourceAttributes": {
        "group": rule["apiGroups"][0], "resource": resource, "subresource": subresource, "verb": rule["verbs"][0],
    }}});
    for _ in 0..GRANT_CHECKS_MAX {
        let response = untyped::send(
            admin,
            http::Method::POST,
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            Some(&review),
        )
        .await;
        if response.context(|| format!("check role {name}"))?["status"]["allowed"] == true {
            return Ok(());
        }
        tokio::time::sleep(GRANT_CHECK).await;
    }
    tracing::warn!(role = name, "the role is not in force yet");
    Ok(())
}

/// Creates `object` unless one of its name exists.
pub async fn create<K: Object>(api: Api<K>, object: Value) -> Result<()> {
    let typed: K = keelson_client::json::from_value(object).context(|| "build an object of the cluster's own")?;
    let name = typed.metadata().name.clone().unwrap_or_default();
    // The object is read first, because creating a Service again would fail on the address that it holds itself.
    let there = api
        .get_opt(&name)
        .await
        .context(|| format!("read {} {name:?}", K::KIND))?;
    if there.is_some() {
        return Ok(());
    }
    match api.create(&typed).await {
        Err(e) if !e.is_already_exists() => Err(keelson_stdx::failure::Failure::new(format!(
            "create {} {name:?}: {e}",
            K::KIND
        ))),
        _ => Ok(()),
    }
}

/// Returns a ClusterRoleBinding with one subject.
pub fn binding(name: &str, role: &str, subject: Value) -> Value {
    json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
        "subjects": [subject],
    })
}

/// Returns a rule of a role, for one resource.
pub fn rule(group: &str, resource: &str, verbs: &[&str]) -> Value {
    json!({"apiGroups": [group], "resources": [resource], "verbs": verbs})
}
