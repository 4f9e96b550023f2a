//! A command to one node and its result, as annotations of the Node.
//!
//! Different versions exchange them as JSON, so fields may only be added.

use crate::operations::upgrade::build;
use serde::{Deserialize, Serialize};

/// The annotation that holds the [`NodeCommand`].
pub const COMMAND_ANNOTATION: &str = "keelson.io/order";

/// The annotation that holds the [`CommandResult`].
pub const RESULT_ANNOTATION: &str = "keelson.io/order-outcome";

/// A request to one node. It is pending until the Node has a result with the same id.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeCommand {
    pub id: u32,
    pub action: Action,
}

/// What a node is to do.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Apply the published keyring.
    Keys,
    Upgrade(build::Build),
}

/// What a node reports when it has finished a command.
#[derive(Serialize, Deserialize)]
pub struct CommandResult {
    pub id: u32,
    pub failure: Option<String>,
}
