//! Charges the waiting requests of a namespace together, with one write for each quota.
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::set;
use keelson_quota::{Amounts, Quota, Request};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::oneshot;

#[derive(Clone)]
pub enum Verdict {
    Admitted,
    Refused(String),
    Failed(ApiError),
}

struct Waiter {
    request: Request,
    dry_run: bool,
    verdict: oneshot::Sender<Verdict>,
}

impl Waiter {
    fn answer(self, verdict: Verdict) {
        // The client may have left.
        let _ = self.verdict.send(verdict);
    }
}

/// The limit on writes in flight bounds its size.
#[derive(Default)]
struct Batch {
    /// The names of the quotas that are still to be charged.
    quotas: BTreeSet<String>,
    waiters: Vec<Waiter>,
}

pub struct Batches {
    objects: Arc<dyn Objects>,
    /// A namespace has an entry exactly as long as a task works for it.
    next: Mutex<HashMap<String, Batch>>,
}

impl Batches {
    pub fn new(objects: Arc<dyn Objects>) -> Arc<Self> {
        Arc::new(Batches {
            objects,
            next: Mutex::default(),
        })
    }

    /// Adds a request to the namespace's next batch. Dropping the receiver withdraws it.
    pub fn submit(
        self: &Arc<Self>,
        kind: &'static Arc<Kind>,
        namespace: &str,
        quotas: Vec<String>,
        request: Request,
        dry_run: bool,
    ) -> oneshot::Receiver<Verdict> {
        let (verdict, receiver) = oneshot::channel();
        let mut next = self.next.lock();
        let batch = next.entry(namespace.to_owned()).or_insert_with(|| {
            tokio::spawn(self.clone().work(kind, namespace.to_owned()));
            Batch::default()
        });
        batch.quotas.extend(quotas);
        batch.waiters.retain(|waiter| !waiter.verdict.is_closed());
        batch.waiters.push(Waiter {
            request,
            dry_run,
            verdict,
        });
        receiver
    }

    async fn work(self: Arc<Self>, kind: &Arc<Kind>, namespace: String) {
        while let Some(mut batch) = self.take(&namespace) {
            let verdict = loop {
                match self.charge(kind, &namespace, &mut batch).await {
                    Ok(()) => break Verdict::Admitted,
                    // The retries end at the latest when all waiters have timed out.
                    Err(error) if matches!(error.reason, "Conflict" | "NotFound") => {}
                    Err(error) => break Verdict::Failed(error),
                }
            };
            for waiter in batch.waiters {
                waiter.answer(verdict.clone());
            }
        }
    }

    fn take(&self, namespace: &str) -> Option<Batch> {
        let mut next = self.next.lock();
        let batch = std::mem::take(next.get_mut(namespace)?);
        if batch.waiters.is_empty() {
            next.remove(namespace);
            return None;
        }
        Some(batch)
    }

    /// Makes one attempt. Refused requests and written quotas leave the batch, so a retry charges nothing twice.
    async fn charge(&self, kind: &Arc<Kind>, namespace: &str, batch: &mut Batch) -> Result<(), ApiError> {
        let mut stored = Vec::new();
        for name in &batch.quotas {
            stored.extend(self.objects.get(kind, namespace, name).await?);
        }
        let read = |object: &Value| Quota::read(meta::name(object), &object["spec"], &object["status"]);
        let mut quotas: Vec<Quota> = stored.iter().map(read).collect();
        batch.decide(&mut quotas);
        for (mut object, quota) in stored.into_iter().zip(quotas) {
            let name = meta::name(&object).to_owned();
            if quota.used != Amounts::read(&object["status"]["used"]) {
                set(&mut object, "status", "used", quota.used.to_json());
                self.objects.update_status(kind, namespace, &name, object).await?;
            }
            batch.quotas.remove(&name);
        }
        Ok(())
    }
}

impl Batch {
    /// Adds what fits to the quotas' usage, in the order of arrival, and answers those who need no write.
    fn decide(&mut self, quotas: &mut [Quota]) {
        for waiter in std::mem::take(&mut self.waiters) {
            let charges: Result<Vec<Amounts>, String> = quotas.iter().map(|q| q.admit(&waiter.request)).collect();
            match charges {
                _ if waiter.verdict.is_closed() => {}
                Err(why) => waiter.answer(Verdict::Refused(why)),
                Ok(_) if waiter.dry_run => waiter.answer(Verdict::Admitted),
                Ok(charges) => {
                    for (quota, charge) in quotas.iter_mut().zip(&charges) {
                        quota.used.add_all(charge);
                    }
                    self.waiters.push(waiter);
                }
            }
        }
    }
}
