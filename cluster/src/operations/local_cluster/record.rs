//! `local.json`, which has what a local cluster remembers besides the state of its nodes.

use crate::host::local_nodes::LocalCluster;
use crate::host::local_nodes::ports::PublishedPort;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::ErrorKind;

const FILE: &str = "local.json";

/// The content of the file.
#[derive(Default, Deserialize, Serialize)]
pub struct Record {
    /// The ports of `--publish`.
    pub ports: Vec<PublishedPort>,
    /// The names of the imported images, which a new node gets too.
    pub images: BTreeSet<String>,
}

impl Record {
    pub fn load(cluster: &LocalCluster) -> Result<Record> {
        let path = cluster.directory.join(FILE);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Record::default()),
            read => read.context(|| format!("read {}", path.display()))?,
        };
        serde_json::from_slice(&bytes).map_err(|error| {
            Failure::new(format!(
                "{} is damaged ({error}): delete it, and give --publish again",
                path.display()
            ))
        })
    }

    pub fn save(&self, cluster: &LocalCluster) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).context(|| format!("encode {FILE}"))?;
        keelson_stdx::atomic::write_private(&cluster.directory.join(FILE), &bytes)
    }
}
