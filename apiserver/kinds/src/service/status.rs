//! What a load balancer tells of itself, in Services and Ingresses.
use super::super::field::{Errors, Field};
use super::super::{ip, names};

pub fn validate(root: &Field, e: &mut Errors) {
    let (status, kind) = (root.at("status"), root.at("spec").at("type").text());
    let balancer = status.at("loadBalancer");
    let ingress = balancer.at("ingress");
    if kind != "LoadBalancer" && ingress.len() > 0 {
        ingress.forbidden("may only be used when `spec.type` is 'LoadBalancer'", e);
        return;
    }
    load_balancer(&ingress, e);
    for at in ingress.items() {
        let (address, mode) = (at.at("ip").text(), at.at("ipMode"));
        match (address.is_empty(), mode.is_set()) {
            (false, false) => mode.required("must be specified when `ip` is set", e),
            (true, true) => mode.forbidden("may not be specified when `ip` is not set", e),
            _ => mode.one_of_if_set(&["Proxy", "VIP"], e),
        }
    }
}

/// The addresses at which it is reached.
pub fn load_balancer(ingress: &Field, errors: &mut Errors) {
    for at in ingress.items() {
        if !at.at("ip").text().is_empty() {
            ip::valid(&at.at("ip"), errors);
        }
        let host = at.at("hostname");
        if !host.text().is_empty() {
            host.valid(names::dns_subdomain, errors);
            if ip::parse(host.text()).is_some() {
                host.invalid("must be a DNS name, not an IP address", errors);
            }
        }
    }
}
