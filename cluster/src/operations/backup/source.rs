//! Where a backup is read from.

use super::manifest::Manifest;
use super::{encryption, open, passphrase, s3};
use crate::state::State;
use crate::state::config::{Config, Given};
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::io::{BufReader, Read};
use std::path::Path;

/// The settings with which S3 is reached, also on a machine that has only their file. It sets this process's proxies.
pub fn remote_settings(layout: &Layout, config: Option<&Config>) -> Result<State> {
    let known = State::load_or_copy(layout);
    let keys = match config {
        Some(config) => config.keys.clone(),
        None => Config::resolve(layout, known.as_ref(), &Given::default(), Default::default())?.keys,
    };
    let mut state = known.unwrap_or_default();
    keys.master.apply(&mut state.master);
    keys.machine.node.apply(&mut state.node);
    state.token = keys.token.unwrap_or(state.token);
    crate::host::proxies::put_in_force(&state);
    Ok(state)
}

/// A backup or a snapshot to read, on this machine or in S3.
pub struct Source<'a> {
    given: &'a Path,
    passphrase_file: Option<&'a Path>,
    downloaded: Option<(tempfile::NamedTempFile, State)>,
}

impl<'a> Source<'a> {
    /// Downloads one whose name begins with `s3:`.
    pub fn open(
        layout: &Layout,
        given: &'a Path,
        passphrase_file: Option<&'a Path>,
        config: Option<&Config>,
    ) -> Result<Self> {
        let downloaded = given.to_str().and_then(|text| text.strip_prefix("s3:")).map(|name| {
            let state = remote_settings(layout, config)?;
            s3::download(layout, &state, name).map(|file| (file, state))
        });
        Ok(Source {
            given,
            passphrase_file,
            downloaded: downloaded.transpose()?,
        })
    }

    /// The file on this machine.
    pub fn path(&self) -> &Path {
        self.downloaded.as_ref().map_or(self.given, |(file, _)| file.path())
    }

    /// The manifest of a backup, and a reader of its snapshot.
    pub fn decrypt(&self) -> Result<(Manifest, impl Read)> {
        let file = open(self.path())?;
        let of_settings = self
            .downloaded
            .as_ref()
            .filter(|_| self.passphrase_file.is_none())
            .and_then(|(_, state)| s3::passphrase(state).ok());
        let plain = encryption::Decryptor::new(
            &of_settings.map_or_else(|| passphrase::read(self.passphrase_file, false), Ok)?,
            file,
        );
        let mut plain = BufReader::new(plain.context(|| format!("read {}", self.given.display()))?);
        Ok((Manifest::read(&mut plain)?, plain))
    }
}
