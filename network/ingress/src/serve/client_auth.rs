//! Checks a client's certificate, and describes it to the backend as nginx does.

use super::filters::{Admission, redirect};
use super::request::{Outcome, Routed};
use crate::routing::access::{ClientAuth, ClientAuthMode};
use http::request::Parts;
use http::{HeaderName, StatusCode};
use keelson_net::tls::CertificateDer;
use keelson_pki::{Certificate, Purpose, VerifyError};
use parking_lot::Mutex;
use percent_encoding::utf8_percent_encode;
use std::collections::HashMap;
use std::sync::Arc;

/// OpenSSL's names of attributes.
const ATTRIBUTES: [(&str, &str); 15] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "street"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "title"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.42", "GN"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("1.2.840.113549.1.9.1", "emailAddress"),
];

/// What a client has shown in a handshake that asked for a certificate.
pub(super) struct Presented {
    pub server_name: String,
    pub chain: Vec<CertificateDer<'static>>,
    /// The last check and its result, so that a connection pays for one.
    pub checked: Mutex<Option<(Arc<ClientAuth>, Arc<Verdict>)>>,
}

pub(super) struct Verdict {
    is_accepted: bool,
    result: String,
    subject: String,
    issuer: String,
    certificate: String,
}

/// The response that refuses the request, if any.
pub(super) fn check(
    auth: &Arc<ClientAuth>,
    request: &Routed,
    head: &Parts,
    admission: &mut Admission,
) -> Option<Outcome> {
    let verdict = match &request.peer.presented {
        _ if !request.peer.tls || auth.mode == ClientAuthMode::Off => Arc::new(verify(auth, &[])),
        Some(presented) if presented.server_name.is_empty() || presented.server_name == request.host => {
            let mut checked = presented.checked.lock();
            checked.take_if(|(earlier, _)| !Arc::ptr_eq(earlier, auth));
            checked
                .get_or_insert_with(|| (auth.clone(), Arc::new(verify(auth, &presented.chain))))
                .1
                .clone()
        }
        // The connection was made for another host. This status makes a browser open a new one.
        _ => return Some(Err(StatusCode::MISDIRECTED_REQUEST)),
    };
    if !verdict.is_accepted {
        let page = auth
            .error_page
            .as_ref()
            .map(|page| redirect(StatusCode::FOUND, request.text(page, head)));
        return page.or(Some(Err(StatusCode::BAD_REQUEST)));
    }
    if auth
        .subject
        .as_ref()
        .is_some_and(|pattern| pattern.is_match(&verdict.subject) != Some(true))
    {
        return Some(Err(StatusCode::FORBIDDEN));
    }
    for (name, value) in [
        ("ssl-client-verify", &verdict.result),
        ("ssl-client-subject-dn", &verdict.subject),
        ("ssl-client-issuer-dn", &verdict.issuer),
        ("ssl-client-cert", &verdict.certificate),
    ] {
        admission.headers.push((
            HeaderName::from_static(name),
            value.parse().ok().filter(|_| !value.is_empty()),
        ));
    }
    None
}

fn verify(auth: &ClientAuth, chain: &[CertificateDer]) -> Verdict {
    let (is_accepted, result) = match auth.authorities.verify(chain, auth.depth, Purpose::CLIENT) {
        _ if chain.is_empty() => (auth.mode != ClientAuthMode::Required, "NONE"),
        Ok(_) => (true, "SUCCESS"),
        Err(VerifyError::UnknownAuthority(_)) => (
            auth.mode == ClientAuthMode::OptionalUnverified,
            "FAILED:unable to verify the first certificate",
        ),
        Err(_) => (false, "FAILED"),
    };
    let shown = Vec::from_iter(chain.iter().take(2).map_while(|der| Certificate::from_der(der).ok()));
    let leaf = shown.first().filter(|_| is_accepted);
    // Only the authorities' word counts for the name of the issuer: a client can give any name to a known key.
    let issuer = leaf.filter(|_| result == "SUCCESS").and_then(|leaf| {
        let names = |issuer: &Certificate| {
            leaf.der
                .windows(issuer.subject_der.len().max(1))
                .any(|part| part == issuer.subject_der)
        };
        auth.authorities
            .roots
            .certificates()
            .iter()
            .chain(&shown[1..])
            .find(|issuer| names(issuer) && leaf.is_signed_by(issuer))
    });
    let pem = leaf
        .filter(|_| auth.passes_certificate)
        .map(Certificate::to_pem)
        .unwrap_or_default();
    Verdict {
        is_accepted,
        result: result.into(),
        subject: leaf.and_then(subject).unwrap_or_default(),
        issuer: issuer.and_then(subject).unwrap_or_default(),
        certificate: utf8_percent_encode(&pem, super::variables::RESERVED).to_string(),
    }
}

/// The subject by RFC 2253, as OpenSSL prints it: the last attribute first.
fn subject(certificate: &Certificate) -> Option<String> {
    let attribute = |pair: yasna::BERReader| {
        pair.read_sequence(|pair| {
            let oid = pair.next().read_oid()?.to_string();
            pair.next().read_der().map(|_| oid)
        })
    };
    let sets = yasna::parse_ber(&certificate.subject_der, |name| {
        name.collect_sequence_of(|set| set.collect_set_of(attribute))
    })
    .ok()?;
    let (mut text, mut values) = (String::new(), HashMap::new());
    for (index, oid) in sets.iter().rev().flat_map(|set| set.iter().rev().enumerate()) {
        let value = values
            .entry(oid)
            .or_insert_with(|| certificate.subject.by_oid(oid))
            .pop()?;
        let name = ATTRIBUTES
            .iter()
            .find(|(known, _)| known == oid)
            .map_or(oid.as_str(), |(_, name)| name);
        text.extend([if index == 0 { "," } else { "+" }, name, "="]);
        for (at, byte) in value.bytes().enumerate() {
            let is_special = b",+\"\\<>;".contains(&byte)
                || (at == 0 && b"# ".contains(&byte))
                || (at + 1 == value.len() && byte == b' ');
            match byte {
                _ if is_special => text.extend(['\\', byte.into()]),
                b' '..=b'~' => text.push(byte.into()),
                _ => text.push_str(&format!("\\{byte:02X}")),
            }
        }
    }
    text.get(1..).map(Into::into)
}
