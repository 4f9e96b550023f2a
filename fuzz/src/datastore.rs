//! The datastore's client port, and the files that it imports.

use crate::RUNTIME;
use keelson_bolt::etcd::{Contents, Keys};
use keelson_bolt::{Bucket, Reader, Value};
use keelson_kvstore::{Options, Server};
use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The client's preface, and its empty SETTINGS.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// How long the member has for the calls of one input. Streams do not end by themselves.
const RESPONSE_WAIT: Duration = Duration::from_millis(3);
/// Only the reader's own check follows buckets to their end.
const BUCKET_DEPTH_MAX: usize = 3;

/// Frames after the preface, to a member in this process on loopback. The member still greets the next client.
pub fn datastore_http2(input: &[u8]) {
    static MEMBER: LazyLock<(Server, tempfile::TempDir)> = LazyLock::new(|| {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new("fuzz", dir.path()).serve_at(([127, 0, 0, 1], 0).into(), None);
        (RUNTIME.block_on(Server::start(options)).unwrap(), dir)
    });
    let address = MEMBER.0.client_addr().unwrap();
    RUNTIME.block_on(async {
        let mut stream = TcpStream::connect(address).await.expect("the member listens");
        // A reset leaves no socket waiting, of which there would be more than ports.
        stream.set_zero_linger().unwrap();
        stream.write_all(PREFACE).await.unwrap();
        stream.read_u8().await.expect("the member sends its SETTINGS");
        let exchange = async {
            stream.write_all(input).await?;
            stream.read_to_end(&mut Vec::new()).await
        };
        let _ = tokio::time::timeout(RESPONSE_WAIT, exchange).await;
    });
}

fn walk(bucket: &Bucket<'_>, depth: usize) {
    for element in bucket.iter().flatten() {
        if let (Value::Bucket(inner), true) = (element.value, depth < BUCKET_DEPTH_MAX) {
            walk(&inner, depth + 1);
        }
    }
}

/// A bbolt file is checked, walked, and read as etcd's.
pub fn bbolt(input: &[u8]) {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input).unwrap();
    let Ok(reader) = Reader::from_file(file) else { return };
    let _ = reader.check();
    walk(&reader.root(), 0);
    let _ = Contents::read(&reader);
    if let Ok(keys) = Keys::of(&reader) {
        keys.iter().for_each(drop);
    }
}
