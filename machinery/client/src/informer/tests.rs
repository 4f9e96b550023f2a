#![allow(clippy::unwrap_used)]
use super::*;
use crate::fake::{Fake, WatchEnd};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};
use tokio::sync::mpsc;

fn cm(name: &str, rv: u32) -> Value {
    json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {
        "name": name, "namespace": "d", "uid": format!("u-{name}"), "resourceVersion": rv.to_string(),
        "managedFields": [{"manager": "m"}],
    }})
}

fn text(e: &Event<ConfigMap>) -> String {
    let of = |o: &ConfigMap| {
        let m = &o.metadata;
        assert!(m.managed_fields.is_none(), "stripped");
        format!(
            "{}@{}",
            m.name.as_deref().unwrap(),
            m.resource_version.as_deref().unwrap()
        )
    };
    match e {
        Event::Added(o) => format!("+{}", of(o)),
        Event::Updated(a, b) => format!("{}>{}", of(a), of(b)),
        Event::Deleted(o) => format!("-{}", of(o)),
    }
}

struct Rig {
    fake: Fake,
    /// Gets the Events about unreadable objects.
    recorded: Fake,
    health: crate::Health,
    handle: InformerHandle<ConfigMap>,
    events: mpsc::UnboundedReceiver<String>,
    stop: CancellationToken,
}

fn rig() -> Rig {
    let fake = Fake::new();
    let stop = CancellationToken::new();
    let recorded = Fake::new();
    let health = crate::Health::with_event_client(recorded.client());
    let client = fake.client().with_health(health.clone());
    let informer = Informer::new(Api::<ConfigMap>::all(client), ListParams::default());
    let (tx, events) = mpsc::unbounded_channel();
    let store = informer.store();
    informer.on_event(move |e| {
        let held = store.contains(&key_of(&**e.object()));
        assert_eq!(
            held,
            !matches!(e, Event::Deleted(_)),
            "the store is changed before handlers are told"
        );
        let _ = tx.send(text(e));
    });
    Rig {
        fake,
        recorded,
        health,
        handle: informer.run(stop.clone()),
        events,
        stop,
    }
}

impl Rig {
    async fn told(&mut self) -> String {
        self.events.recv().await.unwrap()
    }
    /// Answers the WatchList with one object.
    async fn synced(&mut self) -> WatchEnd {
        let w = self.fake.next().await.stream();
        w.send("ADDED", cm("a", 3));
        w.bookmark("5", true);
        self.handle.wait_synced().await;
        assert_eq!(self.told().await, "+a@3");
        w
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_waits_for_the_first_list_hears_only_what_follows_it() {
    let mut rig = rig();
    let (sender, mut events) = mpsc::unbounded_channel();
    rig.handle
        .on_event_once_synced(move |event| sender.send(text(event)).unwrap());
    let watch = rig.synced().await;
    watch.send("MODIFIED", cm("a", 6));
    assert_eq!(events.recv().await.unwrap(), "a@3>a@6");
}

#[tokio::test(start_paused = true)]
async fn watch_list_fills_the_store_and_goes_on() {
    let mut r = rig();
    let q = r.fake.next().await;
    assert_eq!(q.path, "/api/v1/configmaps");
    for (key, want) in [
        ("watch", Some("true")),
        ("sendInitialEvents", Some("true")),
        ("resourceVersionMatch", Some("NotOlderThan")),
        ("allowWatchBookmarks", Some("true")),
        ("resourceVersion", None),
    ] {
        assert_eq!(q.param(key), want, "{key}");
    }
    let seconds: u32 = q.param("timeoutSeconds").unwrap().parse().unwrap();
    assert!((300..=600).contains(&seconds));
    let w = q.stream();
    w.send("ADDED", cm("a", 3));
    w.send("ADDED", cm("b", 4));
    assert!(r.fake.is_quiet().await);
    assert!(
        !r.handle.has_synced() && r.handle.store().is_empty(),
        "not before the closing bookmark"
    );
    w.bookmark("5", true);
    r.handle.wait_synced().await;
    assert_eq!((r.told().await, r.told().await), ("+a@3".into(), "+b@4".into()));
    w.send("MODIFIED", cm("a", 6));
    w.send("DELETED", cm("b", 7));
    assert_eq!((r.told().await, r.told().await), ("a@3>a@6".into(), "-b@7".into()));
    assert_eq!(r.handle.store().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_closed_watch_resumes_from_the_last_bookmark() {
    let mut r = rig();
    let w = r.synced().await;
    w.bookmark("9", false);
    drop(w);
    let q = r.fake.next().await;
    assert_eq!(
        (q.param("resourceVersion"), q.param("sendInitialEvents")),
        (Some("9"), None)
    );
    q.fail("connection reset");
    let q = r.fake.next().await;
    assert_eq!(
        q.param("resourceVersion"),
        Some("9"),
        "a broken connection loses nothing"
    );
    let w = q.stream();
    w.send("MODIFIED", cm("a", 10));
    assert_eq!(r.told().await, "a@3>a@10");
}

#[tokio::test(start_paused = true)]
async fn after_410_it_lists_anew_and_tells_what_was_missed() {
    let mut r = rig();
    let w = r.synced().await;
    w.error(410, "Expired");
    let q = r.fake.next().await;
    assert_eq!(
        (q.param("sendInitialEvents"), q.param("resourceVersion")),
        (Some("true"), None)
    );
    let w = q.stream();
    w.send("ADDED", cm("b", 20));
    w.bookmark("21", true);
    assert_eq!((r.told().await, r.told().await), ("-a@3".into(), "+b@20".into()));
    let mut again = cm("b", 22);
    again["metadata"]["uid"] = "other".into();
    w.error(410, "Expired");
    let w = r.fake.next().await.stream();
    w.send("ADDED", again);
    w.bookmark("22", true);
    assert_eq!(
        (r.told().await, r.told().await),
        ("-b@20".into(), "+b@22".into()),
        "another uid is another object"
    );
}

#[tokio::test(start_paused = true)]
async fn without_watch_list_it_lists_in_pages_and_watches() {
    let mut r = rig();
    r.fake.next().await.status(422, "Invalid");
    let q = r.fake.next().await;
    assert_eq!((q.param("watch"), q.param("limit")), (None, Some("500")));
    q.answer(
        200,
        json!({"metadata": {"resourceVersion": "8", "continue": "tok"}, "items": [cm("a", 3)]}),
    );
    let q = r.fake.next().await;
    assert_eq!(q.param("continue"), Some("tok"));
    assert!(!r.handle.has_synced());
    q.answer(
        200,
        json!({"metadata": {"resourceVersion": "8"}, "items": [cm("b", 4)]}),
    );
    assert_eq!((r.told().await, r.told().await), ("+a@3".into(), "+b@4".into()));
    let q = r.fake.next().await;
    assert_eq!(
        (q.param("watch"), q.param("resourceVersion")),
        (Some("true"), Some("8"))
    );
    q.status(410, "Expired");
    let q = r.fake.next().await;
    assert_eq!(
        q.param("sendInitialEvents"),
        None,
        "the server is not asked for WatchList again"
    );
    q.answer(200, json!({"metadata": {"resourceVersion": "9"}, "items": null}));
    assert_eq!((r.told().await, r.told().await), ("-a@3".into(), "-b@4".into()));
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_server_is_retried_with_backoff() {
    let mut r = rig();
    let start = tokio::time::Instant::now();
    for _ in 0..4 {
        r.fake.next().await.fail("connection refused");
    }
    let _w = r.synced().await;
    assert!(start.elapsed().as_millis() >= 800 * (1 + 2 + 4 + 8));
}

#[tokio::test(start_paused = true)]
async fn late_handlers_hear_what_is_there_and_stop_ends_the_watch() {
    let mut r = rig();
    let w = r.synced().await;
    let (tx, mut late) = mpsc::unbounded_channel();
    r.handle.on_event(|_| panic!("a bad handler"));
    r.handle.on_event(move |e| tx.send(text(e)).unwrap());
    assert_eq!(late.recv().await.unwrap(), "+a@3");
    w.send("ADDED", cm("a", 3));
    w.send("ADDED", cm("c", 6));
    assert_eq!(late.recv().await.unwrap(), "+c@6", "the repeat of a@3 is no event");
    assert_eq!(r.told().await, "+c@6");
    r.stop.cancel();
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    assert!(!w.is_open());
}

#[tokio::test(start_paused = true)]
async fn the_factory_shares_one_watch() {
    let fake = Fake::new();
    let f = InformerFactory::new(fake.client(), CancellationToken::new());
    let one = f.informer::<ConfigMap>();
    let two = f.clone().informer::<ConfigMap>();
    let w = fake.next().await.stream();
    let mut owned = cm("a", 1);
    owned["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "X", "name": "x", "uid": "own", "controller": true}]);
    w.send("ADDED", owned);
    w.bookmark("1", true);
    f.wait_synced().await;
    assert!(one.has_synced() && two.has_synced());
    assert_eq!(two.store().by_index(OWNER_INDEX, "own").len(), 1);
    assert_eq!(two.store().by_index(NAMESPACE_INDEX, "d").len(), 1);
    assert!(fake.is_quiet().await);
}

#[tokio::test(start_paused = true)]
async fn dynamic_kinds_have_informers_too() {
    let fake = Fake::new();
    let gvr = crate::GroupVersionResource {
        group: "x.io".into(),
        version: "v1".into(),
        resource: "things".into(),
    };
    let api = DynamicApi::new(fake.client(), gvr, None).metadata_only();
    let h = Informer::dynamic(api, ListParams::default()).run(CancellationToken::new());
    let q = fake.next().await;
    assert_eq!(q.path, "/apis/x.io/v1/things");
    assert!(
        q.headers["accept"]
            .to_str()
            .unwrap()
            .contains("as=PartialObjectMetadata")
    );
    let w = q.stream();
    w.send("ADDED", cm("a", 1));
    w.bookmark("1", true);
    h.wait_synced().await;
    assert_eq!(h.store().get("d/a").unwrap().kind, "ConfigMap");
}

#[tokio::test(start_paused = true)]
async fn a_scope_ends_its_handlers_and_leaves_the_informer() {
    let fake = Fake::new();
    let factory = InformerFactory::new(fake.client(), CancellationToken::new());
    let listen = |scoped: &InformerFactory| {
        let (tx, events) = mpsc::unbounded_channel();
        scoped
            .informer::<ConfigMap>()
            .on_event(move |e| tx.send(text(e)).unwrap());
        events
    };
    let first = factory.scoped();
    let (mut ended, mut other) = (listen(&first), listen(&factory.scoped()));
    let w = fake.next().await.stream();
    w.bookmark("5", true);
    first.stop.cancel();
    assert_eq!(ended.recv().await, None, "the handler is dropped");
    w.send("ADDED", cm("a", 6));
    assert_eq!(other.recv().await.unwrap(), "+a@6");
}

#[tokio::test(start_paused = true)]
async fn metadata_is_followed_and_listed_again_after_a_gap() {
    let fake = Fake::new();
    let gvr = crate::GroupVersionResource {
        group: String::new(),
        version: "v1".into(),
        resource: "configmaps".into(),
    };
    let (tx, mut changes) = mpsc::unbounded_channel();
    let api = DynamicApi::new(fake.client(), gvr, None);
    tokio::spawn(follow_metadata(api, ListParams::default(), move |change| {
        let told = match change {
            Change::Listed(all) => format!("={}", all.into_iter().filter_map(|m| m.uid).collect::<String>()),
            Change::Put(m) => format!("+{}", m.uid.unwrap()),
            Change::Deleted(m) => format!("-{}", m.uid.unwrap()),
        };
        tx.send(told).unwrap();
    }));
    let w = fake.next().await.stream();
    w.send("ADDED", cm("a", 3));
    w.bookmark("5", true);
    w.send("ADDED", cm("b", 6));
    w.send("DELETED", cm("a", 7));
    w.error(410, "Expired");
    fake.next().await.stream().bookmark("9", true);
    for want in ["=u-a", "+u-b", "-u-a", "="] {
        assert_eq!(changes.recv().await.unwrap(), want);
    }
}

fn undecodable(name: &str, rv: u32) -> Value {
    let mut object = cm(name, rv);
    object["data"] = 1.into();
    object
}

/// What a server sends for a value of which it can read nothing.
fn damaged(name: &str, rv: u32) -> Value {
    json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name, "namespace": "d",
        "resourceVersion": rv.to_string(), "annotations": {"keelson.io/damaged": "truncated"}}})
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_object_is_reported_and_never_taken_for_deleted() {
    for unreadable in [undecodable, damaged] {
        let mut r = rig();
        let (metrics, health, store) = (keelson_metrics::Registry::default(), r.health.clone(), r.handle.store());
        health.measure(&metrics);
        let reported = || {
            let keys: Vec<_> = health.unreadable().into_keys().map(|(_, key)| key).collect();
            assert_eq!(
                keys,
                store.unreadable_in("d").iter().map(|o| o.key()).collect::<Vec<_>>()
            );
            keys
        };
        let w = r.synced().await;
        w.send("MODIFIED", unreadable("a", 6));
        w.send("ADDED", unreadable("b", 7));
        w.send("ADDED", cm("c", 8));
        assert_eq!(r.told().await, "+c@8");
        assert_eq!(reported(), ["d/a", "d/b"]);
        let event = r.recorded.next().await.json();
        assert_eq!(
            (&event["type"], &event["reason"]),
            (&json!("Warning"), &json!("Unreadable"))
        );
        assert_eq!(event["involvedObject"]["kind"], "ConfigMap");
        assert_eq!(event["involvedObject"]["name"], "a");

        // Neither kind of list removes it, or counts it again.
        w.error(410, "Expired");
        let w = r.fake.next().await.stream();
        w.send("ADDED", unreadable("a", 6));
        w.bookmark("9", true);
        assert_eq!(r.told().await, "-c@8");
        w.error(410, "Expired");
        r.fake.next().await.status(422, "Invalid");
        let list = json!({"metadata": {"resourceVersion": "10"}, "items": [unreadable("a", 6), cm("c", 10)]});
        r.fake.next().await.answer(200, list);
        assert_eq!(r.told().await, "+c@10");
        assert_eq!(reported(), ["d/a"]);
        let counted = "informer_unreadable_objects_total{resource=\"configmaps\"} 2\n";
        assert!(metrics.render().contains(counted), "{}", metrics.render());

        let w = r.fake.next().await.stream();
        w.send("MODIFIED", cm("a", 11));
        assert_eq!(r.told().await, "a@3>a@11");
        assert!(reported().is_empty());
        w.send("MODIFIED", unreadable("a", 12));
        w.send("DELETED", unreadable("a", 13));
        assert_eq!(r.told().await, "-a@11");
        assert!(reported().is_empty());
        drop(w);
        assert_eq!(r.fake.next().await.param("resourceVersion"), Some("13"));

        drop(r.health.record("configmaps".into()));
        assert!(
            metrics.render().contains("configmaps"),
            "an informer of that resource still runs"
        );
        r.stop.cancel();
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert!(!metrics.render().contains("configmaps"), "{}", metrics.render());
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_cannot_mark_an_object_as_damaged() {
    let mut r = rig();
    let mut forged = damaged("b", 6);
    forged["metadata"]["creationTimestamp"] = "9999-12-31T23:59:59Z".into();
    let w = r.synced().await;
    w.send("ADDED", forged);
    assert_eq!(r.told().await, "+b@6");
}

#[tokio::test(start_paused = true)]
async fn lists_that_keep_failing_are_reported_until_one_succeeds() {
    let mut r = rig();
    let start = tokio::time::Instant::now();
    while r.health.list_errors().is_empty() {
        r.fake.next().await.status(403, "Forbidden");
        r.fake.next().await.status(403, "Forbidden");
    }
    assert!(start.elapsed() >= crate::health::LIST_FAILURE_GRACE);
    assert_eq!(r.health.list_errors()["configmaps"], "Forbidden");
    let _w = r.synced().await;
    assert!(r.health.list_errors().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_list_of_the_readable_leaves_the_others_out() {
    let (fake, all) = (Fake::new(), ListParams::default());
    let api = Api::<ConfigMap>::all(fake.client());
    let list = json!({"metadata": {}, "items": [undecodable("a", 1), cm("b", 2), damaged("c", 3)]});
    let (found, ()) = tokio::join!(api.list_readable(&all), async { fake.next().await.answer(200, list) });
    assert_eq!(found.unwrap().iter().map(key_of).collect::<Vec<_>>(), ["d/b"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_first_list_of_metadata_is_streamed() {
    for (is_whole, expected) in [(true, &["put", "end", "listed"][..]), (false, &["put", "listed"])] {
        let (fake, (tx, mut told)) = (Fake::new(), mpsc::unbounded_channel());
        let gvr = crate::GroupVersionResource {
            group: String::new(),
            version: "v1".into(),
            resource: "configmaps".into(),
        };
        let ends = tx.clone();
        tokio::spawn(stream_metadata(
            DynamicApi::new(fake.client(), gvr, None),
            move |change| {
                tx.send(if matches!(change, Change::Put(_)) {
                    "put"
                } else {
                    "listed"
                })
                .unwrap()
            },
            move || ends.send("end").unwrap(),
        ));
        let w = fake.next().await.stream();
        w.send("ADDED", cm("a", 3));
        if is_whole {
            w.bookmark("5", true);
        }
        w.error(410, "Expired");
        fake.next().await.stream().bookmark("9", true);
        for want in expected {
            assert_eq!(told.recv().await, Some(*want));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_server_is_not_asked_for_a_list() {
    let r = rig();
    for (code, reason) in [(429, "TooManyRequests"), (504, "Timeout"), (429, "TooManyRequests")] {
        let request = r.fake.next().await;
        assert_eq!(request.param("sendInitialEvents"), Some("true"));
        request.status(code, reason);
    }
}
