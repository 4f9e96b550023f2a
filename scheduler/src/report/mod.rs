//! What the scheduler tells users: events, the condition PodScheduled, and nominations.
mod events;
mod status;

pub use events::{Event, Events};
pub use status::{Change, StatusWriter, Statuses};
