//! `keelson reconnect`: gives this machine the new addresses of the control-plane nodes.

use super::NameArgs;
use crate::operations::membership::reconnect;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;
use std::net::IpAddr;

#[derive(clap::Args)]
pub struct ReconnectArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Name and new address of a control-plane node. On a control-plane node, list all the others. On a worker, list
    /// any one
    #[arg(required = true, value_name = "NODE=IP", value_parser = parse)]
    masters: Vec<(String, IpAddr)>,
}

fn parse(text: &str) -> Result<(String, IpAddr), &'static str> {
    let parsed = text
        .split_once('=')
        .and_then(|(node, ip)| Some((node.into(), ip.parse().ok()?)));
    parsed.ok_or("use the node's name, '=' and its address, as in m2=192.0.2.22")
}

pub fn run(args: &ReconnectArgs) -> Result<()> {
    let state = reconnect::run(&Layout::new(&args.name.name)?, &args.masters)?;
    println!("node {:?} has found the masters", state.node_name);
    Ok(())
}
