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

#[tokio::test]
async fn no_combination_of_lost_files_loses_a_write_silently() {
    const PARTS: [&str; 4] = ["log", "log-end", "state", "identity.json"];
    let (directory, server) = ours::start().await;
    fill(&server, 0..10).await;
    server.shutdown().await;

    for combination in 1..1 << PARTS.len() {
        let copy = files::copy(directory.path());
        let is_lost = |position: &usize| combination & (1 << position) != 0;
        let lost: Vec<_> = (0..PARTS.len())
            .filter(is_lost)
            .map(|position| PARTS[position])
            .collect();
        // That is how a script for an earlier release empties a directory for a new member.
        if ["log", "state", "identity.json"].iter().all(|name| lost.contains(name)) {
            continue;
        }
        for name in &lost {
            Harm::Delete.apply(&copy.path().join(name));
        }
        let before = fingerprint(copy.path());
        match Server::start(ours::options(copy.path())).await {
            Ok(server) => {
                assert_eq!(server.kv().range(everything()).await.unwrap().count, 10, "{lost:?}");
                server.shutdown().await;
            }
            Err(error) => assert!(fingerprint(copy.path()) == before, "{lost:?}: {error}"),
        }
    }
}
