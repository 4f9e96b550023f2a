//! The manifest of a backup, which holds everything except the snapshot. It is one line of JSON, followed by the
//! snapshot.

use super::volumes::SavedVolumes;
use crate::state::State;
use crate::state::layout::{Layout, private_dir};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, Read};
use std::path::Path;

const BYTES_MAX: u64 = 64 << 20;
/// The directories of the cluster that are saved.
const DIRECTORIES: [&str; 2] = ["pki", "manifests"];
/// The directory into which the files named by the API server's flags are restored, each under the name of its flag.
const FLAG_FILES: &str = "apiserver-files";

/// The settings and files of the control-plane node that made a backup.
#[derive(Serialize, Deserialize)]
pub struct Manifest {
    /// The version of Keelson that made the backup.
    pub version: String,
    pub created: String,
    pub state: State,
    /// The content of each file in hexadecimal, by `DIRECTORY/NAME`.
    files: BTreeMap<String, String>,
    /// This is set if local volumes follow the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<SavedVolumes>,
}

/// Returns the flag and the file, if an argument makes the API server read a file. A backup needs these files: without
/// the encryption configuration, for example, the Secrets in a snapshot are lost.
pub fn input_file(arg: &str) -> Option<(&str, &Path)> {
    let (flag, value) = arg.split_once('=')?;
    let is_input = flag.ends_with("-file") || flag.ends_with("-config");
    (is_input && value.starts_with('/')).then_some((flag, Path::new(value)))
}

fn is_allowed(name: &str) -> bool {
    name.split_once('/').is_some_and(|(directory, file)| {
        (DIRECTORIES.contains(&directory) || directory == FLAG_FILES)
            && Path::new(file).file_name() == Some(file.as_ref())
    })
}

impl Manifest {
    /// Collects a control-plane node's settings and files, and encodes them.
    pub fn collect(layout: &Layout, state: State, volumes: Option<SavedVolumes>) -> Result<Vec<u8>> {
        // Damaged keys are refused, because this backup may replace the last one with intact keys. A CA's key may be
        // kept elsewhere on purpose.
        let is_expected = |name: &&str| !name.ends_with("ca.key") || layout.pki().join(name).exists();
        crate::state::pki::check_to_share(layout, crate::state::pki::SHARED_FILES.into_iter().filter(is_expected))?;
        let mut files = BTreeMap::new();
        let mut add = |name: String, path: &Path| {
            let content = fs::read(path).context(|| format!("read {}", path.display()));
            content.map(|content| drop(files.insert(name, hex::encode(content))))
        };
        for directory in DIRECTORIES {
            let listing = || format!("list {}/{directory}", layout.data.display());
            for entry in fs::read_dir(layout.data.join(directory)).context(listing)? {
                let entry = entry.context(listing)?;
                if entry.path().is_file() {
                    add(format!("{directory}/{}", entry.file_name().display()), &entry.path())?;
                }
            }
        }
        for (index, (flag, path)) in state
            .apiserver_args
            .iter()
            .enumerate()
            .filter_map(|(i, arg)| Some((i, input_file(arg)?)))
        {
            add(format!("{FLAG_FILES}/{index}-{flag}"), path)?;
        }
        let created = format!("{:.0}", jiff::Timestamp::now());
        let manifest = Manifest {
            version: env!("CARGO_PKG_VERSION").into(),
            created,
            state,
            files,
            volumes,
        };
        let mut line = serde_json::to_vec(&manifest).context(|| "encode the manifest")?;
        line.push(b'\n');
        // A backup that cannot be restored must fail now.
        Manifest::read(&mut line.as_slice()).map(|_| line)
    }

    pub fn read(input: &mut dyn BufRead) -> Result<Manifest> {
        let mut line = Vec::new();
        input
            .take(BYTES_MAX)
            .read_until(b'\n', &mut line)
            .context(|| "read the backup")?;
        let manifest: Manifest = serde_json::from_slice(&line).context(|| "parse the backup's manifest")?;
        manifest.state.cluster.validate()?;
        match manifest.files.keys().find(|name| !is_allowed(name)) {
            Some(name) => Err(Failure::new(format!("the backup has the unexpected file {name:?}"))),
            None => Ok(manifest),
        }
    }

    /// Returns the snapshot, given what follows the manifest.
    pub fn snapshot(&self, rest: &mut dyn Read) -> impl Read {
        rest.take(self.volumes.as_ref().map_or(u64::MAX, |volumes| volumes.snapshot_bytes))
    }

    /// Returns the content of a file, by `DIRECTORY/NAME`.
    pub fn file(&self, name: &str) -> Option<Vec<u8>> {
        hex::decode(self.files.get(name)?).ok()
    }

    /// Writes the files whose names `is_wanted` accepts. An existing file that differs is kept beside its replacement.
    pub fn write_files(&self, data: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        for (name, content) in self.files.iter().filter(|(name, _)| is_wanted(name)) {
            let path = data.join(name);
            let content = hex::decode(content).context(|| format!("decode {name}"))?;
            private_dir(path.parent().unwrap_or(data))?;
            if fs::read(&path).is_ok_and(|old| old != content) {
                crate::state::data::keep_damaged(&path)?;
            }
            write_private(&path, &content)?;
        }
        Ok(())
    }

    /// Returns the API server's flags, with the paths of the restored copies of their files.
    pub fn apiserver_args(&self, data: &Path) -> Vec<String> {
        let restored = |(index, arg): (usize, &String)| match input_file(arg) {
            Some((flag, _)) => format!("{flag}={}/{FLAG_FILES}/{index}-{flag}", data.display()),
            None => arg.clone(),
        };
        self.state.apiserver_args.iter().enumerate().map(restored).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_stay_in_their_folders() {
        assert!(is_allowed("pki/ca.key"));
        for name in [
            "/etc/x",
            "pki/../../x",
            "pki/..",
            "pki/",
            "pki//x",
            "store/x",
            "cluster.json",
        ] {
            assert!(!is_allowed(name), "{name}");
        }
    }
}
