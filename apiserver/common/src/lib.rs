//! What the parts of the API server share: the request, its user and its warnings, the bounds, and configuration files.
//!
//! It knows no kind and no store.

pub mod audit;
pub mod computed;
pub mod config_file;
mod delete_options;
pub mod expiring;
pub mod keys;
pub mod limits;
pub mod opaque;
pub mod reload;
mod request_info;
mod user;
mod warnings;

pub use delete_options::DeleteOptions;
pub use request_info::{Query, RequestInfo, unescape};
pub use user::{Attributes, UserInfo};
pub use warnings::Warnings;
