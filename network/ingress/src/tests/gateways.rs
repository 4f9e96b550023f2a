//! Gateway API: routing, references and statuses.

use super::{Fixture, ingress, object};
use crate::json::{Fields, Parts};
use crate::translate::{GATEWAY_GROUP, Plan};
use serde_json::{Value, json};

pub fn class() -> Value {
    object("GatewayClass", "class", json!({"controllerName": crate::CONTROLLER}))
}

fn gateway(name: &str, protocol: &str, port: u16) -> Value {
    let listener = json!({"name": "l", "protocol": protocol, "port": port, "hostname": "*.g"});
    object(
        "Gateway",
        name,
        json!({"gatewayClassName": "class", "listeners": [listener]}),
    )
}

fn route(rules: Value) -> Value {
    object("HTTPRoute", "r", json!({"parentRefs": [{"name": "g"}], "rules": rules}))
}

fn rule(when: Value, service: &str) -> Value {
    json!({"matches": [when], "backendRefs": [{"name": service, "port": 80}]})
}

pub fn status<'a>(plan: &'a Plan, name: &str) -> &'a Value {
    &plan
        .statuses
        .iter()
        .find(|(object, _)| object.name() == name)
        .unwrap()
        .1
}

fn reasons(holder: &Value) -> Vec<&str> {
    holder
        .list("conditions")
        .iter()
        .map(|condition| condition.text("reason"))
        .collect()
}

#[tokio::test]
async fn matches_follow_the_precedence_and_filters_apply() {
    let f = Fixture::new().await;
    let filtered = |path: &str, filter: Value| {
        let mut rule = rule(json!({"path": {"value": path}}), "a");
        rule["filters"] = json!([filter]);
        rule
    };
    let set = |name: &str| json!({"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": name, "value": "1"}]}});
    let rules = json!([
        {"backendRefs": [{"name": "b", "port": 80, "weight": 0}, {"name": "a", "port": 80}]},
        rule(json!({"queryParams": [{"name": "q", "value": "1"}]}), "b"),
        rule(json!({"headers": [{"name": "V", "type": "RegularExpression", "value": "[0-9]"}]}), "a"),
        rule(json!({"method": "PUT"}), "b"),
        filtered("/old", json!({"type": "URLRewrite", "urlRewrite": {"path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"}}})),
        filtered("/away", json!({"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}})),
        filtered("/set", set("added")),
        filtered("/length", set("Content-Length")),
        filtered("/guarded", json!({"type": "ExtensionRef"})),
    ]);
    let plan = f.apply(&[
        class(),
        gateway("g", "HTTP", 80),
        route(rules),
        ingress("i.g/ Prefix b", &[]),
    ]);
    assert_eq!(
        reasons(&status(&plan, "r")["parents"][0]),
        ["Accepted", "ResolvedRefs", "UnsupportedValue"]
    );
    f.check(&[
        ("GET x.y.g/", "<a "),
        ("GET g/", "404 Not"),
        ("GET i.g/", "<b "),
        ("GET x.g/?q=1\nV: 12", "<b "),
        ("GET x.g/?q=1\nV: 1", "<a "),
        ("PUT x.g/\nV: 1", "<b "),
        ("PUT x.g/old/x", "<a /x>"),
        ("GET x.g/old", "<a />"),
        ("GET x.g/away?q", "location: https://x.g/away?q\r"),
        ("GET x.g/set", "added: 1"),
        ("GET x.g/length", "500 Internal"),
        ("GET x.g/guarded", "500 Internal"),
    ])
    .await;
}

#[tokio::test]
async fn a_route_reports_why_it_is_not_served() {
    let f = Fixture::new().await;
    let from = json!({"group": GATEWAY_GROUP, "kind": "HTTPRoute", "namespace": "x"});
    let mut grant = object(
        "ReferenceGrant",
        "grant",
        json!({"from": [from], "to": [{"kind": "Service", "name": "a"}]}),
    );
    grant["metadata"]["namespace"] = json!("y");
    let backend = "/spec/rules/0/backendRefs/0";
    for (field, value, reason, response) in [
        (
            backend,
            json!({"namespace": "y", "name": "a", "port": 80}),
            "ResolvedRefs",
            "<a ",
        ),
        (
            backend,
            json!({"namespace": "y", "name": "b", "port": 80}),
            "RefNotPermitted",
            "500 Internal",
        ),
        (
            backend,
            json!({"name": "a", "port": 81}),
            "BackendNotFound",
            "500 Internal",
        ),
        (backend, json!({"kind": "Bucket"}), "InvalidKind", "500 Internal"),
        (
            "/spec/parentRefs/0",
            json!({"name": "g", "port": 81}),
            "NoMatchingParent",
            "404 Not",
        ),
        (
            "/spec/hostnames",
            json!(["other"]),
            "NoMatchingListenerHostname",
            "404 Not",
        ),
        ("/metadata/namespace", json!("y"), "NotAllowedByListeners", "404 Not"),
    ] {
        let mut route = route(json!([rule(json!({}), "a")]));
        route["spec"]["hostnames"] = json!([]);
        route["spec"]["parentRefs"][0]["namespace"] = json!("x");
        *route.pointer_mut(field).unwrap() = value;
        let plan = f.apply(&[class(), gateway("g", "HTTP", 80), grant.clone(), route]);
        assert!(
            reasons(&status(&plan, "r")["parents"][0]).contains(&reason),
            "{reason}: {}",
            status(&plan, "r")
        );
        f.check(&[("GET x.g/", response)]).await;
    }
}

#[tokio::test]
async fn gateways_conflict_unless_each_has_an_address() {
    let mut f = Fixture::new().await;
    for (protocol, port, reason) in [
        ("HTTP", 80, "HostnameConflict"),
        ("HTTPS", 80, "ProtocolConflict"),
        ("HTTP", 6443, "PortUnavailable"),
        ("TCP", 81, "UnsupportedProtocol"),
    ] {
        let plan = f.apply(&[class(), gateway("g", "HTTP", 80), gateway("late", protocol, port)]);
        assert_eq!(reasons(status(&plan, "g")), ["Accepted", "Programmed"]);
        assert_eq!(reasons(&status(&plan, "late")["listeners"][0])[0], reason);
        assert_eq!((plan.ports.len(), plan.load_balancers.len()), (1, 0));
    }
    f.options.gateway_addresses = true;
    let plan = f.apply(&[
        class(),
        gateway("missing", "HTTP", 80),
        gateway("g", "HTTP", 80),
        route(json!([rule(json!({}), "a")])),
    ]);
    assert_eq!(reasons(status(&plan, "missing")), ["Accepted", "AddressNotAssigned"]);
    assert_eq!(plan.load_balancers.len(), 2);
    f.check(&[("GET x.g/", "<a ")]).await;
}

#[tokio::test]
async fn a_status_is_written_once_and_other_controllers_keep_their_entries() {
    let f = Fixture::new().await;
    let foreign = json!({"parents": [{"controllerName": "example.com/other"}]});
    let mut objects = [
        route(json!([{}])),
        class(),
        gateway("g", "HTTP", 80),
        ingress("h/ Prefix a", &[]),
    ];
    objects[0]["status"] = foreign.clone();
    let plan = f.apply(&objects);
    for object in &mut objects {
        object["status"] = status(&plan, object["metadata"].text("name")).clone();
    }
    assert!(f.apply(&objects).statuses.is_empty());
    assert_eq!(*status(&f.apply(&objects[..1]), "r"), foreign);
}
