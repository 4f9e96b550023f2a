//! Follows the references of an object to Services, Secrets and ConfigMaps.

use super::annotations::foreign::guards_service;
use super::annotations::traefik::ServiceSettings;
use super::cache::Step;
use super::{GATEWAY_GROUP, Object, Problem, Translator, values};
use crate::json::{Fields, Parts};
use crate::limits::SECRET_BYTES;
use crate::routing::rule::{Backend, External, Principal, Protocol, TraefikService};
use crate::secrets::Contents;
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use keelson_client::informer::split_key;
use keelson_machinery::names::{dns_label, dns_subdomain};
use keelson_network_policy::Source;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;

/// How a route names a port of a Service.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Port {
    Number(i32),
    Name(String),
    First,
}

impl std::fmt::Display for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Port::Number(number) => number.fmt(f),
            Port::Name(name) => name.fmt(f),
            Port::First => f.write_str("at all"),
        }
    }
}

/// The places of the TCP ports in a Service's list.
fn index(ports: &[ServicePort]) -> HashMap<Port, usize> {
    let tcp = ports
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, port)| port.protocol.as_deref().unwrap_or("TCP") == "TCP");
    tcp.flat_map(|(at, port)| {
        [
            Port::Number(port.port),
            Port::Name(port.name.clone().unwrap_or_default()),
            Port::First,
        ]
        .map(|key| (key, at))
    })
    .collect()
}

/// `namespace/name`, if both are valid. They become part of a URL and of a selector.
fn key(namespace: &str, name: &str) -> Option<String> {
    (dns_label(namespace).is_empty() && dns_subdomain(name).is_empty()).then(|| format!("{namespace}/{name}"))
}

impl Translator<'_> {
    /// A Service, which stays the same during one translation.
    pub(super) fn service(&mut self, key: &str) -> Option<Arc<Service>> {
        self.services
            .entry(key.into())
            .or_insert_with(|| (self.input.service)(key))
            .clone()
    }

    /// Returns the pod that stands for `object`: one of its namespace, with its labels.
    pub(super) fn principal(&mut self, object: &Object) -> Principal {
        let principal = self.principals.entry(Arc::as_ptr(object).addr()).or_insert_with(|| {
            Principal::Pod(Arc::new(Source {
                namespace: object.namespace().to_owned(),
                labels: object.metadata.labels.clone().unwrap_or_default(),
            }))
        });
        principal.clone()
    }

    /// A TCP port of the Service `key`.
    pub(super) fn backend(&mut self, object: &Object, key: String, wanted: Port) -> Result<Backend, Problem> {
        let (backend, _) = self.find_backend(object, key, &wanted)?;
        Ok(self.connect(object, backend))
    }

    /// The same by Traefik's rules, which also read the annotations of the Service.
    pub(super) fn traefik_backend(
        &mut self,
        ingress: &Object,
        key: String,
        wanted: Port,
    ) -> Result<(Backend, TraefikService), Problem> {
        let (mut backend, port) = self.find_backend(ingress, key.clone(), &wanted)?;
        let service = self.service(&key);
        let annotations = service
            .as_ref()
            .and_then(|service| service.metadata.annotations.as_ref());
        let settings = ServiceSettings::read(&key, annotations, &port, backend.protocol)?;
        if let Some(warning) = settings.warning {
            self.warn(ingress, warning);
        }
        backend.protocol = settings.protocol;
        // Traefik does not read the `targetPort` of such a Service.
        if let Some(external) = &mut backend.external
            && let Ok(port) = port.port.try_into()
        {
            let host = external.host.clone();
            *external = Arc::new(External { host, port });
        }
        Ok((self.connect(ingress, backend), settings.service))
    }

    /// Adds a backend to the plan.
    fn connect(&mut self, object: &Object, backend: Backend) -> Backend {
        if backend.external.is_none() {
            self.note(object, Step::Routed(backend.service.clone(), backend.port.clone()));
        }
        self.note(object, Step::Connection(backend.clone()));
        backend
    }

    /// Returns a backend that is not yet in the plan, and its port in the Service.
    fn find_backend(&mut self, object: &Object, key: String, wanted: &Port) -> Result<(Backend, ServicePort), Problem> {
        let problem = |what: &str| Problem("BackendNotFound", format!("Service {key} {what}"));
        let no_port = || problem(&format!("has no TCP port {wanted}"));
        let service = self.service(&key);
        self.note(object, Step::Service(key.clone(), service.clone()));
        let spec = service
            .as_ref()
            .and_then(|service| service.spec.as_ref())
            .ok_or_else(|| problem("does not exist"))?;
        if let Some(annotations) = service
            .as_ref()
            .and_then(|service| service.metadata.annotations.as_ref())
            && object.kind == "Ingress"
            && let Some((guard, _)) = annotations.iter().find(|(key, value)| guards_service(key, value))
        {
            let message = format!(
                "{guard} of Service {key} is for another controller; it may restrict access, so it gets no requests"
            );
            return Err(Problem("UnsupportedAnnotation", message));
        }
        let ports = spec.ports.as_deref().unwrap_or_default();
        let port = self
            .ports
            .entry(key.clone())
            .or_insert_with(|| index(ports))
            .get(wanted)
            .map(|at| &ports[*at]);
        let protocol = port.and_then(|port| port.app_protocol.as_deref());
        let principal = match split_key(&key).0 {
            namespace if namespace == object.namespace() => self.principal(object),
            // That namespace has granted the reference, and has chosen the endpoints.
            namespace => Principal::Pod(Arc::new(Source {
                namespace: namespace.to_owned(),
                labels: Default::default(),
            })),
        };
        let mut backend = Backend {
            principal,
            service: key.clone(),
            port: port.and_then(|port| port.name.clone()).unwrap_or_default(),
            protocol: Protocol {
                tls: matches!(protocol, Some("https" | "kubernetes.io/wss")),
                http2: matches!(protocol, Some("grpc" | "kubernetes.io/h2c")),
            },
            tls: None,
            external: None,
        };
        if spec.type_.as_deref() != Some("ExternalName") {
            return Ok((backend, port.ok_or_else(no_port)?.clone()));
        }
        // Gateway API advises against them, because they lead into other namespaces without a ReferenceGrant.
        if object.kind != "Ingress" || self.refuses_external_names {
            return Err(problem("is of type ExternalName, which is not allowed here"));
        }
        let host = spec.external_name.clone().unwrap_or_default();
        values::routable(&host).map_err(|why| problem(&format!("is refused: {why}")))?;
        // Such a Service need not list its ports.
        let number = match (port.map(|port| (&port.target_port, port.port)), wanted) {
            (Some((&Some(IntOrString::Int(number @ 1..)), _) | (_, number)), _) | (None, &Port::Number(number)) => {
                number
            }
            (None, _) => return Err(no_port()),
        };
        backend.external = Some(Arc::new(External {
            host,
            port: number.try_into().map_err(|_| no_port())?,
        }));
        let unlisted = || ServicePort {
            port: number,
            ..ServicePort::default()
        };
        Ok((backend, port.cloned().unwrap_or_else(unlisted)))
    }

    /// Asks for a watch on a Secret, if the budget allows it, and returns what it has found so far.
    pub(super) fn watched_secret(&mut self, object: &Object, key: &str) -> Option<Arc<Contents>> {
        if !self.plan.named_secrets.contains(key) {
            self.spend(object, SECRET_BYTES).ok()?;
            self.plan.named_secrets.insert(key.into());
        }
        self.input.secrets.get(key)
    }

    /// The same for a ConfigMap.
    pub(super) fn watched_config_map(&mut self, object: &Object, key: &str) -> Option<Object> {
        if !self.plan.named_config_maps.contains(key) {
            self.spend(object, SECRET_BYTES).ok()?;
            self.plan.named_config_maps.insert(key.into());
        }
        (self.input.config_map)(key)
    }

    /// The key of a Secret, and what `read` finds in it. Nodes may read the Secret only if that is something.
    pub(super) fn secret<T>(
        &mut self,
        object: &Object,
        namespace: &str,
        name: &str,
        read: impl FnOnce(&Contents) -> Option<T>,
    ) -> Option<(String, T)> {
        let key = key(namespace, name)?;
        let contents = self.watched_secret(object, &key);
        let found = contents.as_deref().and_then(read);
        self.note(object, Step::Secret(key.clone(), contents, found.is_some()));
        Some((key, found?))
    }

    /// What `read` finds in the data of a ConfigMap in the namespace of `object`.
    pub(super) fn config_map<T>(
        &mut self,
        object: &Object,
        name: &str,
        read: impl FnOnce(&Value) -> Result<T, String>,
    ) -> Result<T, String> {
        let missing = || format!("this namespace has no ConfigMap {name:?}");
        let key = key(object.namespace(), name).ok_or_else(missing)?;
        let map = self.watched_config_map(object, &key);
        let found = map
            .as_ref()
            .ok_or_else(missing)
            .and_then(|map| read(map.part("data")).map_err(|why| format!("ConfigMap {name}: {why}")));
        self.note(object, Step::ConfigMap(key, map, found.is_ok()));
        found
    }

    /// The key of a Secret that has a certificate and its private key.
    pub(super) fn certificate(&mut self, object: &Object, namespace: &str, name: &str) -> Result<String, Problem> {
        let found = self.secret(object, namespace, name, |secret| secret.certificate.clone());
        found.map(|(key, _)| key).ok_or_else(|| {
            Problem(
                "InvalidCertificateRef",
                format!("Secret {namespace}/{name} does not exist or has no valid tls.crt and tls.key"),
            )
        })
    }

    /// The namespace of the core object that `reference` names, if `from` may refer to it.
    pub(super) fn permitted<'r>(&self, from: &'r Object, kind: &str, reference: &'r Value) -> Result<&'r str, Problem> {
        let (namespace, name) = (reference.text_or("namespace", from.namespace()), reference.text("name"));
        let is_source = |source: &Value| {
            source["group"] == GATEWAY_GROUP && source["kind"] == from.kind && source["namespace"] == from.namespace()
        };
        let is_target = |target: &Value| {
            target.text("group").is_empty() && target["kind"] == kind && target.text_or("name", name) == name
        };
        let allows = |grant: &Object| {
            grant.namespace() == namespace
                && grant.spec().list("from").iter().any(is_source)
                && grant.spec().list("to").iter().any(is_target)
        };
        if namespace == from.namespace() || self.input.objects.grants.iter().any(allows) {
            return Ok(namespace);
        }
        Err(Problem(
            "RefNotPermitted",
            format!("no ReferenceGrant allows the reference to {kind} {namespace}/{name}"),
        ))
    }
}
