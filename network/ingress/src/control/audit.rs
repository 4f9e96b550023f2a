//! Reports the routes that the isolation of namespaces stops, or would stop if it were on.
//!
//! It asks a guard of its own about every server that a route names, so a report needs no request. Each finding is an
//! Event. An Ingress also has one finding in an annotation for as long as that holds, which `keelson problems` reads.

use super::writer::Writer;
use crate::Options;
use crate::guard::services::Services;
use crate::guard::{Guard, Refusal};
use crate::routing::rule::Backend;
use crate::serve::egress::Egress;
use crate::translate::{FOREIGN_HOST, Object, Plan, Problem};
use crate::warnings::Warnings;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Service;
use keelson_client::{Client, Store};
use serde_json::{Map, json};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The annotation that says what isolation would stop.
const WARNING_ANNOTATION: &str = "keelson.io/isolation-warning";
/// The annotation that says which connection isolation refuses.
const REFUSAL_ANNOTATION: &str = "keelson.io/isolation-refusal";
/// How often the routes are checked without a change, since pods, policies and DNS names change too.
const PERIOD: Duration = Duration::from_secs(15);
/// The least time between two checks.
const PAUSE: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_LOOKUPS: usize = 32;

/// What one translation gives the audit.
#[derive(Default)]
pub struct Subjects {
    ingresses: Vec<Object>,
    connections: Vec<(Object, Backend)>,
    foreign_hosts: Vec<(Object, Problem)>,
}

impl Subjects {
    /// Takes the connections out of `plan`. `ingresses` has those of all classes, since one may have ceased to be ours.
    pub fn take_from(plan: &mut Plan, ingresses: Vec<Object>) -> Subjects {
        let foreign_hosts = plan.warnings.iter().filter(|(_, problem)| problem.0 == FOREIGN_HOST);
        Subjects {
            ingresses,
            foreign_hosts: foreign_hosts.cloned().collect(),
            connections: std::mem::take(&mut plan.connections),
        }
    }
}

/// Checks the routes, and writes what it finds.
pub struct Audit {
    options: Options,
    client: Client,
    guard: Guard,
    egress: Egress,
    all_services: Store<Service>,
}

impl Audit {
    /// Returns an audit that judges addresses as a proxy with `may_reach` does.
    pub fn new(options: Options, client: Client, all_services: Store<Service>, may_reach: fn(IpAddr) -> bool) -> Audit {
        Audit {
            guard: Guard::new(&options, may_reach),
            egress: Egress::new(&options, may_reach),
            options,
            client,
            all_services,
        }
    }

    /// Runs until the sender of `subjects` is dropped.
    pub async fn run(self, mut subjects: watch::Receiver<Arc<Subjects>>) {
        let stop = CancellationToken::new();
        let _stop_watches = stop.drop_guard_ref();
        let mut warnings = Warnings::new(self.client.clone(), &self.options.node_name);
        let mut slices = None;
        self.guard.watch_policies(&self.client, &stop).await;
        loop {
            let current = subjects.borrow_and_update().clone();
            let mut refused = Vec::new();
            if self.guard.has_policies() {
                self.guard.watch_nodes(&self.client, &stop);
                let slices =
                    slices.get_or_insert_with(|| keelson_client::node::slices(&self.client, Default::default(), &stop));
                slices.wait_synced().await;
                let services = self
                    .guard
                    .use_services(|| Services::new(self.all_services.clone(), slices.store()));
                refused = self.find_refused(services, &current.connections).await;
            }
            warnings.update(&refused);
            self.annotate(&current, &refused).await;
            drop(current);
            sleep(PAUSE).await;
            if let Ok(Err(_)) = timeout(PERIOD, subjects.changed()).await {
                return;
            }
        }
    }

    async fn find_refused(&self, services: &Services, connections: &[(Object, Backend)]) -> Vec<(Object, Problem)> {
        let mut suspects = Vec::new();
        for batch in connections.chunks(CONCURRENT_LOOKUPS) {
            let refusals = join_all(batch.iter().map(|(_, backend)| self.refusal(services, backend))).await;
            for (connection, refusal) in batch.iter().zip(refusals) {
                if refusal.is_some() {
                    suspects.push(connection);
                }
            }
            tokio::task::yield_now().await;
        }
        // The watches of pods and of endpoints may disagree for a moment, so only what lasts is reported.
        if !suspects.is_empty() {
            sleep(PAUSE).await;
        }
        let mut refused = Vec::new();
        for (object, backend) in suspects {
            if let Some(refusal) = self.refusal(services, backend).await {
                refused.push((object.clone(), self.describe(backend, refusal)));
            }
        }
        refused
    }

    /// Returns why isolation refuses an address of `backend`, if it does.
    async fn refusal(&self, services: &Services, backend: &Backend) -> Option<Refusal> {
        let addresses = match &backend.external {
            Some(external) => {
                let endpoints = timeout(LOOKUP_TIMEOUT, self.egress.endpoints(external))
                    .await
                    .ok()?
                    .ok()?;
                let mut addresses: Vec<_> = endpoints.iter().map(|endpoint| endpoint.address).collect();
                // The same cause must give the same message in every check.
                addresses.sort();
                addresses
            }
            None => services.ready_endpoints(&backend.service, &backend.port),
        };
        addresses
            .into_iter()
            .filter_map(|address| self.guard.permit(backend, address).err())
            .find(|refusal| matches!(refusal, Refusal::Policy(_) | Refusal::TooManyEndpoints))
    }

    /// The message names only what the tenant has written, and nothing of the other namespace.
    fn describe(&self, backend: &Backend, refusal: Refusal) -> Problem {
        let server = match &backend.external {
            Some(external) => format!("{}:{}", external.host, external.port),
            None => format!("an endpoint of Service {}", backend.service),
        };
        let (reason, verb) = if self.options.isolates_namespaces {
            ("RefusedByIsolation", "refuses")
        } else {
            ("NotIsolated", "would refuse")
        };
        let message = format!("the setting ingress-isolation {verb} connections to {server}, because {refusal}");
        Problem(reason, message)
    }

    /// Gives each Ingress the annotation for its first finding, or removes it. A write that fails is repeated next time.
    async fn annotate(&self, subjects: &Subjects, refused: &[(Object, Problem)]) {
        // With isolation, an ignored claim to another's host is no fault of the cluster, and its Event is enough.
        let (own_annotation, foreign_hosts) = if self.options.isolates_namespaces {
            (REFUSAL_ANNOTATION, &[][..])
        } else {
            (WARNING_ANNOTATION, &subjects.foreign_hosts[..])
        };
        let mut first_findings = HashMap::new();
        for (object, problem) in refused.iter().chain(foreign_hosts) {
            first_findings.entry(&object.metadata.uid).or_insert(&problem.1);
        }
        let mut writer = Writer {
            client: &self.client,
            may_remove: true,
            failed: false,
        };
        for ingress in &subjects.ingresses {
            let finding = first_findings.get(&ingress.metadata.uid).copied();
            let mut changes = Map::new();
            for name in [WARNING_ANNOTATION, REFUSAL_ANNOTATION] {
                let wanted = finding.filter(|_| name == own_annotation);
                if ingress.metadata.annotations.as_ref().and_then(|all| all.get(name)) != wanted {
                    changes.insert(name.into(), json!(wanted));
                }
            }
            if !changes.is_empty() {
                writer.annotate_ingress(ingress, changes.into()).await;
            }
        }
    }
}
