//! Cluster DNS, and the kubelet's connection to the runtime. Nothing here opens a socket.

#[allow(dead_code)]
#[path = "../../kubelet/src/server/spdy"]
mod spdy_frames {
    pub mod frame;
    mod headers;
}

use crate::RUNTIME;
use keelson_dns::offline::{self, OfflineResolver};
use keelson_testing::Api;
use serde_json::json;
use spdy_frames::frame::Decoder;
use std::sync::{Arc, LazyLock};

/// The files of the ConfigMap, separated by a zero byte: `Corefile`, and `other`, which it may import.
pub fn corefile(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let files = ["Corefile", "other"].into_iter().zip(text.split('\0'));
    let _ = offline::check_corefile(&files.map(|(name, text)| (name.into(), text.into())).collect());
}

/// A query over UDP and over TCP. The response has the query's id, and fits.
pub fn dns_message(input: &[u8]) {
    static RESOLVER: LazyLock<OfflineResolver> = LazyLock::new(|| {
        let api = Arc::<Api>::default();
        let ports = json!([{"name": "http", "port": 80, "protocol": "TCP"}]);
        api.put("namespaces", "default", json!({"metadata": {}}));
        for (name, spec) in [
            ("web", json!({"clusterIP": "10.96.0.5", "ports": ports})),
            ("db", json!({"clusterIP": "None", "ports": ports})),
            (
                "ext",
                json!({"type": "ExternalName", "externalName": "ext.default.svc.cluster.local"}),
            ),
        ] {
            api.put("services", name, json!({"metadata": {}, "spec": spec}));
        }
        let slice = json!({"metadata": {"labels": {"kubernetes.io/service-name": "db"}}, "addressType": "IPv4",
            "ports": ports, "endpoints": [{"addresses": ["10.244.0.20"], "hostname": "db-0"}]});
        api.put("endpointslices", "db", slice);
        let corefile = ". {\n loadbalance\n kubernetes cluster.local in-addr.arpa ip6.arpa {\n pods insecure\n }\n}";
        RUNTIME
            .block_on(OfflineResolver::start(api.client(), corefile))
            .unwrap()
    });
    let resolver = &*RESOLVER;
    for (tcp, bytes_max) in [(false, 4096), (true, 65_535)] {
        if let Some(response) = RUNTIME.block_on(resolver.answer(input, tcp)) {
            assert!(response[..2] == input[..2] && response.len() <= bytes_max);
        }
    }
}

/// The first byte is the size of the pieces in which the rest arrives.
pub fn spdy(input: &[u8]) {
    let Some((size, bytes)) = input.split_first() else {
        return;
    };
    let mut decoder = Decoder::default();
    for piece in bytes.chunks(usize::from(*size) + 1) {
        decoder.buffer.extend_from_slice(piece);
        loop {
            match decoder.next() {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
}
