use crate::world::{World, from, until};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use keelson_client::{Api, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

async fn status(
    api: &Api<PodDisruptionBudget>,
    name: &str,
    want: impl Fn(&PodDisruptionBudgetStatus) -> bool,
) -> PodDisruptionBudgetStatus {
    until(&format!("budget {name} has its status"), || async {
        let b = api.get(name).await.unwrap();
        b.status
            .filter(|s| s.observed_generation == b.metadata.generation && want(s))
    })
    .await
}

fn budget(name: &str, app: &str, spec: Value) -> PodDisruptionBudget {
    let mut spec = spec;
    spec["selector"] = json!({"matchLabels": {"app": app}});
    from(json!({"metadata": {"name": name}, "spec": spec}))
}

fn template(app: &str) -> Value {
    json!({"metadata": {"labels": {"app": app}}, "spec": {"restartPolicy": "Always",
        "terminationGracePeriodSeconds": 0, "containers": [{"name": "c", "image": "v1"}]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_without_breaking_a_budget() {
    let w = World::start().await;
    w.node("n1").await;
    let deployment: Deployment = from(json!({"metadata": {"name": "web"}, "spec": {"replicas": 3,
        "selector": {"matchLabels": {"app": "web"}}, "template": template("web")}}));
    w.api::<Deployment>("default").create(&deployment).await.unwrap();
    let budgets = w.api::<PodDisruptionBudget>("default");
    let web = budget("web", "web", json!({"minAvailable": 2}));
    budgets.create(&web).await.unwrap();
    let s = status(&budgets, "web", |s| s.disruptions_allowed == 1).await;
    assert_eq!((s.current_healthy, s.desired_healthy, s.expected_pods), (3, 2, 3));
    let c = &s.conditions.unwrap()[0];
    let (kind, reason) = (c.type_.as_str(), c.reason.as_str());
    assert_eq!(
        (kind, c.status.as_str(), reason),
        ("DisruptionAllowed", "True", "SufficientPods")
    );

    // What `kubectl drain` does: each pod is asked for until it may go.
    let pods = w.api::<Pod>("default");
    let of_web = ListParams::labels("app=web");
    let first = pods.list(&of_web).await.unwrap().items;
    for p in &first {
        let name = p.metadata.name.as_deref().unwrap();
        let body =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": "default"}});
        until(&format!("{name} is evicted"), || async {
            match pods.create_subresource::<_, Value>(name, "eviction", &body).await {
                Ok(_) => Some(()),
                Err(e) => {
                    assert_eq!(e.code(), 429, "{e}");
                    None
                }
            }
        })
        .await;
        let live = pods.list(&of_web).await.unwrap().items;
        let ready = live.iter().filter(|p| {
            let conditions = p.status.iter().flat_map(|s| s.conditions.iter().flatten());
            p.metadata.deletion_timestamp.is_none()
                && conditions.clone().any(|c| c.type_ == "Ready" && c.status == "True")
        });
        assert!(ready.count() >= 2, "the budget holds");
    }
    status(&budgets, "web", |s| {
        s.disruptions_allowed == 1 && s.disrupted_pods.is_none()
    })
    .await;
    let left = pods.list(&of_web).await.unwrap().items;
    assert!(
        left.iter()
            .all(|p| first.iter().all(|f| f.metadata.uid != p.metadata.uid))
    );

    // By how many the owner wants, not by how many there are.
    let half = json!({"spec": {"minAvailable": null, "maxUnavailable": "50%"}});
    let params = PatchParams::default();
    budgets.patch("web", &params, &Patch::Merge(half)).await.unwrap();
    let s = status(&budgets, "web", |s| s.disruptions_allowed == 2).await;
    assert_eq!((s.desired_healthy, s.expected_pods), (1, 3));
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn budgets_say_what_they_cannot_count() {
    let w = World::start().await;
    w.node("n1").await;
    let budgets = w.api::<PodDisruptionBudget>("default");
    let mut work = template("work");
    work["spec"]["restartPolicy"] = json!("Never");
    let job: Job = from(json!({"metadata": {"name": "work"}, "spec": {"template": work}}));
    w.api::<Job>("default").create(&job).await.unwrap();
    let one = json!({"maxUnavailable": 1});
    budgets.create(&budget("work", "work", one.clone())).await.unwrap();
    let why = until("the failure is said", || async {
        let c = budgets
            .get("work")
            .await
            .unwrap()
            .status?
            .conditions?
            .into_iter()
            .next()?;
        (c.reason == "SyncFailed").then_some(c.message)
    })
    .await;
    assert_eq!(why, "jobs.batch does not implement the scale subresource");

    let mut alone = template("alone");
    alone["metadata"]["name"] = json!("alone");
    let pods = w.api::<Pod>("default");
    pods.create(&from(alone)).await.unwrap();
    budgets.create(&budget("alone", "alone", one)).await.unwrap();
    let s = status(&budgets, "alone", |_| true).await;
    assert_eq!((s.expected_pods, s.disruptions_allowed), (0, 0));
    let events = w.api::<Event>("default");
    until("the event for pods without an owner", || async {
        let l = events.list(&ListParams::default()).await.unwrap().items;
        l.into_iter().find(|e| e.reason.as_deref() == Some("UnmanagedPods"))
    })
    .await;

    // A pod that was to go three minutes ago and is still there.
    let long_ago = k8s_openapi::jiff::Timestamp::now() - k8s_openapi::jiff::SignedDuration::from_mins(3);
    let target = json!({"status": {"conditions": [{"type": "DisruptionTarget", "status": "True",
        "reason": "EvictionByEvictionAPI", "lastTransitionTime": long_ago.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()}]}});
    let params = PatchParams::default();
    pods.patch_status("alone", &params, &Patch::Strategic(target))
        .await
        .unwrap();
    until("the pod is no target any more", || async {
        let c = pods.get("alone").await.unwrap().status?.conditions?;
        c.iter()
            .any(|c| c.type_ == "DisruptionTarget" && c.status == "False" && c.reason.is_none())
            .then_some(())
    })
    .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_budget_follows_a_scale_that_changes_no_pod() {
    // Without nodes the first pod never becomes ready, and the set creates no other.
    let w = World::start().await;
    let (sets, budgets) = (w.api::<StatefulSet>("default"), w.api::<PodDisruptionBudget>("default"));
    let set = json!({"metadata": {"name": "db"},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "db"}}, "template": template("db")}});
    sets.create(&from(set)).await.unwrap();
    budgets
        .create(&budget("db", "db", json!({"maxUnavailable": 1})))
        .await
        .unwrap();
    status(&budgets, "db", |s| s.desired_healthy == 2).await;
    let scale = Patch::Merge(json!({"spec": {"replicas": 5}}));
    sets.patch("db", &PatchParams::default(), &scale).await.unwrap();
    status(&budgets, "db", |s| s.desired_healthy == 4).await;
    w.stop().await;
}
