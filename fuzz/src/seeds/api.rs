//! The seeds of the targets with the feature `api`.

use super::{Target, lines};
use keelson_machinery::{codec, resources};

/// An object with lists of every kind of merging.
pub const DEPLOYMENT: &str = r#"{"apiVersion":"apps/v1","kind":"Deployment",
"metadata":{"name":"a","labels":{"a":"b"},"finalizers":["x/a","x/b"]},
"spec":{"replicas":1,"selector":{"matchLabels":{"a":"b"}},
"strategy":{"type":"RollingUpdate","rollingUpdate":{"maxSurge":"25%","maxUnavailable":1}},
"template":{"metadata":{"creationTimestamp":"2026-01-01T00:00:00Z"},"spec":{"volumes":[{"name":"v","emptyDir":{}}],
"containers":[{"name":"c","args":["a"],"env":[{"name":"A","value":"1"},{"name":"B"}],
"ports":[{"containerPort":80,"protocol":"TCP"}],"resources":{"limits":{"cpu":"1500m"}}},{"name":"d"}]}}}}"#;

/// Each object after the byte that chooses its kind.
fn objects(as_protobuf: bool) -> Vec<Vec<u8>> {
    let encode = |text: &str| {
        let object: serde_json::Value = serde_json::from_str(text).unwrap();
        let at = resources::all().iter().position(|r| object["kind"] == r.kind).unwrap();
        let mut seed = vec![u8::try_from(at).unwrap()];
        match as_protobuf {
            true => codec::value_to_proto(resources::all()[at].type_id, &object, &mut seed).unwrap(),
            false => seed.extend(text.bytes()),
        }
        seed
    };
    include_str!("../../seeds/objects.txt")
        .lines()
        .chain([DEPLOYMENT])
        .map(encode)
        .collect()
}

fn queries() -> Vec<Vec<u8>> {
    let query = |(name, kind): (&str, u8)| {
        let mut bytes = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
        for label in name.split('.') {
            bytes.push(u8::try_from(label.len()).unwrap());
            bytes.extend(label.bytes());
        }
        // The question's end, and an OPT record.
        bytes.extend([0, 0, kind, 0, 1, 0, 0, 41, 16, 0, 0, 0, 0, 0, 0, 0]);
        bytes
    };
    let questions = [
        ("web.default.svc.cluster.local", 1),
        ("ext.default.svc.cluster.local", 28),
        ("_http._tcp.db.default.svc.cluster.local", 33),
        ("10-244-0-20.default.pod.cluster.local", 1),
        ("20.0.244.10.in-addr.arpa", 12),
    ];
    questions.map(query).into()
}

pub(super) fn targets() -> Vec<Target> {
    let patches = || [lines(include_str!("../../seeds/patches.txt")), vec![DEPLOYMENT.into()]].concat();
    let yaml = "a: &x [1, 0x1f, !!str 2, {b: ~}]\n? c\n: |+\n  d\ne: *x\nf: {<<: {g: >-\n  h}}\n";
    let corefiles = [
        keelson_dns::default_corefile("cluster.local"),
        include_str!("../../seeds/Corefile").into(),
    ];
    let frames = b"\x07\x80\x03\0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x01\x01\0\0\x02hi\x80\x03\0\x06\0\0\0\x04\0\0\0\x02";
    vec![
        ("json", crate::json, objects(false)),
        ("protobuf", crate::protobuf, objects(true)),
        ("yaml", crate::yaml, vec![yaml.into()]),
        ("json_patch", crate::json_patch, patches()),
        ("merge_patch", crate::merge_patch, patches()),
        ("strategic_patch", crate::strategic_patch, patches()),
        ("apply", crate::apply, patches()),
        (
            "selectors",
            crate::selectors,
            lines("a=1,b!=c,!d,e in (f,),g notin (h),a>0\nmetadata.name==a\\,b"),
        ),
        (
            "quantities",
            crate::quantities,
            lines("1500m\n-1.5Gi\n12e-3\n9223372036854775807Ei\n.1n"),
        ),
        (
            "times",
            crate::times,
            lines("2026-01-01T00:00:00.123456+02:00\n9999-12-31T23:59:59Z\n-1h2.5m3us"),
        ),
        ("cel", crate::cel, lines(include_str!("../../seeds/cel.txt"))),
        (
            "json_path",
            crate::json_path,
            lines(include_str!("../../seeds/json_path.txt")),
        ),
        (
            "cron",
            crate::cron,
            lines("*/5 1-3,7 ? JAN-MAR SUN\n@every 1h\n@yearly\nTZ=Europe/Berlin 30 2 29 2 *"),
        ),
        ("corefile", crate::corefile, corefiles.map(Vec::from).into()),
        ("dns_message", crate::dns_message, queries()),
        ("spdy", crate::spdy, vec![frames.into()]),
    ]
}
