//! Ingress rules and annotations.

use super::{Fixture, ingress, object};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

#[tokio::test]
async fn hosts_and_paths_choose_the_backend() {
    let f = Fixture::new().await;
    let rules = [
        "h/foo/ Prefix a",
        "h/foo Exact b",
        "h/foo/bar Prefix b",
        "h/raw ImplementationSpecific a",
        "*.w/ Prefix a",
        "e.w/ Prefix b",
        "/any Prefix b",
        "m/ Prefix missing",
    ];
    let mut objects = rules.map(|rule| ingress(rule, &[])).to_vec();
    f.apply(&objects);
    f.check(&[
        ("GET h/foo", "<b /foo>"),
        ("GET H.:80/foo/", "<a /foo/>"),
        ("GET h/foobar", "404 Not"),
        ("GET h/FOO", "404 Not"),
        ("GET h/x/..//foo/%62ar?q=//", "<b /foo/bar?q=//>"),
        ("GET h/rawer", "<a "),
        ("GET x.w/", "<a "),
        ("GET e.w/", "<b "),
        ("GET x.y.w/", "404 Not"),
        ("GET w/", "404 Not"),
        ("GET other/any", "<b "),
        ("GET m/", "503 Service"),
        ("GET h/..", "400 Bad"),
        ("GET u@h/foo", "400 Bad"),
        ("GET h/foo\nHost: e.w", "400 Bad"),
    ])
    .await;
    objects.push(object(
        "Ingress",
        "d",
        json!({"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}}),
    ));
    f.apply(&objects);
    f.check(&[("GET h/foobar", "<a "), ("GET other/any", "<b ")]).await;
}

#[tokio::test]
async fn only_our_classes_open_ports() {
    let f = Fixture::new().await;
    let foreign = object("IngressClass", "nginx", json!({"controller": "k8s.io/ingress-nginx"}));
    let traefik = object(
        "IngressClass",
        "edge",
        json!({"controller": "traefik.io/ingress-controller"}),
    );
    let mut default = foreign.clone();
    default["metadata"]["annotations"] = json!({"ingressclass.kubernetes.io/is-default-class": "true"});
    for (name, class, ours) in [
        (None, &foreign, true),
        (None, &default, false),
        (Some("keelson"), &default, true),
        (Some("nginx"), &json!({}), true),
        (Some("nginx"), &foreign, false),
        (Some("traefik"), &foreign, true),
        (Some("traefik"), &traefik, false),
        (Some("other"), &json!({}), false),
    ] {
        let plan = f.apply(&[object("Ingress", "i", json!({"ingressClassName": name})), class.clone()]);
        assert_eq!(
            (plan.ports.contains_key(&80), plan.statuses.len() == 1),
            (ours, ours),
            "{name:?} {class}"
        );
    }
}

#[tokio::test]
async fn annotations_rewrite_redirect_and_limit() {
    let f = Fixture::new().await;
    let plan = f.apply(&[
        ingress("r/api(/|$)(.*) ImplementationSpecific a", &[("rewrite-target", "/$2x")]),
        ingress(
            "r/files(.*) ImplementationSpecific a",
            &[("rewrite-target", "/public/$1")],
        ),
        ingress("r/ Prefix b", &[("rewrite-target", "/"), ("app-root", "/app")]),
        ingress("p/ Prefix a", &[("permanent-redirect", "https://new$request_uri")]),
        ingress("s/ Prefix a", &[("force-ssl-redirect", "true")]),
        ingress("l/ Prefix a", &[("proxy-body-size", "4"), ("upstream-vhost", "inner")]),
        ingress("t/ Prefix a", &[("proxy-read-timeout", "1")]),
        ingress(
            "c/ Prefix a",
            &[("enable-cors", "true"), ("cors-allow-origin", "https://*.ok")],
        ),
        ingress(
            "u/ Prefix a",
            &[("load-balance", "ewma"), ("temporal-redirect", "/\r\nX: y")],
        ),
    ]);
    let reasons: Vec<_> = plan.warnings.iter().map(|(_, problem)| problem.0).collect();
    assert_eq!(reasons, ["InvalidAnnotation", "UnsupportedAnnotation"]);
    f.check(&[
        ("GET r/API/v?q", "<a /vx?q>"),
        ("GET r/files../x", "400 Bad"),
        ("GET r/page", "<b /page>"),
        ("GET r/", "location: /app\r"),
        ("GET p/x?y", "location: https://new/x?y\r"),
        ("GET s:80/x", "location: https://s/x\r"),
        ("GET s/.well-known/acme-challenge/t", "<a "),
        ("POST l/\nContent-Length: 4\n\n1234", "host: inner"),
        ("POST l/\nContent-Length: 5", "413 "),
        ("POST l/\nTransfer-Encoding: chunked\n\n5\n12345\n0\n\n", "413 Payload"),
        ("GET t/hang", "504 Gateway"),
        ("OPTIONS c/", "204 No"),
        ("GET c/\nOrigin: https://a.ok", "allow-origin: https://a.ok"),
        ("GET c/\nOrigin: https://a.ok.no", "!allow-origin"),
        ("GET u/", "503 Service"),
    ])
    .await;
}

#[tokio::test]
async fn access_rules_hold_or_close_the_route() {
    let f = Fixture::new().await;
    let bcrypt = bcrypt::hash("secret", 4).unwrap();
    let file = format!(
        "\u{feff}md5:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/\r\nsha:{{SHA}}5en6G6MezRroT3XKqkdPOmY/BfQ=\r\nbcrypt:{bcrypt}"
    );
    f.secret("x/users", &[("auth", &file)]);
    f.secret("y/users", &[("auth", &file)]);
    f.secret("x/token", &[("token", "private")]);
    let plan = f.apply(&[
        ingress("h/ Prefix a", &[("whitelist-source-range", "192.0.2.1, 127.0.0.0/8")]),
        ingress("h/admin Prefix a", &[("auth-type", "basic"), ("auth-secret", "users")]),
        ingress("h/office Prefix a", &[("allowlist-source-range", "192.0.2.0/24")]),
        ingress("h/denied Prefix a", &[("denylist-source-range", "127.0.0.1")]),
        ingress("h/0 Prefix a", &[("auth-url", "auth")]),
        ingress("h/1 Prefix a", &[("whitelist-source-range", "typo")]),
        ingress("h/2 Prefix a", &[("auth-type", "basic")]),
        ingress("h/3 Prefix a", &[("auth-type", "basic"), ("auth-secret", "y/users")]),
        ingress("h/4 Prefix a", &[("auth-type", "basic"), ("auth-secret", "token")]),
        ingress(
            "h/5(?R1) Prefix a",
            &[("use-regex", "true"), ("denylist-source-range", "127.0.0.1")],
        ),
    ]);
    assert_eq!(plan.valid_secrets, ["x/users".to_owned()].into());
    f.check(&[
        ("GET h/a%2Fb", "<a /a%2Fb>"),
        ("GET h/office", "403 Forbidden"),
        ("GET h/denied", "403 Forbidden"),
        ("GET h/x/../%61dmin", "www-authenticate: Basic"),
        ("GET h/x/..%2fadmin", "400 Bad"),
        ("GET h/admin;x", "400 Bad"),
    ])
    .await;
    for closed in 0..6 {
        f.check(&[(&format!("GET h/{closed}"), "503 Service")]).await;
    }
    for user in ["md5", "sha", "bcrypt"] {
        for (password, expected) in [
            ("secret", "<a "),
            ("secret", "<a "),
            ("wrong", "401 Un"),
            ("", "401 Un"),
        ] {
            let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
            f.check(&[(&format!("GET h/admin\nAuthorization: Basic {credentials}"), expected)])
                .await;
        }
    }
}

#[tokio::test]
async fn a_canary_takes_requests_by_header_then_cookie_then_weight() {
    let f = Fixture::new().await;
    let canary = [
        ("canary", "true"),
        ("canary-weight", "100"),
        ("canary-by-header", "c"),
        ("canary-by-cookie", "c"),
    ];
    f.apply(&[ingress("h/ Prefix b", &canary), ingress("h/ Prefix a", &[])]);
    f.check(&[
        ("GET h/", "<b "),
        ("GET h/\nCookie: x=1; c=never", "<a "),
        ("GET h/\nC: always\nCookie: c=never", "<b "),
    ])
    .await;
    f.endpoints("x/b", &[]);
    f.check(&[("GET h/", "<a ")]).await;
}

#[tokio::test]
async fn a_cookie_keeps_its_endpoint_while_that_is_ready() {
    let f = Fixture::new().await;
    f.apply(&[ingress("h/ Prefix a", &[("affinity", "cookie")])]);
    let first = f.ask("GET h/").await;
    let request = &*format!(
        "GET h/\nCookie: {}",
        first.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap()
    );
    f.endpoints("x/a", &[(f.a, true), (f.b, true)]);
    f.check(&[(request, "<a "), (request, "<a "), (request, "!set-cookie")])
        .await;
    f.endpoints("x/a", &[(f.a, false), (f.b, true)]);
    f.check(&[(request, "<b "), (request, "set-cookie")]).await;
}
