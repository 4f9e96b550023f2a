//! The shell of a controller that reconciles one key at a time. Its workers are compiled once for all such controllers.
use super::{Context, Error, Outcome, key};
use futures::future::BoxFuture;
use keelson_client::informer::{HasMeta, InformerHandle};
use keelson_client::{Event, WorkQueue};
use std::sync::Arc;

/// A controller whose unit of work is named by a string.
pub trait Reconcile: Send + Sync + 'static {
    /// Brings what `key` names one step closer to its desired state.
    fn reconcile(&self, key: &str) -> impl Future<Output = Outcome> + Send;
}

/// For a controller that its event handlers share.
impl<C: Reconcile> Reconcile for Arc<C> {
    fn reconcile(&self, key: &str) -> impl Future<Output = Outcome> + Send {
        C::reconcile(self, key)
    }
}

type Erased = Arc<dyn Fn(String) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// Reconciles the keys of `queue` until stopped.
pub async fn serve(ctx: &Context, queue: &WorkQueue<String>, controller: impl Reconcile) {
    let controller = Arc::new(controller);
    let erased: Erased = Arc::new(move |key| {
        let controller = controller.clone();
        Box::pin(async move { controller.reconcile(&key).await })
    });
    serve_erased(ctx, queue, erased).await;
}

async fn serve_erased(ctx: &Context, queue: &WorkQueue<String>, reconcile: Erased) {
    ctx.work(queue, move |key| reconcile(key)).await;
}

/// Queues the `keys` of each object that changes, for both its old and its new state.
pub fn enqueue<K: HasMeta, I: IntoIterator<Item = String>>(
    informer: &InformerHandle<K>,
    queue: &WorkQueue<String>,
    keys: impl Fn(&K) -> I + Send + Sync + 'static,
) {
    informer.on_event(enqueuer(queue.clone(), move |object| Vec::from_iter(keys(object))));
}

/// Like [`enqueue`], where all keys are queued at the start anyway: the objects that exist already are skipped.
pub fn enqueue_later<K: HasMeta, I: IntoIterator<Item = String>>(
    informer: &InformerHandle<K>,
    queue: &WorkQueue<String>,
    keys: impl Fn(&K) -> I + Send + Sync + 'static,
) {
    informer.on_later_event(enqueuer(queue.clone(), move |object| Vec::from_iter(keys(object))));
}

fn enqueuer<K>(queue: WorkQueue<String>, keys: impl Fn(&K) -> Vec<String>) -> impl Fn(&Event<K>) {
    move |event| {
        let mut all: Vec<String> = keys(event.object());
        if let Event::Updated(old, _) = event {
            all.extend(keys(old));
        }
        add_once(&queue, all);
    }
}

/// A key that is added twice would be reconciled twice if a worker took it in between.
fn add_once(queue: &WorkQueue<String>, mut keys: Vec<String>) {
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().for_each(|key| queue.add(key));
}

/// Queues the key of each object that changes.
pub fn enqueue_own<K: HasMeta>(informer: &InformerHandle<K>, queue: &WorkQueue<String>) {
    enqueue(informer, queue, |object| [key(object.meta())]);
    end_delays_of_deleted(informer, queue);
}

/// Keeps a timer in `queue` from outliving the object whose key it has.
pub fn end_delays_of_deleted<K: HasMeta>(informer: &InformerHandle<K>, queue: &WorkQueue<String>) {
    let queue = queue.clone();
    informer.on_later_event(move |event| {
        if let Event::Deleted(object) = event {
            queue.end_delay(key(object.meta()));
        }
    });
}

/// The keys of `objects`.
pub fn keys<K: HasMeta>(objects: Vec<Arc<K>>) -> Vec<String> {
    objects.iter().map(|object| key(object.meta())).collect()
}

/// The outcome of a reconcile's last write. An object that is gone needs no more work.
pub fn done<T>(written: keelson_client::Result<T>) -> Outcome {
    unless_gone(written).map(|()| None)
}

/// The failure of a write, unless it is that the object is gone.
pub fn unless_gone<T>(written: keelson_client::Result<T>) -> Result<(), Error> {
    match written {
        Err(e) if !e.is_not_found() => Err(e.into()),
        _ => Ok(()),
    }
}
