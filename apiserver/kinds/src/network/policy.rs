//! Network policies.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, ip, meta, names, pod};
use serde_json::Value;

const DIRECTIONS: [(&str, &str); 2] = [("ingress", "from"), ("egress", "to")];

pub struct NetworkPolicy;

impl Strategy for NetworkPolicy {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        meta::label_selector(&spec.at("podSelector"), e);
        for (direction, peers) in DIRECTIONS {
            for rule in spec.at(direction).items() {
                rule.at("ports").items().for_each(|p| port(&p, e));
                rule.at(peers).items().for_each(|p| peer(&p, e));
            }
        }
        let types = spec.at("policyTypes");
        if types.len() > DIRECTIONS.len() {
            types.invalid("may not specify more than two policyTypes", e);
            return;
        }
        for kind in types.items() {
            kind.one_of_if_set(&["Ingress", "Egress"], e);
        }
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        let spec = root.at("spec");
        for (direction, peers) in DIRECTIONS {
            for rule in spec.at(direction).items() {
                for peer in rule.at(peers).items() {
                    let block = peer.at("ipBlock");
                    ip::range_warnings(&block.at("cidr"), &mut found);
                    let except = block.at("except");
                    except.items().for_each(|r| ip::range_warnings(&r, &mut found));
                }
            }
        }
        found
    }
}

fn port(p: &Field, errors: &mut Errors) {
    p.at("protocol").one_of_if_set(&["TCP", "UDP", "SCTP"], errors);
    let (port, end) = (p.at("port"), p.at("endPort"));
    let first = match port.value {
        Value::Null if end.is_set() => {
            return end.invalid("may not be specified when `port` is not specified", errors);
        }
        Value::Null => return,
        Value::String(name) => {
            if end.is_set() {
                end.invalid("may not be specified when `port` is non-numeric", errors);
            }
            return port.each(names::port_name(name), errors);
        }
        _ => port.int().unwrap_or(0),
    };
    for why in names::port_number(first) {
        port.invalid(&why, errors);
    }
    if let Some(last) = end.int() {
        if last < first {
            end.invalid_as(port.value, "must be greater than or equal to `port`", errors);
        }
        pod::port_number(&end, errors);
    }
}

fn peer(p: &Field, errors: &mut Errors) {
    let (pods, namespaces, block) = (p.at("podSelector"), p.at("namespaceSelector"), p.at("ipBlock"));
    for selector in [&pods, &namespaces] {
        meta::label_selector(selector, errors);
    }
    let selects = pods.is_set() || namespaces.is_set();
    if block.is_set() {
        ip_block(&block, errors);
        if selects {
            p.forbidden("may not specify both ipBlock and another peer", errors);
        }
    } else if !selects {
        p.required("must specify a peer", errors);
    }
}

fn ip_block(block: &Field, errors: &mut Errors) {
    let range = block.at("cidr");
    if range.text().is_empty() {
        return range.required("", errors);
    }
    ip::valid_range(&range, errors);
    let Some((address, length)) = ip::parse_range(range.text()) else {
        return;
    };
    for except in block.at("except").items() {
        ip::valid_range(&except, errors);
        let Some((inner, inner_length)) = ip::parse_range(except.text()) else {
            continue;
        };
        let same_family = address.is_ipv4() == inner.is_ipv4();
        let within = same_family && ip::network(inner, length) == ip::network(address, length);
        if !within || length >= inner_length {
            except.invalid("must be a strict subset of `cidr`", errors);
        }
    }
}
