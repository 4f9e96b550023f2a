//! The loop that brings the informers' copies to the kernel.

use crate::flows::Flows;
use crate::health_checks::HealthChecks;
use crate::host::{self, Host};
use crate::limits::Budget;
use crate::objects::Objects;
use crate::rules::Rules;
use crate::status::Status;
use crate::written::{Change, Source, Written};
use crate::{Error, Options, affinity, table};
use k8s_openapi::jiff::Timestamp;
use keelson_client::EventRecorder;
use keelson_client::events::object_ref;
use keelson_nftables::Table;
use keelson_stdx::Backoff;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How many transactions in a row must fail before that is reported. A race with another program fails one.
const FAILURES_BEFORE_REPORT: u32 = 3;

pub struct Proxy<'a> {
    options: &'a Options,
    objects: Objects,
    status: Arc<Status>,
    flows: &'a Flows,
    health: HealthChecks,
    table: Table,
    host: Host,
    written: Written,
    budget: Budget,
    recorder: EventRecorder,
    /// Whether the next transaction replaces the table, because `written` may not describe it.
    replace: bool,
}

impl<'a> Proxy<'a> {
    pub fn new(
        options: &'a Options,
        objects: Objects,
        status: Arc<Status>,
        flows: &'a Flows,
        recorder: EventRecorder,
    ) -> Self {
        Proxy {
            options,
            objects,
            health: HealthChecks::new(status.clone(), recorder.clone(), options.listen),
            status,
            flows,
            table: Table::new(&options.table),
            host: Host::default(),
            written: Written::default(),
            budget: Budget::default(),
            recorder,
            replace: true,
        }
    }

    /// Writes each change at once. Those that arrive during a transaction share the next one.
    pub async fn run(mut self) -> Result<(), Error> {
        let watch = self.table.watch().map_err(Error::Watch)?;
        loop {
            let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
            let mut failures = 0;
            while let Err(error) = self.sync().await {
                failures += 1;
                if failures >= FAILURES_BEFORE_REPORT {
                    (self.options.report_failure)(Some(format!("write the rules of Services: {error}")));
                }
                tracing::warn!(%error, "write rules; replacing the table");
                self.status.metrics.failed();
                self.replace = true;
                tokio::time::sleep(backoff.next_pause()).await;
            }
            if failures >= FAILURES_BEFORE_REPORT {
                (self.options.report_failure)(None);
            }
            tokio::select! {
                () = self.objects.queue.wake.notified() => {}
                changed = watch.changed_by_others() => {
                    changed.map_err(Error::Watch)?;
                    tracing::warn!("another program changed the nftables table; replacing it");
                    self.replace = true;
                }
                () = self.written.unused.due() => self.written.unused.delete(&self.table).await,
            }
        }
    }

    async fn sync(&mut self) -> Result<(), keelson_nftables::Error> {
        let began = Instant::now();
        let mut changed = std::mem::take(&mut *self.objects.queue.changed.lock());
        if changed.host || self.replace {
            self.read_host();
        }
        if self.replace {
            changed.sources.extend(self.objects.sources());
            self.written = Written::default();
        } else if changed.sources.is_empty() {
            return Ok(());
        }
        self.status.metrics.began();
        self.status.state.lock().pending_since.get_or_insert(began);
        self.write(changed.sources).await?;
        self.status
            .metrics
            .succeeded(self.replace, began.elapsed(), &changed.triggers);
        self.replace = false;
        let mut state = self.status.state.lock();
        (state.pending_since, state.last_written) = (None, Some(Timestamp::now()));
        Ok(())
    }

    fn read_host(&mut self) {
        let host = self.objects.host(self.options);
        let node = self.objects.nodes.get(&self.options.node_name);
        if node.is_none() && host.ips.is_empty() {
            tracing::warn!(
                node = self.options.node_name,
                "there is no such Node, so its addresses are unknown"
            );
        }
        let mut state = self.status.state.lock();
        if let Some(node) = node {
            state.node_is_leaving = !host::is_eligible(&node);
        }
        state.node_port_ranges.clone_from(&host.node_port_ranges);
        self.replace |= host != self.host;
        self.host = host;
    }

    /// A Service that is past the limit gets no rules, and an Event.
    fn rules(&mut self, source: &Source) -> Rules {
        let rules = self.objects.rules(source, self.options, &self.host, &mut self.budget);
        if let (Err(why), Source::Service(key)) = (&rules, source)
            && let Some(service) = self.objects.services.get(key).filter(|_| why.is_new)
        {
            self.recorder
                .event(&object_ref(&*service), "Warning", "LimitExceeded", why.to_string());
        }
        rules.unwrap_or_default()
    }

    async fn write(&mut self, mut sources: BTreeSet<Source>) -> Result<(), keelson_nftables::Error> {
        let (mut changes, mut checks) = (Vec::new(), Vec::new());
        let mut waiting = BTreeSet::new();
        for source in &sources {
            if let Source::Service(key) = source {
                waiting.extend(self.budget.waiting_for(key).cloned().map(Source::Service));
            }
        }
        sources.retain(|source| !waiting.contains(source));
        // Those that were refused come last, when the others have given back what they no longer need.
        for source in sources.into_iter().chain(waiting) {
            let rules = self.rules(&source);
            if let Source::Service(service) = &source {
                checks.push((service.clone(), rules.health));
            }
            changes.push((source, rules));
        }
        let change = self.written.change(self.table.name(), changes);
        let outcome = self.apply(&change).await;
        // These come after the rules, and also after a failure: the next attempt does not know what was deleted.
        for (service, check) in checks {
            self.health.set(service, check);
        }
        self.flows.check(change.flows);
        outcome
    }

    async fn apply(&self, change: &Change) -> Result<(), keelson_nftables::Error> {
        if !self.replace && change.script.is_empty() {
            return self.table.write(&change.elements).await;
        }
        let mut script = String::new();
        if self.replace {
            if self.options.replace_kube_proxy {
                script += table::DELETE_KUBE_PROXY;
            }
            script += &self.table.replace_script();
            script += &table::skeleton(self.options, &self.host);
        }
        script += &change.script;
        script += &change.elements.script(self.table.name());
        if self.replace {
            let sets = self.written.client_sets().map(ToString::to_string).collect();
            match affinity::restore_script(&self.table, sets).await {
                Ok(clients) => script += &clients,
                Err(error) => tracing::warn!(%error, "read session affinities; clients get new endpoints"),
            }
        }
        self.table.apply(&script).await
    }
}
