//! A user of one namespace learns nothing of another, from any resource.

use super::*;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const QUERIES: [&str; 5] = [
    "text=web&show=all&content=true",
    "by=node",
    "by=namespace",
    "by=owner",
    "by=kind",
];

/// Every response of the group that the user can get.
async fn everything(user: &User) -> Vec<Value> {
    let mut all = Vec::new();
    for resource in &RESOURCES {
        for scope in ["", "namespaces/default/", "namespaces/kube-public/"] {
            for rest in QUERIES
                .map(|query| format!("?{query}"))
                .into_iter()
                .chain(["/webx-h-1".into()])
            {
                all.push(
                    user.get(&format!("{ROOT}/{scope}{}{rest}", resource.name.plural))
                        .await
                        .json(),
                );
            }
        }
    }
    all
}

#[tokio::test]
async fn no_response_depends_on_what_the_user_may_not_read_and_rights_end_at_once() {
    let c = start().await;
    let (admin, tenant) = (c.admin(), c.user("tenant", &["system:authenticated"]));
    let rule = json!({"apiGroups": [""], "resources": ["pods", "pods/log", "configmaps"], "verbs": ["get", "list"]});
    admin
        .create(
            &format!("{RBAC}/roles"),
            json!({"metadata": {"name": "r"}, "rules": [rule]}),
        )
        .await;
    let binding = json!({"metadata": {"name": "r"}, "roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "tenant"}]});
    admin.create(&format!("{RBAC}/rolebindings"), binding).await;
    place(&admin, "default", "web-h-1", "a", json!({"phase": "Failed"})).await;
    tenant.until_code(&format!("{ROOT}/problems"), 200).await;
    for query in [
        "problems",
        "changes",
        "searchresults?text=web",
        "summaries?by=namespace",
    ] {
        shows(&tenant, query, "/metadata/namespace", &["default"]).await;
    }
    assert_eq!(names(&list(&tenant, "visiblenamespaces").await), ["default"]);
    let before = everything(&tenant).await;

    admin.create(NAMESPACES, named("Namespace", "webx")).await;
    admin.create(SECRETS, named("Secret", "webx")).await;
    admin
        .create(
            "/api/v1/namespaces/default/events",
            json!({"metadata": {"name": "webx"}, "involvedObject": {"namespace": "default"}}),
        )
        .await;
    admin
        .create(
            "/api/v1/namespaces/kube-public/serviceaccounts",
            named("ServiceAccount", "default"),
        )
        .await;
    for node in ["a", "webx"] {
        admin
            .create(
                "/api/v1/nodes",
                json!({"metadata": {"name": node}, "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}),
            )
            .await;
    }
    place(&admin, "kube-public", "webx-h-1", "webx", ready()).await;
    shows(&admin, "summaries?by=node", "/key", &["a", "webx"]).await;
    for (before, after) in before.iter().zip(everything(&tenant).await) {
        assert_eq!(*before, after);
    }

    admin.delete(&format!("{RBAC}/rolebindings/r")).await.ok();
    tenant.until_code(PODS, 403).await;
    assert!(
        everything(&tenant)
            .await
            .iter()
            .all(|response| items(&response["items"]).is_empty())
    );
    tenant
        .get(&format!("{ROOT}/namespaces/default/loglines/all/log"))
        .await
        .refusal(403);
}
