//! Starts a member alone after each way to damage each of its files.

use crate::common::files::{self, Harm};
use crate::common::ours;
use crate::common::requests::{everything, put};
use keelson_kvstore::{Server, archive};

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Writes values that do not compress, so that most of a table's bytes are in its data blocks.
pub async fn fill(server: &Server, numbers: Range<u64>) {
    for number in numbers {
        server
            .kv()
            .put(put(&format!("key-{number}"), files::value(number)))
            .await
            .unwrap();
    }
}

/// Returns the name, size, time and content of everything in a directory.
fn fingerprint(root: &Path) -> Vec<(PathBuf, u64, SystemTime, Vec<u8>)> {
    let describe = |name: PathBuf| {
        let path = root.join(&name);
        let metadata = path.metadata().unwrap();
        let content = if metadata.is_dir() {
            Vec::new()
        } else {
            files::content(&path)
        };
        (name, metadata.len(), metadata.modified().unwrap(), content)
    };
    files::list(root).into_iter().map(describe).collect()
}

#[tokio::test]
async fn a_start_serves_everything_or_reports_damage_or_refuses_without_a_change() {
    // The first values are only in tables, and the last ones only in the log.
    let (directory, server) = ours::start_with(|options| options.snapshot_count = 25).await;
    fill(&server, 0..40).await;
    server.shutdown().await;
    assert!(archive::check(directory.path()).unwrap().purged.is_some());
    let server = Server::start(ours::options(directory.path())).await.unwrap();
    fill(&server, 40..60).await;
    let expected = server.kv().range(everything()).await.unwrap().kvs;
    let killed = files::copy(directory.path());
    server.shutdown().await;

    let mut faults = Vec::new();
    let mut refusals = 0;
    for path in files::list(killed.path()) {
        for harm in Harm::ALL {
            let copy = files::copy(killed.path());
            if !harm.apply(&copy.path().join(&path)) {
                continue;
            }
            let before = fingerprint(copy.path());
            let fault = match Server::start(ours::options(copy.path())).await {
                Err(error) => {
                    refusals += 1;
                    (fingerprint(copy.path()) != before).then(|| format!("files have changed: {error}"))
                }
                Ok(server) => {
                    let fault = match server.kv().range(everything()).await {
                        Ok(response) => (response.kvs != expected).then(|| "it serves other data".to_owned()),
                        Err(error) => server
                            .kv()
                            .damage()
                            .is_none()
                            .then(|| format!("it reports no damage: {error}")),
                    };
                    server.shutdown().await;
                    fault
                }
            };
            if let Some(fault) = fault {
                faults.push(format!("{} {harm:?}: {fault}", path.display()));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(refusals > 40, "{refusals}");
}
