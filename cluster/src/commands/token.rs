//! `keelson token`: creates, lists and deletes bootstrap tokens.

use super::NameArgs;
use crate::host::api;
use crate::operations::join::tokens::{SECRETS, TYPE, create, delete};
use crate::state::layout::Layout;
use crate::state::{Role, State, token};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, Subcommand};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{items, text};
use keelson_print::println;
use keelson_stdx::duration;
use keelson_stdx::failure::{Failure, Result};
use serde_json::json;
use std::time::Duration;

#[derive(Args)]
pub struct TokenArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a token, and print the command that joins another machine to this cluster
    Create(CreateArgs),
    /// List the tokens, without their secrets
    List,
    /// Delete a token. Machines that have joined with it stay in the cluster
    Delete {
        /// The token, or its ID
        token: String,
    },
}

#[derive(Args)]
struct CreateArgs {
    /// Create a token for control-plane nodes. Whoever has this token can take full control of the cluster
    #[arg(long, conflicts_with = "bootstrap_kubeconfig")]
    master: bool,
    /// How long machines can join with the token. 0 means forever. With --master, the default is 2h
    #[arg(long, default_value = "24h", default_value_if("master", "true", "2h"), value_parser = duration::parse)]
    ttl: Duration,
    /// Description that `keelson token list` shows
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Print a kubeconfig for the upstream kubelet's --bootstrap-kubeconfig, instead of the join command
    #[arg(long)]
    bootstrap_kubeconfig: bool,
}

pub fn run(args: &TokenArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let state = crate::host::data_directory::existing(&layout)?;
    if !state.is_master() {
        return Err(Failure::new(
            "this machine is a worker: run `keelson token` on a master",
        ));
    }
    api::block_on(async {
        let admin = api::local_client(&layout, &state)?;
        match &args.command {
            Command::Create(args) => print_new(&admin, &layout, &state, args).await,
            Command::List => list(&admin).await,
            Command::Delete { token } => {
                let id = token::id_of(token)?;
                delete(&admin, id).await?;
                println!("token {id} is deleted");
                Ok(())
            }
        }
    })
}

async fn print_new(admin: &Client, layout: &Layout, state: &State, args: &CreateArgs) -> Result<()> {
    let role = if args.master { Role::Master } else { Role::Worker };
    let (token, cluster) = create(admin, layout, state, role, &args.description, args.ttl).await?;
    if args.bootstrap_kubeconfig {
        println!("{:#}", api::kubeconfig(&cluster, &json!({"token": token.bearer()})));
    } else {
        let address = state.public_address();
        // A shell takes brackets for a pattern.
        let quote = if address.is_ipv6() { "'" } else { "" };
        println!("keelson join {quote}{address}{quote} {token}");
    }
    Ok(())
}

async fn list(admin: &Client) -> Result<()> {
    let tokens = untyped::get(admin, &format!("{SECRETS}?fieldSelector=type%3D{TYPE}")).await?;
    println!("{:<8}{:<22}DESCRIPTION", "ID", "EXPIRES");
    for token in items(&tokens["items"]) {
        let [id, end, description] = ["token-id", "expiration", "description"].map(|key| {
            let bytes = BASE64_STANDARD.decode(text(&token["data"][key])).unwrap_or_default();
            String::from_utf8_lossy(&bytes).replace(char::is_control, " ")
        });
        println!(
            "{id:<8}{:<22}{description}",
            if end.is_empty() { "never" } else { &end }
        );
    }
    Ok(())
}
