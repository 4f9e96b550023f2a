//! The API servers that a machine knows: from EndpointSlice `default/kubernetes`, kept on disk.

use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Api, Client, Informer, ListParams};
use keelson_stdx::failure::{Context, Result};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::Path;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The bound of each of the two lists.
const SERVERS_MAX: usize = 16;

/// Servers as `HOST:PORT`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Servers {
    pub listed: Vec<String>,
    /// Those that were listed earlier, the latest first. After an outage they may be the only ones that return.
    pub former: Vec<String>,
    /// The resourceVersion of the list.
    pub version: u64,
}

impl Servers {
    /// What the file says, and the seed. The file is a cache, so a damaged one does not stop the machine.
    pub fn load(file: &Path, seed: &str) -> Servers {
        let read = match std::fs::read(file) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Servers::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let warn = |error: &_| tracing::warn!(%error, file = %file.display(), "read the list of API servers");
        let known = read.inspect_err(warn).unwrap_or_default();
        known.updated(known.listed.clone(), known.version, seed)
    }

    fn save(&self, file: &Path) -> Result<()> {
        let bytes = serde_json::to_vec(self).context(|| "encode the list")?;
        keelson_stdx::atomic::write_private(file, &bytes)
    }

    /// What is known after a new list. The seed is never forgotten: it may be a name that follows the masters.
    pub fn updated(&self, listed: Vec<String>, version: u64, seed: &str) -> Servers {
        let known = self.listed.iter().chain(&self.former).map(String::as_str);
        let known = known.filter(|s| *s != seed).take(SERVERS_MAX).chain([seed]);
        let former = known.map(str::to_owned).filter(|s| !listed.contains(s)).collect();
        Servers {
            listed,
            former,
            version,
        }
    }

    /// Each server with the version that it must have reached. A former one may have been left out by a recovery, and
    /// must show that its data is not older.
    pub fn candidates(&self) -> Vec<(String, u64)> {
        let listed = self.listed.iter().map(|s| (s.clone(), 0));
        listed
            .chain(self.former.iter().map(|s| (s.clone(), self.version)))
            .collect()
    }
}

/// The slice's resourceVersion as a number.
pub fn version(slice: &EndpointSlice) -> u64 {
    let version = slice.metadata.resource_version.as_ref();
    version.and_then(|v| v.parse().ok()).unwrap_or(0)
}

fn listed(slice: &EndpointSlice) -> Vec<String> {
    let port = slice.ports.iter().flatten().find_map(|p| u16::try_from(p.port?).ok());
    let addresses = slice.endpoints.iter().filter_map(|e| e.addresses.first());
    let servers = addresses.filter_map(|a| Some(SocketAddr::new(a.parse().ok()?, port?).to_string()));
    servers.take(SERVERS_MAX).collect()
}

/// Keeps `servers` and the file up to date.
pub async fn follow(
    client: Client,
    file: &Path,
    seed: &str,
    servers: &watch::Sender<Servers>,
    stop: CancellationToken,
) {
    let slices = Api::<EndpointSlice>::namespaced(client, "default");
    let informer = Informer::new(slices, ListParams::fields("metadata.name=kubernetes"));
    let (seen, mut latest) = watch::channel((Vec::new(), 0));
    informer.on_event(move |event| drop(seen.send_replace((listed(event.object()), version(event.object())))));
    let _running = informer.run(stop);
    while latest.changed().await.is_ok() {
        let (listed, version) = latest.borrow_and_update().clone();
        let next = servers.borrow().updated(listed, version, seed);
        if next.listed.is_empty() || next == *servers.borrow() {
            continue;
        }
        if let Err(error) = next.save(file) {
            tracing::warn!(%error, "save the list of API servers");
        }
        servers.send_replace(next);
    }
}
