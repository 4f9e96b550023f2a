//! Servers that routes name by DNS: ExternalNames, authentication services and mirrors.

use super::peers::scripted;
use super::*;

pub fn external_name(name: &str, port: u16) -> Value {
    object(
        "Service",
        "external",
        json!({"type": "ExternalName", "externalName": name, "ports": [{"name": "web", "port": 80, "targetPort": port}]}),
    )
}

#[tokio::test]
async fn an_external_name_is_resolved_by_the_clusters_dns() {
    let f = Fixture::new().await;
    let mut route = ingress("h/ Prefix external", &[]);
    for (name, port, expected) in [
        ("b.x.svc.cluster.local", f.b, "<b />"),
        ("b.x.svc.cluster.local.", f.b, "<b />"),
        ("b.x.svc", f.b, "<b />"),
        ("b.x", f.b, "<b />"),
        ("b.invalid", f.b, "502 Bad"),
        ("itself.x.svc", f.ports[&80].0.port(), "508 Loop"),
    ] {
        f.apply(&[route.clone(), external_name(name, port)]);
        f.check(&[("GET h/", expected)]).await;
    }
    route["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"] = json!({"number": f.a});
    for (disabled, expected) in [("false", "<a />"), ("true", "503 Service")] {
        f.apply(&[
            route.clone(),
            external_name("a.x.svc", f.b),
            settings(&[("disable-svc-external-name", disabled)]),
        ]);
        f.check(&[("GET h/", expected)]).await;
    }
}

#[tokio::test]
async fn no_route_reaches_a_server_on_the_nodes_loopback() {
    // One address of loopback stands for a pod.
    const POD: [u8; 4] = [127, 1, 0, 1];
    let f = Fixture::reaching(|ip| ip == IpAddr::from(POD) || crate::serve::egress::is_routable(ip)).await;
    let pod = SocketAddr::from((POD, backend_at("127.1.0.1", "a").await));
    let (port, mut requests) = scripted().await;
    for (host, warnings) in [
        ("127.0.0.1", 3),
        ("localhost", 3),
        ("[::ffff:127.0.0.1]", 3),
        ("local.x.svc", 0),
        ("a.localhost.", 0),
    ] {
        let url = format!("http://{host}:{port}/auth");
        let plan = f.apply(&[
            ingress("m/ Prefix a", &[("mirror-target", &url)]),
            ingress("a/ Prefix a", &[("auth-url", &url)]),
            ingress("e/ Prefix external", &[]),
            external_name(host, port),
            ingress("slice/ Prefix b", &[]),
        ]);
        f.point("x/a", pod);
        f.point("x/b", ([127, 0, 0, 1], port).into());
        f.check(&[("GET slice/", "502 Bad")]).await;
        assert_eq!(plan.warnings.len(), warnings, "{host}");
        f.check(&[("GET m/", "<a "), ("GET a/", "HTTP/1.1 50"), ("GET e/", "HTTP/1.1 50")])
            .await;
    }
    assert!(requests.try_recv().is_err());
    for (rule, url) in [
        ("/ Prefix a", "http://$host/"),
        ("h/ Prefix a", "http://$http_x/"),
        ("h/ Prefix a", "http://u@a/"),
        ("h/ Prefix a", "file:///a"),
    ] {
        assert!(
            messages(&f.apply(&[ingress(rule, &[("auth-url", url)])])).contains("503"),
            "{url}"
        );
    }
}

#[tokio::test]
async fn an_authentication_service_gets_its_headers_and_its_decisions_are_cached() {
    let (f, (port, mut requests)) = (Fixture::new().await, scripted().await);
    let url = &*format!("http://auth.$namespace.svc:{port}/auth?p=$uri");
    f.apply(&[
        ingress(
            "h/ Prefix a",
            &[
                ("auth-url", url),
                ("auth-method", "POST"),
                ("auth-signin", "https://login/?a=b"),
                ("auth-proxy-set-headers", "x/headers"),
                (
                    "auth-snippet",
                    "# Comment\nproxy_set_header X-Forwarded-Method \"$request_method\";",
                ),
                ("auth-cache-key", "$cookie_s"),
            ],
        ),
        config_map("headers", &[("X-Site", "$host")]),
        settings(&[("global-auth-url", url)]),
        ingress("global/ Prefix a", &[]),
        ingress("open/ Prefix a", &[("enable-global-auth", "false")]),
        ingress("down/ Prefix a", &[("auth-url", "http://auth.invalid")]),
    ]);
    f.check(&[
        (
            "GET h/a?b=c\nAuth-Status: 401",
            "location: https://login/?a=b&rd=http://h%2Fa%3Fb%3Dc\r",
        ),
        ("GET h/", "<a "),
        ("GET h/\nCookie: s=1", "<a "),
        ("GET h/\nCookie: s=1\nAuth-Status: 403", "<a "),
        ("GET h/\nCookie: s=2\nAuth-Status: 403", "403 For"),
        ("GET h/\nCookie: s=2\nAuth-Reply: Cache-Control: no-store", "<a "),
        ("GET h/\nCookie: s=2\nAuth-Reply: Set-Cookie: s=3", "set-cookie: s=3"),
        ("GET h/\nCookie: s=2\nAuth-Status: 403", "403 For"),
        ("GET global/\nAuth-Status: 403", "403 For"),
        ("GET open/\nAuth-Status: 403", "<a "),
        ("GET down/", "500 Internal"),
    ])
    .await;
    let first = requests.try_recv().unwrap();
    for part in [
        "POST /auth?p=/a ",
        "X-Site: h\r",
        "X-Forwarded-Method: GET\r",
        "X-Original-Uri: /a?b=c\r",
        "X-Request-Id: ",
    ] {
        assert!(first.contains(part), "{part}: {first}");
    }
}

#[tokio::test]
async fn a_mirror_gets_a_copy_and_never_holds_up_the_client() {
    let (f, (port, mut requests)) = (Fixture::new().await, scripted().await);
    let url = &*format!("http://m.x.svc:{port}$request_uri");
    f.apply(&[
        ingress("h/ Prefix a", &[("mirror-target", url)]),
        ingress(
            "bare/ Prefix a",
            &[
                ("mirror-target", url),
                ("mirror-request-body", "off"),
                ("mirror-host", "named"),
            ],
        ),
        ingress(
            "slow/ Prefix a",
            &[("mirror-target", &format!("http://m.x.svc:{}/hang", f.b))],
        ),
    ]);
    for (request, host, end) in [
        ("POST h/a?b\nContent-Length: 4\n\nbody", "m.x.svc", "\nbody"),
        (
            "POST h/a?b\nTransfer-Encoding: chunked\n\n4\nbody\n0\n\n",
            "m.x.svc",
            "body\r\n0\r\n\r\n",
        ),
        ("POST bare/a?b\nContent-Length: 4\n\nbody", "named", "\r\n\r\n"),
    ] {
        f.check(&[(request, "b\"body\""), ("GET slow/", "<a ")]).await;
        let copy = timeout(WAIT, requests.recv()).await.unwrap().unwrap();
        assert!(
            copy.starts_with("POST /a?b ") && copy.ends_with(end) && peers::values(&copy, "host") == [host],
            "{copy}"
        );
    }
}
