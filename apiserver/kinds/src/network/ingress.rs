//! Ingresses and IngressClasses.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, ip, names, pod, service};
use keelson_upstream::Gate;
use serde_json::Value;

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const CONTROLLER_LENGTH_MAX: usize = 250;

pub struct Ingress;

impl Strategy for Ingress {
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        spec(root, errors);
        let (metadata, class) = (root.at("metadata"), root.at("spec").value["ingressClassName"].as_str());
        let named = metadata.at("annotations").key(CLASS_ANNOTATION).value.as_str();
        if let (Some(named), Some(class)) = (named, class)
            && named != class
        {
            let why = "must match `ingressClassName` when both are specified";
            let annotations = root.at("annotations");
            annotations.at(CLASS_ANNOTATION).invalid_as(&named.into(), why, errors);
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => spec(root, errors),
            "status" => {
                let status = root.at("status");
                service::load_balancer(&status.at("loadBalancer").at("ingress"), errors);
            }
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let (root, mut found) = (Field::root(object), Vec::new());
        let annotation = &object["metadata"]["annotations"][CLASS_ANNOTATION];
        if old.is_none() && !annotation.is_null() && object["spec"]["ingressClassName"].is_null() {
            found.push(format!(
                "annotation {CLASS_ANNOTATION:?} is deprecated, please use 'spec.ingressClassName' instead"
            ));
        }
        if c.subresource == "status" {
            for ingress in root.at("status").at("loadBalancer").at("ingress").items() {
                ip::warnings(&ingress.with(ingress.at("ip").value), &mut found);
            }
        }
        found
    }
}

fn spec(root: &Field, e: &mut Errors) {
    let spec = root.at("spec");
    let (backend_, rules) = (spec.at("defaultBackend"), spec.at("rules"));
    if rules.len() == 0 && !backend_.is_set() {
        let why = "either `defaultBackend` or `rules` must be specified";
        spec.invalid_as(rules.value, why, e);
    }
    if backend_.is_set() {
        backend(&backend_, e);
    }
    for rule in rules.items() {
        let name = rule.at("host");
        if !name.text().is_empty() {
            if ip::parse(name.text()).is_some() {
                name.invalid("must be a DNS name, not an IP address", e);
            }
            host(&name, e);
        }
        let http = rule.at("http");
        let paths = http.at("paths");
        if http.is_set() && paths.len() == 0 {
            paths.required("", e);
        }
        paths.items().for_each(|p| path(&p, e));
    }
    for tls in spec.at("tls").items() {
        tls.at("hosts").items().for_each(|name| host(&name, e));
        tls.at("secretName").valid_or_empty(names::dns_subdomain, e);
    }
    spec.at("ingressClassName").valid_if_set(names::dns_subdomain, e);
}

fn host(name: &Field, errors: &mut Errors) {
    if name.text().contains('*') {
        name.valid(names::wildcard_dns, errors);
    } else {
        name.valid(names::dns_subdomain, errors);
    }
}

fn path(p: &Field, errors: &mut Errors) {
    let (kind, path) = (p.at("pathType"), p.at("path"));
    let text = path.text();
    let mut refuse = |why: &str| path.invalid_as(&text.into(), why, errors);
    match kind.text() {
        "" if !kind.is_set() => return kind.required("pathType must be specified", errors),
        "Exact" | "Prefix" => {
            if !text.starts_with('/') {
                refuse("must be an absolute path");
            }
            for part in ["//", "/./", "/../", "%2f", "%2F"] {
                if text.contains(part) {
                    refuse(&format!("must not contain '{part}'"));
                }
            }
            for end in ["/..", "/."] {
                if text.ends_with(end) {
                    refuse(&format!("cannot end with '{end}'"));
                }
            }
        }
        "ImplementationSpecific" if !text.is_empty() && !text.starts_with('/') => {
            refuse("must be an absolute path");
        }
        "ImplementationSpecific" => {}
        _ => kind.not_supported(&["Exact", "ImplementationSpecific", "Prefix"], errors),
    }
    backend(&p.at("backend"), errors);
}

fn backend(b: &Field, errors: &mut Errors) {
    let (service, resource) = (b.at("service"), b.at("resource"));
    match (service.is_set(), resource.is_set()) {
        (true, true) => return b.invalid_as(&"".into(), "cannot set both resource and service backends", errors),
        (false, true) => return reference(&resource, errors),
        (false, false) => return b.invalid_as(&"".into(), "resource or service backend is required", errors),
        (true, false) => {}
    }
    let (name, port) = (service.at("name"), service.at("port"));
    let is_relaxed = name.has_gate(Gate::RelaxedServiceNameValidation);
    name.required_and_valid(
        if is_relaxed {
            names::dns_label
        } else {
            names::dns_1035_label
        },
        errors,
    );
    let (port_name, number) = (port.at("name"), port.at("number"));
    match (port_name.text().is_empty(), number.int().unwrap_or(0)) {
        (true, 0) => b.required("port name or number is required", errors),
        (false, 0) => port_name.valid(names::port_name, errors),
        (true, _) => pod::port_number(&number, errors),
        (false, _) => b.invalid_as(&"".into(), "cannot set both port name & port number", errors),
    }
}

/// Another object, of any kind.
fn reference(r: &Field, errors: &mut Errors) {
    r.at("apiGroup").valid_if_set(names::dns_subdomain, errors);
    for key in ["kind", "name"] {
        let field = r.at(key);
        if field.not_empty(errors) {
            field.each(names::path_segment(field.text(), false), errors);
        }
    }
}

pub struct IngressClass;

impl Strategy for IngressClass {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        let (controller, parameters) = (spec.at("controller"), spec.at("parameters"));
        controller.at_most_bytes(CONTROLLER_LENGTH_MAX, e);
        names::domain_prefixed_path(&controller, e);
        if !parameters.is_set() {
            return;
        }
        reference(&parameters, e);
        let (scope, namespace) = (parameters.at("scope"), parameters.at("namespace"));
        match (scope.text(), namespace.is_set()) {
            ("Namespace", false) => namespace.required("`parameters.scope` is set to 'Namespace'", e),
            ("Namespace", true) => namespace.valid(names::dns_label, e),
            ("Cluster", true) => namespace.forbidden("`parameters.scope` is set to 'Cluster'", e),
            ("Cluster", false) => {}
            _ => scope.supported(&["Cluster", "Namespace"], e),
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        let before = &old["spec"]["controller"];
        root.at("spec").at("controller").immutable_text(before, errors);
        self.validate(c, root, errors);
    }
}
