//! The settings for all routes: front proxies, defaults, the access log and metrics.

use super::*;

#[tokio::test]
async fn only_a_trusted_proxy_states_the_client() {
    let f = Fixture::new().await;
    let request =
        "GET h/\nX-Forwarded-For: 192.0.2.1\nX-Forwarded-Proto: https\nX-Forwarded-Host: outer\nX-Forwarded-Port: 8443";
    for (trusted, parts) in [
        (
            "127.0.0.0/8",
            &[
                "x-real-ip: 192.0.2.1",
                "x-forwarded-for: 192.0.2.1, 127.0.0.1",
                "x-scheme: https",
                "-host: outer",
                "-port: 8443",
            ][..],
        ),
        ("10.0.0.0/8", &["location: https://h/"]),
        ("typo", &["location: https://h/"]),
    ] {
        let keys = [
            ("use-forwarded-headers", "true"),
            ("compute-full-forwarded-for", "true"),
            ("force-ssl-redirect", "true"),
            ("proxy-real-ip-cidr", trusted),
        ];
        f.apply(&[ingress("h/ Prefix a", &[]), settings(&keys)]);
        f.check(&Vec::from_iter(parts.iter().map(|part| (request, *part))))
            .await;
    }
}

#[tokio::test]
async fn the_proxy_protocol_is_read_in_both_versions() {
    let f = Fixture::new().await;
    let binary = |rest: &[u8]| [b"\r\n\r\n\0\r\nQUIT\n", rest].concat();
    let line = b"PROXY TCP4 192.0.2.1 192.0.2.2 1 80\r\n".to_vec();
    for (trusted, header, client) in [
        ("", line.clone(), Some("192.0.2.1")),
        ("10.0.0.0/8", line, Some("127.0.0.1")),
        (
            "",
            b"PROXY TCP6 2001:db8::1 2001:db8::2 1 80\r\n".into(),
            Some("2001:db8::1"),
        ),
        ("", b"PROXY UNKNOWN\r\n".into(), Some("127.0.0.1")),
        (
            "",
            binary(&[0x21, 0x11, 0, 15, 192, 0, 2, 1, 192, 0, 2, 2, 0, 1, 0, 80, 4, 0, 0]),
            Some("192.0.2.1"),
        ),
        (
            "",
            binary(&[&[0x21, 0x21, 0, 36][..], &[0x20; 36]].concat()),
            Some("2020:2020:"),
        ),
        ("", binary(&[0x20, 0, 0, 0]), Some("127.0.0.1")),
        ("", binary(&[0x21, 0x11, 0, 1, 0]), None),
        ("", b"PROXY TCP4 x y 1 80\r\n".into(), None),
        ("", b"PROXY ".repeat(30), None),
        ("", Vec::new(), None),
    ] {
        f.apply(&[
            ingress("h/ Prefix a", &[]),
            settings(&[("use-proxy-protocol", "true"), ("proxy-real-ip-cidr", trusted)]),
        ]);
        let (mut plain, mut secure) = (f.connect(80).await, f.connect(443).await);
        plain.write_all(&header).await.unwrap();
        secure.write_all(&header).await.unwrap();
        for response in [
            ask_on(plain, "GET h/").await,
            peers::ask_tls(secure, "h", &[], "GET h/").await,
        ] {
            assert!(
                client.map_or(!response.contains("HTTP"), |ip| response
                    .contains(&format!("x-real-ip: {ip}"))),
                "{header:?}: {response}"
            );
        }
    }
}

#[tokio::test]
async fn settings_work_or_are_reported_or_close_all_ingresses() {
    let f = Fixture::new().await;
    for (key, value, warnings, expected) in [
        ("whitelist-source-range", "192.0.2.1", 0, "403 For"),
        ("block-cidrs", "127.0.0.1", 0, "403 For"),
        ("hsts", "true", 0, "max-age=31536000; includeSubDomains\r"),
        ("worker-processes", "4", 1, "x-a: 1"),
        ("allow-snippet-annotations", "true", 1, "<a "),
        ("enable-modsecurity", "true", 2, "503 Ser"),
        ("block-user-agents", "x", 2, "503 Ser"),
        ("global-auth-url", "typo", 1, "503 Ser"),
        ("global-allowed-response-headers", "X-B", 1, "503 Ser"),
    ] {
        let plan = f.apply(&[
            ingress("h/ Prefix a", &[("custom-headers", "headers")]),
            config_map("headers", &[("X-A", "1")]),
            settings(&[("global-allowed-response-headers", "X-A"), (key, value)]),
        ]);
        let response = peers::ask_tls(f.connect(443).await, "h", &[], "GET h/").await;
        assert!(
            plan.warnings.len() == warnings && response.contains(expected),
            "{key}: {}{response}",
            messages(&plan)
        );
    }
}

#[tokio::test]
async fn requests_are_logged_and_counted() {
    let f = Fixture::new().await;
    let plan = f.apply(&[
        ingress("h/ Prefix a", &[]),
        ingress("quiet/ Prefix a", &[("enable-access-log", "false")]),
        settings(&[("disable-access-log", "false"), ("enable-metrics", "true")]),
    ]);
    assert!(plan.ports.contains_key(&10254));
    f.check(&[
        ("GET quiet/", "x-request-id: "),
        (
            "POST h/echo?q\nUser-Agent: a\"b\nX-Request-ID: id\nContent-Length: 4\n\nbody",
            "body",
        ),
        ("BREW other/", "404 Not"),
    ])
    .await;
    let log = || std::fs::read_to_string(&f.options.access_log).unwrap_or_default();
    until(|| log().contains("BREW")).await;
    let line = r#"^127.0.0.1 - - \[\S+ \+0000\] "POST /echo\?q HTTP/1.1" 200 4 "-" "a\\x22b" 111 \S+ \[x-a-web\] \[\] 127.0.0.1:\d+ 4 \S+ 200 id\n"#;
    assert!(regex::Regex::new(line).unwrap().is_match(&log()), "{}", log());
    let (address, listen) = listener();
    let _open = f.proxy.open_metrics(&listen).unwrap();
    let page = ask_on(TcpStream::connect(address).await.unwrap(), "GET node/metrics").await;
    for labels in [
        r#"host="h",ingress="h",method="POST",namespace="x",path="/",service="a",status="200""#,
        r#"host="",ingress="",method="other",namespace="",path="",service="",status="404""#,
    ] {
        assert!(
            page.contains(&format!("nginx_ingress_controller_requests{{{labels}}} 1\n")),
            "{page}"
        );
    }

    f.apply(&[ingress("quiet/ Prefix a", &[]), settings(&[("enable-metrics", "true")])]);
    let page = f.options.metrics.render();
    assert_eq!(
        ["h", "quiet", ""].map(|name| page.contains(&format!("ingress=\"{name}\""))),
        [false, true, true]
    );
    f.apply(&[ingress("quiet/ Prefix b", &[]), settings(&[("enable-metrics", "true")])]);
    assert!(!f.options.metrics.render().contains(r#"service="a""#));
}

#[tokio::test]
async fn a_namespace_that_fills_the_metrics_hides_neither_other_namespaces_nor_errors() {
    const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    let fixture = Fixture::new().await;
    let hosts = keelson_metrics::SERIES_MAX.div_ceil(METHODS.len());
    let mut greedy = ingress("greedy/ Prefix a", &[("permanent-redirect", "http://a")]);
    let paths = greedy["spec"]["rules"][0]["http"].clone();
    let rule = |host| json!({"host": format!("h{host}"), "http": paths});
    greedy["spec"]["rules"] = (0..hosts).map(rule).collect();
    let mut other = ingress("other/ Prefix a", &[]);
    other["metadata"]["namespace"] = "y".into();
    let broken = ingress("broken/ Prefix missing", &[]);
    fixture.apply(&[greedy, other, broken, settings(&[("enable-metrics", "true")])]);

    let mut requests = String::new();
    for host in 0..hosts {
        requests.extend(METHODS.map(|method| format!("{method} / HTTP/1.1\r\nHost: h{host}\r\n\r\n")));
    }
    requests.push_str("GET / HTTP/1.1\r\nHost: h0\r\nConnection: close\r\n\r\n");
    let (mut reader, mut writer) = fixture.connect(80).await.into_split();
    let mut responses = tokio::io::sink();
    let sent = writer.write_all(requests.as_bytes());
    tokio::try_join!(sent, tokio::io::copy(&mut reader, &mut responses)).unwrap();
    fixture.check(&[("GET other/", "200 OK"), ("GET broken/", "503")]).await;

    let registry = &fixture.options.metrics;
    let page = registry.render();
    for family in [
        "requests",
        "request_duration_seconds_count",
        "request_size_count",
        "response_size_count",
    ] {
        let start = format!("nginx_ingress_controller_{family}{{");
        let series: Vec<_> = page.lines().filter_map(|line| line.strip_prefix(&start)).collect();
        assert_eq!(series.len(), keelson_metrics::SERIES_MAX);
        for host in ["host=\"other\"", "host=\"broken\""] {
            assert!(
                series.iter().any(|labels| labels.starts_with(host)),
                "{family} lacks {host}"
            );
        }
    }
}
