//! The built-in ingress, from a machine outside the cluster.

use crate::harness::{Case, Cluster, IMAGE, Machine, WAIT, eventually, shared};
use serde_json::json;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::Duration;

const KUBECTL: &str = "kubectl -n ingress";

pub fn cases() -> Vec<Case> {
    vec![shared(
        "ingress: ports, a rolling update, Secrets and a Gateway",
        ingress,
    )]
}

/// The steps share one Deployment.
fn ingress(cluster: &Cluster) {
    let master = &cluster.master;
    master.sh("kubectl create namespace ingress");
    let container = json!({
        "name": "web", "image": IMAGE,
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 60},
        "lifecycle": {"preStop": {"sleep": {"seconds": 2}}},
    });
    let pod = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"terminationGracePeriodSeconds": 3, "containers": [container]}});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "ingress", "name": "web"},
        "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": pod},
    });
    master.apply(deployment);
    master.sh(&format!("{KUBECTL} expose deployment web --port 80 --target-port 8080"));

    a_taken_port_is_an_event_until_it_is_free(cluster);
    a_rolling_update_loses_no_request(cluster);
    nodes_read_only_the_secrets_of_routes(cluster);
    cluster_names_resolve_and_settings_reach_the_nodes(cluster);
    a_network_policy_keeps_the_ingresses_of_others_out(cluster);
    master.sh(&format!("{KUBECTL} delete ingress --all"));
    wait_for_closed_ports(cluster);
    master.sh_eventually(&format!("{KUBECTL} get roles,rolebindings 2>&1 | grep 'No resources'"));
    gateway_api_is_noticed(cluster);
    wait_for_closed_ports(cluster);
    master.sh("kubectl delete namespace ingress --wait=false");
}

/// The pod's greeting, or what came instead.
pub fn get(node: IpAddr) -> Result<String, String> {
    let fetch = || {
        let mut stream = TcpStream::connect_timeout(&(node, 80).into(), WAIT)?;
        stream.set_read_timeout(Some(WAIT))?;
        stream.write_all(b"GET / HTTP/1.0\r\nHost: web.test\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    };
    let response = fetch().map_err(|error| format!("{node}: {error}"))?;
    response
        .split_once("hello from ")
        .map(|(_, pod)| pod.to_owned())
        .ok_or(response)
}

fn wait_for_answers(c: &Cluster) {
    for node in [&c.master, &c.worker].into_iter().flat_map(Machine::ips) {
        c.client
            .in_network(|| eventually("an answer through the ingress", WAIT, || get(node)));
    }
}

fn wait_for_closed_ports(cluster: &Cluster) {
    for node in [&cluster.master, &cluster.worker] {
        node.sh_eventually("open=$(ss -Hltn 'sport = :80 or sport = :443') && test -z \"$open\"");
    }
}

fn a_taken_port_is_an_event_until_it_is_free(cluster: &Cluster) {
    let Cluster { master, worker, .. } = cluster;
    let other_server = worker.in_network(|| TcpListener::bind("0.0.0.0:80").unwrap());
    master.sh(&format!("{KUBECTL} create ingress web --rule 'web.test/*=web:80'"));
    master.sh_eventually(&format!(
        "{KUBECTL} get events | grep 'node worker cannot listen on port 80'"
    ));
    drop(other_server);
    master.sh_eventually(&format!("{KUBECTL} get ingress web -o yaml | grep 'ip: {}'", worker.ip));
    master.sh(&format!("{KUBECTL} rollout status deployment web --timeout 3m"));
    wait_for_answers(cluster);
}

fn a_rolling_update_loses_no_request(c: &Cluster) {
    let (master, worker, client) = (&c.master, &c.worker, &c.client);
    let old_pods = master.sh(&format!("{KUBECTL} get pods -o name")).replace('\n', " ");
    let answers = std::thread::scope(|scope| {
        let update = scope.spawn(|| {
            master.sh(&format!("{KUBECTL} rollout restart deployment web"));
            master.sh(&format!("{KUBECTL} wait --for=delete --timeout 3m {old_pods}"));
        });
        client.in_network(|| {
            let mut answers = Vec::new();
            while !update.is_finished() {
                answers.extend([master, worker].map(|node| get(node.ip.into())));
                std::thread::sleep(Duration::from_millis(10));
            }
            answers
        })
    });
    let lost: Vec<_> = answers.iter().filter(|answer| answer.is_err()).collect();
    assert!(lost.is_empty(), "lost {} of {}: {lost:?}", lost.len(), answers.len());
    assert_ne!(answers.first(), answers.last(), "the client did not see the update");
}

fn nodes_read_only_the_secrets_of_routes(c: &Cluster) {
    let (master, worker, client) = (&c.master, &c.worker, &c.client);
    master.sh(&format!("{KUBECTL} create secret generic private --from-literal a=b"));
    master.sh(&format!(
        "{KUBECTL} create ingress tls --rule 'tls.test/*=web:80,tls=site' --rule 'x.test/*=web:80,tls=private'"
    ));
    // The Secret appears after the Ingress, and is then renewed.
    for _ in 0..2 {
        let made = rcgen::generate_simple_self_signed(["tls.test".to_owned()]).unwrap();
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "ingress", "name": "site"},
            "stringData": {"tls.crt": made.cert.pem(), "tls.key": made.signing_key.serialize_pem()},
        });
        master.apply(secret);
        std::fs::write(client.path("/run/site.crt"), made.cert.pem()).unwrap();
        client.sh_eventually(&format!(
            "curl -fsS -m 30 --noproxy '*' --cacert /run/site.crt --resolve tls.test:443:{} https://tls.test",
            worker.ip
        ));
    }
    for (what, answer) in [("secret/site", "yes"), ("secret/private", "no"), ("secrets", "no")] {
        let asked = master.try_sh(&format!(
            "{KUBECTL} auth can-i watch {what} --as system:keelson-ingress"
        ));
        assert_eq!(asked.out.trim(), answer, "{what}");
    }
}

fn cluster_names_resolve_and_settings_reach_the_nodes(c: &Cluster) {
    let (master, node, name) = (&c.master, c.worker.ip, "web.ingress.svc.cluster.local");
    master.sh(&format!(
        "{KUBECTL} create service externalname alias --external-name {name}"
    ));
    master.sh(&format!(
        "{KUBECTL} create ingress alias --rule 'alias.test/*=alias:80' \
         --annotation nginx.ingress.kubernetes.io/auth-url=http://{name}/"
    ));
    master.sh("kubectl -n kube-system create configmap keelson-ingress --from-literal enable-metrics=true");
    let curl = "curl -fsS -m 30 --noproxy '*'";
    c.client.sh_eventually(&format!(
        "{curl} -H 'Host: alias.test' http://{node} && {curl} http://{node}:10254/metrics | grep alias.test"
    ));
    master.sh("kubectl -n kube-system delete configmap keelson-ingress");
}

/// A new cluster isolates namespaces. The policy admits the nodes, so the kernel's rules would let every Ingress in.
fn a_network_policy_keeps_the_ingresses_of_others_out(cluster: &Cluster) {
    let master = &cluster.master;
    let tenant = "kubectl -n ingress-tenant";
    master.sh(&format!(
        "kubectl create namespace ingress-tenant && \
         {tenant} create service externalname stolen --external-name web.ingress.svc.cluster.local && \
         {tenant} create ingress stolen --rule 'stolen.test/*=stolen:80'"
    ));
    let expect_status = |host: &str, status: u16| {
        for node in [master, &cluster.worker] {
            cluster.client.sh_eventually(&format!(
                "curl -s -m 30 --noproxy '*' -o /dev/null -w '%{{http_code}}' -H 'Host: {host}' http://{} | grep {status}",
                node.ip
            ));
        }
    };
    expect_status("stolen.test", 200);
    let nodes = [master, &cluster.worker].into_iter().flat_map(Machine::ips);
    let nodes: Vec<_> = nodes
        .map(|ip| json!({"ipBlock": {"cidr": ipnet::IpNet::from(ip).to_string()}}))
        .collect();
    master.apply(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"namespace": "ingress", "name": "nodes"},
        "spec": {"podSelector": {}, "ingress": [{"from": nodes}]},
    }));
    expect_status("stolen.test", 502);
    // A change of the Ingress has it checked at once.
    master.sh(&format!("{tenant} label ingress stolen checked=again"));
    expect_status("web.test", 200);
    master.sh_eventually(
        "keelson problems -n ingress-tenant | grep 'IngressConnectionRefused: Ingress ingress-tenant/stolen .*ingress-isolation'",
    );
    master.sh(&format!(
        "{KUBECTL} delete networkpolicy nodes && {tenant} delete ingress stolen && \
         kubectl delete namespace ingress-tenant --wait=false"
    ));
}

fn gateway_api_is_noticed(cluster: &Cluster) {
    let (master, group) = (&cluster.master, "gateway.networking.k8s.io");
    for (kind, plural, version, scope) in [
        ("GatewayClass", "gatewayclasses", "v1", "Cluster"),
        ("Gateway", "gateways", "v1", "Namespaced"),
        ("HTTPRoute", "httproutes", "v1", "Namespaced"),
        ("ReferenceGrant", "referencegrants", "v1beta1", "Namespaced"),
    ] {
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let version =
            json!({"name": version, "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {
                "name": format!("{plural}.{group}"), "labels": {"test": "ingress"},
                "annotations": {"api-approved.kubernetes.io": "unapproved"},
            },
            "spec": {"group": group, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]},
        });
        master.apply(definition);
    }
    let gateway =
        json!({"gatewayClassName": "keelson", "listeners": [{"name": "web", "protocol": "HTTP", "port": 80}]});
    let route = json!({"parentRefs": [{"name": "web"}], "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]});
    for (kind, spec) in [("Gateway", gateway), ("HTTPRoute", route)] {
        let object =
            json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": {"name": "web"}, "spec": spec});
        master.sh_eventually(&format!("echo '{object}' | {KUBECTL} apply --validate=false -f -"));
    }
    master.sh(&format!(
        "{KUBECTL} wait --for=condition=Programmed --timeout 2m gateway/web"
    ));
    wait_for_answers(cluster);
    master.sh("kubectl delete crd -l test=ingress");
}
