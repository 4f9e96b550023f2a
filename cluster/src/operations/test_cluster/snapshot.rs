//! The file of `keelson test save --to` and `--from`: an etcd snapshot, with one more key for the Kubernetes version.

use crate::operations::import::source;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use keelson_bolt::etcd::{self, Contents, FileSink, RevKey};
use keelson_client::{Client, Lines, untyped};
use keelson_machinery::tree::text;
use keelson_proto::mvccpb::KeyValue;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_storage::Storage;
use keelson_upstream::KubernetesVersion;
use prost::Message;
use serde_json::Value;
use std::path::Path;

const VERSION_KEY: &str = "/keelson-test/kubernetes";
/// The keys below `/registry/` that belong to the servers of the saved cluster, and not to its objects.
const SERVER_PREFIXES: [&str; 4] = [
    "masterleases/",
    "keelson-journal/",
    "keelson-alerts/",
    "keelson-traces/",
];

/// The keys and values of a cluster.
pub struct Snapshot {
    pub version: Option<KubernetesVersion>,
    records: Vec<(Bytes, Bytes)>,
}

impl Snapshot {
    /// Downloads the content of a Save.
    pub async fn download(client: &Client, name: &str) -> Result<Snapshot> {
        let path = format!("{}/{name}/content", keelson_test_cluster::collection("saves"));
        let step = || format!("download the Save {name}");
        let mut lines = Lines::new(client.stream(&path, "*/*").await.context(step)?);
        let mut records = Vec::new();
        while let Some(line) = lines.next().await.context(step)? {
            let record: Value = serde_json::from_slice(&line).context(step)?;
            let value = BASE64_STANDARD.decode(text(&record["value"])).context(step)?;
            records.push((text(&record["key"]).to_owned().into(), value.into()));
        }
        let minor = untyped::get(client, "/version").await?["minor"].take();
        Ok(Snapshot {
            version: format!("1.{}", text(&minor)).parse().ok(),
            records,
        })
    }

    /// Writes the file, which only its owner can read.
    pub fn write(mut self, path: &Path) -> Result<()> {
        let step = || format!("write {}", path.display());
        self.records.extend(
            self.version
                .map(|version| (VERSION_KEY.into(), version.to_string().into())),
        );
        let scratch = tempfile::NamedTempFile::new().context(step)?;
        let mut sink = FileSink::create(scratch.reopen().context(step)?).context(step)?;
        let mut rows = Rows {
            records: self.records.into_iter(),
            revision: 1,
        };
        etcd::write(&mut sink, &Contents::default(), &mut rows).context(step)?;
        sink.finish().context(step)?;
        let mut bytes = std::fs::read(scratch.path()).context(step)?;
        // etcd ends a snapshot with this checksum.
        bytes.extend(<sha2::Sha256 as sha2::Digest>::digest(&bytes));
        keelson_stdx::atomic::write(path, &bytes, 0o600).context(step)
    }

    pub fn read(path: &Path) -> Result<Snapshot> {
        let mut snapshot = Snapshot {
            version: None,
            records: Vec::new(),
        };
        source::read(path, |records| {
            for record in records {
                snapshot.add(record?.1)?;
            }
            Ok(())
        })?;
        if snapshot.records.is_empty() {
            return Err(Failure::new(format!("{} holds no Kubernetes object", path.display())));
        }
        Ok(snapshot)
    }

    fn add(&mut self, KeyValue { key, value, .. }: KeyValue) -> Result<()> {
        let name = String::from_utf8_lossy(&key);
        if name == VERSION_KEY {
            self.version = Some(
                String::from_utf8_lossy(&value)
                    .parse()
                    .context(|| "use the file's version")?,
            );
        } else if value.starts_with(b"k8s:enc:") {
            return Err(Failure::new(format!(
                "{name} is encrypted, and a test cluster does not have the key"
            )));
        } else if name
            .strip_prefix("/registry/")
            .is_some_and(|rest| !SERVER_PREFIXES.iter().any(|prefix| rest.starts_with(prefix)))
        {
            self.records.push((key, value));
        }
        Ok(())
    }

    /// Fills an empty store. A suite that restarts its API server keeps what it has made of the objects since.
    pub async fn load(self, storage: &dyn Storage) -> Result<(), keelson_storage::Error> {
        if storage.get(b"/registry/namespaces/default").await?.0.is_none() {
            for (key, value) in self.records {
                storage.put(&key, value, 0, 0).await?;
            }
        }
        Ok(())
    }
}

/// Gives each record a revision of its own.
struct Rows {
    records: std::vec::IntoIter<(Bytes, Bytes)>,
    revision: i64,
}

impl etcd::Versions for Rows {
    type Error = keelson_bolt::Error;

    fn next(&mut self) -> Result<Option<(RevKey, Bytes)>, Self::Error> {
        let Some((key, value)) = self.records.next() else {
            return Ok(None);
        };
        self.revision += 1;
        let record = KeyValue {
            key,
            value,
            create_revision: self.revision,
            mod_revision: self.revision,
            version: 1,
            lease: 0,
        };
        Ok(Some((
            RevKey {
                main: self.revision,
                ..RevKey::default()
            },
            record.encode_to_vec().into(),
        )))
    }
}
