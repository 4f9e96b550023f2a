//! `keelson certificate` and `keelson secrets-encrypt`. A rotation is a few steps, each of which all machines finish before
//! the next. The cluster works between any two, and the same command goes on after an interruption.

use super::rollout::Fleet;
use crate::commands::NameArgs;
use crate::components::node_commands::{Action, keys};
use crate::host::api::block_on;
use crate::state::data::{self, survey};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::pki::keyring::{self, Keyring, Rotation};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};
use serde_json::Value;

const WORKERS_AT_ONCE: usize = 32;

#[derive(clap::Args)]
pub struct Args<C: clap::Subcommand> {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: C,
}

#[derive(clap::Subcommand)]
pub enum Certificate {
    /// List this machine's certificates, and when they expire
    Check,
    /// Replace the cluster's CA on all machines, which revokes every kubeconfig with a certificate
    RotateCa {
        /// Stop while the old CA is still trusted, to hand out new kubeconfigs; run it again without this to finish
        #[arg(long)]
        keep_old: bool,
    },
}

#[derive(clap::Subcommand)]
pub enum Secrets {
    /// Print whether Secrets are encrypted, and with which key
    Status,
    /// Give all masters a new key, and rewrite all Secrets with it
    RotateKeys,
}

pub fn certificate(args: &Args<Certificate>) -> Result<()> {
    if let Certificate::RotateCa { keep_old } = args.command {
        return block_on(async { Rollout::begin(&args.name).await?.rotate_ca(keep_old).await });
    }
    let layout = Layout::new(&args.name.name)?;
    let files = Pki::of(&layout).in_use(survey::existing(&layout)?.role);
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
        block_on(async { Rollout::begin(&args.name).await?.rotate_secret_key().await })?;
    }
    let Fleet { layout, state } = Fleet::open(&args.name.name)?;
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
        let is_done = std::fs::read_to_string(keys::rewritten_marker(&layout)).is_ok_and(|done| done == writer);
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

struct Rollout {
    fleet: Fleet,
    keyring: Keyring,
    /// The ConfigMap, as it was last read or written.
    map: Value,
}

impl Rollout {
    async fn begin(name: &NameArgs) -> Result<Rollout> {
        let fleet = Fleet::open(&name.name)?;
        let map = keyring::published(&fleet.client()?).await?;
        Ok(Rollout {
            keyring: Keyring::latest(&fleet.layout, &map)?,
            fleet,
            map,
        })
    }

    async fn step(&mut self, title: &str, with_workers: bool) -> Result<()> {
        let machines = self.fleet.machines(with_workers).await?;
        println!("{title}");
        self.keyring
            .publish(&self.fleet.client()?, &self.fleet.layout, &mut self.map)
            .await?;
        let done = self.fleet.order(&machines, &Action::Keys, WORKERS_AT_ONCE).await;
        done.map_err(|error| Failure::new(format!("{error}. The rotation is not finished: run the command again")))
    }

    async fn rotate_secret_key(mut self) -> Result<()> {
        if !self.fleet.state.cluster.options.secrets_encryption {
            return Err(Failure::new(
                "there is no key to rotate: `keelson up --secrets-encryption` creates one",
            ));
        }
        self.keyring
            .secret_keys
            .push(BASE64_STANDARD.encode(rand::random::<[u8; 32]>()));
        self.step("1 of 2: all masters can read with the new key", false)
            .await?;
        self.keyring.active = self.keyring.secret_keys.len() - 1;
        self.step("2 of 2: they write with it, and rewrite the Secrets", false)
            .await
    }

    async fn rotate_ca(mut self, keep_old: bool) -> Result<()> {
        let is_new = matches!(self.keyring.rotation, None | Some(Rotation::Done { .. }));
        if let Some(name) = self
            .fleet
            .machines(true)
            .await?
            .foreign
            .first()
            .filter(|_| is_new && !keep_old)
        {
            return Err(Failure::new(format!(
                "node {name:?} runs another kubelet: pass --keep-old, give it the new CA and a certificate, then run this again"
            )));
        }
        if is_new {
            self.keyring.rotate_ca(&self.fleet.layout)?;
        }
        if matches!(self.keyring.rotation, Some(Rotation::Trusted { .. })) {
            self.step("1 of 3: all machines trust the new CA too", true).await?;
            self.keyring.rotate_ca(&self.fleet.layout)?;
        }
        self.step("2 of 3: they get certificates from it", true).await?;
        if keep_old {
            println!(
                "both CAs are trusted: hand out kubeconfigs with `keelson kubeconfig`, then run this without --keep-old"
            );
            return Ok(());
        }
        self.keyring.rotate_ca(&self.fleet.layout)?;
        self.step("3 of 3: they drop the old CA", true).await?;
        println!(
            "the CA is new. Earlier kubeconfigs and join lines are void; `keelson kubeconfig` prints a new one. Make a backup now"
        );
        Ok(())
    }
}
