//! Sends problems to Alertmanagers and webhooks, and reports their end.
//!
//! What each receiver has been told is in the datastore. So a problem is resolved there even if it ends during a restart,
//! and several masters rarely tell a webhook the same twice.

use crate::history::Journal;
use crate::problems::{self, EventIndex, Problem, Severity};
use crate::view::View;
use crate::{Options, fingerprint};
use jiff::Timestamp;
use keelson_client::transport::BoxError;
use keelson_client::{Config, Connection};
use keelson_storage::Storage;
use keelson_webhooks::client::WebhookClient;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const PREFIX: &str = "/registry/keelson-alerts/";
/// With 3 KB for the largest, they fit into one value of the datastore.
const ALERTS_MAX: usize = 300;
/// An Alertmanager resolves an alert by itself after so many rounds without it, but not during a restart.
const VALID_ROUNDS: u32 = 4;
const VALID_MIN: Duration = Duration::from_secs(300);
const RETRY: Duration = Duration::from_millis(200);

/// By the name of the problem.
type Alerts = BTreeMap<String, Value>;

struct Receiver {
    client: WebhookClient,
    /// The part of the URL that may be shown.
    host: String,
    is_alertmanager: bool,
    key: Vec<u8>,
}

pub struct Receivers {
    all: Vec<Receiver>,
    storage: Arc<dyn Storage>,
    every: Duration,
}

fn alert(problem: &Problem) -> (String, Value) {
    let (name, about) = (fingerprint(&problem.identity), &problem.subject);
    let mut labels = json!({"alertname": problem.reason, "severity": problem.severity, "kind": about.kind, "name": about.name, "problem": name});
    if !about.namespace.is_empty() {
        labels["namespace"] = json!(about.namespace);
    }
    let annotations = json!({"summary": problem.message, "description": problem.next_step.text});
    (
        name,
        json!({"labels": labels, "annotations": annotations, "startsAt": Timestamp::now()}),
    )
}

impl Receivers {
    pub fn new(options: &Options, storage: Arc<dyn Storage>) -> Result<Receivers, String> {
        let managers = options
            .alertmanagers
            .iter()
            .map(|url| (format!("{}/api/v2/alerts", url.expose().trim_end_matches('/')), true));
        let all = managers
            .chain(options.webhooks.iter().map(|url| (url.expose().to_owned(), false)))
            .map(|(url, is_alertmanager)| {
                let client = WebhookClient::new(Connection::from(Config::new(&url)).with_environment_proxies())?;
                Ok(Receiver {
                    client,
                    host: url.split(['/', '?']).nth(2).unwrap_or_default().to_owned(),
                    is_alertmanager,
                    key: format!("{PREFIX}{}", fingerprint(&url)).into(),
                })
            });
        Ok(Receivers {
            all: all.collect::<Result<_, String>>()?,
            storage,
            every: options.notify_every,
        })
    }

    /// A problem is sent when two surveys in a row have it, and resolved when two lack it.
    pub async fn run(self, view: View, events: Arc<EventIndex>, journal: Option<Arc<Journal>>) {
        let mut last = None;
        while !self.all.is_empty() {
            tokio::time::sleep(self.every).await;
            // A survey of a large cluster computes for too long to share a thread.
            let (view, runtime) = (view.renewed(), tokio::runtime::Handle::current());
            let events = events.clone();
            let journal = journal.clone();
            let survey = move || runtime.block_on(problems::survey(&view, &events, journal.as_deref()));
            let now = match tokio::task::spawn_blocking(survey).await {
                Ok(Ok(problems)) => Vec::from_iter(
                    problems
                        .iter()
                        .filter(|problem| problem.severity != Severity::Info)
                        .map(alert),
                ),
                failed => {
                    tracing::warn!(?failed, "look for problems");
                    continue;
                }
            };
            if let Some(last) = &last {
                let outcomes =
                    futures::future::join_all(self.all.iter().map(|receiver| self.update(receiver, last, &now))).await;
                for error in outcomes.into_iter().filter_map(Result::err) {
                    tracing::warn!(%error, "send problems; the next round tries again");
                }
            }
            last = Some(Alerts::from_iter(now));
        }
    }

    async fn update(&self, receiver: &Receiver, last: &Alerts, now: &[(String, Value)]) -> Result<(), BoxError> {
        let stored = self.storage.get(&receiver.key).await?.0;
        let told: Alerts = stored
            .as_ref()
            .and_then(|kv| serde_json::from_slice(&kv.value).ok())
            .unwrap_or_default();
        let firing = next_state(&told, last, now);
        let valid_until = Timestamp::now().checked_add(self.every.saturating_mul(VALID_ROUNDS).max(VALID_MIN))?;
        let ended = told
            .iter()
            .filter(|(name, alert)| firing.get(*name) != Some(alert))
            .map(|alert| (alert, "resolved"));
        let sent = firing
            .iter()
            .filter(|(name, alert)| receiver.is_alertmanager || told.get(*name) != Some(alert))
            .map(|alert| (alert, "firing"));
        let alerts = Vec::from_iter(ended.chain(sent).map(|((name, alert), status)| {
            let mut alert =
                json!({"labels": alert["labels"], "annotations": alert["annotations"], "startsAt": alert["startsAt"]});
            alert["endsAt"] = match status {
                "resolved" => json!(Timestamp::now()),
                _ if receiver.is_alertmanager => json!(valid_until),
                _ => json!("0001-01-01T00:00:00Z"),
            };
            if !receiver.is_alertmanager {
                (alert["status"], alert["fingerprint"]) = (json!(status), json!(name));
            }
            alert
        }));
        let Some(status) = alerts.last().map(|alert| &alert["status"]) else {
            return Ok(());
        };
        let body = match receiver.is_alertmanager {
            true => json!(alerts),
            false => json!({
                "version": "4", "receiver": "keelson", "status": status, "alerts": alerts,
                "groupLabels": {}, "commonLabels": {}, "commonAnnotations": {},
            }),
        };
        // The body of an error page may quote the URL.
        let sent = receiver.client.post(body.to_string().into(), RETRY).await;
        sent.map_err(|error| format!("{}: {}", receiver.host, error.without_response_body()))?;
        if firing != told {
            self.storage
                .put(
                    &receiver.key,
                    serde_json::to_vec(&firing)?.into(),
                    stored.map_or(0, |kv| kv.mod_revision),
                    0,
                )
                .await?;
        }
        Ok(())
    }
}

/// An alert keeps its labels, which are its identity for an Alertmanager. It is replaced only when it becomes critical.
fn next_state(told: &Alerts, last: &Alerts, now: &[(String, Value)]) -> Alerts {
    let mut firing = told.clone();
    firing.retain(|name, _| last.contains_key(name) || now.iter().any(|(current, _)| current == name));
    let is_critical = |alert: &Value| alert["labels"]["severity"] == "critical";
    for (name, alert) in now.iter().filter(|(name, _)| last.contains_key(name)) {
        // One namespace must leave room for the others.
        let neighbours = || {
            firing
                .values()
                .filter(|other| other["labels"]["namespace"] == alert["labels"]["namespace"])
                .count()
        };
        if firing.get(name).map_or_else(
            || neighbours() < ALERTS_MAX.saturating_sub(firing.len()),
            |old| is_critical(alert) && !is_critical(old),
        ) {
            firing.insert(name.clone(), alert.clone());
        }
    }
    firing
}
