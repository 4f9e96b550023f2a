//! The keys of a test cluster, and the API server's options that name them.

use crate::ADVERTISED_ADDRESS;
use clap::{Args, FromArgMatches};
use jiff::{SignedDuration, Timestamp};
use keelson_controllers::SigningFiles;
use keelson_pki::{Attribute, Name, PrivateKey, Template};
use keelson_standalone::ApiserverArgs;
use keelson_stdx::atomic::write_unsynced;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::KubernetesVersion;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

const VALIDITY: SignedDuration = SignedDuration::from_hours(365 * 24);

/// A new CA, with the certificates of an API server and its administrator. All texts are PEM.
pub struct Keys {
    directory: PathBuf,
    pub ca_certificate: String,
    pub admin_certificate: String,
    pub admin_key: String,
}

impl Keys {
    /// Creates the keys, and writes those that the components read to a directory.
    pub fn create(directory: &Path) -> Result<Keys> {
        let now = Timestamp::now();
        let validity = [now - VALIDITY, now + VALIDITY];
        let ca = Template::authority(Name::new("keelson-test-ca"), validity).self_signed(PrivateKey::generate()?)?;
        let issue = |subject: Name, hosts: &[&str]| -> Result<(String, String)> {
            let key = PrivateKey::generate()?;
            let certificate = Template::leaf(subject, hosts.iter().copied(), validity).sign(key.public(), &ca)?;
            Ok((certificate.to_pem(), key.to_pem()))
        };
        let (server_certificate, server_key) =
            issue(Name::new("kube-apiserver"), &["127.0.0.1", "localhost", "kubernetes"])?;
        let (admin_certificate, admin_key) = issue(
            Name::new("admin").with(Attribute::Organization, ["system:masters"]),
            &[],
        )?;
        let ca_certificate = ca.certificate.to_pem();
        for (name, pem) in [
            ("ca.crt", &ca_certificate),
            ("ca.key", &ca.key.to_pem()),
            ("apiserver.crt", &server_certificate),
            ("apiserver.key", &server_key),
            ("service-accounts.key", &PrivateKey::generate_pkcs8()?),
        ] {
            let path = directory.join(name);
            write_unsynced(&path, pem.as_bytes(), 0o600).context(|| format!("write {}", path.display()))?;
        }
        Ok(Keys {
            directory: directory.to_owned(),
            ca_certificate,
            admin_certificate,
            admin_key,
        })
    }

    /// Returns the files with which the controller manager signs certificates.
    pub fn signing_files(&self) -> SigningFiles {
        SigningFiles {
            cert: self.directory.join("ca.crt"),
            key: self.directory.join("ca.key"),
        }
    }

    /// Returns the options of an API server on a port of the loopback interface. `further_flags` are those of
    /// kube-apiserver, and `warnings` gets a line for each that has no effect.
    pub fn server_options(
        &self,
        version: KubernetesVersion,
        port: u16,
        further_flags: &[String],
        warnings: &mut Vec<String>,
    ) -> Result<keelson_apiserver::Options> {
        let file = |name: &str| self.directory.join(name).display().to_string();
        let own_flags = [
            ("emulated-version", version.to_string()),
            // The parser wants a store, although the caller opens it.
            ("data-dir", file("")),
            ("bind-address", "127.0.0.1".into()),
            ("secure-port", port.to_string()),
            ("advertise-address", ADVERTISED_ADDRESS.to_string()),
            ("client-ca-file", file("ca.crt")),
            ("tls-cert-file", file("apiserver.crt")),
            ("tls-private-key-file", file("apiserver.key")),
            ("service-account-signing-key-file", file("service-accounts.key")),
        ];
        for flag in further_flags {
            let name = flag
                .trim_start_matches('-')
                .split('=')
                .next()
                .unwrap_or_default()
                .replace('_', "-");
            if name.starts_with("etcd-") || own_flags.iter().any(|(own, _)| *own == name) {
                return Err(Failure::new(format!(
                    "a test cluster sets --{name} itself: remove that flag"
                )));
            }
        }
        let mut line = vec![
            "kube-apiserver".to_owned(),
            "--service-cluster-ip-range=10.96.0.0/16".to_owned(),
        ];
        line.extend(own_flags.iter().map(|(name, value)| format!("--{name}={value}")));
        line.extend_from_slice(further_flags);
        line.push("--service-account-issuer=https://kubernetes.default.svc.cluster.local".into());
        let args = parse_server_flags(line.into_iter().map(OsString::from).collect());
        Ok(args.map_err(|error| describe_flag_error(&error))?.options(warnings)?.0)
    }
}

/// Parses a command line that begins with `kube-apiserver`.
pub fn parse_server_flags(line: Vec<OsString>) -> Result<ApiserverArgs, clap::Error> {
    let command = ApiserverArgs::augment_args(clap::Command::new("kube-apiserver"));
    let line = keelson_standalone::command_line(line);
    ApiserverArgs::from_arg_matches(&command.try_get_matches_from(line.into_iter().skip(1))?)
}

/// Returns an error of [`parse_server_flags`] without the usage of a command that the user has not typed.
pub fn describe_flag_error(error: &clap::Error) -> Failure {
    let text = error.to_string();
    let reason = text
        .trim_start_matches("error: ")
        .split("\n\n")
        .next()
        .unwrap_or_default();
    Failure::new(format!("a flag of the API server is invalid: {}", reason.trim()))
}
