//! CertificateSigningRequests: approval, signing and cleaning, and the admission plugins that guard them.
use crate::world::{World, from, testdata};
use k8s_openapi::ByteString;
use keelson_controllers::{Options, Signing, SigningFiles};
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};
use x509_parser::pem::parse_x509_pem;

const GROUP: &str = "certificates.k8s.io";
const PLURAL: &str = "certificatesigningrequests";
const REQUESTS: &str = "certificates.k8s.io/v1/certificatesigningrequests";

async fn start() -> World {
    let (cert, key) = (testdata("rsa.crt"), testdata("rsa.key"));
    let signing = Signing::all(Some(SigningFiles { cert, key }));
    World::start_with(Options {
        signing,
        ..Options::default()
    })
    .await
}

fn request(signer: &str, user: &str, group: &str) -> Value {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, user);
    params.distinguished_name.push(DnType::OrganizationName, group);
    let pem = params
        .serialize_request(&KeyPair::generate().unwrap())
        .unwrap()
        .pem()
        .unwrap();
    json!({"spec": {"request": ByteString(pem.into()), "signerName": format!("kubernetes.io/{signer}"),
        "usages": ["digital signature", "client auth"]}})
}

fn condition(kind: &str) -> Value {
    json!({"status": {"conditions": [{"type": kind, "status": "True"}]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_renews_its_own_certificate_and_no_other() {
    let w = start().await;
    let (requests, node) = (w.collection(REQUESTS), "system:node:a");
    w.grant(node, "create", GROUP, PLURAL, None).await;
    w.grant(node, "create", GROUP, &format!("{PLURAL}/selfnodeclient"), None)
        .await;
    for (name, user) in [("other", "system:node:b"), ("own", node)] {
        let request = request("kube-apiserver-client-kubelet", user, "system:nodes");
        requests.by(&w, node).create(name, request).await;
    }
    let issued: ByteString = from(requests.await_set("own", "/status/certificate").await);
    let [cert, ca] = [issued.0, std::fs::read(testdata("rsa.crt")).unwrap()].map(|pem| parse_x509_pem(&pem).unwrap().1);
    let (cert, ca) = (cert.parse_x509().unwrap(), ca.parse_x509().unwrap());
    cert.verify_signature(Some(ca.public_key())).unwrap();
    assert_eq!(cert.subject().to_string(), "O=system:nodes, CN=system:node:a");

    assert_eq!(requests.get("other", "/status/conditions").await, Value::Null);
    w.grant(node, "create", GROUP, &format!("{PLURAL}/nodeclient"), None)
        .await;
    requests
        .await_eq("other", "/status/conditions/0/reason", json!("AutoApproved"))
        .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_request_fails_and_an_old_one_is_deleted() {
    let w = start().await;
    let requests = w.collection(REQUESTS);
    for name in ["invalid", "old"] {
        requests.create(name, request("kubelet-serving", "ann", "dev")).await;
    }
    requests.patch("invalid/approval", condition("Approved")).await;
    let mut denied = condition("Denied");
    denied["status"]["conditions"][0]["lastUpdateTime"] = "2020-01-01T00:00:00Z".into();
    requests.patch("old/approval", denied).await;
    requests.await_gone("old").await;
    requests
        .await_eq(
            "invalid",
            "/status/conditions/1/reason",
            json!("SignerValidationFailure"),
        )
        .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admission_guards_the_signers() {
    let w = start().await;
    let (requests, signer) = (w.collection(REQUESTS), "kube-apiserver-client");
    let refused = requests
        .try_create("root", request(signer, "ann", "system:masters"))
        .await;
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .ends_with("system:masters group is not allowed")
    );
    for (verb, subresource, kind, granted) in [
        ("approve", "approval", "Approved", "kubernetes.io/kube-apiserver-client"),
        ("sign", "status", "Failed", "kubernetes.io/*"),
    ] {
        requests.create(verb, request(signer, "ann", "dev")).await;
        w.grant("bob", "patch", GROUP, &format!("{PLURAL}/{subresource}"), None)
            .await;
        let (bob, path) = (requests.by(&w, "bob"), format!("{verb}/{subresource}"));
        let refused = bob.try_patch(&path, condition(kind)).await.unwrap_err().to_string();
        assert!(
            refused.contains(&format!("user not permitted to {verb} requests")),
            "{refused}"
        );
        w.grant("bob", verb, GROUP, "signers", Some(granted)).await;
        bob.patch(&path, condition(kind)).await;
    }
    w.stop().await;
}
