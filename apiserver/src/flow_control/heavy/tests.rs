#![allow(clippy::unwrap_used)]
use super::*;
use keelson_api_common::limits::{TENANT_BYTES_MAX, TENANT_TREE_BYTES_MAX};
use keelson_machinery::size::Size;
use keelson_metrics::Registry;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const WAIT_MAX: Duration = Duration::from_secs(60);

fn start<T: Send + 'static>(
    lanes: &Arc<Lanes>,
    tenant: &str,
    deadline: Option<Instant>,
    serve: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> JoinHandle<Result<T, ApiError>> {
    let limits = RequestLimits {
        tenant: tenant.into(),
        is_exempt: false,
        follows_tenant: true,
        deadline,
    };
    let lanes = lanes.clone();
    tokio::spawn(async move { lanes.run(limits, Box::pin(serve), || {}).await })
}

async fn finish<T>(task: JoinHandle<T>) -> T {
    tokio::time::timeout(WAIT_MAX, task).await.unwrap().unwrap()
}

async fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < WAIT_MAX);
        tokio::task::yield_now().await;
    }
}

/// Computes until `stop` is set.
fn compute(stop: &AtomicBool) {
    let began = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        assert!(began.elapsed() < WAIT_MAX);
        work::step(100);
    }
}

fn is_shared() -> bool {
    POLL_SLICE.with(|slice| slice.is_shared)
}

#[test]
fn the_service_accounts_of_a_namespace_are_one_tenant() {
    assert_eq!(tenant("system:serviceaccount:a:x"), tenant("system:serviceaccount:a:y"));
    assert_ne!(tenant("system:serviceaccount:a:x"), tenant("system:serviceaccount:b:x"));
    assert_ne!(tenant("system:node:a"), tenant("system:node:b"));
    let controller = "system:serviceaccount:kube-system:request-controller";
    assert_eq!(tenant(controller), controller);
}

#[tokio::test]
async fn heavy_work_leaves_threads_for_others_and_ends_with_its_client() {
    let lanes = Lanes::new(&Registry::default());
    let endless = || async {
        move_off().await;
        compute(&AtomicBool::new(false));
        Ok(())
    };
    let flood: Vec<_> = (0..50).map(|_| start(&lanes, "a", None, endless())).collect();
    until(|| lanes.metrics.requests.get() == 50 && lanes.metrics.threads.get() > 0).await;
    let light = start(&lanes, "b", None, async { Ok(is_shared()) });
    let heavy = start(&lanes, "b", None, async {
        move_off().await;
        Ok(is_shared())
    });
    assert_eq!((finish(light).await, finish(heavy).await), (Ok(true), Ok(false)));
    flood.iter().for_each(JoinHandle::abort);
    until(|| lanes.metrics.ended.get() > 0 && lanes.metrics.threads.get() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_small_request_that_computes_gives_up_the_shared_thread() {
    let lanes = Lanes::new(&Registry::default());
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    let slow = start(&lanes, "a", None, async move {
        compute(&flag);
        Ok(())
    });
    until(|| lanes.is_slow("a")).await;
    for (tenant, stays) in [("a", false), ("b", true)] {
        let next = start(&lanes, tenant, None, async { Ok(is_shared()) });
        assert_eq!(finish(next).await, Ok(stays));
    }
    stop.store(true, Ordering::Relaxed);
    assert_eq!(finish(slow).await, Ok(()));
}

#[tokio::test]
async fn work_ends_at_the_deadline() {
    let lanes = Lanes::new(&Registry::default());
    let late = start(&lanes, "a", Some(Instant::now()), async {
        compute(&AtomicBool::new(false));
        Ok(())
    });
    assert_eq!(finish(late).await, Err(timed_out()));
}

#[tokio::test]
async fn a_tenant_s_memory_is_bounded_and_comes_back() {
    let lanes = Lanes::new(&Registry::default());
    let large = Size {
        text_bytes: 3 * TENANT_TREE_BYTES_MAX,
        ..Size::default()
    };
    let (entered, inside) = oneshot::channel();
    let (release, released) = oneshot::channel();
    let first = start(&lanes, "a", None, async move {
        hold(TENANT_BYTES_MAX)?;
        make_room(large).await?;
        entered.send(()).unwrap();
        released.await.map_err(ApiError::internal)
    });
    inside.await.unwrap();
    let waiting = start(&lanes, "a", None, make_room(large));
    let body = start(&lanes, "a", None, async { hold(1 << 20) });
    assert_eq!(finish(body).await, Err(overloaded()));
    assert_eq!(finish(start(&lanes, "a", None, resize(large))).await, Err(overloaded()));
    assert_eq!(finish(start(&lanes, "b", None, make_room(large))).await, Ok(()));
    assert!(!waiting.is_finished());
    release.send(()).unwrap();
    assert_eq!((finish(first).await, finish(waiting).await), (Ok(()), Ok(())));
    let held = || lanes.common.bytes.load(Ordering::Relaxed) + lanes.common.tree_bytes.load(Ordering::Relaxed);
    until(|| held() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn large_writes_wait_only_for_those_of_their_own_tenant() {
    const SECOND_OF_BYTES: usize = keelson_api_common::limits::TENANT_WRITE_BYTES_PER_SECOND_MAX;
    let lanes = Lanes::new(&Registry::default());
    let seconds_to_store = async |tenant, bytes| {
        let began = tokio::time::Instant::now();
        let twice = async move { Ok([wait_to_store(bytes).await, wait_to_store(bytes + 1000).await]) };
        let has_waited = finish(start(&lanes, tenant, None, twice)).await.unwrap();
        assert_eq!(has_waited, [!began.elapsed().is_zero(), false]);
        began.elapsed().as_secs()
    };
    assert_eq!(seconds_to_store("a", 2 * SECOND_OF_BYTES).await, 0);
    assert_eq!(seconds_to_store("a", 1000).await, 0);
    assert_eq!(seconds_to_store("b", SECOND_OF_BYTES).await, 0);
    assert_eq!(seconds_to_store("a", 3 * SECOND_OF_BYTES).await, 3);
}

#[tokio::test]
async fn a_copy_from_the_store_counts_until_it_is_dropped() {
    let lanes = Lanes::new(&Registry::default());
    let unread = start(&lanes, "a", None, async {
        let tenant = wait_to_copy().await?.unwrap();
        Ok(tenant.count_until_dropped(vec![0; TENANT_BYTES_MAX].into()))
    });
    let unread = finish(unread).await;
    let next = |tenant| finish(start(&lanes, tenant, None, async { hold(1 << 20) }));
    assert_eq!((next("a").await, next("b").await), (Err(overloaded()), Ok(())));
    drop(unread);
    assert_eq!(next("a").await, Ok(()));
}

#[tokio::test]
async fn another_tenant_passes_a_flood_of_light_requests() {
    const FLOOD: usize = 200;
    let lanes = Lanes::new(&Registry::default());
    let served = Arc::new(Mutex::new(0));
    let other = (0..)
        .map(|i| format!("b{i}"))
        .find(|name| lanes.busy.slot(name) != lanes.busy.slot("a"));
    let light = |served: Arc<Mutex<usize>>| async move {
        let began = Instant::now();
        while began.elapsed() <= keelson_api_common::limits::SHORT_POLL_MAX {
            std::hint::spin_loop();
        }
        *served.lock() += 1;
        Ok(*served.lock())
    };
    let flood: Vec<_> = (0..FLOOD)
        .map(|_| start(&lanes, "a", None, light(served.clone())))
        .collect();
    let place = finish(start(&lanes, &other.unwrap(), None, light(served.clone()))).await;
    assert!(place.clone().is_ok_and(|place| place < FLOOD / 2), "{place:?}");
    flood.iter().for_each(JoinHandle::abort);
}

#[tokio::test(start_paused = true)]
async fn streams_wait_for_their_clients_then_for_their_tenant_and_give_up_in_the_end() {
    use futures::FutureExt;
    use http_body_util::{BodyExt, StreamBody};
    use keelson_api_common::limits::{TENANT_READ_AHEAD_BYTES_MAX, TENANT_UNSENT_BYTES_MAX};
    const FRAME_BYTES: usize = 1 << 20;
    let lanes = Lanes::new(&Registry::default());
    let current = async { Ok(Tenant::current().unwrap()) };
    let tenant = finish(start(&lanes, "a", None, current)).await.unwrap();
    let open_stream = || {
        let frames = futures::stream::repeat_with(|| Ok(http_body::Frame::data(vec![0; FRAME_BYTES].into())));
        tenant.limit_unsent(BodyExt::boxed(StreamBody::new(frames)), FirstFrame::OnDemand)
    };

    let mut first = open_stream();
    let mut unsent: Vec<_> = std::iter::from_fn(|| first.frame().now_or_never()).take(100).collect();
    assert_eq!(unsent.len(), TENANT_READ_AHEAD_BYTES_MAX / FRAME_BYTES);
    unsent.extend(std::iter::from_fn(|| open_stream().frame().now_or_never()).take(100));
    assert_eq!(unsent.len(), TENANT_UNSENT_BYTES_MAX / FRAME_BYTES);
    assert!(open_stream().frame().await.unwrap().is_err());

    let mut readers = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let mut stream = open_stream();
        readers.spawn(async move { stream.frame().await.unwrap().is_ok() });
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(readers.try_join_next().is_none());
    unsent.pop();
    assert_eq!(readers.join_all().await, [true; 20]);
    unsent.clear();
    assert!(first.frame().now_or_never().is_some());
}
