//! `keelson certificate` and `keelson secrets-encrypt`: show and rotate the CA and the encryption key of Secrets.

use super::NameArgs;
use crate::host::api::block_on;
use crate::host::data_directory;
use crate::operations::rollout::Rollout;
use crate::operations::rotation::KeyRotation;
use crate::state::data;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::pki::keyring::{self, Keyring};
use keelson_print::println;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct Args<C: clap::Subcommand> {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: C,
}

#[derive(clap::Subcommand)]
pub enum Certificate {
    /// List this machine's certificates and when they expire
    Check,
    /// Replace the cluster's CA on all machines. This revokes every kubeconfig that has a certificate
    RotateCa {
        /// Pause while the old CA is still trusted, so that you can hand out new kubeconfigs. Run the command again
        /// without this flag to finish
        #[arg(long)]
        keep_old: bool,
        /// Leave this worker out. It gets no new certificate, so the rotation shuts it out. It can be repeated
        #[arg(long, value_name = "NAME", value_parser = crate::state::config::parsers::parse_name)]
        skip_node: Vec<String>,
    },
}

#[derive(clap::Subcommand)]
pub enum Secrets {
    /// Print whether Secrets are encrypted, and with which key
    Status,
    /// Give all control-plane nodes a new encryption key, and rewrite all Secrets with it
    RotateKeys,
}

pub fn certificate(args: &Args<Certificate>) -> Result<()> {
    if let Certificate::RotateCa { keep_old, skip_node } = &args.command {
        return block_on(async {
            KeyRotation::begin(&args.name.name)
                .await?
                .rotate_ca(*keep_old, skip_node)
                .await
        });
    }
    let layout = Layout::new(&args.name.name)?;
    let files = Pki::of(&layout).in_use(data_directory::existing(&layout)?.role);
    println!("{:<30}{:<22}{:<11}SUBJECT", "FILE", "EXPIRES", "DAYS LEFT");
    for path in files {
        for one in keelson_pki::Roots::read(&path)?.certificates() {
            let days = one
                .not_after
                .duration_since(jiff::Timestamp::now())
                .as_hours()
                .div_euclid(24);
            println!(
                "{:<30}{:<22}{days:<11}{}",
                data::name(&path),
                one.not_after.to_string(),
                one.subject.common_name()
            );
        }
    }
    Ok(())
}

pub fn secrets(args: &Args<Secrets>) -> Result<()> {
    if let Secrets::RotateKeys = args.command {
        block_on(async { KeyRotation::begin(&args.name.name).await?.rotate_secret_key().await })?;
    }
    let Rollout { layout, state, .. } = Rollout::open(&args.name.name)?;
    let has_own_file = state
        .apiserver_args
        .iter()
        .any(|arg| arg.starts_with("encryption-provider-config="));
    let how = if state.cluster.options.secrets_encryption {
        "Enabled"
    } else if has_own_file {
        "By your encryption-provider-config"
    } else {
        "Disabled"
    };
    println!("Encryption Status: {how}");
    if let Some(writer) = Keyring::load(&layout)?.writer(&state).filter(|_| !has_own_file) {
        let is_done = std::fs::read_to_string(keyring::rewritten_marker(&layout)).is_ok_and(|done| done == writer);
        println!(
            "Active Key: {writer}\nExisting Secrets: {}",
            if is_done {
                "rewritten"
            } else {
                "pending (see `keelson logs`)"
            }
        );
    }
    Ok(())
}
