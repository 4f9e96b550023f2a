use crate::typed::Objects;
use crate::world::{World, until};
use k8s_openapi::api::batch::v1::{Job, JobStatus};
use k8s_openapi::api::core::v1::{Namespace, Pod, ServiceAccount};
use keelson_client::{ObjectExt, Patch, Propagation};
use serde_json::{Value, json};

pub fn job(name: &str, mut spec: Value) -> Value {
    spec["template"] = json!({"spec": {"restartPolicy": "Never", "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "c", "image": "v1"}]}});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// The running pods of a Job, by name.
async fn running(pods: &Objects<Pod>, selector: &str, n: usize) -> Vec<Pod> {
    until(&format!("{n} pods of {selector} run"), || async {
        let l = pods.labelled(selector).await;
        let phase = |p: &Pod| p.status.as_ref().and_then(|s| s.phase.clone());
        (l.len() == n && l.iter().all(|p| phase(p).as_deref() == Some("Running"))).then_some(l)
    })
    .await
}

async fn end(pods: &Objects<Pod>, pod: &Pod, phase: &str) {
    let name = pod.metadata.name.as_deref().unwrap();
    let patch = Patch::Merge(json!({"status": {"phase": phase}}));
    pods.patch_status(name, &patch).await;
}

pub async fn ended(jobs: &Objects<Job>, name: &str, kind: &str) -> JobStatus {
    until(&format!("job {name} is {kind}"), || async {
        let s = jobs.get(name).await.status?;
        let is = s
            .conditions
            .iter()
            .flatten()
            .any(|c| c.type_ == kind && c.status == "True");
        is.then_some(s)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_holds_only_the_pods_that_it_counts() {
    let w = World::with_node("n1").await;
    let namespaces = w.objects_in::<Namespace>("");
    namespaces.create(json!({"metadata": {"name": "x"}})).await;
    w.objects_in::<ServiceAccount>("x").await_present("default").await;
    let (jobs, pods) = (w.objects_in::<Job>("x"), w.objects_in::<Pod>("x"));
    let free = async |name: String| {
        until(&format!("{name} is free"), || async {
            let m = pods.get(&name).await.metadata;
            let none = m.finalizers.is_none_or(|f| f.is_empty()) && m.owner_references.is_none_or(|r| r.is_empty());
            none.then_some(())
        })
        .await;
    };

    // Relabelled, it is released, and another takes its place.
    jobs.create(job("long", json!({}))).await;
    let first = running(&pods, "job-name=long", 1).await[0].name().to_owned();
    let other = json!({"metadata": {"labels": {"batch.kubernetes.io/controller-uid": "none", "job-name": "none"}}});
    pods.merge(&first, other).await;
    free(first).await;
    let second = running(&pods, "job-name=long", 1).await[0].name().to_owned();

    // Left behind by a Job that is deleted without its pods, it is held by nobody.
    jobs.delete_by("long", Propagation::Orphan).await;
    free(second.clone()).await;

    // Adopted, it is held again until it is counted.
    let labels = json!({"metadata": {"labels": {"app": "mine"}}});
    pods.merge(&second, labels).await;
    let mut heir = job(
        "heir",
        json!({"manualSelector": true, "selector": {"matchLabels": {"app": "mine"}}}),
    );
    heir["spec"]["template"]["metadata"] = json!({"labels": {"app": "mine"}});
    jobs.create(heir).await;
    let adopted = until("the pod is adopted", || async {
        let p = pods.get(&second).await;
        p.metadata
            .owner_references
            .as_ref()
            .is_some_and(|r| !r.is_empty())
            .then_some(p)
    })
    .await;
    assert_eq!(
        adopted.metadata.finalizers,
        Some(vec!["batch.kubernetes.io/job-tracking".into()])
    );
    end(&pods, &adopted, "Succeeded").await;
    assert_eq!(ended(&jobs, "heir", "Complete").await.succeeded, Some(1));

    namespaces.delete("x").await;
    namespaces.await_gone("x").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_fail_by_themselves_and_a_pause_keeps_the_start() {
    let w = World::with_node("n1").await;
    let (jobs, pods) = (w.objects::<Job>(), w.objects::<Pod>());
    let spec = json!({"completionMode": "Indexed", "completions": 3, "parallelism": 3, "backoffLimitPerIndex": 0});
    jobs.create(job("each", spec)).await;
    for p in running(&pods, "job-name=each", 3).await {
        let annotations = p.metadata.annotations.as_ref().unwrap();
        assert_eq!(annotations["batch.kubernetes.io/job-index-failure-count"], "0");
        let first = annotations["batch.kubernetes.io/job-completion-index"] == "1";
        end(&pods, &p, if first { "Failed" } else { "Succeeded" }).await;
    }
    let s = ended(&jobs, "each", "Failed").await;
    assert_eq!(
        (s.completed_indexes.as_deref(), s.failed_indexes.as_deref()),
        (Some("0,2"), Some("1"))
    );
    assert_eq!((s.succeeded, s.failed), (Some(2), Some(1)));
    let reason = s.conditions.iter().flatten().find(|c| c.type_ == "Failed").unwrap();
    assert_eq!(reason.reason.as_deref(), Some("FailedIndexes"));

    jobs.create(job("paused", json!({}))).await;
    running(&pods, "job-name=paused", 1).await;
    jobs.merge("paused", json!({"spec": {"suspend": true}})).await;
    let s = ended(&jobs, "paused", "Suspended").await;
    assert!(s.start_time.is_some(), "it stays until the Job is resumed");
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_success_policy_ends_a_job_and_a_foreign_job_is_left_alone() {
    let w = World::with_node("n1").await;
    let (jobs, pods) = (w.objects::<Job>(), w.objects::<Pod>());
    let foreign = jobs
        .create(job("foreign", json!({"managedBy": "example.com/queue"})))
        .await;
    let spec = json!({"completionMode": "Indexed", "completions": 5, "parallelism": 2,
        "successPolicy": {"rules": [{"succeededIndexes": "0"}]}});
    jobs.create(job("led", spec)).await;
    end(&pods, &running(&pods, "job-name=led", 2).await[0], "Succeeded").await;
    let s = ended(&jobs, "led", "Complete").await;
    let reasons: Vec<_> = s.conditions.iter().flatten().map(|c| c.reason.as_deref()).collect();
    assert_eq!(reasons, [Some("SuccessPolicy"); 2]);
    assert_eq!(s.completed_indexes.as_deref(), Some("0"));
    assert_eq!((s.active, s.ready, s.terminating), (None, Some(0), Some(0)));
    assert_eq!(jobs.get("foreign").await.status, foreign.status);
    running(&pods, "job-name=foreign", 0).await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_evicted_pod_is_replaced_once_it_has_failed_and_does_not_count() {
    let w = World::with_node("n1").await;
    let (jobs, pods) = (w.objects::<Job>(), w.objects::<Pod>());
    let spec = json!({"backoffLimit": 0, "podReplacementPolicy": "Failed",
        "podFailurePolicy": {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]}});
    jobs.create(job("j", spec)).await;
    let name = running(&pods, "job-name=j", 1).await[0].name().to_owned();
    pods.merge(
        &name,
        json!({"metadata": {"annotations": {keelson_simulation::MANUAL_ANNOTATION: "true"}}}),
    )
    .await;
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
    let _: Value = pods.0.create_subresource(&name, "eviction", &eviction).await.unwrap();
    let waiting = until("the pod terminates", || async {
        jobs.get("j").await.status.filter(|s| s.terminating == Some(1))
    })
    .await;
    assert_eq!((waiting.active, waiting.failed), (None, None));

    // It failed long ago, so that the pause before the next pod is over.
    let failed = Patch::Strategic(json!({"status": {"phase": "Failed",
        "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z"}]}}));
    pods.patch_status(&name, &failed).await;
    end(&pods, &running(&pods, "job-name=j", 1).await[0], "Succeeded").await;
    assert_eq!(ended(&jobs, "j", "Complete").await.failed, None);
    w.stop().await;
}
