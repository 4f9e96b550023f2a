use super::authority::Authority;
use super::request::{CLIENT, KUBELET_CLIENT, KUBELET_SERVING, Request};
use super::*;
use crate::common::untyped::patched;
use crate::{Signing, SigningFiles};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::Timestamp;
use keelson_pki::{AltName, Attribute, Name};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use x509_parser::prelude::{GeneralName, Pem};

const NOW: Timestamp = Timestamp::constant(2_000_000_000, 0);

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

fn files(name: &str) -> SigningFiles {
    SigningFiles {
        cert: file(&format!("{name}.crt")),
        key: file(&format!("{name}.key")),
    }
}

fn decided(kind: &str) -> Value {
    json!({"conditions": [{"type": kind, "status": "True", "lastUpdateTime": NOW}]})
}

fn csr(patch: Value) -> Csr {
    let request = ByteString(std::fs::read(file("greedy.csr")).unwrap());
    let base = json!({"metadata": {"creationTimestamp": NOW}, "status": decided("Approved"),
        "spec": {"request": request, "signerName": CLIENT, "usages": ["client auth", "key encipherment"]}});
    patched(base, &patch)
}

fn answer(csr: &Csr, authority: &str) -> Option<Csr> {
    signer::answer(csr, &Signing::all(Some(files(authority))), NOW).unwrap()
}

fn block(pem: &[u8]) -> Pem {
    Pem::iter_from_buffer(pem).next().unwrap().unwrap()
}

#[test]
fn every_kind_of_key_signs_what_was_approved_and_no_more() {
    for name in ["rsa", "p256", "p384"] {
        let issued = block(certificate(&answer(&csr(json!({})), name).unwrap()).unwrap());
        let ca = block(&std::fs::read(files(name).cert).unwrap());
        let (cert, ca) = (issued.parse_x509().unwrap(), ca.parse_x509().unwrap());
        cert.verify_signature(Some(ca.public_key())).unwrap();
        assert_eq!(cert.issuer(), ca.subject());
        assert_eq!(cert.subject().to_string(), "O=one + O=two, CN=last");
        assert!(!cert.basic_constraints().unwrap().unwrap().value.ca);
        assert_eq!(cert.key_usage().unwrap().unwrap().value.to_string(), "Key Encipherment");
        let purposes = cert.extended_key_usage().unwrap().unwrap().value;
        assert!(purposes.client_auth && !purposes.server_auth);
        let names = &cert.subject_alternative_name().unwrap().unwrap().value.general_names;
        assert_eq!(
            *names,
            [
                GeneralName::DNSName("a.example"),
                GeneralName::IPAddress(&[192, 0, 2, 1])
            ]
        );
    }
}

#[test]
fn the_lifetime_is_bounded_by_the_signer_and_the_authority() {
    let validity = |pem: &[u8]| {
        let validity = block(pem).parse_x509().unwrap().validity().clone();
        [validity.not_before, validity.not_after].map(|t| t.timestamp() - NOW.as_second())
    };
    let year = 365 * 86400 - 300;
    for (asked, end) in [
        (None, year),
        (Some(i32::MAX), year),
        (Some(86400), 86100),
        (Some(3600), 3600),
        (Some(1), 600),
    ] {
        let issued = answer(&csr(json!({"spec": {"expirationSeconds": asked}})), "p256").unwrap();
        assert_eq!(validity(certificate(&issued).unwrap()), [-300, end]);
    }
    let (ca, request) = (
        Authority::read(&files("p256")).unwrap(),
        Request::parse(&csr(json!({}))).unwrap(),
    );
    let longest = ca.issue(&request, Duration::MAX, NOW).unwrap();
    assert_eq!(
        validity(longest.as_bytes())[1],
        ca.0.certificate.not_after.as_second() - NOW.as_second()
    );
    assert!(ca.issue(&request, Duration::MAX, ca.0.certificate.not_after).is_err());
}

#[test]
fn only_approved_and_authentic_requests_are_signed() {
    for patch in [
        json!({"status": null}),
        json!({"status": decided("Denied")}),
        json!({"status": {"certificate": "eA=="}}),
        json!({"spec": {"signerName": "example.com/other"}}),
    ] {
        assert_eq!(answer(&csr(patch), "p256"), None);
    }
    let mut corrupt = csr(json!({}));
    let mut der = block(&corrupt.spec.request.0).contents;
    *der.last_mut().unwrap() ^= 1;
    corrupt.spec.request.0 = keelson_pki::pem::encode("CERTIFICATE REQUEST", &der).into();
    let failed = answer(&corrupt, "p256").unwrap();
    assert!(has_condition(&failed, "Failed") && certificate(&failed).is_none());
    assert_eq!(answer(&failed, "p256"), None);
    let not_a_node = csr(json!({"spec": {"signerName": KUBELET_CLIENT}, "status": null}));
    assert!(approver::grounds(&not_a_node).is_empty());
}

#[test]
fn unusable_files_are_named() {
    for (cert, key, why) in [
        ("rsa.crt", "p256.key", "does not match public key"),
        ("rsa.key", "rsa.key", "certificate input"),
        ("rsa.crt", "absent", "absent: no such file"),
    ] {
        let (cert, key) = (file(cert), file(key));
        let error = signer::check_files(&Signing::all(Some(SigningFiles { cert, key }))).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn rules_of_the_signers() {
    let [dns, ip, uri, email] = [
        || AltName::Dns("a".into()),
        || AltName::for_host("::1"),
        || AltName::Uri("a:b".into()),
        || AltName::Email("a@b".into()),
    ];
    let (node, client, server) = (
        "system:node:a/system:nodes",
        "client auth,digital signature",
        "server auth,digital signature,key encipherment",
    );
    for (signer, subject, alt_names, usages, expected) in [
        (KUBELET_CLIENT, node, vec![], client, "Ok"),
        (KUBELET_CLIENT, "admin/system:nodes", vec![], client, "common name"),
        (
            KUBELET_CLIENT,
            "system:node:a/system:nodes,more",
            vec![],
            client,
            "organization",
        ),
        (KUBELET_CLIENT, node, vec![dns()], client, "DNS"),
        (KUBELET_CLIENT, node, vec![ip()], client, "IP"),
        (KUBELET_CLIENT, node, vec![], server, "usages did not match"),
        (KUBELET_SERVING, node, vec![ip()], server, "Ok"),
        (KUBELET_SERVING, node, vec![], server, "is required"),
        (KUBELET_SERVING, node, vec![dns(), uri()], server, "URI"),
        (KUBELET_SERVING, node, vec![dns(), email()], server, "Email"),
        (KUBELET_SERVING, node, vec![dns()], client, "usages did not match"),
        (CLIENT, "ann/dev", vec![email()], client, "Ok"),
        (CLIENT, "ann/dev", vec![], server, "invalid usage"),
        (CLIENT, "ann/dev", vec![], "digital signature", "missing required usage"),
    ] {
        let list = |text: &'static str| text.split(',').map(str::to_owned);
        let (name, groups) = subject.split_once('/').unwrap();
        let request = Request {
            subject: Name::new(name).with(Attribute::Organization, groups.split(',')),
            alt_names,
            usages: list(usages).collect(),
            ..Request::default()
        };
        let checked = format!("{:?}", request.check(signer));
        assert!(checked.contains(expected), "{request:?}: {checked}");
    }
}

#[test]
fn deadlines_of_the_cleaner() {
    let issued = |seconds: i32| answer(&csr(json!({"spec": {"expirationSeconds": seconds}})), "p256").unwrap();
    for (csr, seconds) in [
        (csr(json!({"status": null})), Some(86400)),
        (csr(json!({})), Some(86400)),
        (csr(json!({"status": decided("Denied")})), Some(3600)),
        (csr(json!({"status": decided("Failed")})), Some(3600)),
        (csr(json!({"status": decided("Other")})), None),
        (issued(7200), Some(3600)),
        (issued(900), Some(900)),
    ] {
        assert_eq!(cleaner::deadline(&csr).map(|at| at - NOW.as_second()), seconds);
    }
}
