//! Fuzz targets for the parsers and patchers that Keelson has of its own. Each function takes any bytes, and panics only
//! if it has found a fault: a panic below it, or a broken property that its comment names.
//!
//! What it is not: no part of the product. `fuzz/run` runs the targets, and the crate's test runs their [`seeds`].
#![allow(clippy::unwrap_used, clippy::expect_used)]

#[cfg(feature = "files")]
mod backups;
#[cfg(feature = "batches")]
mod batches;
#[cfg(feature = "connections")]
mod certificates;
#[cfg(feature = "datastore")]
mod datastore;
#[cfg(feature = "files")]
mod imports;
#[cfg(feature = "ingress")]
mod ingress;
#[cfg(feature = "api")]
mod network;
#[cfg(feature = "api")]
mod objects;
#[cfg(feature = "files")]
mod operations;
#[cfg(feature = "api")]
mod patches;
#[cfg(feature = "connections")]
mod request_lines;
pub mod seeds;
#[cfg(feature = "files")]
mod state;
#[cfg(feature = "api")]
mod texts;

#[cfg(feature = "batches")]
pub use batches::batched_watch;
#[cfg(feature = "datastore")]
pub use datastore::{bbolt, datastore_http2};
#[cfg(feature = "ingress")]
pub use ingress::{objects::ingress_objects, patterns::ingress_pattern, proxy_header::proxy_protocol};
#[cfg(feature = "files")]
pub use {backups::backup, imports::imported_data};
#[cfg(feature = "connections")]
pub use {certificates::certificate_chain, request_lines::request_line};
#[cfg(feature = "api")]
pub use {
    network::{corefile, dns_message, spdy},
    objects::{json, protobuf, yaml},
    patches::{apply, json_patch, merge_patch, strategic_patch},
    texts::{cel, cron, json_path, quantities, selectors, times},
};

#[cfg(any(feature = "api", feature = "datastore", feature = "ingress"))]
static RUNTIME: std::sync::LazyLock<tokio::runtime::Runtime> = std::sync::LazyLock::new(|| {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
});
