//! The console's sign-in, at a stand-in for an OpenID provider that allows its client only one way to send the secret.
use super::harness::{Answer, Cluster, User, write};
use super::identity_mocks::bearer;
use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::BodyExt;
use keelson_apiserver::{Console, Server};
use keelson_auth::oidc;
use keelson_client::transport::full;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;

const BASIC: &str = "client_secret_basic";
const FORM: &str = "client_secret_post";
const PUBLIC: &str = "none";
const SECRET: &str = "a:b=c d";
const ENCODED_SECRET: &str = "a%3Ab%3Dc+d";

/// The behaviour of the stand-in, and what it has seen.
struct Provider {
    listed_methods: Vec<&'static str>,
    client_method: &'static str,
    /// The status and body of the response to another method or secret.
    refusal: (u16, Value),
    /// Whether it uses up a code before it checks the client.
    spends_code_first: bool,
    spent_codes: HashSet<String>,
    /// The method of each request for tokens.
    attempts: Vec<&'static str>,
}

impl Provider {
    fn allowing(client_method: &'static str) -> Provider {
        Provider {
            listed_methods: vec![BASIC, FORM, PUBLIC],
            client_method,
            refusal: (401, json!({"error": "invalid_client"})),
            spends_code_first: false,
            spent_codes: HashSet::new(),
            attempts: Vec::new(),
        }
    }

    fn document(&self, url: &str) -> Value {
        json!({
            "issuer": url,
            "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"),
            "token_endpoint_auth_methods_supported": self.listed_methods,
            "scopes_supported": ["openid", "offline_access", "email", "phone"],
            // The same document serves as the key set.
            "jwks_uri": format!("{url}/keys"),
            "keys": [],
        })
    }

    fn issue_tokens(&mut self, authorization: Option<&str>, form: &str) -> (u16, Value) {
        let field = |name: &str| {
            form.split('&')
                .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
        };
        let is_named = field("client_id") == Some("console");
        let basic_credentials = BASE64_STANDARD.encode(format!("console:{ENCODED_SECRET}"));
        let (method, is_authentic) = match (authorization, field("client_secret")) {
            (Some(header), None) => (BASIC, header == format!("Basic {basic_credentials}")),
            (None, Some(secret)) => (FORM, is_named && secret == ENCODED_SECRET),
            (None, None) => (PUBLIC, is_named),
            (Some(_), Some(_)) => ("both at once", false),
        };
        self.attempts.push(method);

        let is_accepted = is_authentic && method == self.client_method;
        let code = field("code").or(field("refresh_token")).unwrap();
        if (is_accepted || self.spends_code_first) && !self.spent_codes.insert(code.to_owned()) {
            return (400, json!({"error": "invalid_grant"}));
        }
        if !is_accepted {
            return self.refusal.clone();
        }
        (200, json!({"id_token": format!("for-{code}"), "refresh_token": "next"}))
    }
}

/// An API server with a console, and its provider.
struct Setup {
    provider: Arc<Mutex<Provider>>,
    browser: User,
    _server: Server,
}

impl Setup {
    async fn start(cluster: &Cluster, provider: Provider, change: impl FnOnce(&mut Console)) -> Setup {
        let provider = Arc::new(Mutex::new(provider));
        let (url, certificate) = serve(provider.clone()).await;
        let flags = oidc::Flags {
            issuer_url: url,
            client_id: "console".into(),
            ca_file: Some(write(cluster.dir.path(), "provider.pem", &certificate)),
            username_claim: "sub".into(),
            signing_algs: vec!["RS256".into()],
            ..Default::default()
        };
        let mut console = Console {
            oidc_issuer: None,
            oidc_client_secret_file: Some(write(cluster.dir.path(), "secret", SECRET)),
            oidc_scopes: None,
        };
        change(&mut console);
        let server = cluster
            .second_server_with(|options| {
                options.access.identity.oidc = Some(flags);
                options.console = Some(console);
            })
            .await;
        Setup {
            provider,
            browser: bearer(cluster, &server, None),
            _server: server,
        }
    }

    async fn redeem(&self, code: &str) -> Answer {
        let grant =
            json!({"grant_type": "authorization_code", "code": code, "code_verifier": "v", "redirect_uri": "r"});
        self.browser.post("/console/session", grant).await
    }

    /// Signs in, which must succeed, and returns the methods that the server has tried.
    async fn sign_in(&self, code: &str) -> Vec<&'static str> {
        assert_eq!(self.redeem(code).await.ok()["token"], format!("for-{code}"));
        self.take_attempts()
    }

    fn take_attempts(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.provider.lock().attempts)
    }

    async fn requested_scopes(&self) -> Value {
        self.browser.get("/console/provider").await.ok()["scope"].take()
    }
}

/// Serves the provider until the test ends, and returns its URL and certificate.
async fn serve(provider: Arc<Mutex<Provider>>) -> (String, String) {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let tls = https::acceptor(&identity.cert.pem(), &identity.signing_key.serialize_pem(), None);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let document = provider.lock().document(&url);
    let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let provider = provider.clone();
        let document = document.clone();
        async move {
            let (head, body) = request.into_parts();
            let form = String::from_utf8(body.collect().await?.to_bytes().into()).unwrap();
            let authorization = head.headers.get("authorization").map(|value| value.to_str().unwrap());
            let (status, body) = match head.uri.path() {
                "/token" => provider.lock().issue_tokens(authorization, &form),
                _ => (200, document),
            };
            let response = http::Response::builder().status(status);
            Ok(response.body(full(body.to_string())).unwrap())
        }
    });
    https::serve(listener, tls, move || service.clone());
    (url, identity.cert.pem())
}

#[tokio::test]
async fn the_secret_is_sent_in_the_way_that_the_client_may_use() {
    let cluster = Cluster::start().await;
    let setup = Setup::start(&cluster, Provider::allowing(BASIC), |_| {}).await;
    assert_eq!(setup.sign_in("first").await, [BASIC]);

    // Anybody can send a bad code, so that must not change the method.
    setup.redeem("first").await.assert_refused(401, "invalid_grant");
    assert_eq!(setup.sign_in("second").await, [BASIC, BASIC]);

    // The client is registered anew each time, and each refusal is of another form.
    for (old_method, new_method, refusal) in [
        (BASIC, FORM, (401, json!({"error": "invalid_client"}))),
        (FORM, BASIC, (403, Value::Null)),
        (BASIC, FORM, (400, json!({"error": "invalid_request"}))),
        (FORM, BASIC, (200, json!({"error": "unauthorized_client"}))),
    ] {
        *setup.provider.lock() = Provider {
            refusal,
            ..Provider::allowing(new_method)
        };
        assert_eq!(setup.sign_in("first").await, [old_method, new_method]);
        let grant = json!({"grant_type": "refresh_token", "refresh_token": "next"});
        assert_eq!(
            setup.browser.create("/console/session", grant).await["token"],
            "for-next"
        );
        assert_eq!(setup.take_attempts(), [new_method]);
    }

    // A provider that is overloaded has refused nothing.
    for status in [429, 503] {
        setup.provider.lock().client_method = FORM;
        setup.provider.lock().refusal = (status, Value::Null);
        setup.redeem("later").await.assert_refused(503, "does not answer");
        assert_eq!(setup.take_attempts(), [BASIC]);
    }

    // A wrong secret is reported, and leaves the method as it was.
    *setup.provider.lock() = Provider::allowing(BASIC);
    write(cluster.dir.path(), "secret", "wrong");
    setup.redeem("first").await.assert_refused(401, "invalid_client");
    assert_eq!(setup.take_attempts(), [BASIC, FORM]);
    write(cluster.dir.path(), "secret", SECRET);
    assert_eq!(setup.sign_in("first").await, [BASIC]);
}

#[tokio::test]
async fn a_provider_that_spends_the_code_on_a_refusal_costs_one_sign_in_at_most() {
    let cluster = Cluster::start().await;
    let spending_provider = || Provider {
        spends_code_first: true,
        ..Provider::allowing(FORM)
    };
    let setup = Setup::start(&cluster, spending_provider(), |_| {}).await;
    setup.redeem("first").await.assert_refused(401, "Sign in again");
    assert_eq!(setup.take_attempts(), [BASIC, FORM]);
    assert_eq!(setup.sign_in("second").await, [FORM]);

    let form_only_provider = Provider {
        listed_methods: vec![FORM],
        ..spending_provider()
    };
    let setup = Setup::start(&cluster, form_only_provider, |_| {}).await;
    assert_eq!(setup.sign_in("first").await, [FORM]);
}

#[tokio::test]
async fn configured_scopes_replace_those_that_the_provider_lists() {
    let cluster = Cluster::start().await;
    let setup = Setup::start(&cluster, Provider::allowing(BASIC), |_| {}).await;
    assert_eq!(setup.requested_scopes().await, "openid email offline_access");

    let setup = Setup::start(&cluster, Provider::allowing(PUBLIC), |console| {
        console.oidc_client_secret_file = None;
        console.oidc_scopes = Some(vec!["unlisted".into(), "openid".into(), "email".into()]);
    })
    .await;
    assert_eq!(setup.requested_scopes().await, "openid unlisted email");
    assert_eq!(setup.sign_in("first").await, [PUBLIC]);
}
