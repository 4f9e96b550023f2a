//! The roles and bindings that allow other machines to join and work. They are created with the cluster's first token.

use crate::operations::cluster_settings;
use crate::operations::objects::{RBAC, binding, rule, set};
use keelson_apiserver::streaming::machines::{PROGRAM_PATH, TUNNEL_PATH};
use keelson_client::{Client, untyped};
use keelson_stdx::failure::Result;
use serde_json::{Value, json};

/// The group of the tokens that `keelson token create` creates.
pub const JOINING: &str = "system:bootstrappers:keelson";
const NODES: &str = "system:nodes";

fn read_one(group: &str, resource: &str, name: &str, verbs: &[&str]) -> Value {
    json!([{"apiGroups": [group], "resources": [resource], "resourceNames": [name], "verbs": verbs}])
}

/// Gives the workers of an earlier release's cluster the rights that have been added since.
pub async fn update(admin: &Client) -> Result<()> {
    let role = untyped::get(admin, &format!("{RBAC}/clusterroles/keelson:worker")).await?;
    if role.is_null() || role["rules"].to_string().contains(TUNNEL_PATH) {
        return Ok(());
    }
    install(admin).await
}

/// Creates or updates the roles and their bindings.
pub async fn install(admin: &Client) -> Result<()> {
    let follow = ["get", "list", "watch"];
    let of_workers = json!([
        // For `keelson leave`. NodeRestriction allows only the node's own.
        rule("", "nodes", &["delete"]),
        // A worker provisions its own volumes. `keelson_admission::workers` restricts it to those.
        rule(
            "",
            "persistentvolumes",
            &["get", "list", "watch", "create", "update", "patch", "delete"]
        ),
        rule("", "persistentvolumeclaims", &["list", "watch"]),
        rule("storage.k8s.io", "storageclasses", &["get"]),
        {"nonResourceURLs": [TUNNEL_PATH, PROGRAM_PATH], "verbs": ["get"]},
    ]);
    // Each row has a namespace, a role, its rules (null for a role that exists already), and groups. Tokens do not get
    // upstream's role `nodeclient`, which would give them the certificate of any node.
    // `keelson_controllers::nodeapprover` decides on their requests instead.
    let grants: [(&str, &str, Value, &[&str]); 10] = [
        (
            "kube-system",
            "keelson:cluster-ca",
            read_one("", "configmaps", crate::state::pki::keyring::NAME, &["get"]),
            &[NODES],
        ),
        ("", "system:node-bootstrapper", Value::Null, &[JOINING]),
        (
            "",
            "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient",
            Value::Null,
            &[NODES],
        ),
        (
            "",
            "keelson:get-nodes",
            json!([rule("", "nodes", &["get"])]),
            &[JOINING],
        ),
        ("", "keelson:worker", of_workers, &[NODES]),
        ("", NODE_COMPONENTS, Value::Null, &[NODES]),
        ("kube-system", NODE_COMPONENTS, Value::Null, &[NODES]),
        (
            "kube-system",
            "keelson:cluster-facts",
            read_one("", "configmaps", cluster_settings::NAME, &follow),
            &[JOINING, NODES],
        ),
        (
            "default",
            "keelson:api-servers",
            read_one("discovery.k8s.io", "endpointslices", "kubernetes", &follow),
            &[NODES],
        ),
        (
            "kube-public",
            "keelson:cluster-info",
            read_one("", "configmaps", "cluster-info", &["get"]),
            &["system:unauthenticated", "system:authenticated"],
        ),
    ];
    for (namespace, role, rules, groups) in grants {
        let (prefix, kind) = match namespace {
            "" => (format!("{RBAC}/cluster"), "ClusterRole"),
            _ => (format!("{RBAC}/namespaces/{namespace}/"), "Role"),
        };
        if !rules.is_null() {
            set(
                admin,
                &format!("{prefix}roles"),
                json!({"metadata": {"name": role}, "rules": rules}),
            )
            .await?;
        }
        let name = format!("keelson:{}", role.rsplit(':').next().unwrap_or(role));
        let subject = |group| json!({"kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": group});
        let mut binding = binding(&name, role, Value::Null);
        binding["roleRef"]["kind"] = kind.into();
        binding["subjects"] = groups.iter().map(subject).collect();
        set(admin, &format!("{prefix}rolebindings"), binding).await?;
    }
    Ok(())
}

/// The name of the ClusterRole, and of the Role in `kube-system`, that allow a node to impersonate its components.
pub const NODE_COMPONENTS: &str = "keelson:node-components";
