//! An Ingress of class `traefik` follows Traefik's rules.

use super::peers::{ask_tls, issue, tls_backend};
use super::*;

const PREFIX: &str = "traefik.ingress.kubernetes.io/";

/// Adds Traefik's annotations, given as `name=value` with spaces between them.
fn annotate(mut object: Value, annotations: &str) -> Value {
    for (name, value) in annotations.split(' ').filter_map(|pair| pair.split_once('=')) {
        object["metadata"]["annotations"][format!("{PREFIX}{name}")] = value.into();
    }
    object
}

fn traefik(rule: &str, annotations: &str) -> Value {
    with_class(annotate(ingress(rule, &[]), annotations))
}

fn with_class(mut object: Value) -> Value {
    object["spec"]["ingressClassName"] = "traefik".into();
    object
}

fn service(port: u16, annotations: &str) -> Value {
    let spec = json!({"ports": [{"name": "web", "port": port}]});
    annotate(object("Service", "a", spec), annotations)
}

async fn ask_securely(f: &Fixture, request: &str) -> String {
    ask_tls(f.connect(443).await, "h", &[], request).await
}

#[tokio::test]
async fn every_annotation_of_an_ingress_acts_closes_or_warns() {
    let f = Fixture::new().await;
    // The responses to a plain request and to one by TLS, and whether there is an Event.
    for (annotation, plain, secure, warns) in [
        ("", "<a /x/y>", "<a /x/y>", false),
        ("router.entrypoints=web,websecure", "<a ", "<a ", false),
        ("router.entrypoints=web", "<a ", "404 Not", false),
        ("router.entryPoints=websecure", "308 Perm", "<a ", false),
        ("router.entrypoints=websecure,vpn", "308 Perm", "<a ", true),
        ("router.entrypoints=vpn", "503 ", "503 ", true),
        ("router.middlewares=x-login@kubernetescrd", "503 ", "503 ", true),
        ("router.Middlewares=x-login@kubernetescrd", "503 ", "503 ", true),
        ("router.middlewares=", "<a ", "<a ", false),
        ("router.priority=42", "<a ", "<a ", false),
        ("router.priority=high", "503 ", "503 ", true),
        ("router.rulesyntax=v2", "<a ", "<a ", false),
        ("router.rulesyntax=v1", "503 ", "503 ", true),
        ("router.pathmatcher=Path", "404 Not", "404 Not", false),
        ("router.pathmatcher=PathPrefix", "<a ", "<a ", false),
        ("router.pathmatcher=PathRegexp", "<a ", "<a ", false),
        ("router.pathmatcher=Host", "503 ", "503 ", true),
        ("router.tls=true", "308 Perm", "<a ", false),
        ("router.tls=", "308 Perm", "<a ", false),
        ("router.tls=false", "<a ", "<a ", false),
        ("router.tls.certresolver=acme", "308 Perm", "<a ", true),
        ("router.tls.domains.0.main=h", "308 Perm", "<a ", true),
        ("router.tls.domains.0.sans=h,i", "308 Perm", "<a ", true),
        ("router.tls.options=x-clients@kubernetescrd", "308 Perm", "503 ", true),
        ("router.observability.accesslogs=false", "<a ", "<a ", false),
        ("router.observability.metrics=true", "<a ", "<a ", false),
        ("router.observability.metrics=false", "<a ", "<a ", true),
        ("router.observability.tracing=false", "<a ", "<a ", false),
        ("router.observability.tracing=true", "<a ", "<a ", true),
        ("router.observability.traceVerbosity=detailed", "<a ", "<a ", true),
        ("router.middleware=typo", "503 ", "503 ", true),
        ("router.colour=red", "<a ", "<a ", true),
        ("service.serversscheme=https", "<a ", "<a ", true),
        ("service.middlewares=x-login@kubernetescrd", "503 ", "503 ", true),
        ("whitelist-source-range=192.0.2.1", "503 ", "503 ", true),
    ] {
        let mut object = traefik("h/x ImplementationSpecific a", annotation);
        object["spec"]["tls"] = json!([{"hosts": ["h"]}]);
        let warnings = messages(&f.apply(&[object]));
        assert_eq!(warnings.contains(PREFIX), warns, "{annotation}: {warnings}");
        assert!(f.ask("GET h/x/y").await.contains(plain), "{annotation}");
        assert!(ask_securely(&f, "GET h/x/y").await.contains(secure), "{annotation}");
    }
}

#[tokio::test]
async fn every_annotation_of_a_service_acts_closes_or_warns() {
    let f = Fixture::new().await;
    let own_host = format!("{{host: 127.0.0.1:{}", f.a);
    let own_url = format!("<a http://127.0.0.1:{}/>", f.a);
    let long_name = format!("sticky.cookie.name={}", "n".repeat(300));
    for (annotations, expected, warns) in [
        ("", "!set-cookie", false),
        ("nativelb=true", "<a />", true),
        ("nativelb=false", "<a />", false),
        ("nodeportlb=true", "<a />", true),
        ("serversscheme=http", "<a />", false),
        ("serversscheme=h2c", "<a http://h/>", false),
        ("serversscheme=ftp", "503 ", true),
        ("serverstransport=slow@file", "<a />", true),
        ("serverstransport=ca@file serversscheme=https", "503 ", true),
        ("passhostheader=true", "{host: h,", false),
        ("passhostheader=false", &own_host, false),
        ("passhostheader=false", "x-forwarded-host: h,", false),
        ("passHostHeader=false serversScheme=h2c", &own_url, false),
        ("passhostheader=perhaps", "{host: h,", true),
        ("middlewares=x-login@kubernetescrd", "503 ", true),
        ("Middlewares=x-login@kubernetescrd", "503 ", true),
        ("sticky.cookie=true", "set-cookie: _", false),
        ("sticky.cookie=true", "; Path=/\r\n", false),
        ("sticky.cookie=false sticky.cookie.name=n", "!set-cookie", false),
        ("sticky.cookie.name=n", "set-cookie: n=", false),
        ("sticky.cookie.name=n;Secure", "set-cookie: _", true),
        (&long_name, "503 ", true),
        ("sticky.cookie.secure=true", "; Secure", false),
        ("sticky.cookie.samesite=none", "; SameSite=None", false),
        ("sticky.cookie.domain=h", "; Domain=h", false),
        ("sticky.cookie.httponly=true", "; HttpOnly", false),
        ("sticky.cookie.maxage=42", "; Max-Age=42", false),
        ("sticky.cookie.maxage=-1", "; Max-Age=0", false),
        ("sticky.cookie.path=/app", "; Path=/app\r\n", false),
        ("colour=red", "<a />", true),
    ] {
        let annotations = format!(" {annotations}").replace(' ', " service.");
        let warnings = messages(&f.apply(&[traefik("h/ Prefix a", ""), service(80, &annotations)]));
        assert_eq!(warnings.contains(PREFIX), warns, "{annotations}: {warnings}");
        let response = f.ask("GET h/").await;
        let is_found = response.contains(expected.trim_start_matches('!'));
        assert_ne!(is_found, expected.starts_with('!'), "{annotations}: {response}");
    }
}

#[tokio::test]
async fn a_sticky_cookie_keeps_its_endpoint() {
    let f = Fixture::new().await;
    f.apply(&[traefik("h/ Prefix a", ""), service(80, "service.sticky.cookie=true")]);
    f.endpoints("x/a", &[(f.a, true), (f.b, true)]);
    let first = f.ask("GET h/").await;
    let cookie = first.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
    let expected = if first.contains("<a />") { "<a />" } else { "<b />" };
    for _ in 0..20 {
        f.check(&[(&format!("GET h/\nCookie: {cookie}"), expected)]).await;
    }
}

#[tokio::test]
async fn the_port_or_the_scheme_selects_tls() {
    let mut f = Fixture::new().await;
    f.a = tls_backend(&issue("inner", None)).await;
    for service in [service(443, ""), service(80, "service.serversscheme=https")] {
        f.apply(&[traefik("h/ Prefix a", ""), service]);
        f.check(&[("GET h/", "<tls ")]).await;
    }
    let mut named = traefik("h/ Prefix a", "");
    named["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"] = json!({"number": 80});
    let ports = json!({"ports": [{"name": "https-ui", "port": 80}]});
    let plan = f.apply(&[named, object("Service", "a", ports)]);
    assert!(plan.connections[0].1.protocol.tls);
    for objects in [
        [traefik("h/ Prefix a", ""), service(443, "service.serversscheme=http")],
        [ingress("h/ Prefix a", &[]), service(443, "")],
    ] {
        assert!(!f.apply(&objects).connections[0].1.protocol.tls);
    }
}

#[tokio::test]
async fn only_a_request_for_it_redirects_to_https() {
    let f = Fixture::new().await;
    let without_class = annotate(ingress("h/ Prefix a", &[]), "router.entrypoints=web,websecure");
    let also_for_nginx = annotate(
        ingress("h/ Prefix a", &[("proxy-body-size", "1m")]),
        "router.entrypoints=web,websecure",
    );
    for (mut object, expected) in [
        (without_class, "<a />"),
        (also_for_nginx, "308 Perm"),
        (
            with_class(ingress("h/ Prefix a", &[("ssl-redirect", "true")])),
            "308 Perm",
        ),
    ] {
        object["spec"]["tls"] = json!([{"hosts": ["h"]}]);
        f.apply(&[object]);
        f.check(&[("GET h/", expected)]).await;
    }
}

#[tokio::test]
async fn paths_are_compared_and_ordered_by_traefiks_rules() {
    let f = Fixture::new().await;
    f.apply(&[
        traefik("prefix/app Prefix a", "router.pathmatcher=Path"),
        traefik(
            "regex/[a-c]+$ ImplementationSpecific a",
            "router.pathmatcher=PathRegexp",
        ),
        traefik("high/long/path Exact a", ""),
        traefik("high/ Prefix b", "router.priority=100"),
        traefik("low/long Prefix a", "router.priority=1"),
        traefik("low/ Prefix b", ""),
        traefik("old/user/{id:[0-9]+} ImplementationSpecific a", "router.rulesyntax=v2"),
    ]);
    f.check(&[
        ("GET prefix/apple", "<a "),
        ("GET regex/x/abc", "<a "),
        ("GET regex/ABC", "404 Not"),
        ("GET high/long/path", "<b "),
        ("GET low/long", "<b "),
        ("GET old/user/1", "503 "),
    ])
    .await;
}

#[tokio::test]
async fn a_priority_takes_no_path_from_the_owner_of_a_host() {
    let options = Options {
        isolates_namespaces: true,
        ..Options::default()
    };
    let f = Fixture::with_options(|address| address.is_loopback(), options).await;
    let mut newcomer = traefik("h/ Prefix b", "router.priority=1000");
    newcomer["metadata"]["namespace"] = "y".into();
    let plan = f.apply(&[traefik("h/app Prefix a", ""), newcomer]);
    assert!(messages(&plan).contains("router.priority acts on h"));
    let (request, ()) = http::Request::new(()).into_parts();
    let table = f.proxy.table.load();
    let route = table.sites[&(None, 80)].route("h", "/app", &request).unwrap();
    assert_eq!(route.rule.origin.namespace, "x");
}

#[tokio::test]
async fn each_entry_point_has_its_own_routes() {
    let f = Fixture::new().await;
    let guarded = |rule, entry_point| {
        let object = ingress(rule, &[("denylist-source-range", "127.0.0.1")]);
        with_class(annotate(object, entry_point))
    };
    f.apply(&[
        traefik("h/ Prefix a", "router.entrypoints=web"),
        traefik("h/ Prefix b", "router.entrypoints=websecure"),
        guarded("h/secure Prefix a", "router.entrypoints=websecure"),
        guarded("h/plain Prefix a", "router.entrypoints=web"),
    ]);
    f.check(&[("GET h/", "<a />"), ("GET h/secure", "308 Perm")]).await;
    assert!(ask_securely(&f, "GET h/").await.contains("<b />"));
    assert!(ask_securely(&f, "GET h/plain").await.contains("503 "));

    let redirect = "router.entrypoints=web router.middlewares=x-https@kubernetescrd";
    f.apply(&[
        traefik("h/ Prefix a", redirect),
        traefik("h/ Prefix b", "router.entrypoints=websecure"),
    ]);
    assert!(ask_securely(&f, "GET h/").await.contains("<b />"));
}
