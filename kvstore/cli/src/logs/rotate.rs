//! `--log-rotation-config-json`.

use keelson_stdx::{LogFile, Retention};
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;

/// etcd's settings, by its names.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Rotation {
    /// Megabytes; 0 is 100.
    maxsize: u64,
    /// Days; 0 is for ever.
    maxage: u32,
    /// Old files; 0 is any number.
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

impl Rotation {
    pub fn parse(json: &str) -> Result<Rotation, String> {
        use serde_json::error::Category;
        serde_json::from_str(json).map_err(|e| match e.classify() {
            Category::Syntax | Category::Eof => format!("improperly formatted log rotation config: {e}"),
            Category::Data | Category::Io => format!("invalid log rotation config: {e}"),
        })
    }

    pub fn open(&self, path: &Path) -> std::io::Result<LogFile> {
        let retention = Retention {
            files_max: self.maxbackups,
            age_max: Duration::from_hours(24 * u64::from(self.maxage)),
            compresses: self.compress,
            uses_local_time: self.localtime,
        };
        LogFile::open(path, self.maxsize.saturating_mul(1 << 20), retention)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_is_json() {
        let parsed = Rotation::parse(r#"{"maxsize": 1, "maxbackups": 2, "compress": true}"#).unwrap();
        assert_eq!((parsed.maxsize, parsed.maxbackups, parsed.compress), (1, 2, true));
        let error = |text| Rotation::parse(text).unwrap_err();
        assert!(error("x").starts_with("improperly formatted log rotation config: "));
        assert!(error(r#"{"maxsize":"a"}"#).starts_with("invalid log rotation config: "));
    }
}
