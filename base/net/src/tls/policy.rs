//! Versions and cipher suites, by the names that Go gives them.

use rustls::crypto::{CryptoProvider, ring};
use rustls::{
    ClientConfig, ConfigBuilder, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion, WantsVerifier,
};
use std::sync::{Arc, LazyLock};

/// Go takes these too. They have CBC, RC4 or 3DES, or lack forward secrecy.
const WEAK: &str = "ECDHE_ECDSA_WITH_AES_128_CBC_SHA ECDHE_ECDSA_WITH_AES_256_CBC_SHA ECDHE_RSA_WITH_AES_128_CBC_SHA \
    ECDHE_RSA_WITH_AES_256_CBC_SHA RSA_WITH_RC4_128_SHA RSA_WITH_3DES_EDE_CBC_SHA RSA_WITH_AES_128_CBC_SHA \
    RSA_WITH_AES_256_CBC_SHA RSA_WITH_AES_128_CBC_SHA256 RSA_WITH_AES_128_GCM_SHA256 RSA_WITH_AES_256_GCM_SHA384 \
    ECDHE_ECDSA_WITH_RC4_128_SHA ECDHE_RSA_WITH_RC4_128_SHA ECDHE_RSA_WITH_3DES_EDE_CBC_SHA \
    ECDHE_ECDSA_WITH_AES_128_CBC_SHA256 ECDHE_RSA_WITH_AES_128_CBC_SHA256";
/// Go also has these groups, which combine a curve with ML-KEM.
const POST_QUANTUM_GROUPS: [u16; 3] = [4587, 4588, 4589];

/// The versions that are built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum Version {
    Tls12,
    Tls13,
}

/// What a server or client offers. The default is both versions with every suite that is built.
#[derive(Clone)]
pub struct Policy {
    server: ConfigBuilder<ServerConfig, WantsVerifier>,
    client: ConfigBuilder<ClientConfig, WantsVerifier>,
    versions: Vec<&'static SupportedProtocolVersion>,
    /// Suites that were named, and are too weak to be built.
    pub left_out: Vec<String>,
}

impl Policy {
    /// `suites` limits those of TLS 1.2, unless it is empty. As in Go, those of TLS 1.3 cannot be switched off.
    pub fn new(versions: std::ops::RangeInclusive<Version>, suites: &[String]) -> Result<Policy, String> {
        let mut provider = ring::default_provider();
        provider.kx_groups.push(&super::p521_exchange::Group);
        let mut left_out = Vec::new();
        for name in suites
            .iter()
            .filter(|name| !provider.cipher_suites.iter().any(|suite| has_name(suite, name)))
        {
            match WEAK.split(' ').any(|weak| name.strip_prefix("TLS_") == Some(weak)) {
                true => left_out.push(name.clone()),
                false => return Err(format!("unexpected TLS cipher suite {name:?}")),
            }
        }
        let is_named = |suite: &_| suites.is_empty() || suites.iter().any(|name| has_name(suite, name));
        provider
            .cipher_suites
            .retain(|suite| suite.tls13().is_some() || is_named(suite));
        let all = [
            (Version::Tls13, &rustls::version::TLS13),
            (Version::Tls12, &rustls::version::TLS12),
        ];
        let chosen = Vec::from_iter(
            all.iter()
                .filter(|(version, _)| versions.contains(version))
                .map(|(_, built)| *built),
        );
        Policy::build(provider, chosen, left_out)
    }

    fn build(
        provider: CryptoProvider,
        versions: Vec<&'static SupportedProtocolVersion>,
        left_out: Vec<String>,
    ) -> Result<Policy, String> {
        let provider = Arc::new(provider);
        let failed = |error| format!("set TLS versions and cipher suites: {error}");
        Ok(Policy {
            server: ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&versions)
                .map_err(failed)?,
            client: ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&versions)
                .map_err(failed)?,
            versions,
            left_out,
        })
    }

    /// From the name of one of Go's constants, such as `VersionTLS13`. An empty name is the default.
    pub fn with_minimum(version: &str, suites: &[String]) -> Result<Policy, String> {
        let oldest = match version {
            "" | "VersionTLS10" | "VersionTLS11" | "VersionTLS12" => Version::Tls12,
            "VersionTLS13" => Version::Tls13,
            _ => {
                return Err(format!(
                    "unknown tls version {version:?}: use VersionTLS12 or VersionTLS13"
                ));
            }
        };
        Policy::new(oldest..=Version::Tls13, suites)
    }

    /// Limits the key exchange to the groups with these IANA numbers, unless there are none.
    pub fn with_curves(self, numbers: &[u16]) -> Result<Policy, String> {
        let mut provider = CryptoProvider::clone(self.server.crypto_provider());
        provider
            .kx_groups
            .retain(|group| numbers.is_empty() || numbers.contains(&group.name().into()));
        for (index, number) in numbers.iter().enumerate() {
            if numbers[..index].contains(number) {
                return Err(format!("duplicate curve preference {number}"));
            }
            if POST_QUANTUM_GROUPS.contains(number) && !provider.kx_groups.is_empty() {
                tracing::warn!("the curve preference {number} has no effect: post-quantum key exchange is not built");
            } else if provider
                .kx_groups
                .iter()
                .all(|group| u16::from(group.name()) != *number)
            {
                return Err(format!(
                    "curve preference {number} is not supported: use 23 (P-256), 24 (P-384), 25 (P-521) or 29 (X25519)"
                ));
            }
        }
        Policy::build(provider, self.versions, self.left_out)
    }

    /// A sentence about [`Policy::left_out`], if there are any.
    pub fn warning(&self) -> Option<String> {
        let names = self.left_out.join(", ");
        (!names.is_empty()).then(|| format!("these cipher suites are too weak, and are not offered: {names}"))
    }

    pub(super) fn server_builder(&self) -> ConfigBuilder<ServerConfig, WantsVerifier> {
        self.server.clone()
    }

    pub(super) fn client_builder(&self) -> ConfigBuilder<ClientConfig, WantsVerifier> {
        self.client.clone()
    }
}

/// The names of ChaCha20's suites may lack their hash.
fn has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
    own == name || name.ends_with("POLY1305") && own.strip_suffix("_SHA256") == Some(name)
}

impl Default for Policy {
    fn default() -> Self {
        static DEFAULT: LazyLock<Policy> = LazyLock::new(|| Policy::with_minimum("", &[]).expect("ring has suites"));
        DEFAULT.clone()
    }
}

impl std::fmt::Debug for Policy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Policy").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_known_weak_or_refused() {
        let policy =
            |names: &str| Policy::with_minimum("", &Vec::from_iter(names.split_terminator(',').map(String::from)));
        let count = |policy: &Policy| policy.server.crypto_provider().cipher_suites.len();
        assert_eq!(count(&policy("").unwrap()), 9);
        let mixed =
            policy("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_128_CBC_SHA,TLS_AES_128_GCM_SHA256").unwrap();
        assert_eq!(
            (count(&mixed), mixed.left_out),
            (4, vec!["TLS_RSA_WITH_AES_128_CBC_SHA".to_owned()])
        );
        assert_eq!(policy("FOO").unwrap_err(), r#"unexpected TLS cipher suite "FOO""#);
    }
}
