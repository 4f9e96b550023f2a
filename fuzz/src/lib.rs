//! Fuzz targets for the parsers and patchers that Keelson has of its own. Each function takes any bytes, and panics only
//! if it has found a fault: a panic below it, or a broken property that its comment names.
//!
//! What it is not: no part of the product. `fuzz/run` runs the targets, and the crate's test runs their [`seeds`].
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod datastore;
mod network;
mod objects;
mod patches;
pub mod seeds;
mod texts;

pub use datastore::{bbolt, datastore_http2};
pub use network::{corefile, dns_message, spdy};
pub use objects::{json, protobuf, yaml};
pub use patches::{apply, json_patch, merge_patch, strategic_patch};
pub use texts::{cel, cron, json_path, quantities, selectors, times};

use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());
