//! Failed handshakes in Go's wording, which people and tools search for.

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error};
use std::io;

/// Of rustls' errors that send the alert `bad_certificate`, only this one can carry a text.
pub fn bad_certificate(why: String) -> Error {
    let expected = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
    CertificateError::NotValidForNameContext {
        expected,
        presented: vec![why],
    }
    .into()
}

/// The text of an error from a TLS stream.
pub fn describe(error: &io::Error) -> String {
    let unverified = |why: &str| format!("tls: failed to verify certificate: {why}");
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        None => keelson_stdx::error_chain(error),
        Some(Error::InvalidMessage(_)) => "tls: first record does not look like a TLS handshake".into(),
        Some(Error::NoCertificatesPresented) => "tls: client didn't provide a certificate".into(),
        Some(Error::AlertReceived(alert)) => format!("remote error: tls: {}", describe_alert(*alert)),
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            unverified("x509: certificate signed by unknown authority")
        }
        Some(Error::InvalidCertificate(CertificateError::Expired)) => {
            unverified("x509: certificate has expired or is not yet valid")
        }
        Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })) => {
            match presented.concat() {
                why if why.starts_with("x509: ") => unverified(&why),
                why => why,
            }
        }
        Some(other) => format!("tls: {other}"),
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::UnexpectedMessage => "unexpected message",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::RecordOverflow => "record overflow",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::IllegalParameter => "illegal parameter",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecodeError => "error decoding message",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::InsufficientSecurity => "insufficient security level",
        AlertDescription::InternalError => "internal error",
        AlertDescription::InappropriateFallback => "inappropriate fallback",
        AlertDescription::UserCanceled => "user canceled",
        AlertDescription::MissingExtension => "missing extension",
        AlertDescription::UnsupportedExtension => "unsupported extension",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        other => return format!("alert({})", u8::from(other)),
    };
    text.to_owned()
}
