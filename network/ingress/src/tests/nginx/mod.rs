//! The same requests through the proxy and through nginx.
//!
//! `responses.txt` has nginx's responses to `cases.txt`. With `NGINX=/usr/sbin/nginx` the test starts that program on
//! loopback and writes the file anew. The proxy must respond in the same way, except as `differences.txt` says.

use super::peers::{Issued, ask_tls, issue, scripted, values};
use super::*;
use std::collections::BTreeMap;
use std::path::Path;

const USERS: &str = "u:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
/// What `PASS` stands for: how ingress-nginx forwards a request.
const PASS: &str = "proxy_http_version 1.1; proxy_set_header Host $http_host; proxy_set_header Upgrade $http_upgrade;
    proxy_set_header X-Real-IP $remote_addr; proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header Proxy '';
    proxy_set_header X-Forwarded-Host $http_host; proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Scheme $scheme; proxy_set_header X-Scheme $scheme; proxy_pass http://127.0.0.1:PORT;";
/// Every server has the location that `auth_request /check` asks.
const CHECK: &str = "location = /check { internal; proxy_pass_request_body off; proxy_set_header Content-Length '';
    proxy_set_header Host auth.x.svc; proxy_set_header X-Original-URL $scheme://$http_host$request_uri;
    proxy_set_header X-Original-Method $request_method; proxy_set_header X-Auth-Request-Redirect $request_uri;
    set $to http://127.0.0.1:PORT/auth; proxy_pass $to; }";
/// What `CLIENT` stands for.
const CLIENT: &str = "proxy_set_header ssl-client-verify $ssl_client_verify;
    proxy_set_header ssl-client-subject-dn $ssl_client_s_dn; proxy_set_header ssl-client-issuer-dn $ssl_client_i_dn;";

#[derive(Default)]
struct Server {
    host: String,
    objects: Vec<Value>,
    directives: String,
    requests: Vec<String>,
}

fn servers(port: u16) -> Vec<Server> {
    let mut all = Vec::<Server>::new();
    let cases = include_str!("cases.txt").replace("PORT", &port.to_string());
    for (word, rest) in cases
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '))
    {
        all.extend((word == "host").then(Server::default));
        let server = all.last_mut().unwrap();
        let pairs = Vec::from_iter(rest.split(" | ").filter_map(|pair| pair.split_once(": ")));
        match word {
            "host" => server.host = rest.into(),
            "settings" => server.objects.push(settings(&pairs)),
            "ingress" => {
                let path = rest.split(' ').next().unwrap();
                server.objects.push(ingress(
                    &format!("{}{path} ImplementationSpecific a", server.host),
                    &pairs,
                ));
            }
            "nginx" => server.directives += rest,
            "paths" => server
                .requests
                .extend(rest.split(' ').map(|path| format!("GET {}{path}", server.host))),
            method => server.requests.push(format!("{method} {}{rest}", server.host)),
        }
    }
    all
}

/// The line of `responses.txt` for a request. One with the header `Chain` uses TLS and shows those certificates.
async fn observe(ports: [u16; 2], request: &str, certificates: &BTreeMap<&str, Issued>) -> String {
    let text = request.replace(" | ", "\n");
    let chain = values(&text, "chain")
        .pop()
        .map(|names| Vec::from_iter(names.split(' ').filter_map(|name| certificates.get(name))));
    let stream = TcpStream::connect(("127.0.0.1", ports[usize::from(chain.is_some())]))
        .await
        .unwrap();
    let name = values(&text, "sni").pop().or(request.split([' ', '/']).nth(1)).unwrap();
    let response = match chain {
        Some(chain) => ask_tls(stream, name, &chain, &text).await,
        None => ask_on(stream, &text).await,
    };
    let mut line = format!("{request} => {}", response.split(' ').nth(1).unwrap_or(&response));
    for name in ["seen", "location", "refresh", "set-cookie", "www-authenticate"] {
        line.extend(
            values(&response, name)
                .iter()
                .map(|value| format!(" | {name}: {value}")),
        );
    }
    line + "\n"
}

async fn record(program: &str, servers: &[Server], backend: u16, certificates: &BTreeMap<&str, Issued>) -> String {
    let (directory, ports) = (
        tempfile::tempdir().unwrap(),
        [listener(), listener()].map(|(address, _)| address.port()),
    );
    let mut config = String::from(
        "daemon off; master_process off; pid pid; events {} http { access_log off; proxy_redirect off;
        port_in_redirect off; ssl_certificate ca.crt; ssl_certificate_key ca.key;
        limit_req_zone $binary_remote_addr zone=minute:1m rate=1r/m;",
    );
    config.extend(["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path tmp;")));
    let listen = format!("listen 127.0.0.1:{}; listen 127.0.0.1:{} ssl;", ports[0], ports[1]);
    for Server { host, directives, .. } in servers {
        config += &format!("server {{ {listen} server_name {host}; root none; {CHECK} {directives} }}\n");
    }
    let config = config
        .replace("PASS", PASS)
        .replace("CLIENT", CLIENT)
        .replace("PORT", &backend.to_string())
        + "}";
    let ca = &certificates["ca"];
    for (name, text) in [
        ("nginx.conf", config),
        ("users", USERS.into()),
        ("ca.crt", ca.pem()),
        ("ca.key", ca.key().serialize_pem()),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let mut command = tokio::process::Command::new(program);
    let mut nginx = command
        .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
        .arg(directory.path())
        // nginx would read it as a list of inherited sockets.
        .env_remove("NGINX")
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    until(|| directory.path().join("pid").exists() || nginx.try_wait().unwrap().is_some()).await;
    let mut responses = String::new();
    for request in servers.iter().flat_map(|server| &server.requests) {
        responses += &observe(ports, request, certificates).await;
    }
    nginx.kill().await.unwrap();
    responses
}

#[tokio::test]
async fn the_proxy_responds_as_nginx_does() {
    let (mut f, mut certificates) = (Fixture::new().await, BTreeMap::new());
    for (name, issuer) in [
        ("ca", ""),
        ("other-ca", ""),
        ("sub-ca", "ca"),
        ("deep-ca", "sub-ca"),
        ("ann", "ca"),
        ("bob", "sub-ca"),
        ("deep", "deep-ca"),
        ("expired", "ca"),
        ("stranger", "other-ca"),
    ] {
        certificates.insert(name, issue(name, certificates.get(issuer)));
    }
    f.a = scripted().await.0;
    f.secret("x/users", &[("auth", USERS)]);
    f.secret("x/ca", &[("ca.crt", &certificates["ca"].pem())]);
    let (servers, file) = (
        servers(f.a),
        Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/nginx/responses.txt"),
    );
    if let Ok(program) = std::env::var("NGINX") {
        std::fs::write(&file, record(&program, &servers, f.a, &certificates).await).unwrap();
    }
    let mut ours = String::new();
    for server in &servers {
        assert_eq!(messages(&f.apply(&server.objects)), "", "{}", server.host);
        for request in &server.requests {
            ours += &observe([80, 443].map(|port| f.ports[&port].0.port()), request, &certificates).await;
        }
    }
    let theirs = std::fs::read_to_string(file).unwrap();
    assert_eq!(ours.lines().count(), theirs.lines().count());
    let mut known = Vec::from_iter(
        include_str!("differences.txt")
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#')),
    );
    println!("{} requests, {} known differences", ours.lines().count(), known.len());
    let mut unknown = String::new();
    for (ours, theirs) in ours.lines().zip(theirs.lines()).filter(|(ours, theirs)| ours != theirs) {
        match known.iter().position(|line| *line == ours) {
            Some(at) => _ = known.remove(at),
            None => unknown += &format!(" ours: {ours}\nnginx: {theirs}\n"),
        }
    }
    assert!(
        unknown.is_empty() && known.is_empty(),
        "\n{unknown}no longer different: {known:#?}"
    );
}
