//! Stores backups in S3. They are the files of `keelson backup`, named `KIND-NODE-TIME.backup`.

use super::bucket::Bucket;
use crate::host::api;
use crate::operations::join::preset;
use crate::state::config::Settings;
use crate::state::config::setting::{self, Stage};
use crate::state::config::table::MasterOptions;
use crate::state::layout::Layout;
use crate::state::{State, data};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::{entries, text};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::json;
use std::fs::File;
use std::io::Seek;

const ENDING: &str = ".backup";

/// Fails if the settings cannot work. It sends no request, because S3 may be down during a start.
pub fn check(state: &State) -> Result<()> {
    if state.master.etcd_s3 && state.master.etcd_s3_config_secret.is_none() {
        Bucket::new(&state.master, None)?;
    }
    if state.master.etcd_s3 {
        passphrase(state).map(drop)
    } else {
        Ok(())
    }
}

/// Returns the passphrase that the settings give for backups in S3.
pub fn passphrase(state: &State) -> Result<Vec<u8>> {
    match (&state.master.backup_passphrase_file, &state.token) {
        (Some(file), _) => super::passphrase::read(Some(file), false),
        (None, Some(token)) => Ok(preset::split(token).1.into()),
        (None, None) => Err(Failure::new(
            "backups in S3 are encrypted: set `token` or `backup-passphrase-file`, and keep a copy elsewhere",
        )),
    }
}

/// Returns the bucket that the settings and their Secret describe, and how many scheduled backups it keeps.
pub async fn open(state: &State, admin: Option<&Client>) -> Result<(Bucket, u16)> {
    let mut of_secret = Settings::default();
    let mut ca = None;
    if let Some((name, admin)) = state.master.etcd_s3_config_secret.as_ref().zip(admin) {
        let reading = || format!("Secret kube-system/{name}");
        let secret = untyped::send(
            admin,
            http::Method::GET,
            &format!("/api/v1/namespaces/kube-system/secrets/{name}"),
            None,
        )
        .await
        .context(reading)?;
        for (key, value) in entries(&secret["data"]) {
            match (
                &**key,
                String::from_utf8_lossy(&BASE64_STANDARD.decode(text(value)).unwrap_or_default()).trim(),
            ) {
                (_, "") => {}
                ("etcd-s3-endpoint-ca", pem) => ca = Some(pem.to_owned()),
                (_, value) => {
                    let setting = setting::find(key).filter(|_| key.starts_with("etcd-s3-"));
                    let setting = setting.ok_or_else(|| format!("unknown key {key}")).context(reading)?;
                    setting.set(&mut of_secret, &[value.to_owned()]).context(reading)?;
                }
            }
        }
    }
    let mut defaults = State::default();
    of_secret.store(Stage::ControlPlane, &mut defaults);
    let mut merged = json!(defaults.master);
    keelson_machinery::patch::merge_patch(&mut merged, &json!(state.master));
    let options: MasterOptions = serde_json::from_value(merged).context(|| "merge the settings of S3")?;
    Ok((
        Bucket::new(&options, ca.as_deref())?,
        options.etcd_s3_retention.unwrap_or(state.snapshots.retention()),
    ))
}

/// Splits the name of a backup into `KIND-NODE` and the time.
fn split(name: &str) -> Option<(&str, &str)> {
    name.strip_suffix(ENDING)?
        .rsplit_once('-')
        .filter(|(_, time)| time.ends_with('Z'))
}

/// Returns the names and sizes of the backups, oldest first.
pub async fn list(bucket: &Bucket) -> Result<Vec<(String, u64)>> {
    let mut all = bucket.list().await?;
    all.retain(|(name, _)| split(name).is_some());
    all.sort_by_cached_key(|(name, _)| split(name).map(|(_, time)| time.to_owned()));
    Ok(all)
}

/// Uploads a backup of `snapshot`, and returns its URL. After a scheduled backup, this node's oldest ones are deleted.
pub async fn save(
    layout: &Layout,
    state: &State,
    admin: Option<&Client>,
    snapshot: File,
    is_scheduled: bool,
) -> Result<String> {
    let (bucket, retention) = open(state, admin).await?;
    let copies = (layout.clone(), state.clone());
    let file = tokio::task::spawn_blocking(move || {
        let (layout, state) = copies;
        let mut file = tempfile::tempfile_in(&layout.data).context(|| "create a temporary file")?;
        super::write(&layout, &state, &snapshot, &[], &passphrase(&state)?, &mut file)?;
        file.rewind().map(|()| file).context(|| "read the backup")
    });
    let series = format!(
        "{}-{}",
        if is_scheduled { "scheduled" } else { "manual" },
        state.node_name
    );
    let new = format!("{series}-{}{ENDING}", data::timestamp());
    bucket.put(&new, file.await.context(|| "encrypt the backup")??).await?;
    let mut older = if is_scheduled { list(&bucket).await? } else { Vec::new() };
    older.retain(|(name, _)| *name != new && split(name).is_some_and(|(found, _)| found == series));
    older.truncate(older.len().saturating_sub(retention.saturating_sub(1).into()));
    for (name, _) in older {
        bucket.delete(&name).await?;
    }
    Ok(bucket.url(&new))
}

/// Downloads `latest`, `NAME` or `//BUCKET/FOLDER/NAME` to the cluster's disk.
pub fn download(layout: &Layout, state: &State, mut name: &str) -> Result<tempfile::NamedTempFile> {
    let admin = api::local_client(layout, state).ok();
    let mut state = state.clone();
    if let Some((bucket, key)) = name
        .strip_prefix("//")
        .map(|rest| rest.split_once('/').unwrap_or((rest, "")))
    {
        let (directory, last) = key.rsplit_once('/').unwrap_or(("", key));
        state.master.etcd_s3_bucket = Some(bucket.into());
        state.master.etcd_s3_folder = Some(directory.into());
        name = last;
    }
    let near = layout
        .data
        .ancestors()
        .find(|directory| directory.exists())
        .unwrap_or(&layout.data);
    let file = tempfile::NamedTempFile::new_in(near).context(|| "create a temporary file")?;
    api::block_on(async {
        let (bucket, _) = open(&state, admin.as_ref()).await?;
        let name = match name {
            "" | "latest" => {
                list(&bucket)
                    .await?
                    .pop()
                    .ok_or_else(|| format!("there is no backup in {}", bucket.url("")))?
                    .0
            }
            name => name.to_owned(),
        };
        keelson_print::println!("  downloading {}", bucket.url(&name));
        bucket.get(&name, file.as_file()).await
    })?;
    Ok(file)
}
