//! Rotates the cluster's CA, or the key that encrypts Secrets.
//!
//! A rotation has a few steps, and all machines finish each step before the next begins. The cluster works between any
//! two steps. After an interruption, the same command continues the rotation.

use super::rollout::Rollout;
use super::rollout::command::Action;
use crate::state::pki::keyring::{self, Keyring, Rotation};
use crate::state::pki::signature::digest;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;

const WORKERS_AT_ONCE: usize = 32;

/// A rotation in progress.
pub struct KeyRotation {
    rollout: Rollout,
    keyring: Keyring,
    /// The keyring's ConfigMap, as it was last read or written.
    map: Value,
}

impl KeyRotation {
    /// Reads the published keyring, which says how far an interrupted rotation has come.
    pub async fn begin(cluster_name: &str) -> Result<KeyRotation> {
        let rollout = Rollout::open(cluster_name)?;
        let layout = rollout.layout.clone();
        let state = rollout.state.clone();
        let checking = tokio::task::spawn_blocking(move || super::options::check_restart(&layout, &state));
        checking.await.context(|| "check this node's files")??;
        let map = keyring::published(&rollout.client()?).await?;
        Ok(KeyRotation {
            keyring: Keyring::latest(&rollout.layout, &map)?,
            rollout,
            map,
        })
    }

    async fn step(&mut self, title: &str, with_workers: bool) -> Result<()> {
        let machines = self.rollout.machines(with_workers).await?;
        println!("{title}");
        self.keyring
            .publish(&self.rollout.client()?, &self.rollout.layout, &mut self.map)
            .await?;
        let ca_sha256 = self
            .keyring
            .rotation
            .as_ref()
            .map(|rotation| digest(&rotation.bundle()));
        let done = self
            .rollout
            .run(&machines, &Action::Keys, ca_sha256, WORKERS_AT_ONCE)
            .await;
        done.map_err(|error| Failure::new(format!("{error}. The rotation is not finished: run the command again")))
    }

    /// Gives all control-plane nodes a new encryption key, and rewrites the Secrets with it.
    pub async fn rotate_secret_key(mut self) -> Result<()> {
        if !self.rollout.state.cluster.options.secrets_encryption {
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

    /// Replaces the CA on all machines. With `keep_old`, it stops while the old CA is still trusted. The
    /// `skipped_nodes` get no new certificate, also if a later run finishes the rotation.
    pub async fn rotate_ca(mut self, keep_old: bool, skipped_nodes: &[String]) -> Result<()> {
        let is_new = matches!(self.keyring.rotation, None | Some(Rotation::Done { .. }));
        self.rollout.skipped_nodes = self.keyring.nodes_without_renewal();
        let is_signing = matches!(self.keyring.rotation, Some(Rotation::Signing { .. }));
        let earlier = self.rollout.skipped_nodes.clone();
        self.rollout.skip(skipped_nodes).await?;
        for name in self.rollout.skipped_nodes.difference(&earlier).filter(|_| is_signing) {
            println!(
                "warning: node {name:?} may have a certificate of the new CA already; to shut it out, rotate once more"
            );
        }
        let machines = self.rollout.machines(true).await?;
        if is_new
            && !keep_old
            && let Some(name) = machines.foreign.first()
        {
            return Err(Failure::new(format!(
                "node {name:?} runs another kubelet: pass --keep-old, give it the new CA and a certificate, then run this again; `--skip-node {name}` leaves it out"
            )));
        }
        if is_new {
            self.keyring.rotate_ca(&self.rollout.layout)?;
        }
        self.keyring.skipped_nodes.clone_from(&self.rollout.skipped_nodes);
        if matches!(self.keyring.rotation, Some(Rotation::Trusted { .. })) {
            self.step("1 of 3: all machines trust the new CA too", true).await?;
            self.keyring.rotate_ca(&self.rollout.layout)?;
        }
        self.step("2 of 3: they get certificates from it", true).await?;
        if keep_old {
            println!(
                "both CAs are trusted: hand out kubeconfigs with `keelson kubeconfig`, then run this without --keep-old"
            );
            return Ok(());
        }
        self.keyring.rotate_ca(&self.rollout.layout)?;
        self.step("3 of 3: they drop the old CA", true).await?;
        println!(
            "the CA is new. Earlier kubeconfigs and join lines are void; `keelson kubeconfig` prints a new one. Make a backup now"
        );
        for name in &self.keyring.skipped_nodes {
            println!("node {name:?} is shut out: delete its Node, or run the line of `keelson token create` there");
        }
        Ok(())
    }
}
