//! Endpoints, which EndpointSlices have replaced.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, ip, names, pod};
use keelson_machinery::tree::same;
use serde_json::Value;

const MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
const LISTS: [&str; 2] = ["addresses", "notReadyAddresses"];

pub struct Endpoints;

impl Strategy for Endpoints {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        for subset in root.at("subsets").items() {
            if LISTS.iter().all(|list| subset.at(list).len() == 0) {
                subset.required("must specify `addresses` or `notReadyAddresses`", e);
            }
            for list in LISTS {
                subset.at(list).items().for_each(|a| address(&a, e));
            }
            let ports = subset.at("ports");
            ports.items().for_each(|p| port(&p, ports.len() > 1, e));
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        // What was taken by an earlier version stays valid.
        if !same(&root.value["subsets"], &old["subsets"]) {
            self.validate(c, root, errors);
        }
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        if object["metadata"]["labels"][MANAGED_BY] == "endpoint-controller" {
            return found;
        }
        for subset in root.at("subsets").items() {
            for list in LISTS {
                let addresses = subset.at(list);
                addresses.items().for_each(|a| ip::warnings(&a.at("ip"), &mut found));
            }
        }
        found
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}

fn address(a: &Field, errors: &mut Errors) {
    ip::valid(&a.at("ip"), errors);
    let (host, node) = (a.at("hostname"), a.at("nodeName"));
    host.valid_or_empty(names::dns_label, errors);
    node.valid_if_set(names::dns_subdomain, errors);
    ip::endpoint(&a.at("ip"), errors);
}

fn port(p: &Field, named: bool, errors: &mut Errors) {
    let (name, number, app) = (p.at("name"), p.at("port"), p.at("appProtocol"));
    if !name.text().is_empty() {
        name.valid(names::dns_label, errors);
    } else if named {
        name.required("", errors);
    }
    pod::port_number(&number, errors);
    p.at("protocol").one_of(&["SCTP", "TCP", "UDP"], errors);
    app.valid_if_set(names::qualified_name, errors);
}
