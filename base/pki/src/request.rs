//! Certificate signing requests (PKCS #10).

use crate::certificate::Signature;
use crate::issue::{alt_names_extension, signed};
use crate::{AltName, Name, PrivateKey, PublicKey, Scheme, der, pem};
use x509_parser::prelude::{FromDer, ParsedExtension, X509CertificationRequest};

const LABEL: &str = "CERTIFICATE REQUEST";
const EXTENSION_REQUEST: &str = "1.2.840.113549.1.9.14";

/// A parsed request. Requested extensions other than alternative names are dropped.
#[derive(Clone, Debug)]
pub struct Request {
    pub subject: Name,
    pub alt_names: Vec<AltName>,
    public_key: Option<PublicKey>,
    signature: Signature,
}

impl Request {
    /// Reads the first block of PEM text.
    pub fn from_pem(file: &[u8]) -> Result<Request, String> {
        let block = pem::blocks(file)
            .into_iter()
            .next()
            .filter(|block| block.label == LABEL);
        let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
        Request::from_der(&block.der)
    }

    /// Reads a request in DER.
    pub fn from_der(der: &[u8]) -> Result<Request, String> {
        let (_, parsed) = X509CertificationRequest::from_der(der).map_err(|error| error.to_string())?;
        let (info, mut alt_names) = (&parsed.certification_request_info, Vec::new());
        // Parsers differ in which of two they take, and an approver must see what the signer sees.
        if info
            .attributes()
            .iter()
            .filter(|a| a.oid.to_id_string() == EXTENSION_REQUEST)
            .count()
            > 1
        {
            return Err("x509: certificate request contains duplicate requested extensions".into());
        }
        for extension in parsed.requested_extensions().into_iter().flatten() {
            match extension {
                ParsedExtension::SubjectAlternativeName(names) => {
                    alt_names.extend(AltName::parse_all(&names.general_names)?)
                }
                ParsedExtension::ParseError { .. } => return Err("x509: a requested extension is malformed".into()),
                _ => {}
            }
        }
        Ok(Request {
            subject: Name::parse(&info.subject)?,
            alt_names,
            public_key: PublicKey::from_der(info.subject_pki.raw),
            signature: Signature {
                message: info.raw.to_vec(),
                scheme: Scheme::from_identifier(&parsed.signature_algorithm),
                value: parsed.signature_value.data.to_vec(),
            },
        })
    }

    /// The requester's key, if it has signed the request.
    pub fn verified_key(&self) -> Result<&PublicKey, String> {
        let Signature { message, scheme, value } = &self.signature;
        match self.public_key.as_ref().zip(*scheme) {
            Some((key, scheme)) if key.verifies(scheme, message, value) => Ok(key),
            Some(_) => Err("x509: signature verification failed".into()),
            None => Err("x509: cannot verify signature: algorithm unimplemented".into()),
        }
    }

    /// A new request, as PEM text.
    pub fn create(subject: &Name, alt_names: &[AltName], key: &PrivateKey) -> Result<String, String> {
        Ok(pem::encode(LABEL, &Request::create_der(subject, alt_names, key)?))
    }

    /// Returns a new request in DER.
    pub fn create_der(subject: &Name, alt_names: &[AltName], key: &PrivateKey) -> Result<Vec<u8>, String> {
        let attribute = alt_names_extension(alt_names, false)
            .map(|names| der::sequence(&[der::oid(EXTENSION_REQUEST), der::set(&[der::sequence(&[names])])]));
        let attributes = der::explicit(0, &attribute.unwrap_or_default());
        let info = der::sequence(&[der::integer(&[0]), subject.to_der(), key.public().to_der(), attributes]);
        signed(info, key)
    }
}
