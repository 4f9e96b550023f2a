//! TLS on a whole machine: what it issues, its flags, and the users of TLS that need a node.

use crate::certificates::{Judge, wait_for};
use crate::harness::{Case, IMAGE, Machine, alone};
use crate::lab::Lab;
use serde_json::{Value, json};

pub fn cases() -> Vec<Case> {
    vec![alone(
        "tls: issued certificates, flags on every port, probes and the ingress",
        || {
            let lab = Lab::new();
            let machine = lab.add("a");
            machine.sh("keelson up --tls-cipher-suites TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
            issued_certificates_pass_strict_checks(&machine);
            let judge = machine.in_network(|| Judge::start(&machine.ips()[0].to_string()));
            probes_take_any_form(&machine, &judge);
            the_ingress_serves_and_calls_any_form(&machine, &judge);
            every_port(
                &machine,
                "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384",
                "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256",
            );
            machine.sh("keelson up --tls-min-version VersionTLS13");
            every_port(&machine, "-tls1_3", "-tls1_2");
        },
    )]
}

fn issued_certificates_pass_strict_checks(machine: &Machine) {
    let verified = machine.sh(
        "cd /var/lib/keelson/keelson/pki && cat $(find . -name '*ca.crt') >/run/roots && \
         find . -name '*.crt' -exec openssl verify -x509_strict -auth_level 2 -CAfile /run/roots {} +",
    );
    assert!(verified.lines().count() >= 8, "{verified}");
    // Some Java clients take every key in PKCS#8 for RSA.
    machine.sh("kubectl config view --raw -o jsonpath={..client-key-data} | base64 -d | grep 'BEGIN EC PRIVATE KEY'");
}

fn probes_take_any_form(machine: &Machine, judge: &Judge) {
    let servers = Vec::from_iter(
        judge
            .sample()
            .into_iter()
            .map(|form| (judge.serve(&form.name), form.name)),
    );
    let container = |(port, name): &(u64, String)| {
        json!({"name": name, "image": IMAGE, "command": ["sleep", "1000"],
        "readinessProbe": {"periodSeconds": 1, "httpGet": {"scheme": "HTTPS", "host": machine.ips()[0], "port": port}}})
    };
    let spec = json!({"terminationGracePeriodSeconds": 1, "containers": Vec::from_iter(servers.iter().map(container))});
    machine.apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "probed"}, "spec": spec}));
    machine.sh("kubectl wait pod probed --for condition=Ready --timeout 120s");
}

fn the_ingress_serves_and_calls_any_form(machine: &Machine, judge: &Judge) {
    let (ip, servers) = (machine.ips()[0], judge.serve_all());
    let mut objects: Vec<Value> = Vec::new();
    for (form, port) in &servers {
        let (name, host) = (&form.name, format!("{}.test", form.name));
        let file = |end: &str| judge.base64(&format!("{name}/tls.{end}"));
        let backend = json!({"service": {"name": name, "port": {"number": 443}}});
        objects.extend([
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "type": "kubernetes.io/tls",
                "data": {"tls.crt": file("crt"), "tls.key": file("key")}}),
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name},
                "spec": {"clusterIP": "None", "ports": [{"name": "https", "port": 443}]}}),
            json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
                "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
                "ports": [{"name": "https", "port": port}], "endpoints": [{"addresses": [ip]}]}),
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
                "metadata": {"name": name, "annotations": {"nginx.ingress.kubernetes.io/backend-protocol": "HTTPS"}},
                "spec": {"tls": [{"hosts": [host], "secretName": name}],
                    "rules": [{"host": host, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}]}}),
        ]);
    }
    machine.apply(json!({"apiVersion": "v1", "kind": "List", "items": objects}));
    for (form, port) in &servers {
        let call = || judge.call(&json!({"url": format!("https://{ip}/marked"), "sni": format!("{}.test", form.name)}));
        wait_for(&form.name, || {
            Some(call()).filter(|response| response.status == 200 && response.shown == form.name)
        });
        assert!(judge.is_reached(&form.name, *port));
    }
}

/// Each port of the process that speaks TLS agrees to the options `taken` of `openssl s_client`, and not to `refused`.
fn every_port(machine: &Machine, taken: &str, refused: &str) {
    let agrees = |address: &str, options: &str| {
        let printed = machine.try_sh(&format!(
            "timeout 3 openssl s_client -connect {address} {options} </dev/null"
        ));
        printed.out.contains("Cipher is") && !printed.out.contains("Cipher is (NONE)")
    };
    for port in [443, 2379, 6443, 10250] {
        wait_for(&format!("{taken} on port {port}"), || {
            agrees(&format!("127.0.0.1:{port}"), taken).then_some(())
        });
    }
    for address in machine.sh("ss -Hltnp | awk '/\"keelson\"/ { print $4 }'").lines() {
        let address = address.replace('*', "127.0.0.1");
        assert!(!agrees(&address, refused), "{refused} on {address}");
    }
}
