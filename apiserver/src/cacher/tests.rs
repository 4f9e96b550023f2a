//! The cache over the model store.
#![allow(clippy::unwrap_used)]
use super::*;
use serde_json::json;

use bytes::Bytes;
use keelson_machinery::codec;
use keelson_storage::Guarded;
use keelson_storage::memory::Memory;

mod outage;

/// A wait that a test may take before it is a failure.
const WAIT_MAX: Duration = Duration::from_secs(10);

struct Fixture {
    store: Arc<Memory>,
    cacher: Arc<Cacher>,
}

fn fixture() -> Fixture {
    timed(TIMING)
}

fn timed(timing: Timing) -> Fixture {
    let store = Arc::new(Memory::default());
    let pods = keelson_kinds::find("", "v1", "pods").unwrap();
    let cacher = Cacher::timed(
        store.clone(),
        pods.clone(),
        &Arc::default(),
        CancellationToken::new(),
        timing,
    );
    Fixture { store, cacher }
}

fn pod(namespace: &str, name: &str, app: &str, node: &str) -> Bytes {
    let pods = keelson_kinds::find("", "v1", "pods").unwrap();
    let tree = json!({
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": app}},
        "spec": {"nodeName": node, "containers": [{"name": "c", "image": "i"}]},
    });
    let (mut raw, mut out) = (Vec::new(), Vec::new());
    codec::value_to_proto(pods.type_id().unwrap(), &tree, &mut raw).unwrap();
    codec::wrap_envelope("v1", "Pod", &raw, &mut out);
    out.into()
}

impl Fixture {
    /// Writes over whatever is there.
    async fn put(&self, namespace: &str, name: &str, app: &str, node: &str) -> Revision {
        let key = format!("/registry/pods/{namespace}/{name}");
        let expected = self
            .store
            .get(key.as_bytes())
            .await
            .unwrap()
            .0
            .map_or(0, |kv| kv.mod_revision);
        match self
            .store
            .put(key.as_bytes(), pod(namespace, name, app, node), expected, 0)
            .await
            .unwrap()
        {
            Guarded::Done(r) => r,
            g => panic!("{g:?}"),
        }
    }
    async fn delete(&self, namespace: &str, name: &str) -> Revision {
        let key = format!("/registry/pods/{namespace}/{name}");
        let current = self.store.get(key.as_bytes()).await.unwrap().0.unwrap();
        match self.store.delete(key.as_bytes(), current.mod_revision).await.unwrap() {
            Guarded::Done(r) => r,
            g => panic!("{g:?}"),
        }
    }
    async fn list(&self, o: ListOptions) -> Result<Page, ApiError> {
        tokio::time::timeout(WAIT_MAX, self.cacher.list(&o)).await.unwrap()
    }
    async fn watch(&self, o: WatchOptions) -> Watch {
        tokio::time::timeout(WAIT_MAX, self.cacher.watch(o))
            .await
            .unwrap()
            .unwrap()
    }
}

fn names(p: &Page) -> Vec<&str> {
    p.items.iter().map(|o| &*o.meta.name).collect()
}

/// One event in words: `ADDED a@5`, `BOOKMARK@7`, `END@7` for the initial events' bookmark, `ERROR 410`.
async fn next(w: &mut Watch) -> String {
    match tokio::time::timeout(WAIT_MAX, w.recv()).await.unwrap() {
        None => "CLOSED".into(),
        Some(WatchEvent::Object { kind, object, .. }) => {
            format!(
                "{} {}@{}",
                format!("{kind:?}").to_uppercase(),
                object.meta.name,
                object.revision
            )
        }
        Some(WatchEvent::Bookmark {
            revision,
            initial_events_end: true,
        }) => format!("END@{revision}"),
        Some(WatchEvent::Bookmark { revision, .. }) => format!("BOOKMARK@{revision}"),
        Some(WatchEvent::Error(e)) => format!("ERROR {}", e.code),
    }
}

fn after(revision: Revision) -> WatchOptions {
    WatchOptions {
        resource_version: revision.to_string(),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_list_sees_every_write_before_it() {
    let f = fixture();
    assert_eq!(f.list(ListOptions::default()).await.unwrap().items.len(), 0);
    for i in 0..20 {
        let written = f.put("ns", &format!("p{i:02}"), "x", "").await;
        let page = f.list(ListOptions::default()).await.unwrap();
        assert_eq!((page.items.len(), page.revision), (i + 1, written));
    }
    // A write of another kind moves the store on, but not this kind's watch: progress must be asked for.
    f.store.put(b"/registry/other/x", Bytes::new(), 0, 0).await.unwrap();
    let page = f.list(ListOptions::default()).await.unwrap();
    assert_eq!(page.revision, f.store.current_revision().await.unwrap());
}

#[tokio::test]
async fn versions_of_an_object_share_the_names_that_are_equal() {
    let fixture = fixture();
    let mut versions = Vec::new();
    for node in ["first", "first", "second"] {
        fixture.put("ns", "web", "x", node).await;
        versions.extend(fixture.list(ListOptions::default()).await.unwrap().items);
    }
    let [created, updated, moved] = &versions[..] else {
        panic!("{versions:?}");
    };
    for later in [updated, moved] {
        assert_eq!(later.key.as_ptr(), created.key.as_ptr());
        assert!(Arc::ptr_eq(&later.meta.name, &created.meta.name));
        assert!(Arc::ptr_eq(&later.meta.namespace, &created.meta.namespace));
    }
    let node_address = |pod: &Object| pod.indexed.as_deref().map(str::as_ptr);
    assert_eq!(node_address(updated), node_address(created));
    assert_eq!(moved.indexed.as_deref(), Some("second"));
}

#[tokio::test]
async fn selectors_and_namespaces() {
    let f = fixture();
    f.put("a", "one", "x", "n1").await;
    f.put("a", "two", "y", "n2").await;
    f.put("ab", "three", "x", "n1").await;
    let by = |namespace: &str, labels: &str, fields: &str| ListOptions {
        namespace: namespace.into(),
        labels: Selector::parse(labels).unwrap(),
        fields: FieldSelector::parse(fields).unwrap(),
        ..Default::default()
    };
    for (namespace, labels, fields, expected) in [
        ("", "", "", vec!["one", "two", "three"]),
        ("a", "", "", vec!["one", "two"]),
        ("", "app=x", "", vec!["one", "three"]),
        ("", "", "spec.nodeName=n1", vec!["one", "three"]),
        ("", "", "spec.nodeName!=n1", vec!["two"]),
        ("a", "", "metadata.name=two", vec!["two"]),
        ("", "", "metadata.name=three", vec!["three"]),
        ("", "", "metadata.namespace=a,metadata.name=three", vec![]),
        ("a", "app=x", "metadata.name=two", vec![]),
    ] {
        let page = f.list(by(namespace, labels, fields)).await.unwrap();
        assert_eq!(names(&page), expected, "{namespace} {labels} {fields}");
    }
}

#[tokio::test]
async fn pages_of_one_list_do_not_see_later_writes() {
    let f = fixture();
    for name in ["a", "b", "c", "d", "e"] {
        f.put("ns", name, "x", "").await;
    }
    let ask = |token: &str| ListOptions {
        namespace: "ns".into(),
        limit: 2,
        continue_token: token.into(),
        ..Default::default()
    };
    let one = f.list(ask("")).await.unwrap();
    assert_eq!((names(&one), one.remaining), (vec!["a", "b"], Some(3)));
    f.delete("ns", "c").await;
    f.put("ns", "bb", "x", "").await;
    let two = f.list(ask(&one.continue_token)).await.unwrap();
    assert_eq!(
        (names(&two), two.remaining, two.revision),
        (vec!["c", "d"], Some(1), one.revision)
    );
    // The same page from the store, once the copy is gone.
    f.cacher.snapshots.lock().clear();
    let again = f.list(ask(&one.continue_token)).await.unwrap();
    assert_eq!(
        (names(&again), again.remaining, again.revision),
        (vec!["c", "d"], Some(1), one.revision)
    );
    let three = f.list(ask(&two.continue_token)).await.unwrap();
    assert_eq!(
        (names(&three), three.remaining, three.continue_token.as_str()),
        (vec!["e"], None, "")
    );
}

#[tokio::test]
async fn pages_under_a_selector_have_no_empty_end() {
    let f = fixture();
    for (name, app) in [("a", "x"), ("b", "y"), ("c", "x"), ("d", "y")] {
        f.put("ns", name, app, "").await;
    }
    let ask = |limit, token: &str| ListOptions {
        labels: Selector::parse("app=x").unwrap(),
        limit,
        continue_token: token.into(),
        ..Default::default()
    };
    let one = f.list(ask(1, "")).await.unwrap();
    assert_eq!((names(&one), one.remaining), (vec!["a"], None));
    let stored = {
        f.cacher.snapshots.lock().clear();
        f.put("ns", "later", "x", "").await;
        f.list(ask(1, &one.continue_token)).await.unwrap()
    };
    assert_eq!((names(&stored), stored.continue_token.as_str()), (vec!["c"], ""));
}

#[tokio::test]
async fn a_compacted_continue_token_comes_with_another() {
    let f = fixture();
    for name in ["a", "b", "c"] {
        f.put("ns", name, "x", "").await;
    }
    let ask = |token: &str| ListOptions {
        limit: 1,
        continue_token: token.into(),
        ..Default::default()
    };
    let one = f.list(ask("")).await.unwrap();
    let last = f.put("ns", "d", "x", "").await;
    f.store.compact(last).await.unwrap();
    f.cacher.snapshots.lock().clear();
    let e = f.list(ask(&one.continue_token)).await.unwrap_err();
    assert_eq!((e.code, e.reason), (410, "Expired"));
    assert_eq!(e.to_status()["metadata"]["continue"], e.continue_token);
    let rest = f
        .list(ListOptions {
            limit: 0,
            ..ask(&e.continue_token)
        })
        .await
        .unwrap();
    assert_eq!((names(&rest), rest.revision), (vec!["b", "c", "d"], last));
}

#[tokio::test]
async fn lists_at_a_revision() {
    let f = timed(Timing {
        fresh_wait_max: Duration::from_millis(50),
        ..TIMING
    });
    let first = f.put("ns", "a", "x", "").await;
    let second = f.put("ns", "b", "x", "").await;
    let at = |version: String, matching: &str| ListOptions {
        resource_version: version,
        resource_version_match: matching.into(),
        ..Default::default()
    };
    let page = f.list(at(first.to_string(), "Exact")).await.unwrap();
    assert_eq!((names(&page), page.revision), (vec!["a"], first));
    let page = f.list(at(second.to_string(), "Exact")).await.unwrap();
    assert_eq!((names(&page), page.revision), (vec!["a", "b"], second));
    let page = f.list(at(first.to_string(), "NotOlderThan")).await.unwrap();
    assert_eq!(names(&page), ["a", "b"]);
    for matching in ["Exact", "NotOlderThan"] {
        let e = f.cacher.list(&at("999".into(), matching)).await.unwrap_err();
        assert_eq!(e.message, "Timeout: Too large resource version: 999, current: 3");
        assert_eq!(e.code, 504);
    }
}

#[tokio::test]
async fn watches_tell_transitions_of_their_selection() {
    let f = fixture();
    let start = f.put("ns", "a", "x", "").await;
    let labelled = |app: &str| WatchOptions {
        labels: Selector::parse(&format!("app={app}")).unwrap(),
        ..after(start)
    };
    let (mut x, mut y) = (f.watch(labelled("x")).await, f.watch(labelled("y")).await);
    let by_node = FieldSelector::parse("spec.nodeName=n").unwrap();
    let mut n = f
        .watch(WatchOptions {
            fields: by_node,
            ..after(start)
        })
        .await;
    let r1 = f.put("ns", "a", "x", "n").await;
    let r2 = f.put("ns", "a", "y", "n").await;
    let r3 = f.put("ns", "a", "y", "m").await;
    let r4 = f.delete("ns", "a").await;
    assert_eq!(next(&mut x).await, format!("MODIFIED a@{r1}"));
    assert_eq!(next(&mut x).await, format!("DELETED a@{r2}"));
    assert_eq!(next(&mut y).await, format!("ADDED a@{r2}"));
    assert_eq!(next(&mut y).await, format!("MODIFIED a@{r3}"));
    assert_eq!(next(&mut y).await, format!("DELETED a@{r4}"));
    assert_eq!(next(&mut n).await, format!("ADDED a@{r1}"));
    assert_eq!(next(&mut n).await, format!("MODIFIED a@{r2}"));
    assert_eq!(next(&mut n).await, format!("DELETED a@{r3}"));
    let mut past = f.watch(after(start)).await;
    for expected in [
        format!("MODIFIED a@{r1}"),
        format!("MODIFIED a@{r2}"),
        format!("MODIFIED a@{r3}"),
    ] {
        assert_eq!(next(&mut past).await, expected);
    }
    assert_eq!(next(&mut past).await, format!("DELETED a@{r4}"));
}

#[tokio::test]
async fn a_deleted_event_carries_the_last_state_under_the_new_revision() {
    let f = fixture();
    let start = f.put("ns", "a", "x", "n").await;
    let name = FieldSelector::parse("metadata.name=a").unwrap();
    let mut w = f
        .watch(WatchOptions {
            namespace: "ns".into(),
            fields: name,
            ..after(start)
        })
        .await;
    f.put("ns", "b", "x", "n").await;
    let gone = f.delete("ns", "a").await;
    match w.recv().await.unwrap() {
        WatchEvent::Object {
            kind: EventType::Deleted,
            object,
            ..
        } => {
            assert_eq!(
                (object.revision, object.value.unpack()),
                (gone, pod("ns", "a", "x", "n"))
            );
        }
        e => panic!("{e:?}"),
    }
}

#[tokio::test]
async fn loaded_pods_share_what_they_have_in_common_with_their_neighbours() {
    const PODS_PER_OWNER: u128 = 10;
    let fixture = fixture();
    let mut expected = Vec::new();
    for number in 0..400 {
        let name = format!("p{number:03}");
        let owner = (number / PODS_PER_OWNER + 3).wrapping_pow(101);
        let label = owner.to_string().repeat(100);
        fixture.put("ns", &name, &label, "n").await;
        expected.push(pod("ns", &name, &label, "n"));
    }
    let items = fixture.list(ListOptions::default()).await.unwrap().items;
    assert!(items.iter().map(|object| object.value.unpack()).eq(expected));
    let held_bytes = items.last().unwrap().value.held_bytes();
    assert!(held_bytes < 20, "{held_bytes}");
}

#[tokio::test]
async fn watch_list_ends_its_initial_events_with_a_bookmark() {
    let f = fixture();
    f.put("ns", "a", "x", "").await;
    let second = f.put("ns", "b", "x", "").await;
    let o = WatchOptions {
        send_initial_events: Some(true),
        resource_version_match: "NotOlderThan".into(),
        allow_bookmarks: true,
        ..Default::default()
    };
    let mut w = f.watch(o).await;
    assert_eq!(next(&mut w).await, "ADDED a@2");
    assert_eq!(next(&mut w).await, "ADDED b@3");
    assert_eq!(next(&mut w).await, format!("END@{second}"));
    let third = f.put("ns", "c", "x", "").await;
    assert_eq!(next(&mut w).await, format!("ADDED c@{third}"));
}

#[tokio::test]
async fn events_of_watchers_share_their_encodings() {
    let f = fixture();
    let start = f.put("ns", "a", "x", "").await;
    let (mut one, mut two) = (f.watch(after(start)).await, f.watch(after(start)).await);
    f.put("ns", "a", "y", "").await;
    let mut encodings = Vec::new();
    for w in [&mut one, &mut two] {
        match w.recv().await.unwrap() {
            WatchEvent::Object { encodings: e, .. } => encodings.push(e),
            e => panic!("{e:?}"),
        }
    }
    let mut runs = 0;
    for e in &encodings {
        let made = e.get_or_encode((1, 1), || {
            runs += 1;
            Ok::<_, ()>(Bytes::from_static(b"encoded"))
        });
        assert_eq!(made.unwrap(), "encoded");
    }
    assert_eq!(runs, 1);
}

#[tokio::test]
async fn a_watch_from_before_memory_is_refused() {
    let f = fixture();
    let first = f.put("ns", "a", "x", "").await;
    f.put("ns", "a", "y", "").await;
    f.list(ListOptions::default()).await.unwrap();
    assert_eq!(next(&mut f.watch(after(first)).await).await, "ERROR 410");
}

#[tokio::test]
async fn a_slow_watcher_is_closed_and_others_go_on() {
    let f = fixture();
    let start = f.put("ns", "a", "x", "").await;
    let (mut slow, mut quick) = (f.watch(after(start)).await, f.watch(after(start)).await);
    let mut told = 0;
    for i in 0..1100 {
        f.put("ns", "a", &format!("x{i}"), "").await;
        assert!(next(&mut quick).await.starts_with("MODIFIED"));
    }
    while next(&mut slow).await != "CLOSED" {
        told += 1;
    }
    assert_eq!(told, 1000);
    assert_eq!(f.cacher.state.lock().watchers.count, 1);
}

#[tokio::test]
async fn a_cut_watch_of_the_store_is_resumed() {
    let f = fixture();
    let start = f.put("ns", "a", "x", "").await;
    let mut w = f.watch(after(start)).await;
    f.store.cut_watches();
    let next_revision = f.put("ns", "b", "x", "").await;
    assert_eq!(next(&mut w).await, format!("ADDED b@{next_revision}"));
    assert_eq!(f.list(ListOptions::default()).await.unwrap().items.len(), 2);
}

#[tokio::test]
async fn bookmarks_come_each_tick_and_before_the_end() {
    let ms = Duration::from_millis;
    let f = timed(Timing {
        tick: ms(200),
        last_bookmark: ms(50),
        ..TIMING
    });
    f.list(ListOptions::default()).await.unwrap();
    let o = WatchOptions {
        allow_bookmarks: true,
        timeout: ms(350),
        ..after(1)
    };
    let began = Instant::now();
    let mut w = f.cacher.watch(o).await.unwrap();
    let other = match f.store.put(b"/registry/other/x", Bytes::new(), 0, 0).await.unwrap() {
        Guarded::Done(r) => r,
        g => panic!("{g:?}"),
    };
    // At the tick, with a revision that the store was asked for; then shortly before the end.
    assert_eq!(next(&mut w).await, format!("BOOKMARK@{other}"));
    assert_eq!(next(&mut w).await, format!("BOOKMARK@{other}"));
    assert_eq!(next(&mut w).await, "CLOSED");
    assert!(began.elapsed() >= ms(350));
    assert_eq!(f.cacher.state.lock().watchers.count, 0);
}

#[tokio::test(start_paused = true)]
async fn the_watches_of_one_node_get_their_bookmarks_together() {
    use tokio::time::Instant;

    let fixture = fixture();
    let revision = fixture.put("ns", "a", "x", "").await;
    for (tenant, expected_moments) in [("system:node:a", 1), ("jane", 3)] {
        let mut bookmark_times = Vec::new();
        for _ in 0..3 {
            let options = WatchOptions {
                allow_bookmarks: true,
                tenant: tenant.into(),
                ..after(revision)
            };
            let mut watch = fixture.watch(options).await;
            let began = Instant::now();
            bookmark_times.push(tokio::spawn(async move {
                while began.elapsed() < TIMING.tick {
                    let event = watch.recv().await;
                    assert!(matches!(event, Some(WatchEvent::Bookmark { .. })), "{event:?}");
                }
                Instant::now()
            }));
            // This moves the paused clock, so that the watches begin at different times.
            tokio::time::sleep(Duration::from_secs(7)).await;
        }
        let times = futures::future::try_join_all(bookmark_times).await.unwrap();
        let second_of_tick = |time: &Instant| (*time - times[0]).as_secs_f64().round() as u64 % TIMING.tick.as_secs();
        let moments = std::collections::BTreeSet::from_iter(times.iter().map(second_of_tick));
        assert_eq!(moments.len(), expected_moments, "{tenant}");
    }
}

#[tokio::test]
async fn a_cache_that_nobody_uses_is_dropped_and_comes_back() {
    let f = timed(Timing {
        tick: Duration::from_millis(20),
        idle_max: Duration::ZERO,
        ..TIMING
    });
    f.put("ns", "a", "x", "").await;
    assert_eq!(f.list(ListOptions::default()).await.unwrap().items.len(), 1);
    let mut reached = f.cacher.reached.subscribe();
    tokio::time::timeout(WAIT_MAX, reached.wait_for(|r| *r == 0))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(f.cacher.state.lock().objects.len(), 0);
    assert_eq!(f.list(ListOptions::default()).await.unwrap().items.len(), 1);
}

#[tokio::test]
async fn a_watch_leaves_when_its_client_does() {
    let f = fixture();
    f.list(ListOptions::default()).await.unwrap();
    let w = f.watch(after(1)).await;
    assert_eq!(f.cacher.state.lock().watchers.count, 1);
    drop(w);
    let left = async {
        while f.cacher.state.lock().watchers.count > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_MAX, left).await.unwrap();
}

#[tokio::test]
async fn the_pods_of_a_node_are_found_without_a_scan() {
    let f = fixture();
    for n in 0..1200 {
        f.put(&format!("ns{}", n % 7), &format!("p{n}"), "x", &format!("n{}", n % 400))
            .await;
    }
    let fields = FieldSelector::parse("spec.nodeName=n0").unwrap();
    let of_node = ListOptions {
        fields: fields.clone(),
        ..ListOptions::default()
    };
    assert_eq!(names(&f.list(of_node.clone()).await.unwrap()), ["p0", "p400", "p800"]);
    assert_eq!(
        f.watch(WatchOptions {
            fields,
            ..WatchOptions::default()
        })
        .await
        .backlog(),
        3
    );
    assert_eq!(f.cacher.counts.scanned.load(std::sync::atomic::Ordering::Relaxed), 6);

    f.put("ns0", "p0", "x", "n1").await;
    f.put("ns1", "p1", "x", "n0").await;
    f.delete("ns1", "p400").await;
    f.store
        .put(b"/registry/pods/ns1/torn", Bytes::new(), 0, 0)
        .await
        .unwrap();
    assert_eq!(names(&f.list(of_node.clone()).await.unwrap()), ["p1", "p800"]);
    let paged = ListOptions {
        include_damaged: true,
        limit: 2,
        ..of_node
    };
    let first = f.list(paged.clone()).await.unwrap();
    let second = f
        .list(ListOptions {
            continue_token: first.continue_token.clone(),
            ..paged
        })
        .await
        .unwrap();
    assert_eq!([names(&first), names(&second)].concat(), ["p1", "torn", "p800"]);
}

#[tokio::test]
async fn a_watch_of_an_unchanged_object_resumes_without_any_history() {
    let f = fixture();
    f.put("ns", "changed", "x", "").await;
    let seen = f.put("ns", "same", "x", "").await;
    f.put("ns", "changed", "y", "").await;
    f.store.compact(f.put("ns", "other", "x", "").await).await.unwrap();
    let named = |name| WatchOptions {
        namespace: "ns".into(),
        fields: FieldSelector::parse(&format!("metadata.name={name}")).unwrap(),
        is_of_component: true,
        ..after(seen)
    };
    for name in ["changed", "absent"] {
        assert_eq!(next(&mut f.watch(named(name)).await).await, "ERROR 410");
    }
    let mut same = f.watch(named("same")).await;
    let revision = f.put("ns", "same", "y", "").await;
    assert_eq!(next(&mut same).await, format!("MODIFIED same@{revision}"));
}

#[tokio::test]
async fn a_watch_of_one_object_resumes_from_its_versions_after_the_history_has_forgotten_them() {
    for change_count in 0..=object_history::VERSIONS_MAX + 1 {
        let fixture = fixture();
        let before_damage = fixture.put("ns", "repaired", "x", "").await;
        let seen = fixture.put("ns", "changed", "x", "").await;
        fixture.put("ns", "recreated", "x", "").await;
        fixture.delete("ns", "recreated").await;
        fixture.put("ns", "recreated", "y", "").await;
        let damage = Bytes::from("not a pod");
        let key = b"/registry/pods/ns/repaired";
        fixture.store.put(key, damage, before_damage, 0).await.unwrap();
        fixture.put("ns", "repaired", "y", "").await;
        let mut expected = Vec::new();
        for number in 0..change_count {
            expected.push(fixture.put("ns", "changed", &number.to_string(), "").await);
            fixture.put("ns", "other", &number.to_string(), "").await;
        }
        fixture.list(ListOptions::default()).await.unwrap();
        fixture.cacher.backfill_failures.lock().await.floor = Revision::MAX;
        let named = |name, is_of_component| WatchOptions {
            namespace: "ns".into(),
            fields: FieldSelector::parse(&format!("metadata.name={name}")).unwrap(),
            is_of_component,
            ..after(seen)
        };
        for options in [
            named("recreated", true),
            named("repaired", true),
            named("absent", true),
            named("changed", false),
        ] {
            assert_eq!(next(&mut fixture.watch(options).await).await, "ERROR 410");
        }
        let mut watch = fixture.watch(named("changed", true)).await;
        if change_count > object_history::VERSIONS_MAX {
            assert_eq!(next(&mut watch).await, "ERROR 410");
            continue;
        }
        expected.push(fixture.put("ns", "changed", "last", "").await);
        for revision in expected {
            assert_eq!(next(&mut watch).await, format!("MODIFIED changed@{revision}"));
        }
    }
}

#[tokio::test]
async fn a_components_watch_resumes_after_the_history_has_forgotten_its_changes_for_their_age() {
    const CHANGE_COUNT: usize = 300;
    let an_hour_later = || Instant::now() + Duration::from_secs(3600);
    for lacks_memory in [false, true] {
        let fixture = fixture();
        let seen = fixture.put("ns", "first", "x", "n0").await;
        fixture.cacher.loaded().await.unwrap();
        let mut expected = Vec::new();
        for number in 0..CHANGE_COUNT {
            let name = format!("p{number}");
            let revision = fixture.put("ns", &name, "x", &format!("n{}", number % 2)).await;
            expected.extend((number % 2 == 0).then(|| format!("ADDED {name}@{revision}")));
        }
        fixture.list(ListOptions::default()).await.unwrap();
        if lacks_memory {
            let history = &mut fixture.cacher.state.lock().history;
            history.shorten(an_hour_later(), history::AGE_MAX, 0);
        }
        fixture.cacher.state.lock().history.trim(an_hour_later());
        let pods_of_node = |is_of_component| WatchOptions {
            fields: FieldSelector::parse("spec.nodeName=n0").unwrap(),
            is_of_component,
            ..after(seen)
        };
        assert_eq!(next(&mut fixture.watch(pods_of_node(false)).await).await, "ERROR 410");

        let mut watch = fixture.watch(pods_of_node(true)).await;
        if lacks_memory {
            assert_eq!(next(&mut watch).await, "ERROR 410");
            continue;
        }
        let revision = fixture.put("ns", "last", "x", "n0").await;
        expected.push(format!("ADDED last@{revision}"));
        for event in expected {
            assert_eq!(next(&mut watch).await, event);
        }
    }
}

#[tokio::test]
async fn watches_from_each_revision_in_turn_cause_few_failing_backfills() {
    const CHANGE_COUNT: usize = 1000;
    let fixture = fixture();
    let mut revisions = Vec::new();
    for number in 0..CHANGE_COUNT {
        revisions.push(fixture.put("ns", "a", &number.to_string(), "").await);
    }
    fixture.cacher.loaded().await.unwrap();
    fixture.cacher.state.lock().history.bytes_max = 0;
    // Each failed read moves the floor.
    let mut floors = std::collections::BTreeSet::new();
    for revision in &revisions[..CHANGE_COUNT - 1] {
        let options = WatchOptions {
            is_of_component: true,
            ..after(*revision)
        };
        assert_eq!(next(&mut fixture.watch(options).await).await, "ERROR 410");
        floors.insert(fixture.cacher.backfill_failures.lock().await.floor);
    }
    assert!((2..50).contains(&floors.len()), "{}", floors.len());
}

#[tokio::test]
async fn a_watch_resumes_from_any_revision_right_after_a_compaction() {
    const CHANGE_COUNT: usize = 200;
    for seen_index in [2, 10, 50, 100, 190] {
        let fixture = fixture();
        let mut revisions = Vec::new();
        for number in 0..CHANGE_COUNT {
            revisions.push(fixture.put("ns", "a", &number.to_string(), "").await);
        }
        fixture.store.compact(revisions[seen_index - 1]).await.unwrap();
        let options = WatchOptions {
            is_of_component: true,
            ..after(revisions[seen_index])
        };
        let expected = format!("MODIFIED a@{}", revisions[seen_index + 1]);
        assert_eq!(next(&mut fixture.watch(options).await).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backfill_outlasts_a_busy_runtime_and_is_not_tried_for_too_many_revisions() {
    const PASS_OF_BUSY_RUNTIME: Duration = Duration::from_secs(11);
    let fixture = fixture();
    let first = fixture.put("ns", "a", "x", "").await;
    let seen = fixture.put("ns", "a", "y", "").await;
    let missed = fixture.put("ns", "a", "z", "").await;
    fixture.cacher.loaded().await.unwrap();
    let of_component = |revision| WatchOptions {
        is_of_component: true,
        ..after(revision)
    };

    let far_ahead = missed + 10_000_000;
    fixture.cacher.state.lock().history = history::History::new(far_ahead, history::BYTES_MAX);
    let started_at = tokio::time::Instant::now();
    assert_eq!(next(&mut fixture.watch(of_component(first)).await).await, "ERROR 410");
    assert_eq!(started_at.elapsed(), Duration::ZERO);

    fixture.cacher.state.lock().history = history::History::new(missed, history::BYTES_MAX);
    let mut opening = std::pin::pin!(fixture.cacher.watch(of_component(seen)));
    let mut watch = loop {
        if let std::task::Poll::Ready(watch) = futures::poll!(&mut opening) {
            break watch.unwrap();
        }
        tokio::time::advance(PASS_OF_BUSY_RUNTIME).await;
    };
    assert!(started_at.elapsed() >= PASS_OF_BUSY_RUNTIME);
    assert_eq!(next(&mut watch).await, format!("MODIFIED a@{missed}"));
}

#[tokio::test]
async fn a_watch_that_catches_up_ends_after_every_write_before_it() {
    let f = fixture();
    let mut seen = f.put("ns", "a", "x", "").await;
    f.list(ListOptions::default()).await.unwrap();
    for app in ["y", "z"] {
        let written = f.put("ns", "a", app, "").await;
        let mut watch = f
            .watch(WatchOptions {
                catch_up: true,
                ..after(seen)
            })
            .await;
        for expected in [
            format!("MODIFIED a@{written}"),
            format!("END@{written}"),
            "CLOSED".into(),
        ] {
            assert_eq!(next(&mut watch).await, expected);
        }
        seen = written;
    }
}

#[tokio::test]
async fn only_a_component_that_watches_one_existing_object_gets_no_bookmarks() {
    let f = timed(Timing {
        tick: Duration::from_millis(20),
        last_bookmark: Duration::from_millis(10),
        ..TIMING
    });
    let revision = f.put("ns", "present", "x", "").await;
    for (name, is_of_component, expected) in [
        ("present", true, "CLOSED".to_owned()),
        ("present", false, format!("BOOKMARK@{revision}")),
        ("absent", true, format!("BOOKMARK@{revision}")),
    ] {
        let options = WatchOptions {
            namespace: "ns".into(),
            fields: FieldSelector::parse(&format!("metadata.name={name}")).unwrap(),
            allow_bookmarks: true,
            timeout: Duration::from_millis(500),
            is_of_component,
            ..after(revision)
        };
        assert_eq!(next(&mut f.watch(options).await).await, expected, "{name}");
    }
}
