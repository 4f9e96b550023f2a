//! Spans of distributed traces, and their W3C context. `keelson-otlp` exports them.
//!
//! One process holds several services, each with its own sampling rate. A service that was not [`install`]ed begins no
//! trace, but continues those of others.
//!
//! Invariant: until the first [`install`], a span costs one read of a flag and allocates nothing.

pub mod causes;
mod context;
mod span;

pub use context::{Context, HEADER, inject};
pub use span::{Kind, Record, Scoped, Span};

use parking_lot::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The sampling rate that takes every trace.
pub const MILLION: u32 = 1_000_000;

/// Takes finished spans. It must not block.
pub type Sink = Box<dyn Fn(Box<Record>) + Send + Sync>;

struct Service {
    name: &'static str,
    samples_per_million: u32,
    sink: Sink,
}

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static SERVICES: RwLock<Vec<Service>> = RwLock::new(Vec::new());

/// Turns tracing on for the service `name`, in the place of an earlier call for it.
pub fn install(name: &'static str, samples_per_million: u32, sink: Sink) {
    let mut services = SERVICES.write();
    services.retain(|service| service.name != name);
    services.push(Service {
        name,
        samples_per_million,
        sink,
    });
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Whether any service of this process traces.
#[inline]
pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

fn samples(name: &str) -> bool {
    let draws = |service: &Service| rand::random_range(0..MILLION) < service.samples_per_million;
    SERVICES
        .read()
        .iter()
        .any(|service| service.name == name && draws(service))
}

fn export(record: Box<Record>) {
    let services = SERVICES.read();
    if let Some(service) = services
        .iter()
        .find(|service| service.name == record.service)
        .or(services.first())
    {
        (service.sink)(record);
    }
}
