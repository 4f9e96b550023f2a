//! What a certificate calls its holder: the subject, and the alternative names.

use crate::der;
use std::net::IpAddr;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Name};

/// The attributes of a subject that Go knows, by the last arc of 2.5.4.x.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribute {
    CommonName = 3,
    SerialNumber = 5,
    Country = 6,
    Locality = 7,
    Province = 8,
    Street = 9,
    Organization = 10,
    Unit = 11,
    PostalCode = 17,
}

impl Attribute {
    fn oid(self) -> String {
        format!("2.5.4.{}", self as u8)
    }
}

/// A subject: the values of its attributes, each with its object identifier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Name(Vec<(String, String)>);

impl Name {
    /// A subject with this common name.
    pub fn new(common_name: &str) -> Name {
        Name::default().with(Attribute::CommonName, [common_name])
    }

    /// Adds values.
    pub fn with<'a>(mut self, attribute: Attribute, values: impl IntoIterator<Item = &'a str>) -> Name {
        self.0
            .extend(values.into_iter().map(|value| (attribute.oid(), value.to_owned())));
        self
    }

    pub(crate) fn parse(name: &X509Name<'_>) -> Result<Name, String> {
        let pair = |a: &AttributeTypeAndValue<'_>| Some((a.attr_type().to_id_string(), decode_string(a)?));
        let all: Option<Vec<_>> = name.iter_attributes().map(pair).collect();
        all.map(Name)
            .ok_or_else(|| "x509: invalid RDNSequence: invalid attribute value".into())
    }

    /// The values of the attribute with this dotted identifier.
    pub fn by_oid(&self, oid: &str) -> Vec<&str> {
        self.0
            .iter()
            .filter(|(known, _)| known == oid)
            .map(|(_, value)| value.as_str())
            .collect()
    }

    /// The values of an attribute.
    pub fn values(&self, attribute: Attribute) -> Vec<&str> {
        self.by_oid(&attribute.oid())
    }

    /// The common name, or an empty text. Of several, Go takes the last.
    pub fn common_name(&self) -> &str {
        self.values(Attribute::CommonName).pop().unwrap_or_default()
    }

    /// Encodes what Go would: the attributes that it knows, in its order, and only the last common name.
    pub(crate) fn to_der(&self) -> Vec<u8> {
        use Attribute::*;
        let mut parts = Vec::new();
        for attribute in [
            Country,
            Province,
            Locality,
            Street,
            PostalCode,
            Organization,
            Unit,
            CommonName,
            SerialNumber,
        ] {
            let mut values = self.values(attribute);
            if matches!(attribute, CommonName | SerialNumber) {
                values = Vec::from_iter(values.pop());
            }
            let pair = |value: &&str| {
                let is_printable = value
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&b));
                let tag = if is_printable {
                    yasna::tags::TAG_PRINTABLESTRING
                } else {
                    yasna::tags::TAG_UTF8STRING
                };
                der::sequence(&[der::oid(&attribute.oid()), der::implicit(tag, value.as_bytes())])
            };
            parts.extend((!values.is_empty()).then(|| der::set(&Vec::from_iter(values.iter().map(pair)))));
        }
        der::sequence(&parts)
    }
}

fn decode_string(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => match value.data.as_chunks() {
            (pairs, []) => pairs
                .iter()
                .map(|pair| char::from_u32(u16::from_be_bytes(*pair).into()))
                .collect(),
            _ => None,
        },
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// A subject alternative name, of the types that Go knows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AltName {
    Email(String),
    Dns(String),
    Uri(String),
    Ip(IpAddr),
}

impl AltName {
    /// An address if `host` is one, else a DNS name.
    pub fn for_host(host: &str) -> AltName {
        host.parse().map_or_else(|_| AltName::Dns(host.to_owned()), AltName::Ip)
    }

    /// Leaves out the names of other types.
    pub(crate) fn parse_all(names: &[GeneralName<'_>]) -> Result<Vec<AltName>, String> {
        let mut all = Vec::new();
        for name in names {
            all.push(match *name {
                GeneralName::RFC822Name(text) if text.is_ascii() => AltName::Email(text.into()),
                GeneralName::DNSName(text) if text.is_ascii() => AltName::Dns(text.into()),
                GeneralName::URI(text) if text.is_ascii() => AltName::Uri(text.into()),
                GeneralName::IPAddress(bytes) if let Some(ip) = address(bytes) => AltName::Ip(ip.to_canonical()),
                GeneralName::RFC822Name(_)
                | GeneralName::DNSName(_)
                | GeneralName::URI(_)
                | GeneralName::IPAddress(_)
                | GeneralName::Invalid(..) => {
                    return Err("x509: a subject alternative name is malformed".into());
                }
                _ => continue,
            });
        }
        Ok(all)
    }

    pub(crate) fn to_der(&self) -> Vec<u8> {
        let tagged = |number, bytes: &[u8]| der::implicit(yasna::Tag::context(number), bytes);
        match self {
            AltName::Email(text) => tagged(1, text.as_bytes()),
            AltName::Dns(text) => tagged(2, text.as_bytes()),
            AltName::Uri(text) => tagged(6, text.as_bytes()),
            AltName::Ip(IpAddr::V4(ip)) => tagged(7, &ip.octets()),
            AltName::Ip(IpAddr::V6(ip)) => tagged(7, &ip.octets()),
        }
    }
}

impl std::fmt::Display for AltName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            AltName::Email(text) | AltName::Dns(text) | AltName::Uri(text) => f.write_str(text),
            AltName::Ip(ip) => ip.fmt(f),
        }
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
