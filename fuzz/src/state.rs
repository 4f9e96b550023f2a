//! What the files in [`crate::operations`] use of the binary's module `state`.
//!
//! The layout and the checksum of snapshots are the real ones. The settings depend on every component, so they are
//! replaced by the fields that a manifest's own code reads.

#[allow(dead_code)]
#[path = "../../cluster/src/state/layout.rs"]
pub mod layout;
#[allow(dead_code)]
#[path = "../../cluster/src/state/snapshots.rs"]
pub mod snapshots;

use keelson_stdx::failure::Result;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub cluster: ClusterSettings,
    #[serde(default)]
    pub apiserver_args: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct ClusterSettings {}

impl ClusterSettings {
    pub fn validate(&self) -> Result<()> {
        Ok(())
    }
}

pub mod data {
    use keelson_stdx::failure::Result;

    pub fn keep_damaged(path: &std::path::Path) -> Result<()> {
        panic!("two names in a manifest are the same file, {}", path.display())
    }
}

pub mod pki {
    use super::layout::Layout;
    use keelson_stdx::failure::Result;

    pub const SHARED_FILES: [&str; 0] = [];

    pub fn check_to_share<'a>(_: &Layout, _: impl Iterator<Item = &'a str>) -> Result<()> {
        Ok(())
    }

    pub mod passphrase {
        /// Derives a key with SHA-256. Argon2 is slow by design, and would allow a few inputs a second.
        pub fn stretch(passphrase: &[u8], salt: &[u8]) -> std::io::Result<Vec<u8>> {
            let digest = ring::digest::digest(&ring::digest::SHA256, &[passphrase, salt].concat());
            Ok(digest.as_ref().to_vec())
        }
    }
}
