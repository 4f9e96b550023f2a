//! Verified backends, revoked clients, and connections that are routed by their server name.

use super::gateways::{class, gateway, reasons, route, rule, status};
use super::peers::{ask_tls, issue, tls_backend};
use super::*;

#[tokio::test]
async fn a_backend_is_verified_and_routes_share_no_connection_across_their_settings() {
    let (mut f, ca) = (Fixture::new().await, issue("ca", None));
    let client = issue("client", Some(&ca));
    f.a = tls_backend(&issue("inner", Some(&ca))).await;
    f.secret(
        "x/good",
        &[
            ("ca.crt", &ca.pem()),
            ("tls.crt", &client.pem()),
            ("tls.key", &client.key().serialize_pem()),
        ],
    );
    f.secret("x/other", &[("ca.crt", &issue("ca", None).pem())]);
    let https = ("backend-protocol", "HTTPS");
    let verified = |rule, secret, name| {
        ingress(
            rule,
            &[
                https,
                ("proxy-ssl-verify", "on"),
                ("proxy-ssl-server-name", "on"),
                ("proxy-ssl-secret", secret),
                ("proxy-ssl-name", name),
            ],
        )
    };
    f.apply(&[
        verified("good/ Prefix a", "good", "inner"),
        verified("name/ Prefix a", "good", "other"),
        verified("root/ Prefix a", "other", "inner"),
        ingress("any/ Prefix a", &[https]),
    ]);
    f.check(&[
        ("GET good/", "<tls inner 1>"),
        ("GET any/", "<tls - 0>"),
        ("GET name/", "502 Bad"),
        ("GET root/", "502 Bad"),
    ])
    .await;
}

#[tokio::test]
async fn a_revoked_client_is_refused() {
    let (f, ca) = (Fixture::new().await, issue("ca", None));
    let [this_update, next_update] = [2020, 2999].map(|year| rcgen::date_time_ymd(year, 1, 1));
    let revoked = rcgen::RevokedCertParams {
        serial_number: b"bob".to_vec().into(),
        revocation_time: this_update,
        reason_code: None,
        invalidity_date: None,
    };
    let list = rcgen::CertificateRevocationListParams {
        this_update,
        next_update,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&ca).unwrap().pem().unwrap();
    for (list, name, expected) in [
        (&*list, "ann", "ssl-client-cert: -----BEGIN%20CERT"),
        (&list, "bob", "400 Bad"),
        ("broken", "ann", "503 Service"),
    ] {
        f.secret("x/ca", &[("ca.crt", &ca.pem()), ("ca.crl", list)]);
        f.apply(&[ingress(
            "h/ Prefix a",
            &[
                ("auth-tls-secret", "ca"),
                ("auth-tls-pass-certificate-to-upstream", "true"),
            ],
        )]);
        let response = ask_tls(f.connect(443).await, "h", &[&issue(name, Some(&ca))], "GET h/").await;
        assert!(response.contains(expected), "{response}");
    }
}

#[tokio::test]
async fn a_backend_tls_policy_verifies_or_refuses() {
    let (mut f, ca) = (Fixture::new().await, issue("ca", None));
    f.a = tls_backend(&issue("inner", Some(&ca))).await;
    let (valid, invalid) = (["Accepted", "ResolvedRefs"], "NoValidCACertificate");
    for (hostname, names, kind, bundle, conditions, expected) in [
        ("inner", json!([]), "ConfigMap", ca.pem(), valid, "<tls inner 0>"),
        (
            "inner",
            json!([]),
            "ConfigMap",
            issue("ca", None).pem(),
            valid,
            "502 Bad",
        ),
        ("other", json!([]), "ConfigMap", ca.pem(), valid, "502 Bad"),
        (
            "other",
            json!([{"type": "Hostname", "hostname": "inner"}]),
            "ConfigMap",
            ca.pem(),
            valid,
            "<tls other 0>",
        ),
        (
            "inner",
            json!([{"type": "URI", "uri": "spiffe://a"}]),
            "ConfigMap",
            ca.pem(),
            valid,
            "502 Bad",
        ),
        (
            "inner",
            json!([]),
            "ConfigMap",
            String::new(),
            [invalid, "InvalidCACertificateRef"],
            "500 Internal",
        ),
        (
            "inner",
            json!([]),
            "Pod",
            ca.pem(),
            [invalid, "InvalidKind"],
            "500 Internal",
        ),
    ] {
        let validation = json!({"hostname": hostname, "subjectAltNames": names, "caCertificateRefs": [{"kind": kind, "name": "ca"}]});
        let policy = |name| {
            object(
                "BackendTLSPolicy",
                name,
                json!({"targetRefs": [{"kind": "Service", "name": "a"}], "validation": validation}),
            )
        };
        let plan = f.apply(&[
            class(),
            gateway("g", "HTTP", 80),
            route(json!([rule(json!({}), "a")])),
            policy("p"),
            policy("late"),
            config_map("ca", &[("ca.crt", &bundle)]),
        ]);
        assert_eq!(reasons(&status(&plan, "p")["ancestors"][0]), conditions);
        assert_eq!(reasons(&status(&plan, "late")["ancestors"][0])[0], "Conflicted");
        assert_eq!(plan.valid_config_maps.contains("x/ca"), conditions == valid);
        f.check(&[("GET x.g/", expected)]).await;
    }
}

#[tokio::test]
async fn connections_are_routed_by_server_name_beside_https() {
    let (mut f, own) = (Fixture::new().await, issue("inner", None));
    f.a = tls_backend(&own).await;
    f.secret(
        "x/own",
        &[("tls.crt", &own.pem()), ("tls.key", &own.key().serialize_pem())],
    );
    let mut gateway = gateway("g", "TLS", 443);
    gateway["spec"]["listeners"] = json!([
        {"name": "pass", "protocol": "TLS", "port": 443, "hostname": "*.g", "tls": {"mode": "Passthrough"}},
        {"name": "end", "protocol": "TLS", "port": 443, "hostname": "end", "tls": {"certificateRefs": [{"name": "own"}]}},
    ]);
    let route = |host, service| {
        object(
            "TLSRoute",
            host,
            json!({"parentRefs": [{"name": "g"}], "hostnames": [host], "rules": [{"backendRefs": [{"name": service, "port": 80}]}]}),
        )
    };
    let pass = ("ssl-passthrough", "true");
    f.apply(&[
        class(),
        gateway,
        route("*.g", "a"),
        route("end", "b"),
        route("broken.g", "missing"),
        ingress("web.g/ Prefix b", &[]),
        ingress("pass/ Prefix a", &[pass]),
        ingress("denied/ Prefix a", &[pass, ("denylist-source-range", "127.0.0.1")]),
        ingress("login/ Prefix a", &[pass, ("auth-url", "http://auth.invalid")]),
    ]);
    for (name, expected) in [
        ("x.g", "<tls x.g 1>"),
        ("end", "<b /> {host: end, connection: close}"),
        ("broken.g", "refused"),
        ("web.g", "x-scheme: https"),
        ("pass", "<tls pass 1>"),
        ("denied", "refused"),
        ("login", "refused"),
        ("unknown", "404 Not"),
    ] {
        let response = ask_tls(f.connect(443).await, name, &[&own], &format!("GET {name}/")).await;
        assert!(response.contains(expected), "{name}: {response}");
    }
    // Under another server name, a client must not reach a backend that does its own TLS checks.
    assert!(
        ask_tls(f.connect(443).await, "web.g", &[], "GET pass/")
            .await
            .contains("421 Mis")
    );
    f.check(&[("GET pass/", "308 Permanent")]).await;
}
