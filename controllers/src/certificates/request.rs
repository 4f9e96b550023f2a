//! What a request asks for, and what each signer allows.
//!
//! A certificate is written from a [`Request`] alone, so it cannot contain anything that the rules did not see.
use super::Csr;
use std::collections::BTreeSet;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, Pem, X509CertificationRequest, X509Error, X509Name};

pub const KUBELET_SERVING: &str = "kubernetes.io/kubelet-serving";
pub const KUBELET_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
pub const CLIENT: &str = "kubernetes.io/kube-apiserver-client";
pub const LEGACY_UNKNOWN: &str = "kubernetes.io/legacy-unknown";

/// The attributes of a subject that are kept, by the last arc of 2.5.4.x.
#[derive(Clone, Copy, Debug, PartialEq)]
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

/// The kinds of alternative names that are kept, by their tag.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum AltName {
    Email = 1,
    Dns = 2,
    Uri = 6,
    Ip = 7,
}

/// A request whose signature was verified.
#[derive(Debug, Default)]
pub struct Request {
    pub subject: Vec<(Attribute, Vec<String>)>,
    pub alt_names: Vec<(AltName, Vec<u8>)>,
    /// The SubjectPublicKeyInfo, in DER.
    pub public_key: Vec<u8>,
    pub usages: BTreeSet<String>,
}

impl Request {
    /// Requested extensions other than alternative names are dropped.
    pub fn parse(csr: &Csr) -> Result<Self, String> {
        let unparsable = |why: &dyn std::fmt::Display| format!("unable to parse certificate request: {why}");
        let block = Pem::iter_from_buffer(&csr.spec.request.0).next();
        let block = block
            .ok_or_else(|| unparsable(&"no PEM block"))?
            .map_err(|e| unparsable(&e))?;
        let (_, parsed) = X509CertificationRequest::from_der(&block.contents).map_err(|e| unparsable(&e))?;
        parsed
            .verify_signature()
            .map_err(|e| format!("unable to verify certificate request signature: {e}"))?;
        let mut alt_names = Vec::new();
        for extension in parsed.requested_extensions().into_iter().flatten() {
            if let ParsedExtension::SubjectAlternativeName(names) = extension {
                alt_names.extend(names.general_names.iter().filter_map(alt_name));
            }
        }
        let info = &parsed.certification_request_info;
        Ok(Request {
            subject: subject(&info.subject).map_err(|e| unparsable(&e))?,
            alt_names,
            public_key: info.subject_pki.raw.to_vec(),
            usages: csr.spec.usages.iter().flatten().cloned().collect(),
        })
    }

    /// The user that the certificate would authenticate.
    pub fn common_name(&self) -> &str {
        self.values(Attribute::CommonName).first().map_or("", String::as_str)
    }

    fn values(&self, attribute: Attribute) -> &[String] {
        self.subject
            .iter()
            .find(|(a, _)| *a == attribute)
            .map_or(&[], |(_, values)| values)
    }

    /// Checks the request against the rules of `signer`.
    pub fn check(&self, signer: &str) -> Result<(), String> {
        match signer {
            KUBELET_SERVING => self.check_kubelet(true),
            KUBELET_CLIENT => self.check_kubelet(false),
            CLIENT => self.check_client(),
            _ => Ok(()),
        }
    }

    fn check_kubelet(&self, serving: bool) -> Result<(), String> {
        let has = |kind| self.alt_names.iter().any(|(k, _)| *k == kind);
        let (dns, ip) = (has(AltName::Dns), has(AltName::Ip));
        let faults = [
            (
                self.values(Attribute::Organization) != ["system:nodes"],
                "subject organization is not system:nodes",
            ),
            (serving && !dns && !ip, "DNS or IP subjectAltName is required"),
            (!serving && dns, "DNS subjectAltNames are not allowed"),
            (has(AltName::Email), "Email subjectAltNames are not allowed"),
            (!serving && ip, "IP subjectAltNames are not allowed"),
            (has(AltName::Uri), "URI subjectAltNames are not allowed"),
            (
                !self.common_name().starts_with("system:node:"),
                "subject common name does not begin with system:node:",
            ),
        ];
        if let Some((_, why)) = faults.into_iter().find(|(found, _)| *found) {
            return Err(why.into());
        }
        let purpose = if serving { "server auth" } else { "client auth" };
        let expected = BTreeSet::from([purpose, "digital signature", "key encipherment"]);
        // Key encipherment is optional: only RSA keys are capable of it.
        let asked: BTreeSet<&str> = self
            .usages
            .iter()
            .map(String::as_str)
            .chain(["key encipherment"])
            .collect();
        if asked != expected {
            return Err(format!("usages did not match [{}]", Vec::from_iter(expected).join(" ")));
        }
        Ok(())
    }

    fn check_client(&self) -> Result<(), String> {
        let allowed = ["client auth", "digital signature", "key encipherment"];
        match self.usages.iter().find(|usage| !allowed.contains(&usage.as_str())) {
            Some(usage) => Err(format!("invalid usage for client certificate: {usage}")),
            None if self.usages.contains("client auth") => Ok(()),
            None => Err("missing required usage for client certificate: client auth".into()),
        }
    }
}

fn subject(name: &X509Name<'_>) -> Result<Vec<(Attribute, Vec<String>)>, X509Error> {
    use Attribute::*;
    let mut subject = Vec::new();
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
        let oid = format!("2.5.4.{}", attribute as u8);
        let mut values = Vec::new();
        for found in name.iter_attributes().filter(|a| a.attr_type().to_id_string() == oid) {
            // Of several, kubectl shows the last to the approver. Verifiers differ, so only that one is kept.
            if matches!(attribute, CommonName | SerialNumber) {
                values.clear();
            }
            values.push(found.as_str()?.to_owned());
        }
        if !values.is_empty() {
            subject.push((attribute, values));
        }
    }
    Ok(subject)
}

fn alt_name(name: &GeneralName<'_>) -> Option<(AltName, Vec<u8>)> {
    match *name {
        GeneralName::RFC822Name(email) => Some((AltName::Email, email.into())),
        GeneralName::DNSName(host) => Some((AltName::Dns, host.into())),
        GeneralName::URI(uri) => Some((AltName::Uri, uri.into())),
        GeneralName::IPAddress(ip) => Some((AltName::Ip, ip.into())),
        _ => None,
    }
}
