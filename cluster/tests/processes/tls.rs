//! Every form of certificate passes through every user of TLS that runs without a node, with Go's verdict as the
//! expected one. `machines/tls.rs` has probes and the ingress.

use crate::certificates::{Form, Judge, Response, wait_for};
use crate::kubelet::Machine;
use crate::plane::{Plane, Running, keelson, port};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

const REVIEW: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";

fn judge() -> Judge {
    Judge::start("127.0.0.1")
}

fn url(port: impl std::fmt::Display, path: &str) -> String {
    format!("https://127.0.0.1:{port}{path}")
}

/// A request of the administrator. Without a body it is a GET.
fn api(judge: &Judge, port: u16, path: &str, body: Option<Value>) -> Response {
    judge.call(&json!({"url": url(port, path), "method": body.as_ref().map(|_| "POST"),
        "body": body.map(|body| body.to_string()),
        "headers": {"Authorization": "Bearer admin-token", "Content-Type": "application/json"}}))
}

fn create(judge: &Judge, plane: &Plane, path: &str, object: Value) {
    let response = api(judge, plane.port, path, Some(object));
    assert_eq!(response.status, 201, "{path}: {}", response.body);
}

fn kubeconfig(judge: &Judge, cluster: Value, user: Value) -> String {
    let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user}]});
    judge.write(&format!("{}.conf", rand::random::<u64>()), &config)
}

fn kubeconfig_for(judge: &Judge, port: u64, path: &str) -> String {
    kubeconfig(
        judge,
        json!({"server": url(port, path), "certificate-authority": judge.roots()}),
        json!({}),
    )
}

fn pod(name: &str, node: Option<&str>) -> Value {
    json!({"metadata": {"name": name},
        "spec": {"nodeName": node, "tolerations": [{"operator": "Exists"}], "containers": [{"name": "c", "image": "x"}]}})
}

fn webhooks(judge: &Judge, plane: &Plane, urls: impl Iterator<Item = String>) {
    let webhook = |(i, url)| {
        json!({"name": format!("w{i}.example.com"), "admissionReviewVersions": ["v1"],
        "sideEffects": "None", "failurePolicy": "Ignore", "timeoutSeconds": 30,
        "clientConfig": {"url": url, "caBundle": judge.base64("roots.crt")},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["podtemplates"]}]})
    };
    let all = json!({"metadata": {"name": "all"}, "webhooks": Vec::from_iter(urls.enumerate().map(webhook))});
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    create(judge, plane, path, all);
    let template = json!({"metadata": {"name": "t"}, "template": {"spec": pod("", None)["spec"]}});
    create(judge, plane, "/api/v1/namespaces/default/podtemplates", template);
}

fn conversion(judge: &Judge, plane: &Plane, form: &Form, port: u64) {
    let group = format!("{}.conversion.example.com", form.name);
    let version = |name: &str| {
        json!({"name": name, "served": true, "storage": name == "v1",
        "schema": {"openAPIV3Schema": {"type": "object"}}})
    };
    let definition = json!({"metadata": {"name": format!("things.{group}")}, "spec": {"group": group, "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"}, "versions": [version("v1"), version("v2")],
        "conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"],
            "clientConfig": {"url": url(port, "/marked"), "caBundle": judge.base64("roots.crt")}}}}});
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    create(judge, plane, definitions, definition);
    let thing = json!({"apiVersion": format!("{group}/v2"), "kind": "Thing", "metadata": {"name": "a"}});
    let things = format!("/apis/{group}/v2/things");
    let write = || api(judge, plane.port, &things, Some(thing.clone()));
    wait_for(&group, || (write().status != 404).then_some(()));
}

fn aggregation(judge: &Judge, plane: &Plane) {
    let service = json!({"metadata": {"name": "tls"}, "spec": {"type": "ExternalName", "externalName": "localhost"}});
    create(judge, plane, "/api/v1/namespaces/default/services", service);
    let (servers, services) = (judge.serve_all(), "/apis/apiregistration.k8s.io/v1/apiservices");
    let group = |form: &Form| format!("{}.example.com", form.name);
    for (form, port) in &servers {
        let spec = json!({"group": group(form), "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "caBundle": judge.base64("roots.crt"), "service": {"namespace": "default", "name": "tls", "port": port}});
        let service = json!({"metadata": {"name": format!("v1.{}", group(form))}, "spec": spec});
        create(judge, plane, services, service);
    }
    // The check of availability verifies nothing, so every form passes it.
    for (form, _) in &servers {
        let service = || api(judge, plane.port, &format!("{services}/v1.{}", group(form)), None).body;
        wait_for(&form.name, || service().contains(r#""status":"True""#).then_some(()));
        let call = || api(judge, plane.port, &format!("/apis/{}/v1/marked", group(form)), None);
        wait_for(&form.name, || {
            (call().body.trim() != "service unavailable").then_some(())
        });
    }
    judge.assert_trusted("the aggregator", &servers);
}

#[test]
fn the_api_server_trusts_the_servers_that_go_trusts() {
    let judge = judge();
    let (issuers, authorizers) = (judge.serve_all(), judge.serve_all());
    let roots = std::fs::read_to_string(judge.roots()).unwrap();
    let issuer = |(_, port): &(_, u64)| {
        json!({"claimMappings": {"username": {"claim": "sub", "prefix": ""}},
        "issuer": {"url": url(port, "/marked"), "audiences": ["a"], "certificateAuthority": roots}})
    };
    let authentication = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": Vec::from_iter(issuers.iter().map(issuer))});
    let authorizer = |(form, port): &(&Form, u64)| {
        json!({"type": "Webhook", "name": form.name, "webhook": {
        "timeout": "5s", "subjectAccessReviewVersion": "v1", "failurePolicy": "NoOpinion",
        "matchConditionSubjectAccessReviewVersion": "v1",
        "matchConditions": [{"expression": format!("request.user == '{}'", form.name)}],
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": kubeconfig_for(&judge, *port, "/marked")}}})
    };
    let authorization = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": Vec::from_iter(authorizers.iter().map(authorizer))});
    let plane = Plane::start(keelson().args([
        "kube-apiserver",
        &format!(
            "--authentication-config={}",
            judge.write("authentication", &authentication)
        ),
        &format!(
            "--authorization-config={}",
            judge.write("authorization", &authorization)
        ),
        &format!("--kubelet-certificate-authority={}", judge.roots()),
    ]));

    for (_, port) in &issuers {
        let parts = [
            json!({"alg": "RS256"}),
            json!({"iss": url(port, "/marked"), "aud": "a"}),
            json!(0),
        ];
        let token = parts
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        judge.call(&json!({"url": url(plane.port, "/api"), "headers": {"Authorization": format!("Bearer {token}")}}));
    }
    judge.assert_trusted("OpenID Connect", &issuers);

    std::thread::scope(|scope| {
        // A refused webhook is tried again for some seconds.
        for (form, _) in &authorizers {
            let mut kubectl = plane.kubectl(&format!("--as={} get --raw=/api", form.name));
            scope.spawn(move || kubectl.output().unwrap());
        }
    });
    judge.assert_trusted("authorization", &authorizers);

    let servers = judge.serve_all();
    webhooks(&judge, &plane, servers.iter().map(|(_, port)| url(port, "/marked")));
    judge.assert_trusted("admission", &servers);

    let servers = judge.serve_all();
    servers
        .iter()
        .for_each(|(form, port)| conversion(&judge, &plane, form, *port));
    judge.assert_trusted("conversion", &servers);

    let (servers, pods) = (judge.serve_all(), "/api/v1/namespaces/default/pods");
    plane.run("create serviceaccount default");
    for (Form { name, .. }, port) in &servers {
        let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
        let node = json!({"metadata": {"name": name}, "status": status});
        create(&judge, &plane, "/api/v1/nodes", node);
        create(&judge, &plane, pods, pod(&format!("marked-{name}"), Some(name)));
        api(&judge, plane.port, &format!("{pods}/marked-{name}/log"), None);
    }
    judge.assert_trusted("the kubelets' client", &servers);

    aggregation(&judge, &plane);
}

#[test]
fn commands_and_the_scheduler_trust_the_servers_that_go_trusts() {
    let judge = judge();
    let servers = judge.serve_all();
    for (_, port) in &servers {
        let config = kubeconfig_for(&judge, *port, "/marked");
        keelson()
            .args(["explain", "pod", "p"])
            .env("KUBECONFIG", config)
            .output()
            .unwrap();
    }
    judge.assert_trusted("the API client", &servers);

    let servers = judge.serve_all();
    for (_, port) in &servers {
        let flags = ["--endpoints", &url(port, ""), "--cacert", &judge.roots()];
        keelson()
            .args(["kvstore", "snapshot", "save"])
            .arg(judge.write("db", &Value::Null))
            .args(flags)
            .output()
            .unwrap();
    }
    judge.assert_trusted("snapshot save", &servers);

    let (plane, servers) = (Plane::ours(), judge.serve_all());
    let extender = |(_, port): &(_, u64)| {
        json!({"urlPrefix": url(port, "/marked"), "filterVerb": "filter",
        "ignorable": true, "enableHTTPS": true, "tlsConfig": {"caFile": judge.roots()}})
    };
    let config = json!({"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": "kube-scheduler.conf"}, "extenders": Vec::from_iter(servers.iter().map(extender))});
    let _scheduler = plane.component(
        "kube-scheduler",
        0,
        &format!("--config={}", judge.write("scheduler", &config)),
    );
    plane.run("create serviceaccount default");
    let node = json!({"metadata": {"name": "n"}, "status": {"allocatable": {"pods": "1"}}});
    create(&judge, &plane, "/api/v1/nodes", node);
    create(&judge, &plane, "/api/v1/namespaces/default/pods", pod("p", None));
    judge.assert_trusted("extenders", &servers);
}

/// A further API server, with the plane's keys and `flags`.
fn api_server(plane: &Plane, flags: &str) -> (Running, u16) {
    let port = port();
    let trust = match flags.starts_with("--client-ca-file") {
        true => "",
        false => "--client-ca-file=ca.crt",
    };
    let line = format!(
        "kube-apiserver --bind-address=127.0.0.1 --advertise-address=192.0.2.1 --secure-port={port}
         --service-account-issuer=i --service-account-signing-key-file=sa.key --service-account-key-file=sa.pub
         --token-auth-file=tokens.csv --cert-dir=certificates {trust} {flags}"
    );
    (
        plane.spawn(&format!("apiserver-{port}"), keelson().args(line.split_whitespace())),
        port,
    )
}

fn datastore(plane: &Plane, flags: &str) -> (Running, [u16; 2]) {
    let ports = [port(), port()];
    let [client, peer] = ports.map(|port| url(port, ""));
    let line = format!(
        "kvstore --data-dir=data-{} --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer}
         --initial-advertise-peer-urls={peer} --initial-cluster=default={peer} {flags}",
        ports[0]
    );
    (plane.spawn("datastore", keelson().args(line.split_whitespace())), ports)
}

/// The first response of a server that is starting.
fn first_response(judge: &Judge, port: u16, form: &str) -> Response {
    let call = || judge.call(&json!({"url": url(port, "/healthz"), "form": form}));
    wait_for(&format!("port {port}"), || {
        Some(call()).filter(|response| response.status != 0)
    })
}

fn audit_policy(judge: &Judge) -> String {
    judge.write(
        "policy",
        &json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]}),
    )
}

#[test]
fn every_server_serves_with_each_form_and_single_peers_are_judged_as_by_go() {
    let (judge, plane) = (judge(), Plane::ours());
    let machine = Machine::new(&plane);
    machine.act_as_administrator();
    for form in &judge.sample() {
        let name = &form.name;
        let [certificate, key] =
            ["crt", "key"].map(|end| judge.path(&format!("{name}/tls.{end}")).display().to_string());
        let serving = format!("--tls-cert-file={certificate} --tls-private-key-file={key}");
        let [tokens, audit, etcd] = [(); 3].map(|()| judge.serve(name));
        let (_server, api) =
            api_server(
                &plane,
                &format!(
            "{serving} --data-dir=data-{name} --authentication-token-webhook-config-file={} --audit-policy-file={}
             --audit-webhook-config-file={} --audit-webhook-batch-max-size=1",
            kubeconfig_for(&judge, tokens, "/marked"), audit_policy(&judge), kubeconfig_for(&judge, audit, "/marked"),
        ),
            );
        let _on_etcd = api_server(
            &plane,
            &format!("--etcd-servers={} --etcd-cafile={}", url(etcd, ""), judge.roots()),
        );
        let files =
            format!("--cert-file={certificate} --key-file={key} --peer-cert-file={certificate} --peer-key-file={key}");
        let (_store, [client, peer]) = datastore(&plane, &files);
        let [scheduler, manager] = [port(), port()];
        let _scheduler = plane.component("kube-scheduler", scheduler, &serving);
        let _manager = plane.component(
            "kube-controller-manager",
            manager,
            &format!("{serving} --controllers=ttl"),
        );
        let (_kubelet, kubelet) = machine.kubelet(&serving);
        for port in [api, client, peer, scheduler, manager, kubelet] {
            assert_eq!(first_response(&judge, port, "").shown, *name);
        }
        let mut curl = plane.curl(api, "/api", &["--max-time", "1", "-H", "Authorization: Bearer unknown"]);
        // The administrator's requests make the audit events.
        self::api(&judge, api, "/api", None);
        wait_for("a call with a token", || {
            (curl.output().unwrap().status.code() != Some(7)).then_some(())
        });
        for (user, port) in [
            ("the audit webhook", audit),
            ("the client of etcd", etcd),
            ("the token webhook", tokens),
        ] {
            judge.assert_trusted(user, &[(form, port)]);
        }
    }
}

#[test]
fn every_server_accepts_the_clients_that_go_accepts() {
    let judge = judge();
    let trust = format!("--client-ca-file={}", judge.roots());
    let plane = Plane::ours();
    let (_server, api) = api_server(&plane, &format!("{trust} --data-dir=direct"));
    let behind = format!(
        "--requestheader-client-ca-file={} --requestheader-username-headers=X-User",
        judge.roots()
    );
    let (_behind, proxied) = api_server(&plane, &format!("{behind} --data-dir=proxied"));
    let [scheduler, manager] = [port(), port()];
    let _scheduler = plane.component("kube-scheduler", scheduler, &trust);
    let signing = "--controllers=csrsigning --use-service-account-credentials --cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key";
    let _manager = plane.component("kube-controller-manager", manager, &format!("{trust} {signing}"));
    let machine = Machine::new(&plane);
    machine.act_as_administrator();
    let (_kubelet, kubelet) = machine.kubelet(&format!("{trust} --authorization-mode=AlwaysAllow"));
    let (_store, store) = datastore(
        &plane,
        &format!(
            "--cert-file=tls.pem --key-file=tls.pem --peer-cert-file=tls.pem --peer-key-file=tls.pem
         --trusted-ca-file={0} --peer-trusted-ca-file={0} --peer-skip-client-san-verification",
            judge.roots()
        ),
    );
    for port in [api, proxied, scheduler, manager, kubelet, store[0], store[1]] {
        first_response(&judge, port, "p256");
    }

    let who = |port, form: &str, mut headers: Value| {
        headers["Content-Type"] = "application/json".into();
        let response = judge
            .call(&json!({"url": url(port, REVIEW), "form": form, "method": "POST", "body": "{}", "headers": headers}));
        let review: Value = serde_json::from_str(&response.body).unwrap_or_default();
        review["status"]["userInfo"]["username"]
            .as_str()
            .map_or_else(|| response.status.to_string(), str::to_owned)
    };
    for Form { name, client, .. } in &judge.forms {
        let or_401 = |user: &str| if *client { user.to_owned() } else { "401".to_owned() };
        assert_eq!(who(api, name, json!({})), or_401(name), "{name}");
        assert_eq!(who(proxied, name, json!({"X-User": "ann"})), or_401("ann"), "{name}");
        if !client {
            assert_eq!(
                who(api, name, json!({"Authorization": "Bearer admin-token"})),
                "admin",
                "{name}"
            );
        }
        let status = |port, path| judge.call(&json!({"url": url(port, path), "form": name})).status;
        for (port, path, accepted) in [
            (scheduler, "/configz", 403),
            (manager, "/configz", 403),
            (kubelet, "/configz", 200),
        ] {
            assert_eq!(
                status(port, path),
                if *client { accepted } else { 401 },
                "{name} on port {port}"
            );
        }
        // Like etcd, the datastore ends the handshake.
        for port in store {
            assert_eq!(
                status(port, "/version"),
                if *client { 200 } else { 0 },
                "{name} on port {port}"
            );
        }
    }
    let log = plane.logs(&format!("apiserver-{api}")).concat();
    assert!(log.contains("verifying the certificate of"), "{log}");

    let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    for Form { name, .. } in &judge.forms {
        let spec = json!({"request": judge.base64(&format!("{name}/tls.csr")), "usages": ["client auth"],
            "signerName": "kubernetes.io/kube-apiserver-client"});
        let request = json!({"metadata": {"name": name, "labels": {"form": ""}}, "spec": spec});
        create(&judge, &plane, requests, request);
    }
    let names = Vec::from_iter(judge.forms.iter().map(|form| &*form.name));
    plane.run(&format!("certificate approve {}", names.join(" ")));
    plane.run("wait csr -l form --for=jsonpath={.status.certificate} --timeout=100s");
}

#[test]
fn webhooks_go_through_proxies_and_follow_redirects_and_audit_batches_overlap() {
    let judge = judge();
    let (proxy, [far, moved, audit]) = (judge.proxy(), [(); 3].map(|()| judge.serve("p256")));
    let mut server = keelson();
    server
        .env("HTTPS_PROXY", format!("http://127.0.0.1:{proxy}"))
        .env("NO_PROXY", "example.com")
        .args([
            "kube-apiserver",
            &format!("--audit-policy-file={}", audit_policy(&judge)),
            &format!("--audit-webhook-config-file={}", kubeconfig_for(&judge, audit, "/held")),
            "--audit-webhook-batch-max-size=1",
        ]);
    let plane = Plane::start(&mut server);
    webhooks(
        &judge,
        &plane,
        [format!("https://tls.default.svc:{far}/marked"), url(moved, "/moved")].into_iter(),
    );
    for (what, port) in [
        ("the proxy", proxy),
        ("a webhook behind it", far),
        ("a redirect", moved),
        ("three batches", audit),
    ] {
        assert!(judge.is_reached(what, port), "{what}");
    }
}

#[test]
fn a_kubeconfig_names_a_plugin_a_proxy_a_server_name_and_another_user() {
    let (judge, plane) = (judge(), Plane::ours());
    let proxy = judge.proxy();
    let cluster = json!({"server": format!("https://api.invalid:{}", plane.port), "tls-server-name": "localhost",
        "certificate-authority": plane.path("ca.crt"), "proxy-url": format!("http://127.0.0.1:{proxy}")});
    let version = "client.authentication.k8s.io/v1";
    let credential = json!({"apiVersion": version, "kind": "ExecCredential", "status": {"token": "admin-token"}});
    let mut user = json!({"exec": {"apiVersion": version, "interactiveMode": "Never", "command": "sh",
        "args": ["-c", "echo \"$CREDENTIAL\""], "env": [{"name": "CREDENTIAL", "value": credential.to_string()}]}});
    let explain = |user: &Value| {
        let config = kubeconfig(&judge, cluster.clone(), user.clone());
        let out = keelson()
            .args(["explain", "pod", "p"])
            .env("KUBECONFIG", config)
            .output()
            .unwrap();
        String::from_utf8_lossy(&out.stderr).into_owned()
    };
    let said = explain(&user);
    assert!(said.contains("not found"), "{said}");
    user["as"] = "ann".into();
    let said = explain(&user);
    assert!(said.contains(r#"User "ann" cannot"#), "{said}");
    assert!(judge.is_reached("the proxy", proxy));
}

#[test]
fn the_flags_of_tls_act_on_the_port_of_each_component() {
    let plane = Plane::ours();
    let machine = Machine::new(&plane);
    machine.act_as_administrator();
    let [chosen, other] = ["ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-AES128-GCM-SHA256"];
    for (i, (flag, taken, refused)) in [
        (
            "--tls-min-version=VersionTLS13",
            &["--tlsv1.3"][..],
            &["--tls-max", "1.2"][..],
        ),
        (
            "--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
            &["--tls-max", "1.2", "--ciphers", chosen],
            &["--tls-max", "1.2", "--ciphers", other],
        ),
        (
            "--tls-curve-preferences=24,4588",
            &["--curves", "P-384"],
            &["--curves", "X25519:P-256"],
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let (_server, api) = api_server(&plane, &format!("{flag} --data-dir=data-{i}"));
        let [scheduler, manager] = [port(), port()];
        let _scheduler = plane.component("kube-scheduler", scheduler, flag);
        let _manager = plane.component("kube-controller-manager", manager, &format!("{flag} --controllers=ttl"));
        // The kubelet has no flag for the curves.
        let configuration = json!({"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "tlsCurvePreferences": [24]});
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, configuration.to_string()).unwrap();
        let with_file = format!("--config={}", file.path().display());
        let (_kubelet, kubelet) = machine.kubelet(if flag.contains("curve") { &with_file } else { flag });
        for port in [api, scheduler, manager, kubelet] {
            let connects = |args| plane.curl(port, "/healthz", args).output().unwrap().status.success();
            wait_for(flag, || connects(taken).then_some(()));
            assert!(!connects(refused), "{flag} on port {port}");
        }
    }
}
