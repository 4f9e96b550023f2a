//! Credentials that the cluster issues are accepted by it.
use crate::harness::{Cluster, Flow, WAIT, cluster_flow, eventually, flow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("credentials: an approved certificate logs in", certificate),
        cluster_flow("credentials: the administrator's rights can be withdrawn", withdrawal),
        flow("credentials: a token from a Secret logs in", token),
    ]
}

/// Creates `object`, runs `then`, and returns the field at `path` once it is filled in.
fn issued(c: &Cluster, object: &Value, path: &str, then: impl FnOnce()) -> String {
    let name = c.kubectl_with("create -f - -o name", &object.to_string());
    then();
    let field = format!("jsonpath={{{path}}}");
    c.kubectl(&format!("wait {} --for {field} --timeout=60s", name.trim()));
    c.kubectl(&format!("get {} -o {field}", name.trim())).trim().to_owned()
}

fn whoami(c: &Cluster, user: Value) -> Value {
    let config = c.kubectl("config view --raw --minify --flatten -o json");
    let mut config: Value = serde_json::from_str(&config).unwrap();
    config["users"][0]["user"] = user;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, config.to_string()).unwrap();
    let review = c.kubectl(&format!("--kubeconfig '{}' auth whoami -o json", file.path().display()));
    serde_json::from_str::<Value>(&review).unwrap()["status"]["userInfo"].take()
}

fn certificate(c: &Cluster) {
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
    params.distinguished_name.push(DnType::CommonName, "ann");
    params.distinguished_name.push(DnType::OrganizationName, "développeurs");
    let request = STANDARD.encode(params.serialize_request(&key).unwrap().pem().unwrap());
    let csr = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"name": "ann"}, "spec": {"request": request, "usages": ["digital signature", "client auth"],
            "signerName": "kubernetes.io/kube-apiserver-client"}});
    let certificate = issued(c, &csr, ".status.certificate", || {
        c.kubectl("certificate approve ann");
    });
    let key = STANDARD.encode(key.serialize_pem());
    let user = whoami(
        c,
        json!({"client-certificate-data": certificate, "client-key-data": key}),
    );
    assert_eq!(user["username"], "ann");
    assert_eq!(user["groups"], json!(["développeurs", "system:authenticated"]));
    c.kubectl("delete csr ann");
}

fn token(c: &Cluster) {
    c.kubectl("create serviceaccount long-lived");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "metadata": {"name": "long-lived", "annotations": {"kubernetes.io/service-account.name": "long-lived"}}});
    let token = STANDARD.decode(issued(c, &secret, ".data.token", || ())).unwrap();
    let user = whoami(c, json!({"token": String::from_utf8(token).unwrap()}));
    assert_eq!(
        user["username"],
        format!("system:serviceaccount:{}:long-lived", c.namespace)
    );
    c.kubectl("delete secret,serviceaccount long-lived");
}

fn withdrawal(c: &Cluster) {
    const GROUP: &str = "keelson:cluster-admins";
    let who = c.kubectl("auth whoami");
    assert!(who.contains(GROUP) && !who.contains("system:masters"), "{who}");
    let may = |wanted: bool| {
        eventually("the authorizer follows", WAIT, || {
            let printed = c.try_kubectl("auth can-i list secrets");
            if printed.ok == wanted { Ok(()) } else { Err(printed.out) }
        });
    };
    c.kubectl(&format!("delete clusterrolebinding {GROUP}"));
    may(false);
    let own_command = c.keelson(&["token", "list"]);
    let kubeconfig = format!("--kubeconfig=/var/lib/keelson/{}/super-admin.kubeconfig", c.name);
    let (role, group) = ("--clusterrole=cluster-admin", format!("--group={GROUP}"));
    c.kubectl(&format!(
        "{kubeconfig} create clusterrolebinding {GROUP} {role} {group}"
    ));
    may(true);
    assert!(own_command.ok, "{}", own_command.err);
}
