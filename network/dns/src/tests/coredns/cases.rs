//! The objects and queries that `cases.yaml` describes.

use super::*;
use hickory_proto::op::OpCode;
use hickory_proto::rr::DNSClass;

pub struct Cases(Value);

fn words(text: &Value) -> impl Iterator<Item = &str> {
    text.as_str().unwrap_or_default().split_whitespace()
}

fn list(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Cases {
    pub fn load() -> Cases {
        Cases(
            keelson_yaml::parse_document(read("cases.yaml").as_bytes())
                .unwrap()
                .value,
        )
    }

    pub fn corefile(&self) -> &str {
        self.0["corefile"].as_str().unwrap()
    }

    /// Each object, with the path of its collection.
    pub fn objects(&self) -> Vec<(String, Value)> {
        let namespace = |name| ("/api/v1/namespaces".to_owned(), json!({"metadata": {"name": name}}));
        let mut objects = Vec::from(["default", "kube-system", "empty"].map(namespace));
        let config = json!({"metadata": {"name": "coredns"}, "data": {"Corefile": self.corefile()}});
        objects.push(("/api/v1/namespaces/kube-system/configmaps".into(), config));
        for (name, service) in self.0["services"].as_object().unwrap() {
            let namespace = service["namespace"].as_str().unwrap_or("default");
            if let Some(spec) = service.get("spec") {
                objects.push((
                    format!("/api/v1/namespaces/{namespace}/services"),
                    json!({"metadata": {"name": name}, "spec": spec}),
                ));
            }
            for (i, mut slice) in list(&service["slices"]).cloned().enumerate() {
                slice["metadata"] =
                    json!({"name": format!("{name}-{i}"), "labels": {"kubernetes.io/service-name": name}});
                if let Some(count) = slice["endpoints"].as_u64() {
                    slice["endpoints"] = (1..=count)
                        .map(|n| json!({"addresses": [format!("10.245.{count}.{n}")]}))
                        .collect();
                }
                objects.push((
                    format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"),
                    slice,
                ));
            }
        }
        objects
    }

    /// Each name with each of its types.
    pub fn questions(&self) -> Vec<(String, String)> {
        let (services, mut questions) = (
            self.0["services"].as_object().unwrap(),
            std::collections::BTreeSet::new(),
        );
        for group in list(&self.0["queries"]) {
            for name in
                words(&group["names"]).flat_map(|name| services.keys().map(move |service| name.replace('$', service)))
            {
                questions.extend(words(&group["types"]).map(|kind| (name.clone(), kind.to_owned())));
            }
        }
        questions.into_iter().collect()
    }
}

pub fn build_query(name: &str, kind: &str) -> Message {
    let name = match name.parse::<std::net::IpAddr>() {
        Ok(ip) => Name::from(ip).to_ascii(),
        Err(_) => name.replace('~', ".default.svc.cluster.local."),
    };
    let mut parts = kind.split('+');
    let mut message = query(&name, parts.next().unwrap().parse().unwrap());
    message.metadata.recursion_desired = true;
    for option in parts {
        match option {
            "ad" => message.metadata.authentic_data = true,
            "cd" => message.metadata.checking_disabled = true,
            "norecurse" => message.metadata.recursion_desired = false,
            "status" => message.metadata.op_code = OpCode::Status,
            "twice" => message.queries.push(message.queries[0].clone()),
            "chaos" => _ = message.queries[0].set_query_class(DNSClass::CH),
            "do" => _ = message.edns.get_or_insert_default().set_dnssec_ok(true),
            "v1" => _ = message.edns.get_or_insert_default().set_version(1),
            bytes => {
                _ = message
                    .edns
                    .get_or_insert_default()
                    .set_max_payload(bytes.parse().unwrap())
            }
        }
    }
    message
}
