//! What a client may not choose, and what an account chooses for it.
use super::harness::Cluster;
use super::*;
use base64::Engine;

#[tokio::test]
async fn a_pod_gets_what_its_account_says() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let secrets = json!([{"name": "registry"}]);
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "quiet"},
        "automountServiceAccountToken": false, "imagePullSecrets": secrets});
    admin.create(ACCOUNTS, account).await;
    let own = json!([{"name": "own"}]);
    // What the pod says itself, whether it gets a token, and the secrets that it pulls with.
    for (name, spec, token, pulls) in [
        ("default", json!({}), true, &Value::Null),
        (
            "no-token",
            json!({"automountServiceAccountToken": false}),
            false,
            &Value::Null,
        ),
        ("quiet", json!({"serviceAccountName": "quiet"}), false, &secrets),
        ("older", json!({"serviceAccount": "quiet"}), false, &secrets),
        (
            "loud",
            json!({"serviceAccountName": "quiet", "automountServiceAccountToken": true, "imagePullSecrets": own}),
            true,
            &own,
        ),
    ] {
        let mut p = pod(name, json!({}));
        p["spec"]
            .as_object_mut()
            .unwrap()
            .extend(spec.as_object().unwrap().clone());
        let made = admin.create(PODS, p).await["spec"].take();
        let mounts = &made["containers"][0]["volumeMounts"];
        assert_eq!(made["volumes"].is_array(), token, "{name}: {made}");
        assert_eq!(mounts[0]["name"], made["volumes"][0]["name"], "{name}");
        assert_eq!(&made["imagePullSecrets"], pulls, "{name}");
        assert_eq!(made["serviceAccount"], made["serviceAccountName"], "{name}");
    }
    let token = json!([{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}}]);
    for (field, value, why) in [
        ("serviceAccountName", json!("quiet"), "reference service accounts"),
        (
            "volumes",
            json!([{"name": "v", "secret": {"secretName": "s"}}]),
            "reference secrets",
        ),
        ("volumes", token, "use ServiceAccountToken volume projections"),
    ] {
        let mut mirror = pod("mirror", json!({}));
        mirror["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
        mirror["spec"]["nodeName"] = "n1".into();
        mirror["spec"][field] = value;
        let refused = admin.post(PODS, mirror).await.err();
        let why = format!("pods \"mirror\" is forbidden: a mirror pod may not {why}");
        assert_eq!(refused, (403, why));
    }
}

#[tokio::test]
async fn a_certificate_request_names_who_asks() {
    let c = Cluster::start().await;
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default().serialize_request(&key).unwrap();
    let request = base64::engine::general_purpose::STANDARD.encode(request.pem().unwrap());
    let groups = ["system:masters", "system:authenticated"];
    let object = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"name": "r"},
        "spec": {"request": request, "signerName": "example.com/signer", "usages": ["client auth"],
            "username": "root", "uid": "0", "groups": ["other"], "extra": {"a": ["b"]}}});
    let path = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    let made = c.user("jane", &groups).create(path, object).await;
    let spec = &made["spec"];
    assert_eq!((&spec["username"], &spec["groups"]), (&json!("jane"), &json!(groups)));
    assert!(spec["uid"].is_null() && spec["extra"].is_null(), "{spec}");
}

#[tokio::test]
async fn an_update_moves_nothing_that_is_the_servers() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = admin.create(CONFIG_MAPS, config_map("a", json!({"k": "1"}))).await;
    let path = format!("{CONFIG_MAPS}/a");
    let mut other = made.clone();
    other["metadata"]["uid"] = "other".into();
    let (code, message) = admin.put(&path, other).await.err();
    assert_eq!(code, 409);
    let key = "/configmaps/default/a";
    assert!(
        message.contains(&format!("Key: {key}")) && message.contains("UID in precondition: other"),
        "{message}"
    );
    let mut nameless = made.clone();
    nameless["metadata"]["name"] = "".into();
    assert_eq!(admin.put(&path, nameless).await.code, 400);
    let mut new = made.clone();
    new["data"]["k"] = "2".into();
    new["metadata"]["creationTimestamp"] = "2001-01-01T00:00:00Z".into();
    new["metadata"]["selfLink"] = "/x".into();
    let mut with_grace_period = new.clone();
    with_grace_period["metadata"]["deletionGracePeriodSeconds"] = 5.into();
    assert_eq!(admin.put(&path, with_grace_period).await.code, 422);
    let written = admin.put(&path, new).await.ok();
    assert_eq!(written["data"]["k"], "2");
    for field in ["uid", "creationTimestamp", "selfLink", "deletionGracePeriodSeconds"] {
        assert_eq!(written["metadata"][field], made["metadata"][field], "{field}");
    }
}

#[tokio::test]
async fn a_deletion_that_makes_no_sense_deletes_nothing() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = admin.create(CONFIG_MAPS, config_map("a", json!({}))).await;
    let path = format!("{CONFIG_MAPS}/a");
    let delete = |options: Value| admin.delete_with(&path, options);
    for (options, code, why) in [
        (json!({"propagationPolicy": "Both"}), 422, "Unsupported value: \"Both\""),
        (
            json!({"propagationPolicy": "Orphan", "orphanDependents": true}),
            422,
            "cannot be both set",
        ),
        (
            json!({"preconditions": {"resourceVersion": "1"}}),
            409,
            "the ResourceVersion in the precondition (1) does not match",
        ),
    ] {
        delete(options).await.assert_refused(code, why);
    }
    delete(json!({"dryRun": ["All"]})).await.ok();
    assert_eq!(admin.get(&path).await.ok(), made);
    let version = &made["metadata"]["resourceVersion"];
    delete(json!({"preconditions": {"resourceVersion": version}}))
        .await
        .ok();
    assert_eq!(admin.get(&path).await.code, 404);
}

#[tokio::test]
async fn a_pod_is_bound_to_a_node_and_when_it_may() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut gated = pod("gated", json!({}));
    gated["spec"]["schedulingGates"] = json!([{"name": "example.com/wait"}]);
    admin.create(PODS, gated).await;
    admin.create(PODS, pod("free", json!({}))).await;
    let (node, uid) = (json!({"kind": "Node", "name": "n1"}), json!({"uid": "other"}));
    let (of_pod, nameless) = (json!({"kind": "Pod", "name": "n1"}), json!({"kind": "Node"}));
    for (name, metadata, target, code, why) in [
        ("free", json!({}), &of_pod, 422, "target.kind: Unsupported value"),
        ("free", json!({}), &nameless, 422, "target.name: Required value"),
        ("free", uid, &node, 409, "UID in precondition: other"),
        ("gated", json!({}), &node, 409, "has non-empty .spec.schedulingGates"),
        ("none", json!({}), &node, 404, "pods \"none\" not found"),
    ] {
        let mut binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target});
        binding["metadata"]["name"] = name.into();
        let answer = admin.post(&format!("{PODS}/{name}/binding"), binding).await;
        answer.assert_refused(code, why);
    }
    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "free"}, "target": node});
    admin
        .create(&format!("{PODS}/free/binding?dryRun=All"), binding.clone())
        .await;
    assert!(admin.get(&format!("{PODS}/free")).await.ok()["spec"]["nodeName"].is_null());
    admin.create(&format!("{PODS}/free/binding"), binding).await;
    assert_eq!(admin.get(&format!("{PODS}/free")).await.ok()["spec"]["nodeName"], "n1");
}
