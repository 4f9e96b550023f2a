//! Values of flags in the forms that Go's flags have.

use keelson_net::tls::Policy;
use keelson_stdx::failure::Context;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;

/// What a component's port offers.
#[derive(clap::Args)]
pub struct TlsArgs {
    /// Minimum TLS version on this port: VersionTLS12 or VersionTLS13
    #[arg(long, value_name = "VERSION", default_value = "VersionTLS12")]
    tls_min_version: String,
    /// Cipher suites for TLS 1.2 on this port, by their IANA names (default: all suites with ECDHE and AEAD)
    #[arg(long, value_name = "SUITE", value_delimiter = ',')]
    tls_cipher_suites: Vec<String>,
    /// Key exchange groups on this port, by their IANA numbers (default: 23, 24, 25 and 29)
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    tls_curve_preferences: Vec<u16>,
}

impl TlsArgs {
    pub fn policy(&self) -> keelson_stdx::failure::Result<Policy> {
        tls_policy(&self.tls_min_version, &self.tls_cipher_suites)?
            .with_curves(&self.tls_curve_preferences)
            .context(|| "--tls-curve-preferences")
    }
}

/// The policy of these two flags. It logs the suites that are left out.
pub fn tls_policy(min_version: &str, suites: &[String]) -> keelson_stdx::failure::Result<Policy> {
    let suites = Vec::from_iter(suites.iter().filter(|name| !name.is_empty()).cloned());
    let policy = Policy::with_minimum(min_version, &suites).context(|| "--tls-min-version and --tls-cipher-suites")?;
    if let Some(warning) = policy.warning() {
        tracing::warn!("{warning}");
    }
    Ok(policy)
}

/// The file that a flag names. An empty value names none: kubeadm writes such flags.
pub fn file(flag: &Option<String>) -> Option<PathBuf> {
    flag.as_deref().filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// `30000-32767`, both included.
///
/// # Errors
/// A sentence about what is wrong with it.
pub fn port_range(text: &str) -> Result<(u16, u16), String> {
    let (first, last) = text.split_once('-').ok_or("expected hyphen-separated port range")?;
    let port = |t: &str| t.parse::<u16>().map_err(|e| format!("{t:?}: {e}"));
    match (port(first)?, port(last)?) {
        (a, b) if a <= b => Ok((a, b)),
        _ => Err("the first port is above the last".to_owned()),
    }
}

/// Where to listen so that `reached_at` is served. To upstream's programs 0.0.0.0 means both IP families.
pub fn bind_address(given: IpAddr, reached_at: impl IntoIterator<Item = IpAddr>) -> IpAddr {
    match given.is_unspecified() && reached_at.into_iter().any(|ip| ip.is_ipv6()) {
        true => Ipv6Addr::UNSPECIFIED.into(),
        false => given,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_ports() {
        assert_eq!(port_range("30000-32767"), Ok((30000, 32767)));
        for text in ["30000", "2-1", "a-b", "1-70000"] {
            assert!(port_range(text).is_err(), "{text}");
        }
    }
}
