//! Flow control decides when a request runs, and on which thread.

pub mod fairness;
pub mod heavy;
pub mod lease_renewals;
pub mod pacing;
pub mod watch_admission;
