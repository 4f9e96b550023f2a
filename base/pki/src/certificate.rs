//! A parsed certificate.

use crate::constraints::{NameConstraints, Policies};
use crate::private_key::FILE_BYTES_MAX;
use crate::{AltName, Name, PublicKey, Purpose, Scheme, VerifyError, pem};
use jiff::Timestamp;
use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use x509_parser::prelude::{CertificateRevocationList, FromDer, ParsedExtension, X509Certificate, X509Extension};

/// Names that an error lists.
const LISTED_NAMES_MAX: usize = 100;

/// An X.509 certificate of version 1, 2 or 3. It proves nothing until [`crate::Roots::verify`] has returned it.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub der: Vec<u8>,
    /// Big-endian, without leading zeros.
    pub serial: Vec<u8>,
    pub subject: Name,
    pub subject_der: Vec<u8>,
    pub alt_names: Vec<AltName>,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// `None` if the key is of an unknown type.
    pub public_key: Option<PublicKey>,
    pub key_id: Option<Vec<u8>>,
    pub has_authority_key_id: bool,
    pub(crate) issuer_der: Vec<u8>,
    pub(crate) signature: Signature,
    pub(crate) rights: Rights,
}

/// What the issuer has signed, and how.
#[derive(Clone, Debug)]
pub(crate) struct Signature {
    pub message: Vec<u8>,
    pub scheme: Option<Scheme>,
    pub value: Vec<u8>,
}

/// What the extensions allow. `None` means that there is no such extension.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights {
    pub is_version_3: bool,
    pub is_ca: Option<bool>,
    pub intermediates_max: Option<u32>,
    pub signs_certificates: Option<bool>,
    pub purposes: Option<Vec<Purpose>>,
    pub names: NameConstraints,
    pub policies: Policies,
    pub has_unhandled_critical_extension: bool,
}

fn without_zeros(serial: &[u8]) -> Vec<u8> {
    serial.iter().copied().skip_while(|byte| *byte == 0).collect()
}

impl Certificate {
    /// Returns whether its basic constraints make it a CA.
    pub fn is_ca(&self) -> bool {
        self.rights.is_ca == Some(true)
    }

    /// Reads the first certificate of a file. An error names the file.
    pub fn read(path: &Path) -> Result<Certificate, String> {
        let all = Certificate::all_from_pem(&keelson_stdx::read_limited(path, FILE_BYTES_MAX)?);
        all.map(|mut all| all.swap_remove(0))
            .map_err(|error| format!("{}: {error}", path.display()))
    }

    /// The certificates of PEM text. Fails if there is none, or one that cannot be parsed.
    pub fn all_from_pem(file: &[u8]) -> Result<Vec<Certificate>, String> {
        let blocks = pem::blocks(file)
            .into_iter()
            .filter(|block| block.label == "CERTIFICATE");
        let all: Vec<_> = blocks
            .map(|block| Certificate::from_der(&block.der))
            .collect::<Result<_, _>>()?;
        match all.is_empty() {
            true => Err("data does not contain any valid RSA or ECDSA certificates".into()),
            false => Ok(all),
        }
    }

    /// Parses DER.
    pub fn from_der(der: &[u8]) -> Result<Certificate, String> {
        let (rest, parsed) = X509Certificate::from_der(der).map_err(|_| "x509: malformed certificate")?;
        let (tbs, validity) = (&parsed.tbs_certificate, parsed.validity());
        for (is_wrong, what) in [
            (!rest.is_empty(), "trailing data"),
            (tbs.version.0 > 2, "invalid version"),
            (
                tbs.raw_serial().first().is_none_or(|byte| *byte > 0x7f),
                "negative serial number",
            ),
            (
                tbs.signature != parsed.signature_algorithm,
                "inner and outer signature algorithm identifiers don't match",
            ),
        ] {
            if is_wrong {
                return Err(format!("x509: {what}"));
            }
        }
        // The last hours of the year 9999, which mean "never", lie beyond `Timestamp::MAX`.
        let time = |seconds| Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX);
        let mut certificate = Certificate {
            der: der.to_vec(),
            serial: without_zeros(tbs.raw_serial()),
            subject: Name::parse(tbs.subject())?,
            subject_der: tbs.subject().as_raw().to_vec(),
            alt_names: Vec::new(),
            not_before: time(validity.not_before.timestamp()),
            not_after: time(validity.not_after.timestamp()),
            public_key: PublicKey::from_der(tbs.subject_pki.raw),
            key_id: None,
            has_authority_key_id: false,
            issuer_der: tbs.issuer().as_raw().to_vec(),
            signature: Signature {
                message: tbs.as_ref().to_vec(),
                scheme: Scheme::from_identifier(&parsed.signature_algorithm),
                value: parsed.signature_value.data.to_vec(),
            },
            rights: Rights {
                is_version_3: tbs.version.0 == 2,
                ..Rights::default()
            },
        };
        let mut seen = HashSet::new();
        for extension in tbs.extensions().iter().filter(|_| tbs.version.0 == 2) {
            let oid = extension.oid.to_id_string();
            let is_handled = certificate.apply(&oid, extension)?;
            certificate.rights.has_unhandled_critical_extension |= extension.critical && !is_handled;
            if let Some(oid) = seen.replace(oid) {
                return Err(format!(
                    "x509: certificate contains duplicate extension with OID {oid:?}"
                ));
            }
        }
        Ok(certificate)
    }

    /// Returns whether all of the extension is understood.
    fn apply(&mut self, oid: &str, extension: &X509Extension<'_>) -> Result<bool, String> {
        use ParsedExtension as Parsed;
        let rights = &mut self.rights;
        match extension.parsed_extension() {
            Parsed::SubjectKeyIdentifier(_) | Parsed::AuthorityKeyIdentifier(_) | Parsed::AuthorityInfoAccess(_)
                if extension.critical =>
            {
                return Err(format!("x509: extension {oid} is incorrectly marked critical"));
            }
            Parsed::SubjectKeyIdentifier(id) => self.key_id = Some(id.0.to_vec()),
            Parsed::AuthorityKeyIdentifier(_) => self.has_authority_key_id = true,
            Parsed::KeyUsage(usage) => rights.signs_certificates = (usage.flags != 0).then(|| usage.key_cert_sign()),
            Parsed::BasicConstraints(basic) => {
                (rights.is_ca, rights.intermediates_max) = (Some(basic.ca), basic.path_len_constraint)
            }
            Parsed::ExtendedKeyUsage(usage) => {
                let named = [
                    (usage.server_auth, Purpose::SERVER),
                    (usage.client_auth, Purpose::CLIENT),
                ];
                rights.purposes = (!usage.any).then(|| {
                    named
                        .iter()
                        .filter(|(is, _)| *is)
                        .map(|(_, purpose)| *purpose)
                        .collect()
                });
            }
            Parsed::SubjectAlternativeName(names) => {
                self.alt_names = AltName::parse_all(&names.general_names)?;
                return Ok(!self.alt_names.is_empty());
            }
            Parsed::NameConstraints(constraints) => return rights.names.parse(constraints),
            Parsed::CertificatePolicies(all) => {
                rights.policies.asserted = all.iter().map(|policy| policy.policy_id.to_id_string()).collect()
            }
            Parsed::PolicyConstraints(constraints) => {
                rights.policies.required_after = constraints.require_explicit_policy
            }
            Parsed::PolicyMappings(_) | Parsed::InhibitAnyPolicy(_) => rights.policies.is_intricate = true,
            Parsed::CRLDistributionPoints(_) | Parsed::AuthorityInfoAccess(_) => {}
            // An extension that restricts must not lose its effect because it is malformed.
            _ if matches!(
                oid.strip_prefix("2.5.29."),
                Some("15" | "17" | "19" | "30" | "32" | "33" | "36" | "37" | "54")
            ) =>
            {
                return Err(format!("x509: extension {oid} is malformed"));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// As PEM text.
    pub fn to_pem(&self) -> String {
        pem::encode("CERTIFICATE", &self.der)
    }

    /// Whether the key of `issuer` has signed it. Names, times and rights are not checked.
    pub fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let Signature { message, scheme, value } = &self.signature;
        issuer
            .public_key
            .as_ref()
            .zip(*scheme)
            .is_some_and(|(key, scheme)| key.verifies(scheme, message, value))
    }

    /// The DNS names and addresses among its alternative names.
    pub fn hosts(&self) -> BTreeSet<String> {
        let is_host = |name: &&AltName| matches!(name, AltName::Dns(_) | AltName::Ip(_));
        self.alt_names.iter().filter(is_host).map(AltName::to_string).collect()
    }

    /// Fails unless it is for `host`, a DNS name or an address. The common name does not count.
    pub fn verify_host(&self, host: &str) -> Result<(), VerifyError> {
        let wanted = AltName::for_host(host.trim_start_matches('[').trim_end_matches(']'));
        let mut others = Vec::new();
        for name in &self.alt_names {
            match (name, &wanted) {
                (AltName::Ip(own), AltName::Ip(ip)) if *own == ip.to_canonical() => return Ok(()),
                (AltName::Dns(pattern), AltName::Dns(host)) if matches_host(pattern, host) => return Ok(()),
                (AltName::Ip(_), AltName::Ip(_)) | (AltName::Dns(_), AltName::Dns(_)) => others.push(name.to_string()),
                _ => {}
            }
        }
        let kind = if matches!(wanted, AltName::Ip(_)) {
            "IP SANs"
        } else {
            "names"
        };
        Err(VerifyError::Name(match (others.len(), &wanted) {
            (0, AltName::Ip(_)) => {
                format!("x509: cannot validate certificate for {wanted} because it doesn't contain any IP SANs")
            }
            (0, _) if self.alt_names.is_empty() && matches_host(self.subject.common_name(), host) => {
                "x509: certificate relies on legacy Common Name field, use SANs instead".into()
            }
            (0, _) => format!("x509: certificate is not valid for any names, but wanted to match {wanted}"),
            (count @ LISTED_NAMES_MAX.., _) => {
                format!("x509: certificate is valid for {count} {kind}, but none matched {wanted}")
            }
            _ => format!("x509: certificate is valid for {}, not {wanted}", others.join(", ")),
        }))
    }

    /// The serial numbers in revocation lists, which are in DER or PEM. Their signatures are not checked.
    pub fn revoked_serials(file: &[u8]) -> Result<HashSet<Vec<u8>>, String> {
        let blocks = pem::blocks(file).into_iter().filter(|block| block.label == "X509 CRL");
        let mut lists = Vec::from_iter(blocks.map(|block| block.der));
        lists.extend(lists.is_empty().then(|| file.to_vec()));
        let mut serials = HashSet::new();
        for list in &lists {
            let (_, list) = CertificateRevocationList::from_der(list).map_err(|_| "x509: malformed crl")?;
            serials.extend(
                list.iter_revoked_certificates()
                    .map(|entry| without_zeros(entry.raw_serial())),
            );
        }
        Ok(serials)
    }
}

/// A star stands for one whole label, and only for the first.
fn matches_host(pattern: &str, host: &str) -> bool {
    let bare = host.strip_suffix('.').unwrap_or(host);
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    match (pattern.strip_prefix("*."), bare.split_once('.')) {
        _ if !bare.split('.').all(is_label) => !bare.is_empty() && pattern.eq_ignore_ascii_case(host),
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(bare) || pattern.eq_ignore_ascii_case(host),
    }
}
