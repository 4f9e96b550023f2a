//! No object costs the product of its lists, or it fails alone. No text of it becomes a header.
use super::gateways::{class, status};
use super::{Fixture, ingress, object};
use crate::backends::Backends;
use crate::json::{Fields, Parts};
use crate::limits::*;
use crate::routing::rule::Backend;
use crate::translate::{Object, Plan, RoutedPorts};
use serde_json::{Value, from_value, json};
use std::sync::Arc;

fn many(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

/// The Ingress `big`, with `count` paths.
fn with_paths(count: usize, path: impl Fn(usize) -> String, annotations: &[(&str, &str)]) -> Value {
    let mut big = ingress("big/ Prefix a", annotations);
    let paths = &mut big["spec"]["rules"][0]["http"]["paths"];
    *paths = many(
        count,
        |n| json!({"path": path(n), "pathType": "Prefix", "backend": paths[0]["backend"]}),
    );
    big
}

/// Only `name` has warnings, they are few, and one of them names `limit`.
#[track_caller]
fn assert_warned(plan: &Plan, name: &str, limit: usize) {
    let messages: Vec<_> = plan.warnings.iter().map(|(_, problem)| &problem.1).collect();
    assert!(
        plan.warnings.iter().all(|(object, _)| object.name() == name),
        "{messages:?}"
    );
    assert!(messages.len() <= 2 * WARNINGS_PER_OBJECT_MAX);
    assert!(
        messages.iter().any(|m| m.contains(&format!("the limit of {limit}"))),
        "{messages:?}"
    );
}

#[tokio::test]
async fn the_paths_of_an_ingress_share_its_settings() {
    let f = Fixture::new().await;
    let (denied, long) = (vec!["::1"; 50_000].join(","), format!("/{}", "x".repeat(50_000)));
    let annotations = [("denylist-source-range", &*denied), ("permanent-redirect", &long)];
    let plan = f.apply(&[with_paths(2000, |n| format!("/{n}"), &annotations)]);
    assert!(plan.warnings.is_empty());
    let (table, head) = (f.proxy.table.load(), http::Request::new(()).into_parts().0);
    let rule = &table.sites[&(None, 80)].route("big", "/1999", &head).unwrap().rule;
    assert_eq!(rule.filters.access.deny.len(), 50_000);
    assert_eq!(
        [
            Arc::strong_count(&rule.filters),
            Arc::strong_count(rule.redirect.as_ref().unwrap())
        ],
        // The kept translation has one more.
        [2001; 2]
    );
}

#[tokio::test]
async fn regular_expressions_are_paid_for_and_those_beyond_stay_closed() {
    let f = Fixture::new().await;
    let annotations = [("use-regex", "true"), ("denylist-source-range", "192.0.2.1")];
    let small = ingress("small/[a-z]+ Prefix b", &[("use-regex", "true")]);
    let plan = f.apply(&[
        with_paths(2000, |n| format!("/p{n}/(.{{100}}){{0,30}}"), &annotations),
        small,
    ]);
    assert_warned(&plan, "big", NAMESPACE_BYTES_MAX);
    assert!(f.cache.lock().regexes.len() < 40);
    f.check(&[
        ("GET big/p0/", "<a "),
        ("GET big/P1999/", "503"),
        ("GET small/x", "<b "),
    ])
    .await;

    let usual = f.apply(&[with_paths(
        2000,
        |n| format!("/service-{n}/api/v[0-9]+(/|$)(.*)"),
        &annotations,
    )]);
    assert!(usual.warnings.is_empty() && f.cache.lock().regexes.len() == 2000);
    for (pattern, limit) in [
        ("/".repeat(5000), PATTERN_BYTES_MAX),
        ("/(a{1000}){1000}".into(), REGEX_SIZES_BYTES[2]),
    ] {
        assert_warned(
            &f.apply(&[with_paths(1, |_| pattern.clone(), &annotations)]),
            "big",
            limit,
        );
    }
    for pattern in [r"/\pL", r"/(?u)\pL", r"/(?iu:\pL)", "/(?x)( #\n?u)\\pL"] {
        let plan = f.apply(&[with_paths(1, |_| pattern.into(), &annotations)]);
        assert!(plan.warnings[0].1.1.contains("invalid regular expression"), "{pattern}");
    }
}

#[tokio::test]
async fn certificates_are_paid_for_by_secret_and_by_host() {
    let f = Fixture::new().await;
    let with_tls = |tls: Value| {
        let rules = many(20_000, |n| json!({"host": format!("h{n}")}));
        object("Ingress", "big", json!({"rules": rules, "tls": tls}))
    };
    let plan = f.apply(&[with_tls(many(20_000, |n| json!({"secretName": format!("s{n}")})))]);
    assert_warned(&plan, "big", NAMESPACE_BYTES_MAX);
    assert_eq!(
        plan.named_secrets.len(),
        (NAMESPACE_BYTES_MAX + OBJECT_FREE_BYTES) / SECRET_BYTES
    );

    let pair = rcgen::generate_simple_self_signed(["h".to_owned()]).unwrap();
    let (chain, key) = (pair.cert.pem(), pair.signing_key.serialize_pem());
    let name = |n: usize| format!("{}{n}", "s".repeat(240));
    (0..10).for_each(|n| f.secret(&format!("x/{}", name(n)), &[("tls.crt", &chain), ("tls.key", &key)]));
    let keys_of_a_host = || {
        f.proxy.table.load().sites[&(None, 443)]
            .certificates
            .matching("h7")
            .next()
            .unwrap()
            .1
            .len()
    };
    assert!(
        f.apply(&[with_tls(many(5000, |_| json!({"secretName": name(0)})))])
            .warnings
            .is_empty()
    );
    assert_eq!(keys_of_a_host(), 1);
    assert_warned(
        &f.apply(&[with_tls(many(10, |n| json!({"secretName": name(n)})))]),
        "big",
        NAMESPACE_BYTES_MAX,
    );
    assert!(keys_of_a_host() < 10);
}

#[tokio::test]
async fn hostnames_times_matches_times_listeners_times_parents_are_paid_for() {
    let f = Fixture::new().await;
    let mut all = vec![class()];
    all.extend((0..32).map(|g| {
        let listeners = many(
            64,
            |n| json!({"name": format!("l{n}"), "protocol": "HTTP", "port": 80 + (g * 64 + n) * 2}),
        );
        object(
            "Gateway",
            &format!("g{g}"),
            json!({"gatewayClassName": "class", "listeners": listeners}),
        )
    }));
    let backend = json!([{"name": "a", "port": 80}]);
    let matches = many(128, |n| json!({"path": {"value": format!("/{n}")}}));
    all.push(object(
        "HTTPRoute",
        "big",
        json!({
            "parentRefs": many(32, |g| json!({"name": format!("g{g}")})),
            "hostnames": many(16, |n| format!("h{n}").into()),
            "rules": [{"matches": matches, "backendRefs": backend}],
        }),
    ));
    let small = json!({"parentRefs": [{"name": "g0", "port": 80}], "hostnames": ["small"], "rules": [{"backendRefs": backend}]});
    all.push(object("HTTPRoute", "small", small));
    let plan = f.apply(&all);
    assert_warned(&plan, "big", NAMESPACE_BYTES_MAX);
    let status = status(&plan, "big");
    let accepted = |parent: usize| status["parents"][parent]["conditions"][0].text("reason");
    assert_eq!([accepted(0), accepted(31)], ["Accepted", LIMIT_EXCEEDED]);
    f.check(&[("GET small/", "<a ")]).await;
}

#[test]
fn only_routed_ports_have_endpoints_and_a_namespace_has_a_limit() {
    let slice = Arc::new(
        from_value(json!({
            "ports": many(20_000, |n| json!({"name": format!("p{n:05}"), "port": n + 1})),
            "endpoints": many(1000, |n| json!({"addresses": [format!("10.0.{}.{}", n / 250, n % 250)]})),
        }))
        .unwrap(),
    );
    let user: Object = from_value(object("Ingress", "big", json!({}))).unwrap();
    let routed = |services: &[(&str, usize)]| -> RoutedPorts {
        let ports = |count| (0..count).map(|n| (format!("p{n:05}"), user.clone())).collect();
        services
            .iter()
            .map(|(key, count)| ((*key).to_owned(), ports(*count)))
            .collect()
    };
    let backends = Backends::default();
    let served = |service: &str| {
        let backend = |n| Backend {
            service: service.into(),
            port: format!("p{n:05}"),
            principal: crate::routing::rule::Principal::Administrator,
            protocol: Default::default(),
            tls: None,
            external: None,
        };
        (0..20_000).filter(|n| backends.is_ready(&backend(*n))).count()
    };
    let all = routed(&[("x/a", 20_000), ("x/b", 2), ("y/c", 2)]);
    backends.add(&all, &|_| vec![Arc::clone(&slice)]);
    assert_eq!(
        ["x/a", "x/b", "y/c"].map(served),
        [1 + NAMESPACE_ENDPOINTS_MAX / 1000, 1, 2]
    );
    assert_eq!(backends.problems(&all).len(), 2);

    let rest = routed(&[("x/b", 2)]);
    backends.retain(&rest);
    backends.add(&rest, &|_| vec![Arc::clone(&slice)]);
    assert_eq!(
        (["x/a", "x/b"].map(served), backends.problems(&rest).len()),
        ([0, 2], 0)
    );
}

#[tokio::test]
async fn no_annotation_or_path_adds_a_header() {
    let f = Fixture::new().await;
    f.secret("x/users", &[("auth", "u:{SHA}x")]);
    let (cors, cookie) = ([("enable-cors", "true")], [("affinity", "cookie")]);
    let auth = [("auth-type", "basic"), ("auth-secret", "users")];
    let sinks: [(&[(&str, &str)], &str); 4] = [
        (
            &[],
            "permanent-redirect temporal-redirect app-root rewrite-target upstream-vhost x-forwarded-prefix",
        ),
        (
            &cors,
            "cors-allow-origin cors-allow-methods cors-allow-headers cors-expose-headers cors-max-age",
        ),
        (
            &cookie,
            "session-cookie-name session-cookie-path session-cookie-domain session-cookie-samesite session-cookie-max-age",
        ),
        (&auth, "auth-realm"),
    ];
    for text in [
        "/a\r\nforged: 1",
        "/a\nforged: 1",
        "/a\rforged: 1",
        "/a\0forged",
        "/a HTTP/1.1\r\nforged: 1",
    ] {
        for (switches, names) in sinks {
            for name in names.split(' ') {
                f.apply(&[ingress("h/ Prefix a", &[switches, &[(name, text)]].concat())]);
                f.check(&[("GET h/\nOrigin: http://o", "!forged")]).await;
            }
        }
    }
    f.apply(&[with_paths(1, |_| "/a\r\nforged: 1".into(), &cookie)]);
    f.check(&[("GET big/a%0D%0Aforged:%201", "Path=/a%0D%0Aforged:%201\r\n")])
        .await;
}

#[tokio::test]
async fn variables_cannot_multiply_a_request_or_a_response() {
    let mut f = Fixture::new().await;
    f.a = super::peers::scripted().await.0;
    let (many, long) = ("$http_a".repeat(TEMPLATE_VARIABLES_MAX), "a".repeat(20_000));
    let cookie = "; Path=/".repeat(20);
    for annotation in [
        ("x-forwarded-prefix", &*many),
        ("permanent-redirect", &many),
        ("proxy-cookie-path", "/ $http_a"),
    ] {
        f.apply(&[ingress("h/ Prefix a", &[annotation])]);
        for (value, expected) in [("a", "!500 Internal"), (&long, "500 Internal")] {
            f.check(&[(&format!("GET h/\nA: {value}\nReply: Set-Cookie: a=1{cookie}"), expected)])
                .await;
        }
    }
}
