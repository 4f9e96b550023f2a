//! A command to one node and its result, as annotations of the Node.
//!
//! Different versions exchange them as JSON, so fields may only be added.

use crate::operations::upgrade::build;
use serde::{Deserialize, Serialize};

/// The annotations. Different versions exchange them as JSON, so fields may only be added.
pub const ORDER: &str = "keelson.io/order";

pub const OUTCOME: &str = "keelson.io/order-outcome";

#[derive(Clone, Serialize, Deserialize)]
pub struct Order {
    pub id: u32,
    pub action: Action,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Take the published keyring.
    Keys,
    Upgrade(build::Build),
}

#[derive(Serialize, Deserialize)]
pub struct Outcome {
    pub id: u32,
    pub failure: Option<String>,
}
