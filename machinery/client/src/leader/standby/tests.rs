//! A standby with one informer, against a scripted server.

use super::*;
use crate::fake::{Exchange, Fake, WatchEnd};
use crate::{Api, EventRecorder, Informer, ListParams, Store};
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_machinery::meta::CATCH_UP_PARAMETER;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::sleep;

struct Run {
    leadership: Leadership,
    client: Client,
    store: Store<ConfigMap>,
}

struct Candidate {
    server: Fake,
    won: Arc<SetOnce<Leadership>>,
    runs: mpsc::UnboundedReceiver<Run>,
}

fn map(name: &str, version: &str) -> Value {
    json!({"metadata": {"name": name, "resourceVersion": version}})
}

fn is_consistent_list(request: &Exchange) -> bool {
    request.param("sendInitialEvents").is_some() && request.param("resourceVersion").is_none()
}

async fn settle() {
    sleep(Duration::from_millis(10)).await;
}

impl Candidate {
    /// Its first list has begun.
    async fn listing() -> (Candidate, Run, WatchEnd) {
        let (server, won, (sender, mut runs)) = (Fake::new(), Arc::new(SetOnce::new()), mpsc::unbounded_channel());
        let (client, election) = (server.client(), won.clone());
        tokio::spawn(async move {
            stand_by(&election, &CancellationToken::new(), &|leadership| {
                let (client, end) = (leadership.guard(client.clone()), leadership.lost().clone());
                let store = Informer::new(Api::all(client.clone()), ListParams::default())
                    .run(end.clone())
                    .store();
                drop(sender.send(Run {
                    leadership,
                    client,
                    store,
                }));
                Box::pin(end.cancelled_owned())
            })
            .await;
        });
        let (run, watch) = (runs.recv().await.unwrap(), server.next().await.stream());
        (Candidate { server, won, runs }, run, watch)
    }

    async fn listed() -> (Candidate, Run, WatchEnd) {
        let (candidate, run, watch) = Candidate::listing().await;
        watch.bookmark("5", true);
        settle().await;
        (candidate, run, watch)
    }

    async fn elect(&self) -> Exchange {
        self.won.set(Leadership::unopposed(CancellationToken::new())).unwrap();
        self.server.next().await
    }
}

#[tokio::test(start_paused = true)]
async fn it_writes_only_after_its_cache_has_caught_up() {
    let (candidate, run, _watch) = Candidate::listed().await;
    EventRecorder::new(run.client.clone(), "test", "").event(&Default::default(), "Normal", "Early", String::new());
    let maps = Api::namespaced(run.client.clone(), "default");
    tokio::spawn(async move { maps.create(&ConfigMap::default()).await });
    let request = candidate.elect().await;
    assert_eq!(
        [CATCH_UP_PARAMETER, "resourceVersion"].map(|name| request.param(name)),
        [Some("true"), Some("5")]
    );
    let rest = request.stream();
    rest.send("ADDED", map("last", "6"));
    rest.bookmark("6", false);
    settle().await;
    assert!(!run.leadership.holds() && candidate.server.is_quiet().await);
    rest.bookmark("7", true);
    let write = candidate.server.next().await;
    assert!(write.path.ends_with("configmaps") && run.leadership.holds() && run.store.contains("last"));
    drop(rest);
    let request = candidate.server.next().await;
    assert_eq!(
        [CATCH_UP_PARAMETER, "resourceVersion"].map(|name| request.param(name)),
        [None, Some("7")]
    );
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_cannot_resume_is_replaced_by_a_consistent_list() {
    for (code, reason) in [(410, "Expired"), (403, "Forbidden")] {
        let (candidate, run, _watch) = Candidate::listed().await;
        candidate.elect().await.status(code, reason);
        let request = candidate.server.next().await;
        assert!(is_consistent_list(&request) && run.client.is_standing_by());
        let watch = request.stream();
        watch.bookmark("9", true);
        settle().await;
        assert!(run.leadership.holds());
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_list_from_before_the_election_is_void_and_delays_nobody() {
    let (candidate, run, watch) = Candidate::listing().await;
    assert!(is_consistent_list(&candidate.elect().await));
    settle().await;
    assert!(run.leadership.holds() && !watch.is_open());
}

#[tokio::test(start_paused = true)]
async fn caches_that_do_not_catch_up_are_given_up() {
    let (mut candidate, first, _watch) = Candidate::listed().await;
    let _silent = candidate.elect().await.stream();
    assert!(candidate.runs.recv().await.unwrap().leadership.holds());
    assert!(first.leadership.lost().is_cancelled() && is_consistent_list(&candidate.server.next().await));
}

#[tokio::test(start_paused = true)]
async fn many_deletions_restart_a_standby_but_no_leader() {
    for leads in [false, true] {
        let (mut candidate, run, mut watch) = Candidate::listed().await;
        if leads {
            watch = candidate.elect().await.stream();
            watch.bookmark("5", true);
        }
        run.client.standby.unwrap().deletions_left.store(0, Relaxed);
        watch.send("DELETED", map("gone", "6"));
        settle().await;
        assert_eq!(run.leadership.lost().is_cancelled(), !leads);
        assert_eq!(
            candidate.runs.try_recv().is_ok_and(|next| next.client.is_standing_by()),
            !leads
        );
    }
}

#[tokio::test(start_paused = true)]
async fn one_deletion_restarts_a_standby_within_a_day() {
    let hour = Duration::from_secs(3600);
    for has_deletion in [false, true] {
        let (_candidate, run, watch) = Candidate::listed().await;
        if has_deletion {
            watch.send("DELETED", map("gone", "6"));
        }
        sleep(11 * hour).await;
        assert!(!run.leadership.lost().is_cancelled());
        sleep(13 * hour).await;
        assert_eq!(run.leadership.lost().is_cancelled(), has_deletion);
    }
}
