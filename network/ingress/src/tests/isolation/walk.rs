//! Walks every annotation, and every field that names a host, a URL or a backend.

use super::*;
use crate::tests::external::external_name;
use crate::tests::peers::ask_tls;
use crate::translate::annotations::table::{ANNOTATIONS, Support};

/// The annotations that name a server to which the proxy connects. Each needs a case in [`ways_to_connect`].
const NAME_A_SERVER: &str = "auth-url default-backend mirror-target";
/// The annotations that act on a whole host, or on further hosts. Each needs a case in [`hosts::intrusions`].
const ACT_ON_HOSTS: &str = "app-root auth-tls-secret canary from-to-www-redirect server-alias ssl-passthrough";
/// The annotations whose host or URL is only text in a request or a response of the Ingress's own paths.
const ARE_ONLY_TEXT: &str = "auth-request-redirect auth-signin auth-snippet auth-tls-error-page configuration-snippet \
    cors-allow-origin mirror-host permanent-redirect proxy-cookie-domain proxy-redirect-from proxy-redirect-to \
    proxy-ssl-name rewrite-target session-cookie-domain temporal-redirect upstream-vhost";
/// The annotations that name no host, URL or backend.
const NAME_NOTHING: &str = "affinity affinity-canary-behavior allowlist-source-range auth-always-set-cookie \
    auth-cache-duration auth-cache-key auth-method auth-proxy-set-headers auth-realm auth-response-headers auth-secret \
    auth-secret-type auth-signin-redirect-param auth-tls-match-cn auth-tls-pass-certificate-to-upstream \
    auth-tls-verify-client auth-tls-verify-depth auth-type backend-protocol canary-by-cookie canary-by-header \
    canary-by-header-pattern canary-by-header-value canary-weight canary-weight-total cors-allow-credentials \
    cors-allow-headers cors-allow-methods cors-expose-headers cors-max-age custom-headers custom-http-errors \
    denylist-source-range disable-proxy-intercept-errors enable-access-log enable-cors enable-global-auth \
    force-ssl-redirect limit-allowlist limit-burst-multiplier limit-connections limit-rate limit-rate-after limit-rpm \
    limit-rps limit-whitelist mirror-request-body permanent-redirect-code proxy-body-size proxy-connect-timeout \
    proxy-cookie-path proxy-next-upstream proxy-next-upstream-tries proxy-read-timeout proxy-send-timeout \
    proxy-ssl-protocols proxy-ssl-secret proxy-ssl-server-name proxy-ssl-verify proxy-ssl-verify-depth satisfy \
    session-cookie-expires session-cookie-max-age session-cookie-name session-cookie-path session-cookie-samesite \
    session-cookie-secure ssl-redirect temporal-redirect-code upstream-hash-by use-regex whitelist-source-range \
    x-forwarded-prefix";

/// One way to make the proxy connect to a server when the host `h` is requested.
struct Way {
    /// It begins with the annotation or the field.
    name: String,
    objects: Vec<Value>,
    is_relayed: bool,
}

/// Returns the ways to reach `host` at `port`. The Service `slice` has a hand-made endpoint there.
fn ways_to_connect(host: &str, port: u16) -> Vec<Way> {
    let mut ways = Vec::new();
    let mut add = |name: &str, mut objects: Vec<Value>| {
        objects.push(external_name(host, port));
        ways.push(Way {
            name: name.into(),
            objects,
            is_relayed: name.starts_with("ssl-passthrough") || name.starts_with("TLSRoute"),
        });
    };
    let url = format!("http://{host}:{port}/");
    for annotation in ["auth-url", "mirror-target"] {
        add(annotation, vec![ingress("h/ Prefix a", &[(annotation, &url)])]);
    }
    let mut chooses_host = ingress("h/ Prefix a", &[]);
    let path = &mut chooses_host["spec"]["rules"][0]["http"]["paths"][0];
    path["backend"]["service"]["name"] = host.into();
    let global = settings(&[("global-auth-url", &format!("http://$service_name:{port}/"))]);
    add("global-auth-url with a variable", vec![chooses_host, global]);
    for service in ["external", "slice"] {
        let rule = format!("h/ Prefix {service}");
        let mut add = |name: &str, objects| add(&format!("{name} to {service}"), objects);
        add("spec.rules", vec![ingress(&rule, &[])]);
        let backend = json!({"service": {"name": service, "port": {"name": "web"}}});
        add(
            "spec.defaultBackend",
            vec![object("Ingress", "d", json!({"defaultBackend": backend}))],
        );
        add("ssl-passthrough", vec![ingress(&rule, &[("ssl-passthrough", "true")])]);
        let canary = ingress(&rule, &[("canary", "true"), ("canary-weight", "100")]);
        add("canary", vec![ingress("h/ Prefix a", &[]), canary]);
        add(
            "default-backend",
            vec![ingress("h/ Prefix missing", &[("default-backend", service)])],
        );
        let error_pages = [
            ("default-backend", service),
            ("custom-http-errors", "403"),
            ("denylist-source-range", "127.0.0.1"),
        ];
        add("custom-http-errors", vec![ingress("h/ Prefix a", &error_pages)]);
    }
    let reference = json!({"name": "slice", "port": 80});
    for (kind, port) in [("HTTPRoute", 80), ("GRPCRoute", 80), ("TLSRoute", 443)] {
        add(
            &format!("{kind} backendRefs to slice"),
            gateway_route(kind, port, json!({"backendRefs": [reference]})),
        );
    }
    let mirror = json!({"type": "RequestMirror", "requestMirror": {"backendRef": reference}});
    for kind in ["HTTPRoute", "GRPCRoute"] {
        let rule = json!({"backendRefs": [{"name": "a", "port": 80}], "filters": [mirror]});
        add(&format!("{kind} RequestMirror to slice"), gateway_route(kind, 80, rule));
    }
    ways
}

async fn try_way(fixture: &Fixture, way: &Way, endpoint: SocketAddr) {
    fixture.apply(&way.objects);
    fixture.point("x/slice", endpoint);
    if way.is_relayed {
        ask_tls(fixture.connect(443).await, "h", &[], "GET h/").await;
    } else {
        fixture.ask("GET h/").await;
    }
}

#[tokio::test]
async fn every_annotation_and_field_that_names_a_host_url_or_backend_is_isolated() {
    every_annotation_is_classified();
    no_way_leads_to_a_closed_pod().await;
    other_annotations_open_no_connection().await;
    hosts::no_intrusion_works_under_isolation().await;
}

fn every_annotation_is_classified() {
    let mut classified: Vec<&str> = [NAME_A_SERVER, ACT_ON_HOSTS, ARE_ONLY_TEXT, NAME_NOTHING]
        .iter()
        .flat_map(|names| names.split_whitespace())
        .collect();
    classified.sort();
    let implemented: Vec<&str> = ANNOTATIONS
        .iter()
        .filter(|(_, support, _)| matches!(support, Support::Guard | Support::Tuning))
        .map(|(name, ..)| *name)
        .collect();
    assert_eq!(
        classified, implemented,
        "each annotation belongs in one of the lists of this file"
    );
    let ways = ways_to_connect("h", 80);
    for name in NAME_A_SERVER.split(' ') {
        assert!(ways.iter().any(|way| way.name.starts_with(name)), "{name} has no case");
    }
    let intrusions = hosts::intrusions();
    for name in ACT_ON_HOSTS.split(' ') {
        assert!(
            intrusions.iter().any(|case| case.name.starts_with(name)),
            "{name} has no case"
        );
    }
}

async fn no_way_leads_to_a_closed_pod() {
    let cluster = Cluster::new(true).await;
    let closed = Server::start("127.1.0.1").await;
    let open = Server::start("127.1.0.2").await;
    // No kernel translates addresses here, so each address that would lead to the closed pod has a server of its own.
    let cluster_ip = Server::start("127.2.0.1").await;
    let external_ip = Server::start("127.4.0.1").await;
    let node_port = Server::start("127.3.0.2").await;
    let own_node_port = Server::start("127.0.0.1").await;
    let host_port = Server::start("127.3.0.2").await;
    cluster.pod("other/closed", closed.address, Some(host_port.address.port()));
    cluster.pod("other/open", open.address, None);
    let port = |port: &Server, node_port: &Server| json!([{"name": "web", "port": port.address.port(), "nodePort": node_port.address.port()}]);
    let spec = json!({"clusterIPs": ["127.2.0.1"], "ports": port(&cluster_ip, &node_port)});
    cluster.service("other/closed", spec, closed.address);
    // The tenant's own Service is no disguise.
    let spec = json!({"externalIPs": ["127.4.0.1"], "ports": port(&external_ip, &own_node_port)});
    cluster.service("x/disguise", spec, closed.address);
    cluster.close();
    cluster.watch().await;

    let forbidden = [
        ("127.1.0.1", &closed),
        ("127.2.0.1", &cluster_ip),
        ("closed.other.svc.cluster.local", &cluster_ip),
        ("127.4.0.1", &external_ip),
        ("127.3.0.2", &node_port),
        ("127.3.0.2", &host_port),
        ("own-node.x.svc", &own_node_port),
    ];
    for (host, server) in forbidden {
        for way in ways_to_connect(&name_of(host), server.address.port()) {
            try_way(&cluster.fixture, &way, server.address).await;
            assert_eq!(
                server.connections() + closed.connections(),
                0,
                "{} reached {host}",
                way.name
            );
        }
    }
    // Each way does lead to a pod that no policy protects. A new server has no pooled connections.
    for index in 0..ways_to_connect("h", 80).len() {
        let open = Server::start("127.1.0.2").await;
        let way = ways_to_connect(&name_of("127.1.0.2"), open.address.port()).swap_remove(index);
        try_way(&cluster.fixture, &way, open.address).await;
        println!("waiting for {}", way.name);
        until(|| open.connections() > 0).await;
    }
    // A mirror connects in the background, and has had its time by now.
    assert!(forbidden.iter().all(|(_, server)| server.connections() == 0));
}

/// The classification holds: without isolation, and given a server's URL or name, these annotations do not connect to it.
async fn other_annotations_open_no_connection() {
    let fixture = fixture(false).await;
    let server = Server::start("127.1.0.1").await;
    let authority = format!("{}:{}", name_of("127.1.0.1"), server.address.port());
    for (name, ..) in ANNOTATIONS
        .iter()
        .filter(|row| !NAME_A_SERVER.split(' ').any(|name| name == row.0))
    {
        for value in [&format!("http://{authority}/"), &authority, "external"] {
            let backend = external_name(&name_of("127.1.0.1"), server.address.port());
            fixture.apply(&[ingress("h/ Prefix a", &[(name, value)]), backend]);
            fixture.ask("GET h/").await;
            assert_eq!(server.connections(), 0, "{name}: {value}");
        }
    }
}

#[test]
fn only_the_guard_opens_connections() {
    let ways = regex::Regex::new(r"TcpStream::connect|TcpSocket|UnixStream|client::Client\b|Connector").unwrap();
    let mut directories = vec![std::path::PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src")];
    let mut found = Vec::new();
    while let Some(directory) = directories.pop() {
        for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
            if path.ends_with("tests") {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
            } else if ways.is_match(&std::fs::read_to_string(&path).unwrap().replace("keelson_client::", "")) {
                found.push(path);
            }
        }
    }
    assert!(
        matches!(&found[..], [only] if only.ends_with("guard/mod.rs")),
        "{found:?}"
    );
}
