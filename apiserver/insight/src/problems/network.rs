//! The addresses of pods, Services, Ingresses and NetworkPolicies.

use super::{Layer, PATIENCE_SECONDS, Problem, Subject, Survey, decoder, quote, selector};
use crate::Result;
use crate::view::{Lookup, built_in};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_machinery::labels::Selector;
use keelson_machinery::size::Size;
use keelson_machinery::tree::{is_empty, items, text};
use serde_json::Value;
use std::collections::HashSet;
use std::net::IpAddr;

pub const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// The memory that the labels of one namespace's pod templates may take.
const TEMPLATES_BYTES_MAX: usize = 16 << 20;

/// The pod templates of the last namespace that was needed. Objects are examined in the order of their namespaces.
#[derive(Default)]
struct Templates {
    namespace: String,
    /// The labels of each template, or `None` if they are too large to keep.
    labels: Option<Vec<Value>>,
}

/// Returns what the ingress controller has noted on an Ingress about the setting `ingress-isolation`.
fn isolation(ingress: &Value) -> Option<Problem> {
    let subject = Subject::from_object(ingress);
    let annotations = &ingress["metadata"]["annotations"];
    if let Some(refusal) = annotations.get("keelson.io/isolation-refusal") {
        let what = format!("cannot reach a server: {}", quote(refusal));
        let next = format!(
            "Allow the connection in the NetworkPolicies, or name another server: {}",
            subject.kubectl("edit")
        );
        return Some(subject.warning("IngressConnectionRefused", what, next));
    }
    let warning = annotations.get("keelson.io/isolation-warning")?;
    let what = format!("reaches beyond its namespace: {}", quote(warning));
    let next = format!(
        "Correct what {} lists, and then run `keelson up --ingress-isolation` on a control-plane node",
        subject.kubectl("describe")
    );
    Some(subject.warning("IngressNotIsolated", what, next))
}

impl Survey<'_> {
    /// Finds the pods that another CNI has given addresses which the Service proxy does not take for those of pods.
    async fn pod_addresses(&mut self) -> Result<()> {
        let ranges = self.view.unchecked().pod_ranges();
        if ranges.is_empty() {
            return Ok(());
        }
        let is_outside = |ip: &IpAddr| {
            let has_family = ranges.iter().any(|range| range.addr().is_ipv4() == ip.is_ipv4());
            has_family && !ranges.iter().any(|range| range.contains(ip))
        };
        // The ranges of Nodes show them too.
        let shown = if self.view.may_list("", "nodes", "").await {
            let texts: Vec<String> = ranges.iter().map(ToString::to_string).collect();
            format!(" ({})", texts.join(", "))
        } else {
            String::new()
        };
        let decode = decoder("pods", "spec(hostNetwork),status(podIPs)")?;
        let pods = self.pods.clone();
        let mut problem = None;
        for object in pods.iter().filter(|pod| pod.digest.phase() == "Running") {
            let pod = decode(object);
            let listed = items(&pod["status"]["podIPs"]).iter();
            let outside = listed
                .filter_map(|entry| text(&entry["ip"]).parse().ok())
                .find(is_outside);
            let Some(ip) = outside.filter(|_| pod["spec"]["hostNetwork"] != true) else {
                continue;
            };
            let first = || {
                let example = Subject::new("Pod", &object.meta.namespace, &object.meta.name);
                let what = format!(
                    "has given pods addresses outside the cluster's pod ranges{shown}, such as {ip} to {example}. \
                     Their connections to Services may come from the node's address, which NetworkPolicies then see"
                );
                let next = "Set the CNI's address pool to the cluster's pod range, and then recreate these pods";
                Subject::new("PodNetwork", "", "cni").warning("PodAddressOutsideRanges", what, next)
            };
            problem
                .get_or_insert_with(first)
                .affects(&super::pods::workload(object), 1);
        }
        self.add_network(problem);
        Ok(())
    }

    pub(super) async fn network(&mut self) -> Result<()> {
        self.pod_addresses().await?;
        let slices = self.view.list(built_in("endpointslices")?).await?;
        let mut templates = Templates::default();
        let serving = slices
            .iter()
            .filter(|slice| slice.digest.is_well)
            .filter_map(|slice| Some((&*slice.meta.namespace, slice.label(SERVICE_NAME)?)));
        let serving = HashSet::<_>::from_iter(serving);
        for service in self
            .suspects_by("services", &|service| {
                !serving.contains(&(&*service.meta.namespace, &*service.meta.name))
            })
            .await?
        {
            self.add_network(self.service(&service, &mut templates).await?);
        }
        for service in self.suspects("services").await? {
            let subject = Subject::from_object(&service);
            let why = self
                .warning(&subject, &service, &[""])
                .await?
                .map(|event| quote(&event["message"]));
            let why = why.or_else(|| {
                (self.lifetime(&service) > PATIENCE_SECONDS).then(|| "no controller has given it one".into())
            });
            let next = "Use other ports, or give the cluster addresses: `keelson up --load-balancer-range CIDR`";
            self.add_network(
                why.map(|why| subject.warning("LoadBalancerPending", format!("has no external address: {why}"), next)),
            );
        }
        for ingress in self.suspects("ingresses").await? {
            self.add_network(self.ingress(&ingress).await?);
            self.add_network(isolation(&ingress));
            for tls in items(&ingress["spec"]["tls"]) {
                self.add_network(
                    self.certificate(&Subject::from_object(&ingress), text(&tls["secretName"]))
                        .await?,
                );
            }
        }
        for policy in self.suspects("networkpolicies").await? {
            let subject = Subject::from_object(&policy);
            if let Some(selector) = selector(&policy["spec"]["podSelector"]).filter(|selector| !selector.is_empty())
                && self
                    .selects_nothing(&subject.namespace, &selector, &mut templates)
                    .await?
            {
                self.add_network([subject.info(
                    "PolicySelectsNothing",
                    "applies to no pod",
                    format!("Correct its podSelector: {}", subject.kubectl("edit")),
                )]);
            }
        }
        Ok(())
    }

    fn add_network(&mut self, problems: impl IntoIterator<Item = Problem>) {
        for problem in problems {
            self.add(problem.at(Layer::Network));
        }
    }

    /// Whether no pod matches, and no workload would make one that does.
    async fn selects_nothing(&self, namespace: &str, selector: &Selector, templates: &mut Templates) -> Result<bool> {
        if self
            .selected_pods(namespace, selector)
            .await
            .is_none_or(|pods| !pods.is_empty())
        {
            return Ok(false);
        }
        if templates.namespace != namespace {
            templates.labels = self.template_labels(namespace).await?;
            templates.namespace = namespace.into();
        }
        let is_selected = |labels: &Value| selector.matches(|key| labels[key].as_str());
        Ok(templates
            .labels
            .as_ref()
            .is_some_and(|all| !all.iter().any(is_selected)))
    }

    /// Returns the labels of each pod template in a namespace, or `None` if they are too large to keep.
    async fn template_labels(&self, namespace: &str) -> Result<Option<Vec<Value>>> {
        let mut all = Vec::new();
        let mut bytes = 0;
        for plural in [
            "deployments",
            "statefulsets",
            "daemonsets",
            "replicationcontrollers",
            "jobs",
        ] {
            let decode = decoder(plural, "spec(template(metadata(labels)))")?;
            for workload in self.view.list_in(built_in(plural)?, namespace).await? {
                let labels = decode(&workload)["spec"]["template"]["metadata"]["labels"].clone();
                bytes += Size::of(&labels).memory_bytes();
                if bytes > TEMPLATES_BYTES_MAX {
                    let why = "the labels of its pod templates are too large";
                    self.view
                        .warn(format!("the selectors in namespace {namespace} are not checked: {why}"));
                    return Ok(None);
                }
                all.push(labels);
            }
        }
        Ok(Some(all))
    }

    /// A Service without a ready endpoint. Pods that are not ready have problems of their own.
    async fn service(&self, service: &Value, templates: &mut Templates) -> Result<Option<Problem>> {
        let (subject, spec) = (Subject::from_object(service), &service["spec"]);
        let has_pods =
            !is_empty(&spec["selector"]) && spec["type"] != "ExternalName" && !self.explained.contains(&subject);
        let Some(selector) = selector(&serde_json::json!({"matchLabels": spec["selector"]})).filter(|_| has_pods)
        else {
            return Ok(None);
        };
        if self.selects_nothing(&subject.namespace, &selector, templates).await? {
            let next = format!(
                "Compare it with `kubectl get pods -n {} --show-labels`",
                subject.namespace
            );
            return Ok(Some(subject.warning(
                "ServiceSelectsNothing",
                format!(
                    "has no endpoints: its selector {} matches no pod",
                    quote(&selector.to_string().into())
                ),
                next,
            )));
        }
        let pods = self
            .selected_pods(&subject.namespace, &selector)
            .await
            .unwrap_or_default();
        let (Some(pod), Some(name)) = (pods.first(), spec["ports"][0]["targetPort"].as_str()) else {
            return Ok(None);
        };
        let pod = decoder("pods", "spec(containers(ports),initContainers(ports))")?(pod);
        let containers = items(&pod["spec"]["containers"])
            .iter()
            .chain(items(&pod["spec"]["initContainers"]));
        let is_unknown = containers
            .flat_map(|container| items(&container["ports"]))
            .all(|port| port["name"] != name);
        let next = format!("Correct targetPort: {}", subject.kubectl("edit"));
        Ok(is_unknown.then(|| {
            subject.critical(
                "ServicePortUnknown",
                format!("has no endpoints: its pods have no port named {name}"),
                next,
            )
        }))
    }

    async fn ingress(&self, ingress: &Value) -> Result<Option<Problem>> {
        let (subject, spec) = (Subject::from_object(ingress), &ingress["spec"]);
        let class = text(&spec["ingressClassName"]);
        if self.view.lacks("ingressclasses", "", class).await? && is_empty(&ingress["status"]) {
            let what = format!("is not served, because IngressClass {class} does not exist");
            return Ok(Some(
                subject
                    .critical(
                        "IngressClassMissing",
                        what,
                        "Use a class from `kubectl get ingressclasses`",
                    )
                    .caused_by(class),
            ));
        }
        let backends = items(&spec["rules"])
            .iter()
            .flat_map(|rule| items(&rule["http"]["paths"]))
            .map(|path| &path["backend"]);
        let backends = Vec::from_iter(
            backends
                .chain([&spec["defaultBackend"]])
                .filter_map(|backend| backend.get("service")),
        );
        for backend in backends {
            let (name, port) = (
                text(&backend["name"]),
                backend["port"].get("name").unwrap_or(&backend["port"]["number"]),
            );
            let has_port = |spec: &Value| {
                spec["type"] == "ExternalName"
                    || items(&spec["ports"])
                        .iter()
                        .any(|own| own["name"] == *port || own["port"] == *port)
            };
            let state = match self.view.get("services", &subject.namespace, name).await? {
                Lookup::Missing => "does not exist".into(),
                Lookup::Found(service) if !has_port(&service["spec"]) => format!("has no port {port}"),
                _ => continue,
            };
            let next = format!("Correct the backend, or the Service: {}", subject.kubectl("edit"));
            return Ok(Some(
                subject
                    .critical(
                        "IngressBackendMissing",
                        format!("leads to Service {name}, which {state}"),
                        next,
                    )
                    .caused_by(name),
            ));
        }
        Ok(None)
    }

    async fn certificate(&self, ingress: &Subject, name: &str) -> Result<Option<Problem>> {
        let subject = Subject::new("Secret", &ingress.namespace, name);
        let secret = match self.view.get("secrets", &ingress.namespace, name).await? {
            Lookup::Missing => {
                return Ok(Some(subject.warning(
                    "TLSSecretMissing",
                    format!("does not exist, so {ingress} has no certificate"),
                    "Create it with `kubectl create secret tls`",
                )));
            }
            other => other.into_tree(),
        };
        let pem = BASE64_STANDARD
            .decode(text(&secret["data"]["tls.crt"]))
            .unwrap_or_default();
        let leaf = keelson_pki::Certificate::all_from_pem(&pem)
            .unwrap_or_default()
            .into_iter()
            .next();
        let end = leaf
            .filter(|leaf| keelson_reports::is_expiring([leaf.not_before, leaf.not_after], self.now))
            .map(|leaf| leaf.not_after);
        Ok(end.map(|end| {
            let what = format!(
                "holds the certificate of {ingress}, which {} at {end}",
                if end < self.now { "has expired" } else { "expires" }
            );
            subject
                .warning("CertificateExpiring", what, "Renew the certificate")
                .critical_if(end.duration_since(self.now).as_hours() < 24)
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn an_ingress_that_isolation_would_stop_names_the_setting() {
        let mut ingress = json!({"kind": "Ingress", "metadata": {"namespace": "team", "name": "web"}});
        assert!(super::isolation(&ingress).is_none());
        ingress["metadata"]["annotations"] = json!({"keelson.io/isolation-warning": "it mirrors to a closed pod"});
        let problem = super::isolation(&ingress).unwrap();
        assert_eq!(
            problem.message,
            "Ingress team/web reaches beyond its namespace: it mirrors to a closed pod."
        );
        assert!(problem.next_step.contains("`keelson up --ingress-isolation`"));
    }
}
