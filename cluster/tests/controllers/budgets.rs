use crate::flows::count_serving;
use crate::typed::Objects;
use crate::world::{World, until};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use keelson_client::Patch;
use serde_json::{Value, json};

async fn status(
    api: &Objects<PodDisruptionBudget>,
    name: &str,
    want: impl Fn(&PodDisruptionBudgetStatus) -> bool,
) -> PodDisruptionBudgetStatus {
    until(&format!("budget {name} has its status"), || async {
        let b = api.get(name).await;
        b.status
            .filter(|s| s.observed_generation == b.metadata.generation && want(s))
    })
    .await
}

fn budget(name: &str, app: &str, mut spec: Value) -> Value {
    spec["selector"] = json!({"matchLabels": {"app": app}});
    json!({"metadata": {"name": name}, "spec": spec})
}

fn template(app: &str) -> Value {
    json!({"metadata": {"labels": {"app": app}}, "spec": {"restartPolicy": "Always",
        "terminationGracePeriodSeconds": 0, "containers": [{"name": "c", "image": "v1"}]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_without_breaking_a_budget() {
    let w = World::with_node("n1").await;
    let deployment = json!({"metadata": {"name": "web"}, "spec": {"replicas": 3,
        "selector": {"matchLabels": {"app": "web"}}, "template": template("web")}});
    w.objects::<Deployment>().create(deployment).await;
    let budgets = w.objects::<PodDisruptionBudget>();
    let web = budget("web", "web", json!({"minAvailable": 2}));
    budgets.create(web).await;
    let s = status(&budgets, "web", |s| s.disruptions_allowed == 1).await;
    assert_eq!((s.current_healthy, s.desired_healthy, s.expected_pods), (3, 2, 3));
    let c = &s.conditions.unwrap()[0];
    let (kind, reason) = (c.type_.as_str(), c.reason.as_str());
    assert_eq!(
        (kind, c.status.as_str(), reason),
        ("DisruptionAllowed", "True", "SufficientPods")
    );

    // What `kubectl drain` does: each pod is asked for until it may go.
    let pods = w.objects::<Pod>();
    let first = pods.labelled("app=web").await;
    for p in &first {
        let name = p.metadata.name.as_deref().unwrap();
        let body =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": "default"}});
        until(&format!("{name} is evicted"), || async {
            match pods.0.create_subresource::<_, Value>(name, "eviction", &body).await {
                Ok(_) => Some(()),
                Err(e) => {
                    assert_eq!(e.code(), 429, "{e}");
                    None
                }
            }
        })
        .await;
        let live = pods.labelled("app=web").await;
        assert!(count_serving(&live) >= 2, "the budget holds");
    }
    status(&budgets, "web", |s| {
        s.disruptions_allowed == 1 && s.disrupted_pods.is_none()
    })
    .await;
    let left = pods.labelled("app=web").await;
    assert!(
        left.iter()
            .all(|p| first.iter().all(|f| f.metadata.uid != p.metadata.uid))
    );

    // By how many the owner wants, not by how many there are.
    let half = json!({"spec": {"minAvailable": null, "maxUnavailable": "50%"}});
    budgets.merge("web", half).await;
    let s = status(&budgets, "web", |s| s.disruptions_allowed == 2).await;
    assert_eq!((s.desired_healthy, s.expected_pods), (1, 3));
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn budgets_say_what_they_cannot_count() {
    let w = World::with_node("n1").await;
    let budgets = w.objects::<PodDisruptionBudget>();
    let mut work = template("work");
    work["spec"]["restartPolicy"] = json!("Never");
    let job = json!({"metadata": {"name": "work"}, "spec": {"template": work}});
    w.objects::<Job>().create(job).await;
    let one = json!({"maxUnavailable": 1});
    budgets.create(budget("work", "work", one.clone())).await;
    let why = until("the failure is said", || async {
        let c = budgets.get("work").await.status?.conditions?.into_iter().next()?;
        (c.reason == "SyncFailed").then_some(c.message)
    })
    .await;
    assert_eq!(why, "jobs.batch does not implement the scale subresource");

    let mut alone = template("alone");
    alone["metadata"]["name"] = json!("alone");
    let pods = w.objects::<Pod>();
    pods.create(alone).await;
    budgets.create(budget("alone", "alone", one)).await;
    let s = status(&budgets, "alone", |_| true).await;
    assert_eq!((s.expected_pods, s.disruptions_allowed), (0, 0));
    w.await_reason("UnmanagedPods").await;

    // A pod that was to go three minutes ago and is still there.
    let long_ago = k8s_openapi::jiff::Timestamp::now() - k8s_openapi::jiff::SignedDuration::from_mins(3);
    let target = json!({"status": {"conditions": [{"type": "DisruptionTarget", "status": "True",
        "reason": "EvictionByEvictionAPI", "lastTransitionTime": long_ago.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()}]}});
    pods.patch_status("alone", &Patch::Strategic(target)).await;
    until("the pod is no target any more", || async {
        let c = pods.get("alone").await.status?.conditions?;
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
    let (sets, budgets) = (w.objects::<StatefulSet>(), w.objects::<PodDisruptionBudget>());
    let set = json!({"metadata": {"name": "db"},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "db"}}, "template": template("db")}});
    sets.create(set).await;
    budgets.create(budget("db", "db", json!({"maxUnavailable": 1}))).await;
    status(&budgets, "db", |s| s.desired_healthy == 2).await;
    sets.merge("db", json!({"spec": {"replicas": 5}})).await;
    status(&budgets, "db", |s| s.desired_healthy == 4).await;
    w.stop().await;
}
