//! The seeds of the targets with the feature `datastore`.

use super::Target;
use keelson_bolt::{Tree, Writer};
use std::io::{Read, Seek};

/// One gRPC call for each kind of handler, as HEADERS and DATA.
fn calls() -> Vec<Vec<u8>> {
    let frame = |kind: u8, flags: u8, payload: &[u8]| {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, flags, 0, 0, 0, 1], payload].concat()
    };
    let literal = |index: &[u8], text: &str| [index, &[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    let call = |(path, message): (&str, &[u8])| {
        let head = [
            vec![0x83, 0x86],
            literal(&[4], &format!("/etcdserverpb.{path}")),
            literal(&[1], "a"),
            literal(&[15, 16], "application/grpc"),
            literal(&literal(&[0], "grpc-timeout"), "1S"),
        ];
        let body = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat();
        [frame(1, 4, &head.concat()), frame(0, 1, &body)].concat()
    };
    let all: [(&str, &[u8]); 6] = [
        ("KV/Put", b"\x0a\x01a\x12\x01b"),
        ("KV/Range", b"\x0a\x01a\x12\x01z\x18\x05"),
        ("KV/Txn", b"\x0a\x05\x1a\x01a\x20\x01\x12\x05\x0a\x03\x0a\x01a"),
        ("Watch/Watch", b"\x0a\x05\x0a\x01a\x18\x01"),
        ("Lease/LeaseGrant", b"\x08\x05\x10\x01"),
        ("Lease/LeaseKeepAlive", b"\x08\x01"),
    ];
    all.map(call).into()
}

fn bolt_file() -> Vec<u8> {
    let mut writer = Writer::create(tempfile::tempfile().unwrap()).unwrap();
    let buckets = ["key", "lease", "meta"].map(|name| {
        let mut tree = Tree::new();
        for main in 1..if name == "key" { 150 } else { 2 } {
            let key = [&u64::to_be_bytes(main)[..], b"_", &[0; 8]].concat();
            tree.put(&mut writer, &key, b"\x0a\x01a\x2a\x01b").unwrap();
        }
        (name.into(), tree.finish(&mut writer).unwrap())
    });
    let (mut file, mut bytes) = (writer.finish(buckets.into()).unwrap(), Vec::new());
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

pub(super) fn targets() -> Vec<Target> {
    vec![
        ("datastore_http2", crate::datastore_http2, calls()),
        ("bbolt", crate::bbolt, vec![bolt_file()]),
    ]
}
