//! `cluster/tests/tls` compares the verification with Go's.

use crate::*;
use jiff::Timestamp;

const ALWAYS: [Timestamp; 2] = [Timestamp::UNIX_EPOCH, Timestamp::MAX];

#[test]
fn a_request_becomes_a_certificate_that_verifies_and_no_changed_byte_does() {
    let ca = Template::authority(Name::new("ca"), ALWAYS)
        .self_signed(PrivateKey::generate().unwrap())
        .unwrap();
    let key = PrivateKey::from_pem(PrivateKey::generate().unwrap().to_pem().as_bytes()).unwrap();
    let subject = Name::default()
        .with(Attribute::Organization, ["a", "ü"])
        .with(Attribute::CommonName, ["user"]);
    let names = ["*.example.com", "::1"].map(AltName::for_host);
    let request = Request::from_pem(Request::create(&subject, &names, &key).unwrap().as_bytes()).unwrap();
    assert_eq!((&request.subject, &request.alt_names[..]), (&subject, &names[..]));
    let template = Template {
        alt_names: request.alt_names.clone(),
        ..Template::leaf(subject, [], ALWAYS)
    };
    let mut der = template.sign(request.verified_key().unwrap(), &ca).unwrap().der;

    let roots = Roots::from_pem(ca.certificate.to_pem().as_bytes()).unwrap();
    let leaf = roots.verify(&[&der], Purpose::CLIENT, Timestamp::now()).unwrap();
    for (host, is_valid) in [
        ("A.example.com.", true),
        ("[::1]", true),
        ("example.com", false),
        ("a.b.example.com", false),
        ("user", false),
    ] {
        assert_eq!(leaf.verify_host(host).is_ok(), is_valid, "{host}");
    }
    for at in 0..der.len() {
        der[at] ^= 0x11;
        // The tags around the signature are not signed, so a parser may let some pass.
        let outcome = roots.verify(&[&der], Purpose::CLIENT, Timestamp::now());
        assert!(
            outcome.is_err() || outcome.is_ok_and(|c| c.signature.message == leaf.signature.message),
            "byte {at}"
        );
        der[at] ^= 0x11;
    }
}

#[test]
fn a_maze_of_issuers_is_given_up() {
    let authority = || {
        Template::authority(Name::new("ca"), ALWAYS)
            .self_signed(PrivateKey::generate().unwrap())
            .unwrap()
            .certificate
    };
    let maze = Vec::from_iter((0..40).map(|_| authority().der));
    let roots = Roots::from_pem(authority().to_pem().as_bytes()).unwrap();
    let outcome = roots.verify(
        &Vec::from_iter(maze.iter().map(Vec::as_slice)),
        Purpose::CLIENT,
        Timestamp::now(),
    );
    assert!(matches!(outcome, Err(VerifyError::UnknownAuthority(_))));
}
