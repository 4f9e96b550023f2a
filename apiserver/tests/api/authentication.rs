//! OpenID Connect, the token webhook, anonymous paths, and the keys of ServiceAccount tokens.
use super::harness::{Cluster, User, write};
use super::identity_mocks::*;
use super::*;
use futures::FutureExt;
use keelson_auth::keys::Keys;
use keelson_auth::{WebhookOptions, oidc};
use parking_lot::Mutex;
use rsa::pkcs8::EncodePrivateKey;
use std::sync::Arc;
use std::time::Duration;

const RSA: &str = include_str!("../../../controllers/testdata/rsa.key");
const P256: &str = include_str!("../../../controllers/testdata/p256.key");
const P384: &str = include_str!("../../../controllers/testdata/p384.key");
const FAR_FUTURE: u64 = 1 << 33;

fn keys(pem: &str) -> Keys {
    Keys::from_pem(pem.as_bytes()).unwrap()
}

/// Publishes the key in `pem`, for any issuer below its URL.
async fn provider(pem: Arc<Mutex<&'static str>>) -> Mock {
    Mock::start(Arc::new(move |url, path, _| {
        let answer = match path.strip_suffix("/.well-known/openid-configuration") {
            Some(tenant) => json!({"issuer": format!("{url}{tenant}"), "jwks_uri": format!("{url}/keys")}),
            None if path == "/keys" => keys(&pem.lock()).jwks(),
            None => keys(&pem.lock())
                .sign(&claims(url, json!({"groups": ["remote"]})))
                .now_or_never()
                .unwrap()
                .unwrap()
                .into(),
        };
        (200, answer)
    }))
    .await
}

fn claims(issuer: &str, changes: Value) -> Value {
    let mut all = json!({"iss": issuer, "aud": "app", "sub": "jane", "exp": FAR_FUTURE, "team": "a", "roles": "x,y"});
    all.as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    all
}

async fn review(admin: &User, spec: Value) -> Value {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec});
    admin
        .create("/apis/authentication.k8s.io/v1/tokenreviews", review)
        .await["status"]
        .take()
}

fn issuer(mock: &Mock, tenant: &str) -> Value {
    json!({
        "issuer": {"url": format!("{}{tenant}", mock.url), "audiences": ["app"], "certificateAuthority": mock.ca},
        "claimValidationRules": [
            {"claim": "team", "requiredValue": "a"},
            {"expression": "!claims.?banned.orValue(false)", "message": "go away"},
        ],
        "claimMappings": {
            "username": {"expression": "claims.sub"},
            "groups": {"expression": "claims.roles.split(',')"},
            "uid": {"claim": "sub"},
            "extra": [{"key": "example.com/team", "valueExpression": "claims.team"}],
        },
        "userValidationRules": [{"expression": "!user.username.startsWith('system:')", "message": "reserved"}],
    })
}

#[tokio::test]
async fn issuers_of_a_file_map_claims_rotate_keys_and_reload() {
    let (c, published) = (Cluster::start().await, Arc::new(Mutex::new(P256)));
    let mock = provider(published.clone()).await;
    let anonymous = json!({"enabled": true, "conditions": [{"path": "/livez"}]});
    let file = |jwt: Value| configure(&c, "Authentication", json!({"jwt": jwt, "anonymous": anonymous}));
    let path = file(json!([issuer(&mock, "")]));
    let server = c
        .second_server_with(|o| o.access.identity.authentication_config = path)
        .await;
    let admin = admin_of(&server);
    let token = |pem: &str, changes| {
        keys(pem)
            .sign(&claims(&mock.url, changes))
            .now_or_never()
            .unwrap()
            .unwrap()
    };
    let ask = async |pem: &str, changes| review(&admin, json!({"token": token(pem, changes)})).await;

    let groups = ["x", "y", "system:authenticated"];
    let jane = json!({"username": "jane", "uid": "jane", "groups": groups, "extra": {"example.com/team": ["a"]}});
    assert_eq!(ask(P256, json!({})).await["user"], jane);
    let second = json!({"iss": format!("{}/second", mock.url)});
    for (pem, changes, why) in [
        (P256, json!({"aud": ["other"]}), "expected audience"),
        (P256, json!({"exp": 1}), "expired"),
        (P256, json!({"exp": null}), "expired"),
        (P256, json!({"nbf": FAR_FUTURE}), "not before"),
        (P256, json!({"team": "b"}), "does not match"),
        (P256, json!({"banned": true}), "go away"),
        (P256, json!({"sub": "system:admin"}), "reserved"),
        (P256, json!({"sub": 7}), "must return a string"),
        (P256, second.clone(), "invalid bearer token"),
        (P384, json!({}), "signature"),
    ] {
        let status = ask(pem, changes).await;
        assert!(status["error"].to_string().contains(why), "{why}: {status}");
    }
    let (good, other) = (token(P256, json!({})), token(P256, json!({"sub": "root"})));
    let altered = format!(
        "{}.{}",
        other.rsplit_once('.').unwrap().0,
        good.rsplit_once('.').unwrap().1
    );
    for (token, path, code) in [
        (Some(&*good), "/api", 200),
        (Some(&altered), "/livez", 401),
        (None, "/livez", 200),
        (None, "/version", 401),
    ] {
        assert_eq!(bearer(&c, &server, token).get(path).await.code, code, "{path}");
    }

    let key_sets = async || {
        let page = admin.metrics().await;
        Vec::from_iter(
            page.lines()
                .filter(|line| line.contains("jwks_fetch_last_key_set_info{"))
                .map(str::to_owned),
        )
    };
    let before_rotation = key_sets().await;
    *published.lock() = P384;
    assert_eq!(ask(P384, json!({})).await["user"], jane);
    assert!(matches!(&key_sets().await[..], [current] if *current != before_rotation[0]));
    assert_ne!(ask(P256, json!({})).await["authenticated"], true);
    file(json!([issuer(&mock, ""), issuer(&mock, "/second")]));
    reloaded(&admin, "success").await;
    file(json!([{"isuer": {}}]));
    reloaded(&admin, "failure").await;
    assert_eq!(ask(P384, second).await["user"], jane);

    for (pointer, value, why) in [
        ("/issuer/url", json!("http://127.0.0.1"), "must be https"),
        ("/issuer/audiences", json!(["a", "b"]), "MatchAny"),
        ("/claimMappings/username", json!({"claim": "sub"}), "prefix is required"),
        (
            "/claimMappings/username/expression",
            json!("claims.email"),
            "email_verified",
        ),
        ("/claimMappings/extra/0/key", json!("a.k8s.io/b"), "reserved"),
        ("/userValidationRules/0/expression", json!("user.uid"), "bool"),
        ("/userValidationRules/0", json!({"expresion": "true"}), "unknown field"),
    ] {
        let mut jwt = issuer(&mock, "");
        *jwt.pointer_mut(pointer).unwrap() = value;
        let path = file(json!([jwt]));
        let error = c
            .server_with(c.storage(), |o| o.access.identity.authentication_config = path)
            .await
            .err()
            .unwrap();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn oidc_flags_limit_algorithms_and_resolve_distributed_groups() {
    let (c, mock) = (Cluster::start().await, provider(Arc::new(Mutex::new(RSA))).await);
    let flags = oidc::Flags {
        issuer_url: mock.url.clone(),
        client_id: "app".into(),
        ca_file: Some(write(c.dir.path(), "provider.pem", &mock.ca)),
        username_claim: "sub".into(),
        groups_claim: "groups".into(),
        groups_prefix: "idp:".into(),
        signing_algs: vec!["RS256".into(), "PS384".into()],
        ..Default::default()
    };
    let server = c.second_server_with(|o| o.access.identity.oidc = Some(flags)).await;
    let source = json!({"endpoint": format!("{}/groups", mock.url)});
    let claims = claims(
        &mock.url,
        json!({"_claim_names": {"groups": "s"}, "_claim_sources": {"s": source}}),
    );
    let key = jsonwebtoken::EncodingKey::from_rsa_pem(RSA.as_bytes()).unwrap();
    let jane = json!({"username": format!("{}#jane", mock.url), "groups": ["idp:remote", "system:authenticated"]});
    for (algorithm, user) in [("PS384", jane), ("RS512", json!({}))] {
        let token =
            jsonwebtoken::encode(&jsonwebtoken::Header::new(algorithm.parse().unwrap()), &claims, &key).unwrap();
        let status = review(&admin_of(&server), json!({"token": token})).await;
        assert_eq!(status["user"], user, "{status}");
    }
}

#[tokio::test]
async fn the_token_webhook_is_retried_and_cached() {
    let (c, first) = (Cluster::start().await, Mutex::new(Some(500)));
    let mock = Mock::start(Arc::new(move |_, path, review| {
        let is_good = path == "/review" && review["spec"]["token"] == "good";
        (
            first.lock().take().unwrap_or(200),
            json!({"status": {"authenticated": is_good, "user": {"username": "joe"}}}),
        )
    }))
    .await;
    let webhook = WebhookOptions {
        kubeconfig: mock.kubeconfig(&c),
        version: "v1".into(),
        accepted_ttl: Duration::MAX,
        refused_ttl: Duration::MAX,
    };
    let server = c
        .second_server_with(|o| o.access.identity.token_webhook = Some(webhook))
        .await;
    for (token, code) in [("good", 200), ("bad", 401), ("bad", 401)] {
        assert_eq!(bearer(&c, &server, Some(token)).get("/api").await.code, code);
    }
    let admin = admin_of(&server);
    assert_eq!(
        review(&admin, json!({"token": "good"})).await["user"]["username"],
        "joe"
    );
    assert_eq!(mock.seen.lock().len(), 3);
    assert_ne!(
        review(&admin, json!({"token": "good", "audiences": ["vault"]})).await["authenticated"],
        true
    );
}

#[tokio::test]
async fn service_account_keys_of_every_type_sign_and_verify() {
    let c = Cluster::start().await;
    let p521 = p521::SecretKey::from_slice(&[1; 66])
        .unwrap()
        .to_pkcs8_pem(Default::default())
        .unwrap();
    for (pem, algorithm) in [(RSA, "RS256"), (P384, "ES384"), (&p521, "ES512")] {
        let files = vec![write(c.dir.path(), "other.key", pem)];
        let server = c.second_server_with(|o| o.service_account_keys = files).await;
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
        let made = admin_of(&server)
            .create("/api/v1/namespaces/default/serviceaccounts/default/token", request)
            .await;
        let token = made["status"]["token"].as_str();
        assert_eq!(
            bearer(&c, &server, token).get("/openid/v1/jwks").await.ok()["keys"][0]["alg"],
            algorithm
        );
        assert_eq!(bearer(&c, &c.server, token).get("/api").await.code, 401);
    }
}
