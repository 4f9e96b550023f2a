//! Builds the arguments, files and variables of `helm`.
//!
//! Each text from a user is either a file, the value in `--flag=value`, or an argument after `--`, so none can become an
//! option. Passwords are in files, because every user of the machine can read a command line.

use super::inputs::{Credentials, secret_value};
use super::release::Release;
use super::spec::{Driver, Source, Spec};
use crate::host::sandbox::{Job, MEMORY_BYTES_MAX, WORK_DIRECTORY};
use crate::host::{api, preflight, proxies};
use crate::state::State;
use crate::state::layout::Layout;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_stdx::{duration, secret};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

/// The time that a run gets beyond that of its hooks, for the download and the requests.
const TIME_BESIDE_HOOKS: Duration = Duration::from_secs(2 * 60);
const FILE_BYTES_MAX: u64 = 20 << 20;
/// Where distributions keep the machine's CAs. The first is also the sandbox's file.
const AUTHORITY_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// The name under which `helm` knows the chart's repository.
const REPOSITORY: &str = "repository";

/// Returns the path of `helm`, or the remedy.
pub fn find_helm(state: &State) -> Result<PathBuf> {
    preflight::find("helm").ok_or_else(|| {
        Failure::new(format!(
            "helm is not installed on the control-plane node {:?}: put the program into /usr/local/bin there",
            state.node_name
        ))
    })
}

fn machine_file(path: &str) -> Option<Vec<u8>> {
    keelson_stdx::read_limited(path.as_ref(), FILE_BYTES_MAX).ok()
}

/// The argument that names a chart, and the flags that its download needs.
pub struct ChartArguments {
    reference: String,
    flags: Vec<String>,
}

/// The runs of `helm` for one release.
pub struct HelmCommand {
    release: Release,
    hook_timeout: Duration,
    pub job: Job,
    /// The texts that no message may show.
    pub secrets: Vec<String>,
}

impl HelmCommand {
    /// Starts without any run. `server` is the URL of the API.
    pub fn new(program: PathBuf, release: Release, hook_timeout: Duration, server: &str) -> HelmCommand {
        let job = Job {
            program,
            // Hooks run before and after the change.
            timeout: 2 * hook_timeout + TIME_BESIDE_HOOKS,
            ..Job::default()
        };
        let mut command = HelmCommand {
            release,
            hook_timeout,
            job,
            secrets: vec![server.to_owned()],
        };
        let kubeconfig = api::kubeconfig(&json!({"server": server}), &json!({}));
        let kubeconfig = command.file("kubeconfig", kubeconfig.to_string());
        let driver = match command.release.driver {
            Driver::Secret => "secret",
            Driver::ConfigMap => "configmap",
        };
        command.variable("KUBECONFIG", kubeconfig);
        command.variable("HELM_DRIVER", driver);
        command.variable("HOME", WORK_DIRECTORY);
        command.variable("TMPDIR", WORK_DIRECTORY);
        // Go then collects its garbage early enough to stay below the limit.
        command.variable("GOMEMLIMIT", (MEMORY_BYTES_MAX / 2).to_string());
        command
    }

    fn variable(&mut self, name: &str, value: impl Into<String>) {
        self.job.variables.push((name.into(), value.into()));
    }

    /// Adds a file, and returns its path.
    fn file(&mut self, name: &str, content: impl Into<Vec<u8>>) -> String {
        let path = format!("/input/{name}");
        self.job.files.push((path.clone(), content.into()));
        path
    }

    fn run_on_release(&mut self, mut arguments: Vec<String>, chart: Option<String>) {
        arguments.push(format!("--namespace={}", self.release.namespace));
        arguments.push(format!("--timeout={}", duration::format(self.hook_timeout)));
        arguments.push("--".into());
        arguments.push(self.release.name.clone());
        arguments.extend(chart);
        self.job.runs.push(arguments);
    }

    /// Adds the run that uninstalls the release.
    pub fn uninstall(&mut self) {
        self.run_on_release(vec!["uninstall".into()], None);
    }

    /// Adds the run that installs or upgrades the release.
    pub fn install(&mut self, chart: ChartArguments, spec: &Spec, config: &Spec, values: Vec<Vec<u8>>) {
        // Without `--reset-values`, the removal of the last value would keep the earlier ones.
        let mut arguments = ["upgrade", "--install", "--reset-values"].map(String::from).to_vec();
        for (flag, is_set) in [
            ("--create-namespace", spec.create_namespace),
            ("--take-ownership", spec.take_ownership),
            ("--insecure-skip-tls-verify", spec.insecure_skip_tls_verify),
            ("--plain-http", spec.plain_http),
            (
                "--force-conflicts",
                config.force_conflicts.or(spec.force_conflicts) == Some(true),
            ),
        ] {
            if is_set {
                arguments.push(flag.into());
            }
        }
        // `auto` is Helm 4's default, and Helm 3 has no such flag.
        let server_side = config.server_side.as_ref().or(spec.server_side.as_ref());
        if let Some(mode) = server_side.filter(|mode| *mode != "auto") {
            arguments.push(format!("--server-side={mode}"));
        }
        for (index, content) in values.into_iter().enumerate() {
            let path = self.file(&format!("values-{index}.yaml"), content);
            arguments.push(format!("--values={path}"));
        }
        arguments.extend(spec.set.iter().map(|(path, value)| set_argument(path, value)));
        arguments.extend(chart.flags);
        self.run_on_release(arguments, Some(chart.reference));
    }

    /// Prepares the download. It blocks.
    pub fn prepare_source(
        &mut self,
        layout: &Layout,
        state: &State,
        spec: &Spec,
        credentials: Credentials,
    ) -> Result<ChartArguments> {
        let (url, name) = match spec.source()? {
            Source::Archive(archive) => return Ok(self.archive(archive)),
            Source::StaticFile(path) => {
                let archive = keelson_stdx::read_limited(&layout.static_files().join(path), FILE_BYTES_MAX);
                let archive = archive.context(|| format!("spec.chart, on node {:?}", state.node_name))?;
                return Ok(self.archive(archive));
            }
            Source::Url(url) => (url, None),
            Source::Repository { url, name } => (url, Some(name)),
        };
        self.secrets.extend(url.password().map(str::to_owned));
        self.prepare_network(state, &url, &credentials.authorities);
        let text =
            |key| String::from_utf8_lossy(&secret_value(&credentials.login, key).unwrap_or_default()).into_owned();
        let reference = name
            .as_ref()
            .map_or(url.to_string(), |name| format!("{REPOSITORY}/{name}"));
        let mut flags = Vec::new();
        if !spec.version.is_empty() {
            flags.push(format!("--version={}", spec.version));
        }
        let mut repository = json!({
            "name": REPOSITORY, "url": url.as_str(), "username": text("username"), "password": text("password"),
            "pass_credentials_all": spec.auth_pass_credentials,
            "insecure_skip_tls_verify": spec.insecure_skip_tls_verify,
        });
        for (key, field, flag) in [
            ("tls.crt", "certFile", "--cert-file"),
            ("tls.key", "keyFile", "--key-file"),
        ] {
            if let Some(content) = secret_value(&credentials.login, key) {
                let path = self.file(key, content);
                flags.push(format!("{flag}={path}"));
                repository[field] = path.into();
            }
        }
        let mut registry_logins = credentials.registry_logins.clone();
        if name.is_some() {
            let path = self.file("repositories.yaml", json!({"repositories": [repository]}).to_string());
            self.variable("HELM_REPOSITORY_CONFIG", path);
            self.job.runs.push(vec!["repo".into(), "update".into()]);
        } else if !text("password").is_empty() {
            if url.scheme() != "oci" {
                return Err(Failure::new(
                    "spec.authSecret: a password needs spec.repo or an oci URL",
                ));
            }
            let login = BASE64_STANDARD.encode(format!("{}:{}", text("username"), text("password")));
            registry_logins[url.authority()] = json!({"auth": login});
        }
        let path = self.file("registries.json", json!({"auths": registry_logins}).to_string());
        self.variable("HELM_REGISTRY_CONFIG", path);
        self.secrets.extend(credentials.secrets);
        Ok(ChartArguments { reference, flags })
    }

    fn archive(&mut self, content: Vec<u8>) -> ChartArguments {
        ChartArguments {
            reference: self.file("chart.tgz", content),
            flags: Vec::new(),
        }
    }

    /// Adds the machine's name servers, CAs and proxies. The name of a Service needs the cluster's DNS instead.
    fn prepare_network(&mut self, state: &State, url: &url::Url, authorities: &str) {
        let domain = state.cluster.domain();
        let host = url.host_str().unwrap_or_default();
        let resolver = if host.ends_with(".svc") || host.ends_with(&format!(".svc.{domain}")) {
            format!(
                "nameserver {}\nsearch {domain}\noptions ndots:3\n",
                state.dns_service_ip()
            )
            .into_bytes()
        } else {
            machine_file(RESOLVER_FILE).unwrap_or_default()
        };
        let mut trusted = AUTHORITY_FILES.into_iter().find_map(machine_file).unwrap_or_default();
        trusted.extend(format!("\n{authorities}").bytes());
        self.job.files.extend([
            (RESOLVER_FILE.into(), resolver),
            ("/etc/hosts".into(), machine_file("/etc/hosts").unwrap_or_default()),
            (AUTHORITY_FILES[0].into(), trusted),
        ]);
        self.variable("SSL_CERT_FILE", AUTHORITY_FILES[0]);
        for (name, value) in proxies::variables(state, false) {
            let Some(value) = value else { continue };
            self.secrets.extend(secret::url_credentials(&value).map(str::to_owned));
            self.variable(&name, value);
        }
    }
}

/// Returns the flag for one entry of `spec.set`. As in k3s, the texts `true`, `false` and `null` are not strings, and a
/// comma is part of the value whether or not it is escaped.
fn set_argument(path: &str, value: &Value) -> String {
    let text = match value {
        Value::String(text) => text,
        // As JSON it would become a float, which templates print as 1e+06.
        Value::Number(number) if number.is_i64() => return format!("--set={path}={number}"),
        _ => return format!("--set-json={path}={value}"),
    };
    if ["true", "false", "null"].contains(&text.to_lowercase().as_str()) {
        return format!("--set={path}={text}");
    }
    let mut argument = format!("--set-string={path}=");
    let mut is_escaped = false;
    for character in text.chars() {
        if character == ',' && !is_escaped {
            argument.push('\\');
        }
        argument.push(character);
        is_escaped = character == '\\' && !is_escaped;
    }
    argument
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_values_keep_their_types_and_commas() {
        for (value, expected) in [
            (json!(3), "--set=a.b=3"),
            (json!("3"), "--set-string=a.b=3"),
            (json!("True"), "--set=a.b=True"),
            (json!([1]), "--set-json=a.b=[1]"),
            (json!(r"x,y\,z\\,"), r"--set-string=a.b=x\,y\,z\\\,"),
        ] {
            assert_eq!(set_argument("a.b", &value), expected);
        }
    }
}
