//! Reconciles one Service.

use super::claims::{Claim, Claims};
use super::nodes::Nodes;
use super::{BALANCED, BY_NODE_PORT, FINALIZER, is_ours, write};
use crate::objects::{self, balanced};
use crate::ports::{self, Port};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{LoadBalancerIngress, PortStatus, Service, ServicePort, ServiceSpec};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::events::object_ref;
use keelson_client::informer::key_of;
use keelson_client::{Client, EventRecorder, ObjectExt, Result, Store, WorkQueue};
use parking_lot::Mutex;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// No event tells when a program on the machine closes its port.
const PENDING_RETRY: Duration = Duration::from_secs(10);
/// Events expire, so the reason for a pending Service is repeated.
const REPORT_EVERY: Duration = Duration::from_secs(600);

/// The ports times the addresses in the status of one Service. The API server stores little more.
const STATUS_PORTS_MAX: usize = 40_000;

pub struct Controller {
    ranges: Vec<IpNet>,
    client: Client,
    recorder: EventRecorder,
    queue: WorkQueue<String>,
    services: Store<Service>,
    slices: Store<EndpointSlice>,
    nodes: Arc<Mutex<Nodes>>,
    claims: Claims,
    /// The Services that were refused, with the reason and the time of its last event.
    pending: BTreeMap<String, (String, Instant)>,
}

impl Controller {
    /// Restores the claims from the Services' status. The older Service wins a conflict.
    pub fn new(
        ranges: Vec<IpNet>,
        client: Client,
        queue: WorkQueue<String>,
        services: Store<Service>,
        slices: Store<EndpointSlice>,
        nodes: Arc<Mutex<Nodes>>,
    ) -> Controller {
        let mut claims = Claims::default();
        let mut all = services.by_index(BALANCED, "");
        all.sort_by_key(|service| service.metadata.creation_timestamp.as_ref().map(|time| time.0));
        for service in all {
            let held: Vec<Claim> = if ranges.is_empty() {
                let ports = objects::ingress(&service)
                    .iter()
                    .flat_map(|entry| entry.ports.iter().flatten());
                ports
                    .map(|port| Claim::Port(Port::new(port.port, &port.protocol)))
                    .collect()
            } else {
                objects::ingress_ips(&service).into_iter().map(Claim::Address).collect()
            };
            claims.add(&key_of(&*service), &held);
        }
        let recorder = EventRecorder::new(client.clone(), "service-controller", "");
        Controller {
            ranges,
            client,
            recorder,
            queue,
            services,
            slices,
            nodes,
            claims,
            pending: BTreeMap::new(),
        }
    }

    pub async fn sync(&mut self, key: &str) -> Result<()> {
        let service = self.services.get(key).filter(|service| is_ours(service));
        let mut claims = Vec::new();
        if let Some(service) = &service
            && let Some(spec) = balanced(service)
        {
            claims = self.ensure(key, service, spec).await?;
        } else {
            self.pending.remove(key);
            if let Some(service) = &service {
                self.clean_up(service).await?;
            }
        }
        if self.claims.set(key, &claims) {
            self.pending.keys().for_each(|waiting| self.queue.add(waiting.clone()));
        }
        Ok(())
    }

    /// Returns the claims that the Service's status now shows.
    async fn ensure(&mut self, key: &str, service: &Service, spec: &ServiceSpec) -> Result<Vec<Claim>> {
        let mut service = service.clone();
        if !service.has_finalizer(FINALIZER) {
            service = write::finalizer(&self.client, &service, true).await?;
            self.event(&service, "Normal", "EnsuringLoadBalancer", "Ensuring load balancer");
        }
        let decision = self
            .decide(key, spec, objects::pool(&service))
            .and_then(|(claims, addresses)| check_size(spec, &addresses).map(|()| (claims, addresses)));
        match &decision {
            Ok(_) => drop(self.pending.remove(key)),
            Err(why) => self.refuse(key, &service, why),
        }
        let (claims, addresses) = decision.unwrap_or_default();
        // A write that fails may still have happened, so the old and the new claims are held until one succeeds.
        self.claims.add(key, &claims);
        let ingress: Vec<_> = addresses.iter().map(|ip| ingress_entry(*ip, spec)).collect();
        if objects::ingress(&service) != ingress {
            write::status(&self.client, &service, &ingress).await?;
            if !ingress.is_empty() {
                self.event(&service, "Normal", "EnsuredLoadBalancer", "Ensured load balancer");
            } else if !self.pending.contains_key(key) {
                self.event(
                    &service,
                    "Warning",
                    "UnAvailableLoadBalancer",
                    "There are no available nodes for LoadBalancer",
                );
            }
        }
        Ok(claims)
    }

    fn decide(&self, key: &str, spec: &ServiceSpec, pool: Option<&str>) -> Result<(Vec<Claim>, Vec<IpAddr>), String> {
        let nodes = self.nodes.lock();
        if !self.ranges.is_empty() {
            let addresses = self
                .claims
                .addresses(key, spec, &self.ranges, &|ip| nodes.need(&Claim::Address(ip)))?;
            return Ok((addresses.iter().copied().map(Claim::Address).collect(), addresses));
        }
        let listening = LazyCell::new(ports::listening);
        let claims = self.claims.ports(key, spec, &|port, is_new| {
            if nodes.need(&Claim::Port(port.clone())) {
                return Some("SSH or the cluster itself".into());
            }
            let program = || {
                listening
                    .contains(port)
                    .then(|| "the built-in ingress or another program".into())
            };
            is_new
                .then(|| self.node_port_user(key, port).or_else(program))
                .flatten()
        })?;
        // The proxy serves only the addresses in the status, so a node stays there until its last pod stops serving.
        let only = objects::is_local(spec).then(|| objects::endpoint_nodes(&self.slices, key).serving);
        Ok((claims, nodes.addresses(spec, pool, only.as_ref())?))
    }

    fn node_port_user(&self, key: &str, port: &Port) -> Option<String> {
        let services = self.services.by_index(BY_NODE_PORT, &port.to_string());
        let other = services
            .iter()
            .map(|service| key_of(&**service))
            .find(|other| other != key)?;
        Some(format!("Service {other} as a node port"))
    }

    fn refuse(&mut self, key: &str, service: &Service, why: &str) {
        let is_reported = |(reported, at): &(String, Instant)| reported == why && at.elapsed() < REPORT_EVERY;
        if !self.pending.get(key).is_some_and(is_reported) {
            let message = format!("Error syncing load balancer: failed to ensure load balancer: {why}");
            self.event(service, "Warning", "SyncLoadBalancerFailed", &message);
            self.pending.insert(key.to_owned(), (why.to_owned(), Instant::now()));
        }
        self.queue.add_after(key.to_owned(), PENDING_RETRY);
    }

    async fn clean_up(&self, service: &Service) -> Result<()> {
        let mut service = service.clone();
        if !objects::ingress(&service).is_empty() {
            service = write::status(&self.client, &service, &[]).await?;
            self.event(&service, "Normal", "DeletingLoadBalancer", "Deleting load balancer");
        }
        write::finalizer(&self.client, &service, false).await?;
        self.event(&service, "Normal", "DeletedLoadBalancer", "Deleted load balancer");
        Ok(())
    }

    fn event(&self, service: &Service, kind: &str, reason: &str, message: &str) {
        self.recorder
            .event(&object_ref(service), kind, reason, message.to_owned());
    }
}

fn check_size(spec: &ServiceSpec, addresses: &[IpAddr]) -> Result<(), String> {
    let (ports, addresses) = (spec.ports.iter().flatten().count(), addresses.len());
    if ports * addresses > STATUS_PORTS_MAX {
        return Err(format!(
            "{ports} ports times {addresses} addresses exceed the limit of {STATUS_PORTS_MAX}; use fewer ports, or \
             choose one address with loadBalancerIP"
        ));
    }
    Ok(())
}

/// The entry lists the ports that were granted: the proxy does not serve a port that is added to the spec before it
/// stands here too.
fn ingress_entry(ip: IpAddr, spec: &ServiceSpec) -> LoadBalancerIngress {
    let granted = |port: &ServicePort| PortStatus {
        port: port.port,
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".into()),
        error: None,
    };
    LoadBalancerIngress {
        ip: Some(ip.to_string()),
        ip_mode: Some("VIP".into()),
        ports: Some(spec.ports.iter().flatten().map(granted).collect()),
        hostname: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_has_a_bounded_number_of_ports() {
        let spec = ServiceSpec {
            ports: Some(vec![ServicePort::default(); 10_000]),
            ..ServiceSpec::default()
        };
        let addresses = [IpAddr::from([192, 0, 2, 1]); 5];
        assert_eq!(check_size(&spec, &addresses[..4]), Ok(()));
        assert!(check_size(&spec, &addresses).is_err_and(|why| why.contains("the limit of 40000")));
    }
}
