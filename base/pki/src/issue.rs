//! Issues certificates that strict verifiers take (RFC 5280).

use crate::{AltName, Certificate, Hash, KeyPair, Name, PrivateKey, PublicKey, der};
use jiff::Timestamp;
use yasna::Tag;
use yasna::tags::{TAG_GENERALIZEDTIME, TAG_UTCTIME};

/// A bit of the key usage, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyUsage(pub u8);

impl KeyUsage {
    pub const DIGITAL_SIGNATURE: KeyUsage = KeyUsage(0);
    pub const CERT_SIGN: KeyUsage = KeyUsage(5);
    pub const CRL_SIGN: KeyUsage = KeyUsage(6);
}

/// An extended key usage, by its object identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purpose(pub &'static str);

impl Purpose {
    pub const SERVER: Purpose = Purpose("1.3.6.1.5.5.7.3.1");
    pub const CLIENT: Purpose = Purpose("1.3.6.1.5.5.7.3.2");
}

/// The contents of a new certificate.
#[derive(Clone, Debug)]
pub struct Template {
    pub subject: Name,
    pub alt_names: Vec<AltName>,
    /// From when and until when it is valid.
    pub validity: [Timestamp; 2],
    pub key_usages: Vec<KeyUsage>,
    pub purposes: Vec<Purpose>,
    pub is_ca: bool,
}

impl Template {
    /// For a server and client with these host names and addresses.
    pub fn leaf<'a>(subject: Name, hosts: impl IntoIterator<Item = &'a str>, validity: [Timestamp; 2]) -> Template {
        Template {
            subject,
            alt_names: hosts.into_iter().map(AltName::for_host).collect(),
            validity,
            key_usages: vec![KeyUsage::DIGITAL_SIGNATURE],
            purposes: vec![Purpose::SERVER, Purpose::CLIENT],
            is_ca: false,
        }
    }

    /// For a certificate authority.
    pub fn authority(subject: Name, validity: [Timestamp; 2]) -> Template {
        Template {
            key_usages: vec![KeyUsage::DIGITAL_SIGNATURE, KeyUsage::CERT_SIGN, KeyUsage::CRL_SIGN],
            purposes: Vec::new(),
            is_ca: true,
            ..Template::leaf(subject, [], validity)
        }
    }

    /// A certificate for `key`, signed by `issuer`.
    pub fn sign(&self, key: &PublicKey, issuer: &KeyPair) -> Result<Certificate, String> {
        let ca = &issuer.certificate;
        self.encode(key, ca.subject_der.clone(), ca.key_id.as_deref(), &issuer.key)
    }

    /// A certificate that `key` signs for itself.
    pub fn self_signed(&self, key: PrivateKey) -> Result<KeyPair, String> {
        let certificate = self.encode(key.public(), self.subject.to_der(), Some(&key_id(key.public())), &key)?;
        Ok(KeyPair {
            certificate,
            intermediates: Vec::new(),
            key,
        })
    }

    fn encode(
        &self,
        key: &PublicKey,
        issuer: Vec<u8>,
        issuer_id: Option<&[u8]>,
        signer: &PrivateKey,
    ) -> Result<Certificate, String> {
        let body = der::sequence(&[
            der::explicit(0, &der::integer(&[2])),
            der::integer(&rand::random::<u128>().to_be_bytes()),
            signer.public().key_type.scheme().identifier(),
            issuer,
            der::sequence(&self.validity.map(time)),
            self.subject.to_der(),
            key.to_der(),
            der::explicit(3, &self.extensions(key, issuer_id)),
        ]);
        Certificate::from_der(&signed(body, signer)?)
    }

    fn extensions(&self, key: &PublicKey, issuer_id: Option<&[u8]>) -> Vec<u8> {
        let bits = self
            .key_usages
            .iter()
            .fold(0u16, |bits, usage| bits | (0x8000 >> (usage.0 % 16)));
        // DER leaves out trailing zeros.
        let count = (u16::BITS - bits.trailing_zeros()) as usize;
        let usages = der::bits(&bits.to_be_bytes()[..count.div_ceil(8)], count);
        let purposes = Vec::from_iter(self.purposes.iter().map(|purpose| der::oid(purpose.0)));
        let all = [
            (bits != 0).then(|| extension(15, true, &usages)),
            (!purposes.is_empty()).then(|| extension(37, false, &der::sequence(&purposes))),
            Some(extension(
                19,
                true,
                &der::sequence(self.is_ca.then(der::yes).as_slice()),
            )),
            Some(extension(14, false, &der::octets(&key_id(key)))),
            issuer_id.map(|id| extension(35, false, &der::sequence(&[der::implicit(Tag::context(0), id)]))),
            alt_names_extension(&self.alt_names, self.subject.to_der() == der::sequence(&[])),
        ];
        der::sequence(&Vec::from_iter(all.into_iter().flatten()))
    }
}

/// RFC 7093, method 1.
fn key_id(key: &PublicKey) -> Vec<u8> {
    Hash::Sha256.digest(&key.bytes).as_ref()[..20].to_vec()
}

/// `arc` is the last one of 2.5.29.x.
fn extension(arc: u8, is_critical: bool, value: &[u8]) -> Vec<u8> {
    let mut parts = vec![der::oid(&format!("2.5.29.{arc}"))];
    parts.extend(is_critical.then(der::yes));
    parts.push(der::octets(value));
    der::sequence(&parts)
}

pub(crate) fn alt_names_extension(names: &[AltName], is_critical: bool) -> Option<Vec<u8>> {
    let encoded = Vec::from_iter(names.iter().map(AltName::to_der));
    (!names.is_empty()).then(|| extension(17, is_critical, &der::sequence(&encoded)))
}

/// `body` with its signature.
pub(crate) fn signed(body: Vec<u8>, key: &PrivateKey) -> Result<Vec<u8>, String> {
    let scheme = key.public().key_type.scheme();
    let signature = key.sign(scheme, &body)?;
    Ok(der::sequence(&[
        body,
        scheme.identifier(),
        der::bits(&signature, signature.len() * 8),
    ]))
}

fn time(at: Timestamp) -> Vec<u8> {
    let (tag, format) = match jiff::tz::Offset::UTC.to_datetime(at).year() {
        1969..2050 => (TAG_UTCTIME, "%y%m%d%H%M%SZ"),
        _ => (TAG_GENERALIZEDTIME, "%Y%m%d%H%M%SZ"),
    };
    der::implicit(tag, at.strftime(format).to_string().as_bytes())
}
