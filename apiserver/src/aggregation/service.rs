//! Where the Service of an APIService is, and what is wrong with it
//! (upstream: apiserver/pkg/util/proxy, kube-aggregator/pkg/controllers/status/remote).

use keelson_kinds::crd::Condition;
use keelson_machinery::tree::{items, text};
use keelson_webhooks::{Place, Reference};
use serde_json::Value;

/// Finds the places of a Service in its objects.
pub struct Lookup<'a>(pub &'a Reference);

impl Lookup<'_> {
    fn port_of<'a>(&self, service: &'a Value) -> Option<&'a Value> {
        let mut ports = items(&service["spec"]["ports"]).iter();
        ports.find(|p| p["port"] == self.0.port)
    }

    /// Every place where the Service can be called: its cluster IP, or its ready endpoints.
    pub(crate) fn places(
        &self,
        service: Option<&Value>,
        slices: &[Value],
        to_endpoints: bool,
    ) -> Result<Vec<Place>, String> {
        let Reference { name, port, .. } = self.0;
        let service = service.ok_or_else(|| format!("service {name:?} not found"))?;
        let spec = &service["spec"];
        match text(&spec["type"]) {
            "ExternalName" if !to_endpoints => return Ok(vec![(text(&spec["externalName"]).to_owned(), *port)]),
            "ClusterIP" | "NodePort" | "LoadBalancer" => {}
            other => return Err(format!("unsupported service type {other:?}")),
        }
        let found = self.port_of(service);
        let found = found.ok_or_else(|| format!("no service port {port} found for service {name:?}"))?;
        // One without an address of its own has nothing else than its endpoints.
        let address = text(&spec["clusterIP"]);
        if !to_endpoints && !matches!(address, "" | "None") {
            return Ok(vec![(address.to_owned(), *port)]);
        }
        let family = &spec["ipFamilies"][0];
        let (first, others): (Vec<&Value>, Vec<&Value>) = slices.iter().partition(|s| s["addressType"] == *family);
        let port_name = text(&found["name"]);
        let mut places = endpoints(&first, port_name);
        if places.is_empty() {
            places = endpoints(&others, port_name);
        }
        match places.is_empty() {
            true => Err(format!("no endpoints available for service {name:?}")),
            false => Ok(places),
        }
    }

    /// What is wrong already before the server is asked.
    pub(super) fn fault(&self, service: Option<&Value>, slices: &[Value]) -> Option<Condition> {
        let Reference { namespace, name, port } = self.0;
        let Some(service) = service else {
            let message = format!("service/{name} in {namespace:?} is not present");
            return Some(unavailable("ServiceNotFound", message));
        };
        if service["spec"]["type"] != "ClusterIP" {
            return None;
        }
        let Some(found) = self.port_of(service) else {
            let message = format!("service/{name} in {namespace:?} is not listening on port {port}");
            return Some(unavailable("ServicePortError", message));
        };
        if slices.is_empty() {
            let message = format!("cannot find endpointslices for service/{name} in {namespace:?}");
            return Some(unavailable("EndpointsNotFound", message));
        }
        let port_name = text(&found["name"]);
        let all: Vec<&Value> = slices.iter().collect();
        endpoints(&all, port_name).is_empty().then(|| {
            let message = format!(
                "endpointslices for service/{name} in {namespace:?} have no addresses with port name {port_name:?}"
            );
            unavailable("MissingEndpoints", message)
        })
    }
}

pub(super) fn unavailable(reason: &'static str, message: String) -> Condition {
    Condition {
        kind: "Available",
        is_true: false,
        reason,
        message,
    }
}

/// The first address of each ready endpoint, at the port of that name.
fn endpoints(slices: &[&Value], port_name: &str) -> Vec<Place> {
    let mut places = Vec::new();
    for slice in slices {
        let port = items(&slice["ports"]).iter().find(|p| text(&p["name"]) == port_name);
        let port = port.and_then(|p| u16::try_from(p["port"].as_u64()?).ok());
        let Some(port) = port else { continue };
        let ready = items(&slice["endpoints"])
            .iter()
            .filter(|e| e["conditions"]["ready"] != false);
        places.extend(ready.filter_map(|e| Some((e["addresses"][0].as_str()?.to_owned(), port))));
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn slice(family: &str, port_name: &str, endpoints: Value) -> Value {
        json!({"addressType": family, "ports": [{"name": port_name, "port": 8443}], "endpoints": endpoints})
    }

    #[test]
    fn where_a_service_is_and_what_is_wrong_with_it() {
        let at = Reference::read(&json!({"namespace": "n", "name": "s", "port": 443}));
        assert_eq!(at.host(), "s.n.svc");
        let service = |kind: &str, ip: &str| {
            json!({"spec": {"type": kind, "clusterIP": ip, "externalName": "example.com", "ipFamilies": ["IPv6"],
                "ports": [{"name": "https", "port": 443}]}})
        };
        let ready = json!([{"addresses": ["a"], "conditions": {"ready": false}}, {"addresses": ["b"]}]);
        let slices = [
            slice("IPv4", "https", json!([{"addresses": ["c"]}])),
            slice("IPv6", "https", ready),
            slice("IPv6", "http", json!([{"addresses": ["d"]}])),
        ];
        let place = |s: &str, port: u16| Ok(vec![(s.to_owned(), port)]);
        let plain = service("ClusterIP", "10.0.0.1");
        let cases = [
            (&plain, false, place("10.0.0.1", 443)),
            (&plain, true, place("b", 8443)),
            (&service("ClusterIP", "None"), false, place("b", 8443)),
            (&service("ExternalName", ""), false, place("example.com", 443)),
            (
                &service("ExternalName", ""),
                true,
                Err("unsupported service type \"ExternalName\"".to_owned()),
            ),
        ];
        for (service, to_endpoints, expected) in cases {
            assert_eq!(Lookup(&at).places(Some(service), &slices, to_endpoints), expected);
        }
        assert_eq!(Lookup(&at).places(Some(&plain), &slices[..1], true), place("c", 8443));
        let none = Lookup(&at).places(Some(&plain), &slices[2..], true).unwrap_err();
        assert_eq!(none, "no endpoints available for service \"s\"");

        let other_port = Reference {
            port: 444,
            ..at.clone()
        };
        let faults: [(&Reference, Option<&Value>, &[Value], &str); 4] = [
            (
                &at,
                None,
                &slices[..],
                "ServiceNotFound: service/s in \"n\" is not present",
            ),
            (
                &other_port,
                Some(&plain),
                &slices,
                "ServicePortError: service/s in \"n\" is not listening on port 444",
            ),
            (
                &at,
                Some(&plain),
                &[],
                "EndpointsNotFound: cannot find endpointslices for service/s in \"n\"",
            ),
            (
                &at,
                Some(&plain),
                &slices[2..],
                "MissingEndpoints: endpointslices for service/s in \"n\" have no addresses with port name \"https\"",
            ),
        ];
        for (at, service, slices, expected) in faults {
            let fault = Lookup(at).fault(service, slices).unwrap();
            assert_eq!(format!("{}: {}", fault.reason, fault.message), expected);
        }
        assert_eq!(Lookup(&at).fault(Some(&plain), &slices), None);
    }
}
