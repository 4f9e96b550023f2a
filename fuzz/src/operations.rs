//! The files of the `keelson` binary that read backups and imported data, compiled as modules of this crate.
//!
//! The binary has no library, and an optimized build of it would compile every component. The modules here have the
//! paths that those files expect.
#![allow(dead_code)]

#[path = "../../cluster/src/operations/backup"]
pub mod backup {
    pub mod encryption;
    pub mod manifest;

    pub mod volumes {
        #[derive(serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct SavedVolumes {
            pub count: usize,
            pub snapshot_bytes: u64,
        }
    }
}

#[path = "../../cluster/src/operations/helm/conventions.rs"]
pub mod helm;

#[path = "../../cluster/src/operations/import"]
pub mod import {
    pub mod report;
    pub mod source;

    pub const IMPORTED: &str = "keelson.io/imported";
}

pub mod membership {
    pub const LABEL: &str = "node-role.kubernetes.io/control-plane";
}
