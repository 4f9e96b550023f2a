//! Gives each Service of the type LoadBalancer an address, unless it names a class of load balancers.

use crate::addresses::{AddressPool, LOAD_BALANCER_RANGE};
use crate::{Outcome, Simulation, is_manual, patch_version};
use k8s_openapi::api::core::v1::Service;
use keelson_client::informer::key_of;
use keelson_client::{Client, Error, ListParams, Store};
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use serde_json::json;
use std::net::Ipv4Addr;
use std::sync::Arc;

struct LoadBalancers {
    client: Client,
    store: Store<Service>,
    addresses: AddressPool,
}

pub async fn run(simulation: &Simulation) {
    let (informer, queue) = simulation
        .watch::<Service>(ListParams::fields("spec.type=LoadBalancer"))
        .await;
    let addresses = AddressPool::default();
    for service in informer.store().list() {
        addresses.adopt(
            &key_of(&*service),
            text(&json!(service.status)["loadBalancer"]["ingress"][0]["ip"]),
        );
    }
    let load_balancers = Arc::new(LoadBalancers {
        client: simulation.client.clone(),
        store: informer.store(),
        addresses,
    });
    queue.run(1, move |key| load_balancers.clone().reconcile(key)).await;
}

impl LoadBalancers {
    async fn reconcile(self: Arc<Self>, key: String) -> Outcome {
        let service = json!(self.store.get(&key));
        if service.is_null() || is_manual(&service) || service["spec"]["loadBalancerClass"].is_string() {
            self.addresses.release(&key);
            return Ok(None);
        }
        if let Some(ingress) = service["status"]["loadBalancer"]["ingress"].get(0) {
            self.addresses.adopt(&key, text(&ingress["ip"]));
            return Ok(None);
        }
        let requested = text(&service["spec"]["loadBalancerIP"]).parse::<Ipv4Addr>().ok();
        let address = requested.or_else(|| self.addresses.assign(&key, &key, LOAD_BALANCER_RANGE));
        let address =
            address.ok_or_else(|| Error::Config("no address is left for a simulated load balancer".into()))?;
        let path = format!(
            "/api/v1/namespaces/{}/services/{}/status",
            meta::namespace(&service),
            meta::name(&service)
        );
        let patch = json!({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}});
        patch_version(&self.client, &path, &service, patch).await.map(|_| None)
    }
}
