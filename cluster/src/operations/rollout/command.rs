//! A command to one node and its result, as annotations of the Node.
//!
//! Many users may annotate a Node, so a command is signed. It also has the node's [`nonce`], which the node replaces
//! after each command. So a command acts on one node, once.
//!
//! Different versions exchange them as JSON, so fields may only be added.

use crate::operations::upgrade::build;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::pki::signature::{self, Statement};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The annotation that holds the [`NodeCommand`].
pub const COMMAND_ANNOTATION: &str = "keelson.io/order";

/// The annotation that holds the [`CommandResult`].
pub const RESULT_ANNOTATION: &str = keelson_machinery::well_known::COMMAND_RESULT;

/// The annotation in which a node publishes its [`nonce`].
pub const NONCE_ANNOTATION: &str = "keelson.io/order-nonce";

/// A request to one node. It is pending until the Node has a result with the same id.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeCommand {
    pub id: u32,
    /// The action once more, for the nodes of earlier releases.
    action: Action,
    #[serde(default)]
    signature: String,
}

/// The signed content of a [`NodeCommand`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SignedCommand {
    pub id: u32,
    pub node: String,
    pub nonce: String,
    pub action: Action,
    /// The hash of the CAs that a worker is to trust, if the command replaces them.
    pub ca_sha256: Option<String>,
    /// The workers that are left out, and whose versions therefore hold up no upgrade.
    #[serde(default)]
    pub skipped_nodes: Vec<String>,
}

impl Statement for SignedCommand {
    const PURPOSE: &'static str = "command";
}

impl NodeCommand {
    /// Signs a command.
    pub fn sign(keys: &Pki, command: &SignedCommand) -> Result<NodeCommand> {
        Ok(NodeCommand {
            id: command.id,
            action: command.action.clone(),
            signature: signature::sign(keys, command)?,
        })
    }

    /// Returns the content, if the control plane has signed it for this node. The caller checks the nonce.
    pub fn verify(&self, keys: &Pki, node: &str) -> Result<SignedCommand> {
        let signed = signature::verify::<SignedCommand>(&keys.read_ca()?, &self.signature);
        signed
            .filter(|signed| signed.id == self.id && signed.node == node)
            .ok_or_else(|| {
                Failure::new(
                    "the command is not signed for this node: send it from a control-plane node of this version",
                )
            })
    }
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

/// The file outlasts the restarts of the process that a command causes.
fn nonce_file(layout: &Layout) -> PathBuf {
    layout.run.join("command-nonce")
}

/// Returns the random text that the next command to this machine must have.
pub fn nonce(layout: &Layout) -> Result<String> {
    match std::fs::read_to_string(nonce_file(layout)) {
        Ok(nonce) if !nonce.is_empty() => Ok(nonce),
        _ => replace_nonce(layout),
    }
}

/// Makes every command void that has been signed so far, and returns the new nonce.
pub fn replace_nonce(layout: &Layout) -> Result<String> {
    let nonce = hex::encode(rand::random::<[u8; 16]>());
    write_private(&nonce_file(layout), nonce.as_bytes())?;
    Ok(nonce)
}
