//! `keelson token`: bootstrap tokens, which are Secrets in `kube-system`.

use super::access;
use super::discovery::CLUSTER_INFO;
use crate::commands::NameArgs;
use crate::components::cluster_settings;
use crate::host::api;
use crate::operations::convert;
use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::token::{self, Token};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, Subcommand};
use http::Method;
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{items, text};
use keelson_print::println;
use keelson_stdx::duration;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::Duration;

pub const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const TYPE: &str = "bootstrap.kubernetes.io/token";

#[derive(Args)]
pub struct TokenArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the line that joins another machine to this cluster
    Create(CreateArgs),
    /// List the tokens, without their secrets
    List,
    /// Delete a token; machines that joined with it stay
    Delete {
        /// The token or its id
        token: String,
    },
}

#[derive(Args)]
struct CreateArgs {
    /// Join further masters; whoever has this token can own the cluster
    #[arg(long, conflicts_with = "bootstrap_kubeconfig")]
    master: bool,
    /// How long machines can join with it (2h with --master); 0 is for ever
    #[arg(long, default_value = "24h", default_value_if("master", "true", "2h"), value_parser = duration::parse)]
    ttl: Duration,
    /// A note that `keelson token list` shows
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Print a file for a stock kubelet's --bootstrap-kubeconfig instead
    #[arg(long)]
    bootstrap_kubeconfig: bool,
}

pub fn run(args: &TokenArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let state = crate::state::data::survey::existing(&layout)?;
    if !state.is_master() {
        return Err(Failure::new(
            "this machine is a worker: run `keelson token` on a master",
        ));
    }
    api::block_on(async {
        let admin = api::local_client(&layout, &state)?;
        match &args.command {
            Command::Create(args) => create(&admin, &layout, &state, args).await,
            Command::List => list(&admin).await,
            Command::Delete { token } => delete(&admin, token::id_of(token)?).await,
        }
    })
}

fn check_joinable(layout: &Layout, state: &State) -> Result<()> {
    Err(Failure::new(if convert::is_needed(layout, state) {
        format!(
            "this cluster is from an earlier release, and its node owns the whole pod range, so no machine can join: `keelson convert --name {}` shows how to change that",
            layout.name
        )
    } else if state.owns_pod_network() {
        "the cluster's --cluster-cidr has room for one node only: create a cluster with a larger one".into()
    } else if state.node_ip() == state.link_ip() {
        "this node has no address that other machines can reach: run `keelson up --node-ip ADDRESS`".into()
    } else {
        return Ok(());
    }))
}

/// Creates all that a join needs but the token and cluster-info. Returns the CA.
pub async fn open_cluster(admin: &Client, layout: &Layout, state: &State) -> Result<Vec<u8>> {
    check_joinable(layout, state)?;
    access::install(admin).await?;
    crate::operations::membership::label_node(admin, &state.node_name, &state.cluster).await?;
    cluster_settings::publish(admin, &state.cluster).await?;
    std::fs::read(Pki::of(layout).ca()).context(|| "read the cluster's CA")
}

async fn create(admin: &Client, layout: &Layout, state: &State, args: &CreateArgs) -> Result<()> {
    let (ca, address) = (open_cluster(admin, layout, state).await?, state.public_address());
    let cluster = api::cluster_entry(&format!("https://{address}"), &ca);
    publish_cluster_info(admin, &cluster).await?;
    let mut token = Token::generate(&ca)?;
    token.key = args.master.then(|| hex::encode(rand::random::<[u8; 32]>()));
    let secret = secret(&token, &args.description, args.ttl)?;
    untyped::send(admin, Method::POST, SECRETS, Some(&secret))
        .await
        .context(|| "create the token")?;
    if let Some(key) = &token.key {
        crate::operations::membership::share(admin, layout, state, &token.id, key).await?;
    }
    let signature = format!("/data/{}", token.signature_key());
    if untyped::wait_for_field(admin, CLUSTER_INFO, &signature)
        .await?
        .is_none()
    {
        untyped::delete(admin, &path_of(&token.id)).await?;
        return Err(Failure::new(
            "cluster-info was not signed in time: check --ttl, and the controllers in `keelson status`",
        ));
    }
    if args.bootstrap_kubeconfig {
        println!("{:#}", api::kubeconfig(&cluster, &json!({"token": token.bearer()})));
    } else {
        // Brackets are a pattern to the shell.
        let quote = if address.is_ipv6() { "'" } else { "" };
        println!("keelson join {quote}{address}{quote} {token}");
    }
    Ok(())
}

pub fn secret(token: &Token, description: &str, ttl: Duration) -> Result<Value> {
    let mut data = json!({
        "token-id": token.id, "token-secret": token.secret, "description": description,
        "usage-bootstrap-authentication": "true", "usage-bootstrap-signing": "true",
        "auth-extra-groups": access::JOINING,
    });
    if !ttl.is_zero() {
        let end = jiff::Timestamp::now().checked_add(ttl).context(|| "--ttl")?;
        data["expiration"] = format!("{end:.0}").into();
    }
    Ok(json!({"metadata": {"name": format!("bootstrap-token-{}", token.id)}, "type": TYPE, "stringData": data}))
}

/// Leaves the signatures alone, unless the address has changed.
pub async fn publish_cluster_info(admin: &Client, cluster: &Value) -> Result<()> {
    let kubeconfig =
        json!({"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}).to_string();
    if untyped::get(admin, CLUSTER_INFO).await?["data"]["kubeconfig"] == kubeconfig {
        return Ok(());
    }
    let map = json!({"metadata": {"name": "cluster-info"}, "data": {"kubeconfig": kubeconfig}});
    crate::operations::objects::set(admin, "/api/v1/namespaces/kube-public/configmaps", map).await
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

pub fn path_of(id: &str) -> String {
    format!("{SECRETS}/bootstrap-token-{id}")
}

async fn delete(admin: &Client, id: &str) -> Result<()> {
    if !untyped::delete(admin, &path_of(id)).await? {
        return Err(Failure::new(format!(
            "there is no token {id}: `keelson token list` shows them"
        )));
    }
    println!("token {id} is deleted");
    Ok(())
}
