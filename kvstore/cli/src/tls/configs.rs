//! The settings of TLS for a member's ports and for its calls, with etcd's rules for whom it lets in.

use super::{Identity, Side};
use crate::logs;
use crate::settings::{Settings, TlsSettings};
use keelson_net::tls::{self, Check, ClientConfig, Clients, IdentitySource, Policy, ServerConfig, Version};
use keelson_pki::{Certificate, Purpose, Roots, VerifyError};
use keelson_stdx::Watched;
use std::collections::HashSet;
use std::sync::Arc;

pub(super) fn policy(s: &Settings) -> Result<Policy, String> {
    let oldest = if s.tls_min_version == "TLS1.3" {
        Version::Tls13
    } else {
        Version::Tls12
    };
    let newest = if s.tls_max_version == "TLS1.2" {
        Version::Tls12
    } else {
        Version::Tls13
    };
    let policy = Policy::new(oldest..=newest, &s.cipher_suites)?;
    let is_left_out = |name: &String| policy.left_out.contains(name) || !name.contains("_WITH_");
    match policy.left_out.join(",") {
        weak if weak.is_empty() => {}
        weak if s.cipher_suites.iter().all(is_left_out) => {
            return Err(format!(
                "--cipher-suites has only suites that are too weak to be supported ({weak})"
            ));
        }
        _ => logs::warn("cipher suites are too weak to be supported - ignoring")
            .with("cipher-suites", policy.left_out.clone())
            .log(),
    }
    Ok(policy)
}

/// Which certificates are good. Without a file of authorities, the machine's count.
struct Trust {
    roots: Option<Watched<Roots>>,
    settings: TlsSettings,
}

impl Trust {
    fn open(settings: &TlsSettings) -> Result<Trust, String> {
        let file = &settings.trusted_ca_file;
        let roots = (!file.is_empty())
            .then(|| tls::watch_roots(file.as_ref()))
            .transpose()?;
        Ok(Trust {
            roots,
            settings: settings.clone(),
        })
    }

    /// Also applies `*-allowed-cn` and `*-allowed-hostname`.
    fn verify(&self, chain: &[tls::CertificateDer<'_>], purpose: Purpose) -> Result<Certificate, VerifyError> {
        let leaf = tls::verify(
            &self.roots.as_ref().map_or_else(Roots::system, Watched::latest),
            chain,
            purpose,
        )?;
        let (names, hosts) = (&self.settings.allowed_cns, &self.settings.allowed_hostnames);
        let is_allowed = names.is_empty() && hosts.is_empty()
            || names.iter().any(|name| name == leaf.subject.common_name())
            || hosts.iter().any(|host| leaf.verify_host(host).is_ok());
        is_allowed
            .then_some(leaf)
            .ok_or_else(|| VerifyError::Name("client certificate authentication failed".into()))
    }
}

/// As in etcd, a listed serial number is refused whoever signed the list. A list that cannot be read refuses everybody.
fn check_revocations(list: &Watched<HashSet<Vec<u8>>>, chain: &[tls::CertificateDer<'_>]) -> Result<(), String> {
    let revoked = list.current()?;
    chain
        .iter()
        .try_for_each(|der| match Certificate::from_der(der)?.serial {
            serial if revoked.contains(&serial) => {
                let hex: String = serial.iter().map(|byte| format!("{byte:02x}")).collect();
                Err(format!("transport: certificate serial {hex} revoked"))
            }
            _ => Ok(()),
        })
}

/// For a listener.
pub fn server_config(s: &Settings, identity: &Identity, side: Side) -> Result<Arc<ServerConfig>, String> {
    let (policy, given) = (policy(s)?, &identity.settings);
    let own = IdentitySource::watch(given.cert_file.as_ref(), given.key_file.as_ref())?;
    if given.trusted_ca_file.is_empty() && !given.client_cert_auth {
        warn_of_unused(given, side);
        return Ok(tls::server_config(&policy, own, Clients::Ignore));
    }
    let (trust, list) = (Trust::open(given)?, &given.crl_file);
    let revoked =
        (!list.is_empty()).then(|| Watched::open(vec![list.into()], |files| Certificate::revoked_serials(&files[0])));
    let revoked = revoked
        .transpose()
        .map_err(|error| format!("read the revocation list: {error}"))?;
    let check: Check = Arc::new(move |chain, _| {
        trust.verify(chain, Purpose::CLIENT)?;
        revoked
            .iter()
            .try_for_each(|list| check_revocations(list, chain))
            .map_err(VerifyError::Invalid)
    });
    Ok(tls::server_config(&policy, own, Clients::Require(check)))
}

fn warn_of_unused(given: &TlsSettings, side: Side) {
    if !(given.allowed_cns.is_empty() && given.allowed_hostnames.is_empty() && given.crl_file.is_empty()) {
        let (name, flag) = match side {
            Side::Client => ("client", "--client-cert-auth"),
            Side::Peer => ("peer", "--peer-client-cert-auth"),
        };
        let message = "rules for certificates are set while no certificate is asked for; ignoring them";
        logs::warn(message).with("side", name).with("missing", flag).log();
    }
}

/// For calling other members.
pub fn client_config(s: &Settings, identity: &Identity) -> Result<Arc<ClientConfig>, String> {
    let given = &identity.settings;
    let (cert, key) = match given.client_cert_file.is_empty() {
        true => (&given.cert_file, &given.key_file),
        false => (&given.client_cert_file, &given.client_key_file),
    };
    let own = (!cert.is_empty())
        .then(|| IdentitySource::watch(cert.as_ref(), key.as_ref()))
        .transpose()?;
    // Members that DNS has found show the domain's name.
    let domain = Some(s.discovery_srv.clone()).filter(|domain| !domain.is_empty() && given.trusted_ca_file.is_empty());
    let trust = Trust::open(given)?;
    let check: Check = match identity.self_made {
        true => tls::trust_anyone(),
        false => Arc::new(move |chain, name| {
            trust
                .verify(chain, Purpose::SERVER)?
                .verify_host(domain.as_deref().unwrap_or(name))
        }),
    };
    Ok(tls::client_config(&policy(s)?, own, check))
}

/// For calling the etcd that knows the members of a new cluster.
pub fn discovery_config(s: &Settings) -> Result<Arc<ClientConfig>, String> {
    let d = &s.discovery;
    if d.cert.is_empty() != d.key.is_empty() {
        return Err("--discovery-cert and --discovery-key must both be set".to_owned());
    }
    let identity = Identity {
        settings: TlsSettings {
            cert_file: d.cert.clone(),
            key_file: d.key.clone(),
            trusted_ca_file: d.cacert.clone(),
            ..TlsSettings::default()
        },
        self_made: d.insecure_skip_verify,
    };
    client_config(s, &identity)
}
