//! The ServiceCIDR `kubernetes` and the Service `default/kubernetes`.
use super::{Options, resource};
use ipnet::IpNet;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{self, items};
use keelson_machinery::{meta, time};
use serde_json::{Value, json};
use std::net::IpAddr;

const NAME: &str = "kubernetes";

/// The first usable address of the Service range: the Service `kubernetes` has it.
pub fn kubernetes_service_ip(cidr: &IpNet) -> IpAddr {
    match cidr {
        IpNet::V4(n) => IpAddr::V4(u32::from(n.network()).saturating_add(1).into()),
        IpNet::V6(n) => IpAddr::V6(u128::from(n.network()).saturating_add(1).into()),
    }
}

/// When the objects are checked.
#[derive(Clone, Copy, PartialEq)]
pub enum Occasion {
    /// This server's options replace what can be replaced.
    Start,
    /// Only what is missing is added: another server may have other options.
    Upkeep,
}

/// Creates or updates both. It fails with 409 or 422 if another server is faster.
pub async fn ensure(objects: &dyn Objects, options: &Options, occasion: Occasion) -> Result<(), ApiError> {
    ensure_cidr(objects, options, occasion).await?;
    let (services, port) = (resource("", "v1", "services")?, options.advertise.port());
    if let Some(mut old) = objects.get(services, "default", NAME).await? {
        if occasion == Occasion::Start
            && let Some(target) = old
                .pointer_mut("/spec/ports/0/targetPort")
                .filter(|target| **target != port)
        {
            *target = port.into();
            objects.update(services, "default", NAME, old).await?;
        }
        return Ok(());
    }
    let ip = options.service_cidrs.first().map(kubernetes_service_ip);
    let object = json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": NAME, "labels": {"provider": "kubernetes", "component": "apiserver"}},
        "spec": {"clusterIP": ip, "ipFamilyPolicy": "SingleStack",
            "ports": [{"name": "https", "protocol": "TCP", "port": 443, "targetPort": port}]}});
    objects.create(services, "default", object).await.map(drop)
}

async fn ensure_cidr(objects: &dyn Objects, options: &Options, occasion: Occasion) -> Result<(), ApiError> {
    let kind = resource("networking.k8s.io", "v1", "servicecidrs")?;
    let wanted: Vec<Value> = options
        .service_cidrs
        .iter()
        .map(|range| range.trunc().to_string().into())
        .collect();
    let Some(mut cidr) = objects.get(kind, "", NAME).await? else {
        let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
            "metadata": {"name": NAME}, "spec": {"cidrs": wanted}});
        return objects.create(kind, "", object).await.map(drop);
    };
    let stored = items(&cidr["spec"]["cidrs"]);
    let is_unmarked = items(&cidr["status"]["conditions"]).is_empty() && meta::deletion_timestamp(&cidr).is_none();
    match (occasion, stored == wanted) {
        (Occasion::Start, false) if wanted.starts_with(stored) => {
            tree::set(&mut cidr, "spec", "cidrs", wanted.into());
            objects.update(kind, "", NAME, cidr).await?;
        }
        (Occasion::Start, false) => tracing::warn!(
            ranges = %cidr["spec"]["cidrs"],
            "the ServiceCIDR kubernetes differs from --service-cluster-ip-range, and stays in force until it is deleted"
        ),
        (Occasion::Upkeep, true) if is_unmarked => {
            let ready = json!([{"type": "Ready", "status": "True", "reason": "",
                "message": "Kubernetes default Service CIDR is ready",
                "lastTransitionTime": time::format(jiff::Timestamp::now())}]);
            tree::set(&mut cidr, "status", "conditions", ready);
            objects.update_status(kind, "", NAME, cidr).await?;
        }
        _ => {}
    }
    Ok(())
}
