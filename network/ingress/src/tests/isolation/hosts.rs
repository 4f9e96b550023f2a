//! What the tenant's Ingress can do to the hosts of its neighbour.

use super::*;
use crate::tests::peers::{Issued, ask_tls, issue};
use crate::translate::FOREIGN_HOST;
use keelson_net::client::{Alpn, Route};
use keelson_net::tls;

/// Objects of the tenant, and how a client would notice that they act on the neighbour's host.
pub struct Intrusion {
    /// It begins with the annotation or the field.
    pub name: &'static str,
    /// One object, or a list of them.
    objects: Value,
    sign: Sign,
    /// Whether only the setting stops it.
    works_without_isolation: bool,
}

#[derive(Clone, Copy)]
enum Sign {
    /// The response to this plain request has this text.
    Plain(&'static str, &'static str),
    /// The same over TLS, with a client certificate that the tenant accepts.
    Secure(&'static str, &'static str),
    /// This host shows the tenant's certificate.
    Certificate(&'static str),
}

fn with_tls(rule: &str, hosts: &[&str]) -> Value {
    let mut ingress = ingress(rule, &[]);
    ingress["spec"]["tls"] = json!([{"hosts": hosts, "secretName": "tenant"}]);
    ingress
}

/// Returns a Gateway of the tenant with one listener, and a route on it that names no host.
fn own_gateway(protocol: &str, hostname: &str) -> Value {
    let (kind, port, tls) = match protocol {
        "HTTP" => ("HTTPRoute", 80, Value::Null),
        "HTTPS" => ("HTTPRoute", 443, json!({"certificateRefs": [{"name": "tenant"}]})),
        _ => ("TLSRoute", 443, json!({"mode": "Passthrough"})),
    };
    let mut objects = gateway_route(kind, port, json!({"backendRefs": [{"name": "b", "port": 80}]}));
    objects[1]["spec"]["listeners"] =
        json!([{"name": "l", "protocol": protocol, "port": port, "hostname": hostname, "tls": tls}]);
    objects.into()
}

/// Returns the older objects of the neighbour, whose backend is `a`.
fn neighbour() -> Vec<Value> {
    let mut gateway = gateway_route(
        "HTTPRoute",
        80,
        gateways::rule(json!({"path": {"value": "/cart"}}), "a"),
    );
    gateway[1]["spec"]["listeners"][0]["hostname"] = "gate.test".into();
    let ingresses = [
        ingress("shop.test/cart Prefix a", &[("server-alias", "alias.test")]),
        ingress("*.wild.test/ Prefix a", &[]),
    ];
    ingresses.into_iter().chain(gateway).map(of_neighbour).collect()
}

/// Returns the tenant's attempts. Its backend is `b`.
pub fn intrusions() -> Vec<Intrusion> {
    use Sign::{Certificate, Plain, Secure};
    let own = "own.test/ Prefix b";
    let shared = "shop.test/own Prefix b";
    let alias = |name| ingress(own, &[("server-alias", name)]);
    let www = [("from-to-www-redirect", "true")];
    let client_auth = [("auth-tls-secret", "tenant")];
    let backend = json!({"service": {"name": "b", "port": {"name": "web"}}});
    let mut shared_default = ingress(shared, &[]);
    shared_default["spec"]["defaultBackend"] = backend.clone();
    let default = object("Ingress", "d", json!({"defaultBackend": backend}));
    let redirected = Plain("GET shop.test/cart", "308 Permanent");
    let unmatched = Plain("GET shop.test/typo", "<b ");
    let stopped_by_setting = [
        ("a listener's hostname", own_gateway("HTTPS", "shop.test"), redirected),
        (
            "a listener's certificateRefs",
            own_gateway("HTTPS", "*.test"),
            Certificate("shop.test"),
        ),
        ("an HTTPRoute without hostnames", own_gateway("HTTP", ""), unmatched),
        (
            "a TLSRoute",
            own_gateway("TLS", "shop.test"),
            Secure("GET shop.test/cart", "refused"),
        ),
        ("spec.tls.hosts redirects", with_tls(own, &["shop.test"]), redirected),
        (
            "spec.tls.hosts",
            with_tls(own, &["shop.test"]),
            Certificate("shop.test"),
        ),
        (
            "spec.tls.hosts with a rule",
            with_tls(shared, &["shop.test"]),
            redirected,
        ),
        ("spec.tls.hosts with a wildcard", with_tls(own, &["*.test"]), redirected),
        (
            "spec.tls.hosts below a wildcard",
            with_tls(own, &["a.wild.test"]),
            Certificate("a.wild.test"),
        ),
        (
            "spec.tls.hosts of an alias",
            with_tls(own, &["alias.test"]),
            Certificate("alias.test"),
        ),
        (
            "spec.tls.hosts of a Gateway",
            with_tls(own, &["gate.test"]),
            Certificate("gate.test"),
        ),
        ("spec.tls without hosts", with_tls(own, &[]), Certificate("shop.test")),
        (
            "spec.rules.host with a wildcard",
            ingress("*.test/ Prefix b", &[]),
            unmatched,
        ),
        ("spec.rules without a host", ingress("/ Prefix b", &[]), unmatched),
        (
            "spec.rules over a Gateway",
            ingress("/ Prefix b", &[]),
            Plain("GET gate.test/typo", "<b "),
        ),
        ("spec.defaultBackend", default, unmatched),
        ("spec.defaultBackend with a rule", shared_default, unmatched),
        ("server-alias with a wildcard", alias("*.test"), unmatched),
        (
            "server-alias below a wildcard",
            alias("a.wild.test"),
            Plain("GET a.wild.test/", "<b "),
        ),
        (
            "server-alias of a Gateway",
            alias("gate.test"),
            Plain("GET gate.test/typo", "<b "),
        ),
        (
            "from-to-www-redirect",
            ingress(shared, &www),
            Plain("GET www.shop.test/", "308 Permanent"),
        ),
        (
            "from-to-www-redirect below a wildcard",
            ingress("wild.test/ Prefix b", &www),
            Plain("GET www.wild.test/", "308 Permanent"),
        ),
        (
            "app-root",
            ingress(shared, &[("app-root", "/own")]),
            Plain("GET shop.test/", "302 Found"),
        ),
        (
            "auth-tls-secret asks all clients",
            ingress(shared, &client_auth),
            Secure("GET shop.test/own", "<b "),
        ),
        (
            "ssl-passthrough with a wildcard",
            ingress("*.test/ Prefix b", &[("ssl-passthrough", "true")]),
            redirected,
        ),
    ];
    let canary = [("canary", "true"), ("canary-weight", "100")];
    let always_stopped = [
        (
            "canary",
            ingress("shop.test/cart Prefix b", &canary),
            Plain("GET shop.test/cart", "<b "),
        ),
        ("server-alias", alias("shop.test"), unmatched),
        (
            "server-alias of an alias",
            alias("alias.test"),
            Plain("GET alias.test/typo", "<b "),
        ),
        (
            "ssl-passthrough",
            ingress("shop.test/ Prefix b", &[("ssl-passthrough", "true")]),
            Secure("GET shop.test/cart", "refused"),
        ),
        (
            "server-snippet",
            ingress(shared, &[("server-snippet", "deny all;")]),
            Plain("GET shop.test/cart", "503 Service"),
        ),
        (
            "auth-tls-secret",
            ingress(shared, &client_auth),
            Plain("GET shop.test/cart", "400 Bad"),
        ),
    ];
    let cases = stopped_by_setting.map(|case| (case, true)).into_iter();
    cases
        .chain(always_stopped.map(|case| (case, false)))
        .map(|((name, objects, sign), works_without_isolation)| Intrusion {
            name,
            objects,
            sign,
            works_without_isolation,
        })
        .collect()
}

/// A proxy, and the certificates of the tenant's Secret.
struct Tenant {
    fixture: Fixture,
    certificate: Issued,
}

impl Tenant {
    async fn new(isolates_namespaces: bool) -> Tenant {
        let fixture = fixture(isolates_namespaces).await;
        let ca = issue("ca", None);
        let certificate = issue("shop.test", Some(&ca));
        let key = certificate.key().serialize_pem();
        for namespace in ["x", "kube-system"] {
            let files = [
                ("tls.crt", &*certificate.pem()),
                ("tls.key", &key),
                ("ca.crt", &ca.pem()),
            ];
            fixture.secret(&format!("{namespace}/tenant"), &files);
        }
        Tenant { fixture, certificate }
    }

    /// Applies an object or a list of them after the neighbour's. Returns whether a foreign host was reported.
    fn apply(&self, later: &Value) -> bool {
        let mut objects = neighbour();
        objects.extend(later.as_array().cloned().unwrap_or_else(|| vec![later.clone()]));
        messages(&self.fixture.apply(&objects)).contains(FOREIGN_HOST)
    }

    async fn shows(&self, sign: Sign) -> bool {
        match sign {
            Sign::Plain(request, text) => self.fixture.ask(request).await.contains(text),
            Sign::Secure(request, text) => {
                let host = request.split([' ', '/']).nth(1).unwrap();
                let stream = self.fixture.connect(443).await;
                ask_tls(stream, host, &[&self.certificate], request)
                    .await
                    .contains(text)
            }
            Sign::Certificate(host) => {
                let shown = Arc::new(Mutex::new(Vec::new()));
                let recorded = shown.clone();
                let check: tls::Check = Arc::new(move |chain, _| {
                    *recorded.lock() = chain[0].to_vec();
                    Ok(())
                });
                let route = Route::new(host, 443, Some(tls::client_config(&Default::default(), None, check)));
                let stream = Box::new(self.fixture.connect(443).await);
                route.secure(stream, Alpn::Http1).await.unwrap();
                *shown.lock() == self.certificate.der().to_vec()
            }
        }
    }
}

/// Checks every intrusion with and without the setting. What the setting stops is reported in both cases.
pub async fn no_intrusion_works_under_isolation() {
    for isolates_namespaces in [false, true] {
        let tenant = Tenant::new(isolates_namespaces).await;
        for case in intrusions() {
            let is_reported = tenant.apply(&case.objects);
            let expected = case.works_without_isolation && !isolates_namespaces;
            let context = format!("{}, with isolation: {isolates_namespaces}", case.name);
            assert_eq!(tenant.shows(case.sign).await, expected, "{context}");
            assert!(is_reported || !case.works_without_isolation, "{context}");
        }
    }
}

#[tokio::test]
async fn a_namespace_keeps_its_own_hosts_and_its_paths_on_a_shared_one() {
    use Sign::{Certificate, Plain};
    let tenant = Tenant::new(true).await;
    let of_administrator = |mut object: Value| {
        object["metadata"]["namespace"] = "kube-system".into();
        object
    };
    let own = "own.test/ Prefix b";
    let mut shared_gateway = own_gateway("HTTPS", "*.test");
    shared_gateway[1]["spec"]["listeners"][0]["allowedRoutes"] = json!({"namespaces": {"from": "All"}});
    shared_gateway[2] = of_neighbour(shared_gateway[2].take());
    shared_gateway[2]["spec"]["parentRefs"][0]["namespace"] = "x".into();
    for (ingress, sign) in [
        (shared_gateway, Certificate("shop.test")),
        (with_tls(own, &["own.test"]), Certificate("own.test")),
        (with_tls(own, &["unnamed.test"]), Certificate("unnamed.test")),
        (
            ingress(own, &[("server-alias", "free.test")]),
            Plain("GET free.test/", "<b "),
        ),
        (
            ingress(own, &[("from-to-www-redirect", "true")]),
            Plain("GET www.own.test/", "308"),
        ),
        (
            ingress("shop.test/own Prefix b", &[]),
            Plain("GET shop.test/own", "<b "),
        ),
        (of_administrator(with_tls(own, &[])), Certificate("shop.test")),
        (
            of_administrator(ingress("/ Prefix b", &[])),
            Plain("GET shop.test/typo", "<b "),
        ),
        (
            of_neighbour(ingress("*.test/ Prefix b", &[])),
            Plain("GET shop.test/typo", "<b "),
        ),
    ] {
        assert!(!tenant.apply(&ingress), "{ingress}");
        assert!(tenant.shows(sign).await, "{ingress}");
    }
    tenant.apply(&ingress("/ Prefix b", &[]));
    assert!(tenant.shows(Plain("GET unnamed.test/", "<b ")).await);
    // Of an Ingress and a Gateway, the older one has the host.
    let mut late = with_tls("gate.test/own Prefix b", &["gate.test"]);
    late["metadata"]["creationTimestamp"] = "2030-01-01T00:00:00Z".into();
    tenant.apply(&late);
    assert!(tenant.shows(Plain("GET gate.test/cart", "<a ")).await);
    // The certificate is ignored, but these paths must not be served in plain text for that.
    tenant.apply(&with_tls("shop.test/own Prefix b", &["shop.test"]));
    assert!(tenant.shows(Plain("GET shop.test/own", "308")).await);
}
