//! Finds a chain from a certificate to a trusted one, and checks it.

use crate::constraints::policies_hold;
use crate::private_key::FILE_BYTES_MAX;
use crate::{Certificate, Hash, Purpose, Scheme, pem};
use jiff::Timestamp;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Possible issuers that one verification looks at, as in Go.
const CANDIDATES_MAX: usize = 100;
/// Where distributions keep the machine's authorities.
const SYSTEM_FILES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Why a certificate is not trusted. Each text is a whole message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    #[error("{0}")]
    Expired(String),
    #[error("{0}")]
    UnknownAuthority(String),
    /// It is for other hosts.
    #[error("{0}")]
    Name(String),
    #[error("{0}")]
    Invalid(String),
}

fn invalid(why: &str) -> VerifyError {
    VerifyError::Invalid(format!("x509: {why}"))
}

fn unknown_authority(hint: Option<(&str, &Certificate)>) -> VerifyError {
    let hint = hint.map(|(why, issuer)| {
        let name = issuer.subject.common_name();
        format!(" (possibly because of {why:?} while trying to verify candidate authority certificate {name:?})")
    });
    VerifyError::UnknownAuthority(format!(
        "x509: certificate signed by unknown authority{}",
        hint.unwrap_or_default()
    ))
}

/// Trusted certificates. One that is not a CA vouches only for itself.
#[derive(Clone, Debug, Default)]
pub struct Roots(Vec<Certificate>);

impl Roots {
    /// Reads a bundle. Certificates that cannot be parsed are left out, unless there are no others.
    pub fn from_pem(bundle: &[u8]) -> Result<Roots, String> {
        let blocks = pem::blocks(bundle)
            .into_iter()
            .filter(|block| block.label == "CERTIFICATE");
        let usable = Vec::from_iter(blocks.filter_map(|block| Certificate::from_der(&block.der).ok()));
        if usable.is_empty() {
            Certificate::all_from_pem(bundle).map(Roots)
        } else {
            Ok(Roots(usable))
        }
    }

    /// Reads a bundle from a file. An error names the file.
    pub fn read(path: &Path) -> Result<Roots, String> {
        let bundle = keelson_stdx::read_limited(path, FILE_BYTES_MAX)?;
        Roots::from_pem(&bundle).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// The machine's authorities, from `SSL_CERT_FILE` or the distribution's bundle. As in Go, they are read once.
    pub fn system() -> Arc<Roots> {
        static SYSTEM: OnceLock<Arc<Roots>> = OnceLock::new();
        let named = std::env::var_os("SSL_CERT_FILE")
            .filter(|path| !path.is_empty())
            .map(PathBuf::from);
        let paths = named.map_or_else(|| SYSTEM_FILES.map(PathBuf::from).to_vec(), |path| vec![path]);
        let read = || paths.iter().find_map(|path| Roots::read(path).ok()).unwrap_or_default();
        SYSTEM.get_or_init(|| Arc::new(read())).clone()
    }

    /// The trusted certificates.
    pub fn certificates(&self) -> &[Certificate] {
        &self.0
    }

    /// Verifies the first certificate of `presented` for `purpose`, and returns it. The others may link it to a root.
    pub fn verify(&self, presented: &[&[u8]], purpose: Purpose, now: Timestamp) -> Result<Certificate, VerifyError> {
        let parsed: Result<Vec<_>, _> = presented.iter().map(|der| Certificate::from_der(der)).collect();
        let mut parsed = parsed.map_err(VerifyError::Invalid)?;
        let (leaf, intermediates) = parsed.split_first().ok_or_else(|| invalid("no certificate"))?;
        check_alone(leaf, now)?;
        if self.0.iter().any(|root| root.der == leaf.der) {
            check_chain(&[leaf], purpose, now)?;
        } else {
            let mut search = Search {
                roots: &self.0,
                intermediates,
                purpose,
                now,
                candidates: 0,
                error: None,
            };
            if !search.extend(&mut vec![leaf]) {
                return Err(search.error.unwrap_or_else(|| unknown_authority(None)));
            }
        }
        Ok(parsed.swap_remove(0))
    }
}

/// Follows issuers by name alone. Signatures are checked later from the root down, so a stranger's keys are never used.
struct Search<'a> {
    roots: &'a [Certificate],
    intermediates: &'a [Certificate],
    purpose: Purpose,
    now: Timestamp,
    candidates: usize,
    /// Of the first chain that reached a root.
    error: Option<VerifyError>,
}

impl<'a> Search<'a> {
    fn extend(&mut self, chain: &mut Vec<&'a Certificate>) -> bool {
        let Some(last) = chain.last().copied() else {
            return false;
        };
        for (is_root, pool) in [(true, self.roots), (false, self.intermediates)] {
            for issuer in pool.iter().filter(|issuer| issuer.subject_der == last.issuer_der) {
                self.candidates += 1;
                if self.candidates > CANDIDATES_MAX {
                    return false;
                }
                if chain.iter().any(|known| known.der == issuer.der) {
                    continue;
                }
                chain.push(issuer);
                let is_found = if is_root {
                    self.accepts(chain)
                } else {
                    self.extend(chain)
                };
                chain.pop();
                if is_found {
                    return true;
                }
            }
        }
        false
    }

    fn accepts(&mut self, chain: &[&Certificate]) -> bool {
        let Err(error) = check_chain(chain, self.purpose, self.now) else {
            return true;
        };
        self.error.get_or_insert(error);
        false
    }
}

fn check_alone(certificate: &Certificate, now: Timestamp) -> Result<(), VerifyError> {
    let expired = |relation, limit: Timestamp| {
        let why = format!("current time {now:.0} is {relation} {limit:.0}");
        Err(VerifyError::Expired(format!(
            "x509: certificate has expired or is not yet valid: {why}"
        )))
    };
    match certificate {
        c if c.rights.has_unhandled_critical_extension => Err(invalid("unhandled critical extension")),
        c if now < c.not_before => expired("before", c.not_before),
        c if now > c.not_after => expired("after", c.not_after),
        _ => Ok(()),
    }
}

/// `chain` runs from the leaf to a root.
fn check_chain(chain: &[&Certificate], purpose: Purpose, now: Timestamp) -> Result<(), VerifyError> {
    for (below, link) in chain.windows(2).enumerate().rev() {
        let &[child, issuer] = link else { continue };
        let (rights, is_root) = (&issuer.rights, below + 2 == chain.len());
        let doubt = |why| Err(unknown_authority(Some((why, issuer))));
        // Version 1 has no extensions, so only a root of that version is a CA.
        if !rights.is_ca.unwrap_or(is_root && !rights.is_version_3) || rights.signs_certificates == Some(false) {
            return doubt("x509: invalid signature: parent certificate cannot sign this kind of certificate");
        }
        match child.signature.scheme {
            None | Some(Scheme::RsaPkcs1(Hash::Sha1) | Scheme::Ecdsa(Hash::Sha1)) => {
                return doubt("x509: cannot verify signature: insecure or unimplemented algorithm");
            }
            _ if !child.is_signed_by(issuer) => return doubt("x509: signature verification failure"),
            _ => check_alone(issuer, now)?,
        }
        if rights.intermediates_max.is_some_and(|most| below > most as usize) {
            return Err(invalid("too many intermediates for path length constraint"));
        }
    }
    for (below, certificate) in chain.iter().enumerate() {
        if certificate
            .rights
            .purposes
            .as_ref()
            .is_some_and(|all| !all.contains(&purpose))
        {
            return Err(invalid("certificate specifies an incompatible key usage"));
        }
        let mut names = chain.iter().take(below).flat_map(|child| &child.alt_names);
        names
            .try_for_each(|name| certificate.rights.names.check(name))
            .map_err(|why| {
                invalid(&format!(
                    "a root or intermediate certificate is not authorized to sign for this name: {why}"
                ))
            })?;
    }
    match chain.split_last() {
        Some((_, below_root)) if !policies_hold(below_root) => Err(invalid("no valid chains built: invalid policies")),
        _ => Ok(()),
    }
}
