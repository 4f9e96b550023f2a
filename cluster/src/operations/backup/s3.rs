//! Stores backups in S3. They are the files of `keelson backup`, named `KIND-NODE-TIME.backup`.

use super::bucket::Bucket;
use crate::host::api;
use crate::operations::join::preset;
use crate::state::config::setting::{self, Stage};
use crate::state::config::table::MasterOptions;
use crate::state::config::{Origin, Settings};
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

/// Stores the keys in the command's environment, which a service would not have. Keys that were set in another way stay.
pub fn remember_keys(state: &mut State, variable: impl Fn(&str) -> Option<String>) {
    const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
    const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
    let options = &mut state.master;
    let origin = state.origins.get("etcd-s3-access-key");
    let is_from_variable = origin.is_some_and(|origin| origin.source == format!("${ACCESS_KEY}"));
    let has_other_keys = options.etcd_s3_config_secret.is_some()
        || (!is_from_variable && (options.etcd_s3_access_key.is_some() || options.etcd_s3_secret_key.is_some()));
    if !options.etcd_s3 || has_other_keys || variable(ACCESS_KEY).and(variable(SECRET_KEY)).is_none() {
        return;
    }
    for (key, name, stored) in [
        ("etcd-s3-access-key", ACCESS_KEY, &mut options.etcd_s3_access_key),
        ("etcd-s3-secret-key", SECRET_KEY, &mut options.etcd_s3_secret_key),
        (
            "etcd-s3-session-token",
            "AWS_SESSION_TOKEN",
            &mut options.etcd_s3_session_token,
        ),
    ] {
        *stored = variable(name).map(Into::into);
        state.origins.remove(key);
        if stored.is_some() {
            let source = format!("${name}");
            state.origins.insert(
                key.into(),
                Origin {
                    source,
                    ..Origin::default()
                },
            );
        }
    }
}

/// Returns the passphrase that the settings give for backups in S3.
pub fn passphrase(state: &State) -> Result<Vec<u8>> {
    match (&state.master.backup_passphrase_file, &state.token) {
        (Some(file), _) => super::passphrase::read(Some(file), false),
        (None, Some(token)) => Ok(preset::split(token.expose()).1.into()),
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
        let mut ca_config_map = None;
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
                ("etcd-s3-endpoint-ca-name", name) => ca_config_map = Some(name.to_owned()),
                (_, value) => {
                    let setting = setting::find(key).filter(|_| key.starts_with("etcd-s3-"));
                    let setting = setting.ok_or_else(|| format!("unknown key {key}")).context(reading)?;
                    // The parser's message would quote the value.
                    let parsed = setting.set(&mut of_secret, &[value.to_owned()]);
                    parsed
                        .map_err(|_| format!("the value of {key} is not valid"))
                        .context(reading)?;
                }
            }
        }
        if let Some(name) = ca_config_map {
            *ca.get_or_insert_default() += &read_ca_bundle(admin, &name).await?;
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

/// Returns the certificates in all keys of a ConfigMap in `kube-system`.
async fn read_ca_bundle(admin: &Client, name: &str) -> Result<String> {
    let path = format!("/api/v1/namespaces/kube-system/configmaps/{}", untyped::escape(name));
    let config_map = untyped::get(admin, &path).await;
    let config_map = config_map.context(|| "read the ConfigMap that etcd-s3-endpoint-ca-name names")?;
    let mut bundle = String::new();
    for (_, pem) in entries(&config_map["data"]) {
        bundle += &format!("\n{}", text(pem));
    }
    for (_, encoded) in entries(&config_map["binaryData"]) {
        let pem = BASE64_STANDARD.decode(text(encoded)).unwrap_or_default();
        bundle += &format!("\n{}", String::from_utf8_lossy(&pem));
    }
    Ok(bundle)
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

/// A backup that has reached the bucket.
pub struct Uploaded {
    pub url: String,
    /// Whether the backups beyond the retention were deleted. Many keys for backups may not delete.
    pub pruning: Result<()>,
}

/// Uploads a file, and deletes the oldest backups of the same kind and node.
pub(super) async fn upload(bucket: &Bucket, name: &str, file: File, retention: u16) -> Result<Uploaded> {
    let outcome = bucket.put(name, file).await;
    // After a failure too: the bucket may be full of backups that a lower retention no longer wants.
    let pruning = prune(bucket, name, retention.saturating_sub(outcome.is_ok().into())).await;
    outcome.map(|()| Uploaded {
        url: bucket.url(name),
        pruning,
    })
}

/// Deletes the backups in the series of `new`, except `new` itself and the latest `kept` others.
async fn prune(bucket: &Bucket, new: &str, kept: u16) -> Result<()> {
    let series = |name| split(name).map(|(series, _)| series);
    let all = list(bucket).await?;
    let older: Vec<&str> = all
        .iter()
        .map(|(name, _)| name.as_str())
        .filter(|name| *name != new && series(name) == series(new))
        .collect();
    for name in &older[..older.len().saturating_sub(kept.into())] {
        bucket.delete(name).await?;
    }
    Ok(())
}

/// Uploads a backup of `snapshot`. After a scheduled backup, this node's oldest ones are deleted.
pub async fn save(
    layout: &Layout,
    state: &State,
    admin: Option<&Client>,
    snapshot: File,
    is_scheduled: bool,
) -> Result<Uploaded> {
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
    let file = file.await.context(|| "encrypt the backup")??;
    if is_scheduled {
        return upload(&bucket, &new, file, retention).await;
    }
    bucket.put_until(&new, file, keelson_process::signalled()).await?;
    Ok(Uploaded {
        url: bucket.url(&new),
        pruning: Ok(()),
    })
}

/// Downloads `latest`, `NAME` or `//BUCKET/FOLDER/NAME` to the cluster's disk. The file has no name, so an
/// interruption leaves nothing behind.
pub fn download(layout: &Layout, state: &State, mut name: &str) -> Result<File> {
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
    let file = tempfile::tempfile_in(near).context(|| "create a temporary file")?;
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
        bucket.get(&name, &file).await
    })?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_the_environment_are_remembered_only_for_s3_and_replace_only_their_like() {
        let environment = |value: &'static str| move |name: &str| name.contains("KEY").then(|| value.to_owned());
        let mut state = State::example();
        remember_keys(&mut state, environment("first"));
        assert_eq!(state, State::example());
        state.master.etcd_s3 = true;
        for value in ["first", "second"] {
            remember_keys(&mut state, environment(value));
            remember_keys(&mut state, |_| None);
            assert_eq!(state.master.etcd_s3_secret_key, Some(value.into()));
        }
        state.origins.clear();
        remember_keys(&mut state, environment("third"));
        assert_eq!(state.master.etcd_s3_secret_key, Some("second".into()));
    }
}
