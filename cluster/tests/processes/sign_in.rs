//! The console's sign-in at real OpenID providers, which `cluster/tests/openid-providers` installs. curl is the browser.
//!
//! Spring Authorization Server holds a client to one way of sending its secret. oidc-provider accepts both ways, but it
//! lists scopes that it refuses to a client that was not registered for them.

use crate::plane::{Plane, Running, eventually, keelson, port};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use regex::Regex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::process::{Command, Stdio};

/// The client's secret. Its characters must be encoded, in the header as in the form.
const SECRET: &str = "a+secret: 100%";
const CODE_VERIFIER: &str = "a-verifier-must-have-at-least-forty-three-characters";
/// The providers send the browser here. The tests only read that address, and never request it.
const REDIRECT_URI: &str = "https://127.0.0.1/console/";
/// The most pages and redirects that one sign-in may take.
const STEPS_MAX: usize = 12;

/// A provider's port and files, and its process once that runs.
struct Provider {
    process: Option<Running>,
    port: u16,
    directory: tempfile::TempDir,
}

impl Provider {
    fn prepare() -> Provider {
        let provider = Provider {
            process: None,
            port: port(),
            directory: tempfile::tempdir().unwrap(),
        };
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let certificate = identity.cert.pem();
        std::fs::write(provider.path("ca.pem"), &certificate).unwrap();
        std::fs::write(
            provider.path("tls.pem"),
            certificate + &identity.signing_key.serialize_pem(),
        )
        .unwrap();
        std::fs::write(provider.path("secret"), SECRET).unwrap();
        provider
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// Starts the provider's process, and waits until it responds.
    fn start(&mut self, command: &mut Command) {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openid-providers/install");
        let installed = Command::new(script).stderr(Stdio::inherit()).output().unwrap();
        assert!(installed.status.success(), "{script} has failed");
        command.current_dir(String::from_utf8(installed.stdout).unwrap().trim());
        self.process = Some(Running(command.stdin(Stdio::null()).spawn().unwrap()));
        let discovery_url = format!("{}/.well-known/openid-configuration", self.url());
        eventually("the provider", self.curl().arg(discovery_url), |document| {
            document.contains("token_endpoint")
        });
    }

    fn curl(&self) -> Command {
        let mut command = Command::new("curl");
        command.current_dir(self.directory.path());
        command.args(["--silent", "--show-error", "--noproxy", "127.0.0.1", "--max-time", "60"]);
        command.args(["--cacert", "ca.pem", "--cookie", "cookies", "--cookie-jar", "cookies"]);
        command
    }

    fn start_api_server(&self, flags: &[&str]) -> Plane {
        let mut command = keelson();
        command.args(["kube-apiserver", "--console", "--oidc-client-id=console"]);
        command.args(["--oidc-username-prefix=-", "--oidc-groups-claim=groups"]);
        command.arg(format!("--oidc-issuer-url={}", self.url()));
        command.arg(format!("--oidc-ca-file={}", self.path("ca.pem")));
        command.arg(format!("--console-oidc-client-secret-file={}", self.path("secret")));
        Plane::start(command.args(flags))
    }

    /// Goes through the provider's pages as the user jane, and returns the parameters of the redirect to the console.
    fn authorize(&self, plane: &Plane) -> HashMap<String, String> {
        let description = request(plane, "/console/provider", &[]);
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(CODE_VERIFIER));
        // These are the parameters of `beginSignIn` in the console.
        let query = json!({
            "response_type": "code", "client_id": description["clientId"], "scope": description["scope"],
            "redirect_uri": REDIRECT_URI, "state": "state", "code_challenge": challenge, "code_challenge_method": "S256",
        });
        let endpoint = description["endpoint"].as_str().unwrap();
        let mut url = format!("{endpoint}?{}", serde_urlencoded::to_string(query).unwrap());
        let mut form = None;
        for _ in 0..STEPS_MAX {
            let mut command = self.curl();
            command.args([
                "--header",
                "Accept: text/html",
                "--write-out",
                "\n%{redirect_url}",
                &url,
            ]);
            if let Some(fields) = form.take() {
                command.arg("--data").arg::<String>(fields);
            }
            let output = successful_output(&mut command);
            let (page, location) = output.rsplit_once('\n').unwrap();
            if let Some(query) = location.strip_prefix(&format!("{REDIRECT_URI}?")) {
                return serde_urlencoded::from_str(query).unwrap();
            }
            if location.is_empty() {
                form = Some(fill_in_form(page));
            } else {
                assert!(location.starts_with(&self.url()), "a redirect to {location}");
                url = location.to_owned();
            }
        }
        panic!("the provider does not send the browser back; its last page was {url}");
    }

    /// Signs in, and returns the tokens.
    fn sign_in(&self, plane: &Plane) -> Value {
        let parameters = self.authorize(plane);
        assert!(parameters.contains_key("code"), "{parameters:?}");
        let grant = json!({
            "grant_type": "authorization_code", "code": parameters["code"],
            "code_verifier": CODE_VERIFIER, "redirect_uri": REDIRECT_URI,
        });
        redeem(plane, &grant)
    }
}

/// Returns the hidden fields of a page with jane's name and password. Both providers' forms go to the page's own URL.
fn fill_in_form(page: &str) -> String {
    assert!(page.contains("<form"), "{page}");
    let input = Regex::new(r#"<input [^>]*name="([^"]+)"[^>]* value="([^"]*)""#).unwrap();
    let mut fields = vec![("username", "jane"), ("login", "jane"), ("password", "password")];
    for captures in input.captures_iter(page) {
        let (_, [name, value]) = captures.extract();
        fields.push((name, value));
    }
    serde_urlencoded::to_string(fields).unwrap()
}

fn successful_output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Sends one request to the API server.
fn request(plane: &Plane, path: &str, arguments: &[&str]) -> Value {
    let mut command = plane.curl(plane.port, path, arguments);
    command.args(["--max-time", "60", "--header", "Content-Type: application/json"]);
    serde_json::from_str(&successful_output(&mut command)).unwrap()
}

fn redeem(plane: &Plane, grant: &Value) -> Value {
    let tokens = request(plane, "/console/session", &["--data", &grant.to_string()]);
    assert!(tokens["token"].is_string(), "{tokens}");
    tokens
}

/// Returns the user whom the API server sees behind the ID token.
fn user_of(plane: &Plane, tokens: &Value) -> Value {
    let header = format!("Authorization: Bearer {}", tokens["token"].as_str().unwrap());
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}).to_string();
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    request(plane, path, &["--header", &header, "--data", &review])["status"]["userInfo"].take()
}

fn sign_in_and_refresh_at_spring(method: &str) {
    let mut provider = Provider::prepare();
    let client = "--spring.security.oauth2.authorizationserver.client.console.registration";
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-cp", ".:jars/*", "SpringProvider"]);
    command.args(["--spring.main.banner-mode=off", "--logging.level.root=error"]);
    command.args([
        "--spring.security.user.name=jane",
        "--spring.security.user.password=password",
    ]);
    command.args([
        "--server.address=127.0.0.1".to_owned(),
        format!("--server.port={}", provider.port),
        format!("--server.ssl.certificate={}", provider.path("ca.pem")),
        format!("--server.ssl.certificate-private-key={}", provider.path("tls.pem")),
        format!("{client}.client-id=console"),
        format!("{client}.client-secret={{noop}}{SECRET}"),
        format!("{client}.client-authentication-methods={method}"),
        format!("{client}.authorization-grant-types=authorization_code,refresh_token"),
        format!("{client}.redirect-uris={REDIRECT_URI}"),
        format!("{client}.scopes=openid"),
    ]);
    provider.start(&mut command);

    let plane = provider.start_api_server(&[]);
    let tokens = provider.sign_in(&plane);
    assert_eq!(user_of(&plane, &tokens)["username"], "jane");
    let grant = json!({"grant_type": "refresh_token", "refresh_token": tokens["refreshToken"]});
    assert_eq!(user_of(&plane, &redeem(&plane, &grant))["username"], "jane");
}

#[test]
fn a_real_provider_that_wants_the_secret_in_the_header() {
    sign_in_and_refresh_at_spring("client_secret_basic");
}

#[test]
fn a_real_provider_that_wants_the_secret_in_the_form() {
    sign_in_and_refresh_at_spring("client_secret_post");
}

#[test]
fn a_real_provider_that_grants_fewer_scopes_than_it_lists() {
    let mut provider = Provider::prepare();
    let client = json!({
        "client_id": "console", "client_secret": SECRET, "redirect_uris": [REDIRECT_URI], "scope": "openid groups",
    });
    let mut command = Command::new("node");
    command.arg("provider.mjs");
    command.args([provider.port.to_string(), provider.path("tls.pem"), client.to_string()]);
    provider.start(&mut command);

    let plane = provider.start_api_server(&[]);
    assert_eq!(provider.authorize(&plane)["error"], "invalid_scope");

    let plane = provider.start_api_server(&["--console-oidc-scopes=groups,openid"]);
    let user = user_of(&plane, &provider.sign_in(&plane));
    assert_eq!(user["username"], "jane");
    assert_eq!(user["groups"], json!(["operators", "system:authenticated"]));
}

#[test]
fn malformed_scopes_are_refused_at_the_start() {
    for scopes in ["", "openid email", "openid,,email", "\"email\""] {
        let flag = format!("--console-oidc-scopes={scopes}");
        let output = keelson().args(["kube-apiserver", "--console", &flag]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success());
        assert!(error.contains("name the scopes with commas"), "{scopes}: {error}");
    }
}
