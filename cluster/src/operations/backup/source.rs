//! Opens a backup or a snapshot for reading, on this machine or in S3.

use super::manifest::Manifest;
use super::{encryption, open, passphrase, s3};
use crate::state::State;
use crate::state::config::setting::Stage;
use crate::state::config::{CommandLine, Config};
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::fs::File;
use std::io::{BufReader, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// Returns the settings for reaching S3, also on a machine that has only the configuration file. It sets this process's
/// proxies.
pub fn remote_settings(layout: &Layout, config: Option<&Config>) -> Result<State> {
    let known = State::load_or_copy(layout);
    let settings = match config {
        Some(config) => config.settings.clone(),
        None => Config::resolve(layout, known.as_ref(), &CommandLine::default(), Default::default())?.settings,
    };
    let mut state = known.unwrap_or_default();
    settings.store(Stage::Machine, &mut state);
    settings.store(Stage::ControlPlane, &mut state);
    state.token = settings.token.unwrap_or(state.token);
    crate::host::proxies::put_in_force(&state);
    Ok(state)
}

/// A backup or a snapshot to read, on this machine or in S3.
pub struct Source<'a> {
    given: &'a Path,
    passphrase_file: Option<&'a Path>,
    downloaded: Option<Downloaded>,
}

/// A backup from S3, in a file without a name.
struct Downloaded {
    _file: File,
    /// The path by which this process opens the file again.
    path: PathBuf,
    state: State,
}

impl<'a> Source<'a> {
    /// Opens the source, and downloads it first if its name begins with `s3:`.
    pub fn open(
        layout: &Layout,
        given: &'a Path,
        passphrase_file: Option<&'a Path>,
        config: Option<&Config>,
    ) -> Result<Self> {
        let downloaded = given.to_str().and_then(|text| text.strip_prefix("s3:")).map(|name| {
            let state = remote_settings(layout, config)?;
            s3::download(layout, &state, name).map(|file| Downloaded {
                path: format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into(),
                _file: file,
                state,
            })
        });
        Ok(Source {
            given,
            passphrase_file,
            downloaded: downloaded.transpose()?,
        })
    }

    /// Returns the path of the file on this machine.
    pub fn path(&self) -> &Path {
        self.downloaded
            .as_ref()
            .map_or(self.given, |downloaded| &downloaded.path)
    }

    /// Returns the manifest of a backup, and a reader of its snapshot.
    pub fn decrypt(&self) -> Result<(Manifest, impl Read)> {
        let file = open(self.path())?;
        let of_settings = self
            .downloaded
            .as_ref()
            .filter(|_| self.passphrase_file.is_none())
            .and_then(|downloaded| s3::passphrase(&downloaded.state).ok());
        let plain = encryption::Decryptor::new(
            &of_settings.map_or_else(|| passphrase::read(self.passphrase_file, false), Ok)?,
            file,
        );
        let mut plain = BufReader::new(plain.context(|| format!("read {}", self.given.display()))?);
        Ok((Manifest::read(&mut plain)?, plain))
    }
}
