//! Waits for a condition on objects, by watch.

use crate::reflector::{Reflector, Sink, Unreadable};
use crate::{Client, Health, ListParams};
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// Objects by namespace and name.
type Objects = BTreeMap<(String, String), Value>;

/// Watches the objects that `params` selects in the collection at `path`, such as `/api/v1/pods`, until `condition`
/// returns a value.
///
/// The condition gets all selected objects, sorted by namespace and name. It is first called when the list is
/// complete, so an object that it does not get does not exist. It sees the latest state, and may miss a state that
/// lasted only a moment.
///
/// The wait outlasts a broken watch, an expired resourceVersion and a restart of the API server. It also retries a
/// refusal, so it never fails: put it in a timeout. The client needs the rights to list and watch the selection.
pub async fn await_condition<T>(
    client: &Client,
    path: &str,
    params: ListParams,
    mut condition: impl FnMut(&[&Value]) -> Option<T>,
) -> T {
    let (current, mut changes) = watch::channel(Objects::new());
    // A wait that fails is the caller's to report. It must not make the client's component unhealthy.
    let client = client.clone().with_health(Health::default());
    let mut reflector = Reflector::new(client, path, params).run(Box::new(Cache { current, listing: None }));
    loop {
        tokio::select! {
            Ok(()) = changes.changed() => {}
            () = &mut reflector => unreachable!("a reflector runs until it is dropped"),
        }
        let objects = changes.borrow_and_update();
        if let Some(value) = condition(&objects.values().collect::<Vec<_>>()) {
            return value;
        }
    }
}

/// The selected objects, as the reflector delivers them.
struct Cache {
    /// The last complete list, with the changes since.
    current: watch::Sender<Objects>,
    /// The list that is being received, if one is.
    listing: Option<Objects>,
}

fn key_of(object: &Value) -> (String, String) {
    (meta::namespace(object).into(), meta::name(object).into())
}

impl Cache {
    fn update(&mut self, object: Value, deleted: bool) {
        let apply = |objects: &mut Objects| {
            if deleted {
                objects.remove(&key_of(&object));
            } else {
                objects.insert(key_of(&object), object);
            }
        };
        match &mut self.listing {
            Some(listing) => apply(listing),
            None => self.current.send_modify(apply),
        }
    }
}

impl Sink for Cache {
    fn begin_list(&mut self) {
        self.listing = Some(Objects::new());
    }

    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String> {
        let object: Value = serde_json::from_str(json)?;
        let resource_version = text(&object["metadata"]["resourceVersion"]).to_owned();
        self.update(object, deleted);
        Ok(resource_version)
    }

    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool) {
        let placeholder = json!({"metadata": object.metadata});
        let last_readable = self.current.borrow().get(&key_of(&placeholder)).cloned();
        self.update(last_readable.unwrap_or(placeholder), deleted);
    }

    fn end_list(&mut self) {
        if let Some(objects) = self.listing.take() {
            self.current.send_replace(objects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{Fake, WatchEnd};
    use tokio::sync::mpsc;
    use tokio::task::JoinHandle;

    fn pod(name: &str, resource_version: &str) -> Value {
        json!({"metadata": {"namespace": "x", "name": name, "resourceVersion": resource_version}})
    }

    /// A wait for the last pod to be deleted.
    struct Wait {
        fake: Fake,
        task: JoinHandle<()>,
        /// The names that each call of the condition got.
        calls: mpsc::UnboundedReceiver<String>,
    }

    impl Wait {
        fn start() -> Wait {
            let fake = Fake::new();
            let client = fake.client();
            let (sender, calls) = mpsc::unbounded_channel();
            let condition = move |pods: &[&Value]| {
                sender.send(pods.iter().map(|pod| meta::name(pod)).collect()).unwrap();
                pods.is_empty().then_some(())
            };
            let task = tokio::spawn(async move {
                await_condition(&client, "/api/v1/pods", ListParams::default(), condition).await;
            });
            Wait { fake, task, calls }
        }

        /// Starts a wait that has seen the pods `a` and `b` at resourceVersion 2.
        async fn with_two_pods() -> (Wait, WatchEnd) {
            let mut wait = Wait::start();
            let watch = wait.fake.next().await.stream();
            watch.send("ADDED", pod("b", "2"));
            watch.send("ADDED", pod("a", "1"));
            watch.bookmark("2", true);
            wait.expect_call("ab").await;
            (wait, watch)
        }

        async fn expect_call(&mut self, names: &str) {
            assert_eq!(self.calls.recv().await.unwrap(), names);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_returns_when_the_condition_holds_and_closes_the_watch() {
        let (mut wait, watch) = Wait::with_two_pods().await;
        watch.send("DELETED", pod("a", "3"));
        wait.expect_call("b").await;
        watch.send("DELETED", pod("b", "4"));
        wait.task.await.unwrap();
        assert!(!watch.is_open());
    }

    #[tokio::test(start_paused = true)]
    async fn it_resumes_after_a_broken_watch_and_a_restart_of_the_server() {
        let (mut wait, watch) = Wait::with_two_pods().await;
        drop(watch);
        wait.fake.next().await.fail("connection refused");
        wait.fake.next().await.status(503, "ServiceUnavailable");
        let request = wait.fake.next().await;
        assert_eq!(request.param("resourceVersion"), Some("2"));
        let watch = request.stream();
        watch.send("DELETED", pod("a", "3"));
        wait.expect_call("b").await;
    }

    #[tokio::test(start_paused = true)]
    async fn it_lists_again_after_410_and_ignores_an_incomplete_list() {
        let (mut wait, watch) = Wait::with_two_pods().await;
        watch.error(410, "Expired");
        let incomplete = wait.fake.next().await.stream();
        incomplete.send("ADDED", pod("c", "7"));
        drop(incomplete);
        let watch = wait.fake.next().await.stream();
        watch.send("ADDED", pod("b", "2"));
        watch.bookmark("9", true);
        wait.expect_call("b").await;
    }

    #[tokio::test(start_paused = true)]
    async fn it_lists_where_the_server_has_no_watch_list() {
        let wait = Wait::start();
        wait.fake.next().await.status(422, "Invalid");
        let request = wait.fake.next().await;
        assert_eq!(request.param("watch"), None);
        request.answer(200, json!({"metadata": {"resourceVersion": "1"}, "items": []}));
        wait.task.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_object_is_not_taken_for_deleted() {
        let mut wait = Wait::start();
        let watch = wait.fake.next().await.stream();
        let mut damaged = pod("a", "1");
        damaged["metadata"]["annotations"] = json!({meta::DAMAGED_ANNOTATION: "cannot be decoded"});
        watch.send("ADDED", damaged);
        watch.bookmark("1", true);
        wait.expect_call("a").await;
    }
}
