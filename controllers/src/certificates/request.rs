//! What a request asks for, and what each signer allows.
//!
//! A certificate is written from a [`Request`] alone, so it cannot contain anything that the rules did not see.
use super::Csr;
use k8s_openapi::jiff::Timestamp;
use keelson_pki::{AltName, Attribute, KeyUsage, Name, PublicKey, Purpose, Template};
use std::collections::BTreeSet;

pub const KUBELET_SERVING: &str = "kubernetes.io/kubelet-serving";
pub const KUBELET_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
pub const CLIENT: &str = "kubernetes.io/kube-apiserver-client";
pub const LEGACY_UNKNOWN: &str = "kubernetes.io/legacy-unknown";

/// The API's names for the bits of the key usage.
const KEY_USAGES: [(&str, u8); 10] = [
    ("signing", 0),
    ("digital signature", 0),
    ("content commitment", 1),
    ("key encipherment", 2),
    ("data encipherment", 3),
    ("key agreement", 4),
    ("cert sign", 5),
    ("crl sign", 6),
    ("encipher only", 7),
    ("decipher only", 8),
];

/// The API's names for extended key usages.
const PURPOSES: [(&str, &str); 13] = [
    ("any", "2.5.29.37.0"),
    ("server auth", "1.3.6.1.5.5.7.3.1"),
    ("client auth", "1.3.6.1.5.5.7.3.2"),
    ("code signing", "1.3.6.1.5.5.7.3.3"),
    ("email protection", "1.3.6.1.5.5.7.3.4"),
    ("s/mime", "1.3.6.1.5.5.7.3.4"),
    ("ipsec end system", "1.3.6.1.5.5.7.3.5"),
    ("ipsec tunnel", "1.3.6.1.5.5.7.3.6"),
    ("ipsec user", "1.3.6.1.5.5.7.3.7"),
    ("timestamping", "1.3.6.1.5.5.7.3.8"),
    ("ocsp signing", "1.3.6.1.5.5.7.3.9"),
    ("microsoft sgc", "1.3.6.1.4.1.311.10.3.3"),
    ("netscape sgc", "2.16.840.1.113730.4.1"),
];

/// A request whose signature was verified.
#[derive(Debug, Default)]
pub struct Request {
    pub subject: Name,
    pub alt_names: Vec<AltName>,
    pub public_key: Option<PublicKey>,
    pub usages: BTreeSet<String>,
}

impl Request {
    /// Requested extensions other than alternative names are dropped.
    pub fn parse(csr: &Csr) -> Result<Self, String> {
        let parsed = keelson_pki::Request::from_pem(&csr.spec.request.0);
        let parsed = parsed.map_err(|why| format!("unable to parse certificate request: {why}"))?;
        let key = parsed
            .verified_key()
            .map_err(|why| format!("unable to verify certificate request signature: {why}"))?;
        Ok(Request {
            public_key: Some(key.clone()),
            subject: parsed.subject,
            alt_names: parsed.alt_names,
            usages: csr.spec.usages.iter().flatten().cloned().collect(),
        })
    }

    /// The user that the certificate would authenticate.
    pub fn common_name(&self) -> &str {
        self.subject.common_name()
    }

    /// The certificate that it asks for. It is never a CA's.
    pub fn template(&self, validity: [Timestamp; 2]) -> Template {
        let key_usages = KEY_USAGES.iter().filter(|(name, _)| self.usages.contains(*name));
        let purposes = PURPOSES.iter().filter(|(name, _)| self.usages.contains(*name));
        let mut purposes = Vec::from_iter(purposes.map(|(_, oid)| Purpose(oid)));
        purposes.dedup();
        Template {
            alt_names: self.alt_names.clone(),
            key_usages: key_usages.map(|(_, bit)| KeyUsage(*bit)).collect(),
            purposes,
            ..Template::leaf(self.subject.clone(), [], validity)
        }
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
        let has = |kind: fn(&AltName) -> bool| self.alt_names.iter().any(kind);
        let (dns, ip) = (
            has(|name| matches!(name, AltName::Dns(_))),
            has(|name| matches!(name, AltName::Ip(_))),
        );
        let faults = [
            (
                self.subject.values(Attribute::Organization) != ["system:nodes"],
                "subject organization is not system:nodes",
            ),
            (serving && !dns && !ip, "DNS or IP subjectAltName is required"),
            (!serving && dns, "DNS subjectAltNames are not allowed"),
            (
                has(|name| matches!(name, AltName::Email(_))),
                "Email subjectAltNames are not allowed",
            ),
            (!serving && ip, "IP subjectAltNames are not allowed"),
            (
                has(|name| matches!(name, AltName::Uri(_))),
                "URI subjectAltNames are not allowed",
            ),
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
