//! Metrics in Prometheus' text and protobuf formats.
//!
//! What it is: counters, gauges and histograms on atomics, and a [`Registry`] that names them. What it is not: a server,
//! or a global. Each component has its own registry, so that components in one process do not report each other's series.
//!
//! Invariants: an instrument takes no lock; finding an existing series allocates nothing; a family has at most
//! [`SERIES_MAX`] series; a label value that does not stand in the code needs an [`Owner`], and in a full family the
//! tenant with the most series loses.
//!
//! Entry points: [`Registry`]; [`Page`] for a component that writes its samples itself. Nothing outlives the process.

mod family;
mod health_checks;
mod instruments;
pub mod lint;
mod native;
mod owner;
mod page;
pub mod process;
mod protobuf;
mod registry;
mod samples;
mod series;

pub use family::{Computed, Family};
pub use health_checks::HealthChecks;
pub use instruments::{Counter, Exponential, Gauge, Histogram, InFlight, SECONDS, Timed};
pub use owner::Owner;
pub use page::{Labels, Page, float};
pub use registry::Registry;
pub use samples::Samples;
pub use series::SERIES_MAX;

/// The `Content-Type` of a page. Prometheus 3 refuses an answer without it.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
