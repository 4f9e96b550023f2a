//! Credential plugins: a program that prints a token or a certificate (client.authentication.k8s.io).

use crate::config::{Auth, Config, Source};
use crate::transport::BoxError;
use base64::prelude::{BASE64_STANDARD, Engine};
use k8s_openapi::jiff::Timestamp;
use keelson_machinery::tree::{items, strings, text};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

const VERSIONS: [&str; 2] = [
    "client.authentication.k8s.io/v1",
    "client.authentication.k8s.io/v1beta1",
];
/// Long enough for a login in a browser.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

/// The `exec` section of a kubeconfig's user. The program gets no standard input.
#[derive(Clone)]
pub struct ExecPlugin {
    command: PathBuf,
    args: Vec<String>,
    env: Vec<(String, String)>,
    install_hint: String,
    wants_cluster: bool,
    /// What the program finds in `KUBERNETES_EXEC_INFO`.
    request: Value,
}

impl std::fmt::Debug for ExecPlugin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Arguments and variables may be secrets.
        f.debug_tuple("ExecPlugin").field(&self.command).finish()
    }
}

/// What a plugin has printed.
pub(super) struct Credentials {
    pub token: Auth,
    pub certificate: Auth,
    pub expiry: Option<Timestamp>,
}

impl ExecPlugin {
    pub(crate) fn parse(exec: &Value, dir: &Path, wants_cluster: bool) -> Result<ExecPlugin, String> {
        let (version, command) = (text(&exec["apiVersion"]), text(&exec["command"]));
        if !VERSIONS.contains(&version) {
            return Err(format!("exec plugin: invalid apiVersion {version:?}"));
        }
        if command.is_empty() || exec["interactiveMode"] == "Always" {
            return Err("exec plugin: it needs a command, and cannot have interactiveMode Always".into());
        }
        let variable = |entry: &Value| (text(&entry["name"]).to_owned(), text(&entry["value"]).to_owned());
        Ok(ExecPlugin {
            // A bare name is looked up in PATH.
            command: if command.contains('/') {
                dir.join(command)
            } else {
                command.into()
            },
            args: strings(&exec["args"]),
            env: items(&exec["env"]).iter().map(variable).collect(),
            install_hint: text(&exec["installHint"]).to_owned(),
            wants_cluster,
            request: json!({"apiVersion": version, "kind": "ExecCredential", "spec": {"interactive": false}}),
        })
    }

    /// Passes the cluster on to a plugin that has asked for it.
    pub(crate) fn describe_cluster(&mut self, config: &Config, cluster: &Value) -> crate::Result<()> {
        if self.wants_cluster {
            let own = items(&cluster["extensions"])
                .iter()
                .find(|e| e["name"] == "client.authentication.k8s.io/exec");
            self.request["spec"]["cluster"] = json!({
                "server": config.server,
                "tls-server-name": config.tls_server_name,
                "insecure-skip-tls-verify": config.insecure_skip_tls_verify,
                "certificate-authority-data": config.ca.as_ref().map(Source::read).transpose()?.map(|pem| BASE64_STANDARD.encode(pem)),
                "proxy-url": cluster["proxy-url"],
                "config": own.map(|extension| &extension["extension"]),
            });
        }
        Ok(())
    }

    pub(super) async fn run(&self) -> Result<Credentials, BoxError> {
        let name = self.command.display();
        let mut command = tokio::process::Command::new(&self.command);
        command
            .args(&self.args)
            .envs(self.env.iter().cloned())
            .env("KUBERNETES_EXEC_INFO", self.request.to_string());
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let child = child.map_err(|error| format!("exec: executable {name}: {error} {}", self.install_hint))?;
        let output = tokio::time::timeout(RUN_TIMEOUT, child.wait_with_output()).await;
        let output = output.map_err(|_| format!("exec: executable {name} did not end in {RUN_TIMEOUT:?}"))??;
        if !output.status.success() {
            return Err(format!("exec: executable {name} failed with {}", output.status).into());
        }
        let printed = keelson_yaml::parse(&output.stdout)?;
        if printed["apiVersion"] != self.request["apiVersion"] || printed["kind"] != "ExecCredential" {
            return Err(format!(
                "exec plugin {name} printed no ExecCredential of {}",
                self.request["apiVersion"]
            )
            .into());
        }
        let field = |name: &str| printed["status"][name].as_str().filter(|text| !text.is_empty());
        let secret = |name| field(name).map(|text| Source::Bytes(text.into()));
        let certificate = match (secret("clientCertificateData"), secret("clientKeyData"), field("token")) {
            (Some(certificate), Some(key), _) => Auth::ClientCertificate { certificate, key },
            (None, None, Some(_)) => Auth::None,
            _ => return Err("exec plugin didn't return a token or cert/key pair".into()),
        };
        let expiry = field("expirationTimestamp").map(str::parse).transpose()?;
        Ok(Credentials {
            token: secret("token").map_or(Auth::None, Auth::Token),
            certificate,
            expiry,
        })
    }
}
