//! Every annotation works, is reported and harmless, or closes its Ingress.

use super::peers::issue;
use super::*;
use crate::translate::annotations::table::{ANNOTATIONS, Support};

/// The annotations without which those that begin with one of these words are an error.
const COMPANIONS: [(&str, &[(&str, &str)]); 4] = [
    (
        "auth-type auth-secret",
        &[("auth-type", "basic"), ("auth-secret", "users")],
    ),
    ("auth-signin auth-snippet", &[("auth-url", "http://auth.invalid")]),
    ("auth-tls", &[("auth-tls-secret", "ca")]),
    ("proxy-ssl", &[("proxy-ssl-secret", "ca"), ("proxy-ssl-name", "a")]),
];

#[tokio::test]
async fn every_row_of_the_table_holds() {
    let f = Fixture::new().await;
    f.secret("x/users", &[("auth", "u:{SHA}x"), ("u", "{SHA}x")]);
    f.secret("x/ca", &[("ca.crt", &issue("ca", None).pem())]);
    assert!(ANNOTATIONS.is_sorted_by(|a, b| a.0 < b.0));
    let manual = include_str!("../../../../docs/reference/ingress-annotations.md");
    for &(name, support, values) in ANNOTATIONS {
        assert!(manual.contains(&format!("`{name}`")), "the manual lacks {name}");
        let companions = COMPANIONS
            .iter()
            .find(|(starts, _)| starts.split(' ').any(|start| name.starts_with(start)));
        let warnings = |value| {
            let annotations = [companions.map_or(&[][..], |found| found.1), &[(name, value)]].concat();
            let allowed = settings(&[("global-allowed-response-headers", "X-A")]);
            messages(&f.apply(&[
                ingress("h/ Prefix a", &annotations),
                // A canary needs a main Ingress. This one is younger, and gets no request.
                ingress("h/ Prefix b", &[]),
                config_map("headers", &[("X-A", "1")]),
                allowed,
            ]))
        };
        for value in values.split('|') {
            assert_eq!(warnings(value), "", "{name}: {value}");
        }
        let warning = warnings("no\0value");
        let reason = if matches!(support, Support::Guard | Support::Tuning) {
            "Invalid"
        } else {
            "Unsupported"
        };
        assert!(
            warning.starts_with(reason) && warning.contains(&format!("/{name}: ")),
            "{name}: {warning}"
        );
        let expected = if matches!(support, Support::Guard | Support::Closes) {
            "503 Service"
        } else {
            "<a />"
        };
        assert!(f.ask("GET h/").await.contains(expected), "{name}");
    }
}

#[tokio::test]
async fn the_guards_of_other_controllers_and_unknown_ones_close_the_ingress() {
    let f = Fixture::new().await;
    // For each prefix: what closes, what redirects to HTTPS, and what is ignored.
    for (prefix, lists) in [
        (
            "traefik.ingress.kubernetes.io/",
            [
                "router.middlewares router.entrypoints=vpn router.tls.options router.pathmatcher whitelist-source-range \
             rate-limit redirect-regex rule-type",
                "router.entrypoints=websecure router.tls=true",
                "router.entrypoints=web,websecure router.tls.certresolver router.middlewares= service.sticky.cookie.secure",
            ],
        ),
        (
            "haproxy.org/",
            [
                "auth-type allow-list deny-list whitelist blacklist rate-limit-requests route-acl path-rewrite \
             request-redirect backend-config-snippet server-ca ssl-passthrough",
                "ssl-redirect=true",
                "load-balance timeout-server check cors-allow-origin",
            ],
        ),
        (
            "haproxy-ingress.github.io/",
            [
                "auth-url oauth allowlist-source-range limit-rps waf config-backend redirect-to \
             tcp-service-port http-frontend bind-ip-addr-http",
                "",
                "balance-algorithm",
            ],
        ),
        (
            "konghq.com/",
            [
                "plugins methods headers.cookie snis override strip-path=true",
                "protocols=https",
                "strip-path=false protocols=http,https read-timeout preserve-host",
            ],
        ),
        (
            "projectcontour.io/",
            [
                "tls-minimum-protocol-version ingress.class",
                "",
                "websocket-routes num-retries response-timeout",
            ],
        ),
        (
            "ingress.kubernetes.io/",
            [
                "auth-type auth-url auth-tls-secret whitelist-source-range rewrite-target app-root allowed-hosts",
                "force-ssl-redirect=true",
                "ssl-redirect=false proxy-body-size backends",
            ],
        ),
        (
            "nginx.org/",
            [
                "basic-auth-secret server-snippets rewrites",
                "redirect-to-https=true",
                "client-max-body-size",
            ],
        ),
        (
            "alb.ingress.kubernetes.io/",
            [
                "scheme=internal inbound-cidrs",
                "ssl-redirect=443",
                "scheme=internet-facing target-type",
            ],
        ),
        (
            "kubernetes.io/",
            ["", "ingress.allow-http=false", "ingress.allow-http=true"],
        ),
        (
            "nginx.ingress.kubernetes.io/",
            [
                "auth_url whitelist-source-ranges auth-url= auth-signin auth-type=digest \
             auth-tls-verify-client=on proxy-ssl-verify=on backend-protocol=FCGI rewrite-target=/$unknown",
                "",
                "client-max-body-size",
            ],
        ),
    ] {
        for (list, expected) in lists.into_iter().zip(["503 Service", "location: https://h/", "<a />"]) {
            for (name, value) in list
                .split_whitespace()
                .map(|item| item.split_once('=').unwrap_or((item, "x")))
            {
                let mut object = ingress("h/ Prefix a", &[]);
                object["spec"]["ingressClassName"] = "keelson".into();
                object["metadata"]["annotations"][format!("{prefix}{name}")] = value.into();
                assert!(messages(&f.apply(&[object])).contains(name), "{prefix}{name}");
                assert!(f.ask("GET h/").await.contains(expected), "{prefix}{name}={value}");
            }
        }
    }
    let mut object = ingress(
        "h/ Prefix a",
        &[("rewrite-target", "/b"), ("configuration-snippet", "\n")],
    );
    for name in [
        "ingress.kubernetes.io/rewrite-target",
        "cert-manager.io/private-key-rotation-policy",
    ] {
        object["metadata"]["annotations"][name] = "/b".into();
    }
    assert_eq!(messages(&f.apply(&[object])), "");
}

#[tokio::test]
async fn a_guard_on_a_service_closes_its_paths() {
    let f = Fixture::new().await;
    let closing = "konghq.com/plugins konghq.com/path haproxy.org/allow-list haproxy.com/deny-list haproxy.org/auth-type \
        haproxy.org/route-acl haproxy.org/rate-limit-requests haproxy.org/backend-config-snippet \
        ingress.kubernetes.io/whitelist-source-range ingress.kubernetes.io/auth-url haproxy-ingress.github.io/oauth \
        haproxy-ingress.github.io/waf haproxy-ingress.github.io/limit-rps haproxy-ingress.github.io/config-backend-early \
        traefik.ingress.kubernetes.io/service.middlewares traefik.ingress.kubernetes.io/whitelist-source-range";
    let harmless = "konghq.com/protocol konghq.com/path=/ konghq.com/plugins= haproxy.org/server-ssl example.com/auth-url \
        ingress.kubernetes.io/service-upstream traefik.ingress.kubernetes.io/service.serversscheme \
        traefik.ingress.kubernetes.io/service.middlewares= traefik.ingress.kubernetes.io/service.sticky.cookie.secure";
    for (list, expected) in [(closing, "503 Service"), (harmless, "<a />")] {
        for (name, value) in list.split(' ').map(|pair| pair.split_once('=').unwrap_or((pair, "x"))) {
            let mut service = object("Service", "a", json!({"ports": [{"name": "web", "port": 80}]}));
            service["metadata"]["annotations"][name] = value.into();
            let warnings = messages(&f.apply(&[ingress("h/ Prefix a", &[]), service]));
            assert_eq!(warnings.contains(name), list == closing, "{name}");
            f.check(&[("GET h/", expected)]).await;
        }
    }
}

#[tokio::test]
async fn a_default_backend_serves_only_the_hosts_of_its_ingress() {
    let f = Fixture::new().await;
    let mut own = ingress("own/a Prefix a", &[]);
    own["spec"]["defaultBackend"] = json!({"service": {"name": "b", "port": {"number": 80}}});
    f.apply(&[
        own,
        ingress("other/a Prefix a", &[]),
        ingress("down/ Prefix missing", &[("default-backend", "b")]),
    ]);
    f.check(&[
        ("GET own/x", "<b "),
        ("GET other/x", "404 Not"),
        ("GET unknown/", "404 Not"),
        ("GET down/", "x-code: 503"),
    ])
    .await;
}

#[tokio::test]
async fn what_holds_for_a_host_does_not_reach_an_older_namespace() {
    let f = Fixture::new().await;
    let foreign = |rule, annotations| {
        let mut object = ingress(rule, annotations);
        object["metadata"]["namespace"] = "y".into();
        object
    };
    let snippet = &[("server-snippet", "deny all;")][..];
    f.apply(&[
        ingress(
            "h/ Prefix a",
            &[("server-alias", "alias, s"), ("from-to-www-redirect", "true")],
        ),
        ingress("h/b Prefix b", &[]),
        foreign("h/y Prefix b", snippet),
        foreign("h/z Prefix b", &[("server-alias", "stolen")]),
        ingress("s/a Prefix a", &[]),
        ingress("s/b Prefix a", snippet),
        foreign("s/y Prefix b", &[]),
        ingress("s/.well-known/acme-challenge/t Exact b", &[]),
    ]);
    f.check(&[
        ("GET h/", "<a "),
        ("GET h/z", "503 Service"),
        ("GET alias/b", "<b "),
        ("GET stolen/", "404 Not"),
        ("GET s/", "404 Not"),
        ("GET www.h/a?b", "location: http://h/a?b\r"),
        ("GET s/a", "503 Service"),
        ("GET s/y", "503 Service"),
        ("GET s/.well-known/acme-challenge/t", "<b "),
    ])
    .await;
}

#[tokio::test]
async fn a_key_keeps_its_endpoint_and_a_status_moves_a_request_on() {
    let f = Fixture::new().await;
    f.apply(&[
        ingress("h/ Prefix a", &[("upstream-hash-by", "$arg_k")]),
        ingress("r/ Prefix b", &[("proxy-next-upstream", "error http_502")]),
    ]);
    f.endpoints("x/a", &[(f.a, true), (f.b, true)]);
    let mut at_a = 0;
    for key in 0..40 {
        let is_at_a = async || f.ask(&format!("GET h/?k={key}")).await.contains("<a ");
        let first = is_at_a().await;
        assert_eq!(first, is_at_a().await);
        at_a += usize::from(first);
    }
    assert!((1..40).contains(&at_a));
    f.endpoints("x/b", &[(peers::scripted().await.0, true), (f.b, false)]);
    f.check(&[
        ("GET r/\nStatus: 502", "<b "),
        ("GET r/\nStatus: 500", "500 Scripted"),
        ("POST r/\nStatus: 502", "502 Scripted"),
    ])
    .await;
}

#[tokio::test]
async fn connections_and_bandwidth_are_limited() {
    let f = Fixture::new().await;
    let objects = [
        ingress("h/ Prefix a", &[("limit-connections", "1")]),
        ingress(
            "free/ Prefix a",
            &[
                ("limit-rpm", "1"),
                ("limit-burst-multiplier", "1"),
                ("limit-whitelist", "127.0.0.1"),
            ],
        ),
        ingress("slow/ Prefix a", &[("limit-rate", "10"), ("limit-rate-after", "1")]),
        settings(&[("limit-conn-status-code", "429")]),
    ];
    f.apply(&objects);
    f.check(&[("GET h/", "<a "); 2]).await;
    f.check(&[("GET free/", "<a "); 4]).await;
    let mut tunnel = f.connect(80).await;
    protocols::exchange(
        &mut tunnel,
        "POST /socket HTTP/1.1\r\nHost: h\r\nUpgrade: DERP\r\n\r\n",
        "upgrade: DERP",
    )
    .await;
    protocols::exchange(&mut tunnel, "ping", "ping").await;
    f.apply(&[]);
    f.apply(&objects);
    f.check(&[("GET h/", "429 Too")]).await;
    let (start, body) = (std::time::Instant::now(), "x".repeat(5000));
    f.check(&[(&format!("POST slow/echo\nContent-Length: 5000\n\n{body}"), &body)])
        .await;
    assert!(start.elapsed() >= Duration::from_millis(250));
}

#[tokio::test]
async fn a_search_that_runs_out_of_steps_reaches_no_other_route() {
    let f = Fixture::new().await;
    f.apply(&[
        ingress("h/(?:(?!.*x).)*$ Prefix a", &[("use-regex", "true")]),
        ingress("h/ Prefix b", &[]),
    ]);
    f.check(&[
        ("GET h/aa", "<a "),
        ("GET h/ax", "<b "),
        (&format!("GET h/{}", "a".repeat(5000)), "503 Service"),
    ])
    .await;
}

#[tokio::test]
async fn a_snippet_sets_headers_or_closes_its_ingress() {
    let f = Fixture::new().await;
    for (snippet, expected) in [
        (
            "# deny all;\nmore_set_headers 'X-A: 1' \"X-B: $host; 'b'\";",
            "x-b: h; 'b'\r",
        ),
        ("more_set_headers 'X-A: 1'; more_clear_headers X-A;", "!x-a"),
        (
            "proxy_set_header Upgrade $http_upgrade;\nproxy_set_header Connection \"upgrade\";",
            "<a ",
        ),
        ("add_header X-A 1; deny all;", "503 Service"),
        ("add_header X-A a#b; deny all;", "503 Service"),
        ("if ($http_a) { add_header X-A 1; }", "503 Service"),
        ("more_set_headers -s 404 'X-A: 1';", "503 Service"),
        ("more_clear_headers X-*;", "503 Service"),
        ("add_header Content-Length 1;", "503 Service"),
        ("add_header X-A '1;", "503 Service"),
    ] {
        f.apply(&[ingress("h/ Prefix a", &[("configuration-snippet", snippet)])]);
        f.check(&[("GET h/", expected)]).await;
    }
}
