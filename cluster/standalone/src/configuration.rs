//! The configuration in force of the kubelet or kube-proxy. Later sources win: defaults, `--config`, `--config-dir`, flags.

use super::fields::{self, Effect, Kind, Overrides, Schema};
use crate::flags;
use keelson_stdx::duration;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Default)]
pub struct Configuration {
    api_version: &'static str,
    kind: &'static str,
    configz: &'static str,
    fields: &'static str,
    /// By the field's path.
    values: BTreeMap<&'static str, Value>,
    /// The fields that act and that a file or a flag has set.
    pub given: Vec<&'static str>,
    /// About unknown fields and those without effect, for the log.
    pub warnings: Vec<String>,
}

/// Says what is wrong with a field.
pub fn invalid(path: &str, why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("invalid configuration: {path}: {why}"))
}

/// The file that a flag or field names. The runtime and a written kubeconfig do not share our working directory.
pub fn absolute(name: &Option<String>) -> Result<Option<PathBuf>> {
    flags::file(name)
        .map(std::path::absolute)
        .transpose()
        .context(|| "find the working directory")
}

impl Configuration {
    pub fn load<S: Schema>(file: Option<&Path>, dir: Option<&Path>, flags: &Overrides<S>) -> Result<Self> {
        let mut files = Vec::from_iter(file.map(Path::to_owned));
        if let Some(dir) = dir {
            drop_ins(dir, &mut files).context(|| format!("read --config-dir {}", dir.display()))?;
        }
        let mut config = Configuration {
            api_version: S::API_VERSION,
            kind: S::KIND,
            configz: S::CONFIGZ,
            fields: S::FIELDS,
            ..Configuration::default()
        };
        for file in files {
            config.read(&file).context(|| format!("load {}", file.display()))?;
        }
        for (field, other) in S::FALLBACKS {
            if let Some(value) = config.values.get(other).cloned() {
                config.values.entry(field).or_insert(value);
            }
        }
        config.values.extend(flags.0.iter().cloned());
        for field in fields::all(S::FIELDS) {
            if field.effect == Effect::Acts && config.values.contains_key(field.path) {
                config.given.push(field.path);
            }
            let value = config.values.entry(field.path).or_insert_with(|| field.default());
            match field.effect {
                _ if field.is_default(value) => {}
                Effect::Acts => {}
                Effect::Warns(why) => config.warnings.push(format!("{} has no effect: {why}", field.path)),
                Effect::Refuses(why) => return Err(invalid(field.path, format!("{value} is not possible: {why}"))),
            }
        }
        Ok(config)
    }

    fn read(&mut self, file: &Path) -> Result<()> {
        let bytes = std::fs::read(file).context(|| "read the file")?;
        let document = keelson_yaml::parse(&bytes).context(|| "parse the file")?;
        let known = document["apiVersion"] == self.api_version && document["kind"] == self.kind;
        match document {
            Value::Object(map) if known => self.merge("", map, file.parent().unwrap_or(file)),
            _ => Err(Failure::new(format!(
                "expected apiVersion {} and kind {}",
                self.api_version, self.kind
            ))),
        }
    }

    /// Maps merge, lists are replaced, and null restores the default.
    fn merge(&mut self, prefix: &str, map: Map<String, Value>, dir: &Path) -> Result<()> {
        for (key, mut value) in map {
            let path = format!("{prefix}{key}");
            let section = format!("{path}.");
            if let Some(field) = fields::all(self.fields).find(|field| field.path == path) {
                if value.is_null() || !field.kind.check(&value).map_err(|why| invalid(&path, why))? {
                    self.values.remove(field.path);
                    continue;
                }
                if let Some(name) = value
                    .as_str()
                    .filter(|name| field.kind == Kind::Path && !name.is_empty())
                {
                    value = dir.join(name).to_string_lossy().into();
                }
                keelson_machinery::patch::merge_patch(self.values.entry(field.path).or_default(), &value);
            } else if fields::all(self.fields).any(|field| field.path.starts_with(&section)) {
                match value {
                    Value::Object(map) => self.merge(&section, map, dir)?,
                    Value::Null => self.values.retain(|path, _| !path.starts_with(&section)),
                    _ => return Err(invalid(&path, "expected a map")),
                }
            } else if path != "apiVersion" && path != "kind" {
                self.warnings.push(format!("unknown field {path:?} is ignored"));
            }
        }
        Ok(())
    }

    /// The field's value; `T`'s default where it has none.
    pub fn get<T: DeserializeOwned + Default>(&self, path: &str) -> Result<T> {
        match self.values.get(path).ok_or_else(|| invalid(path, "no such field"))? {
            Value::Null => Ok(T::default()),
            value => T::deserialize(value).map_err(|why| invalid(path, why)),
        }
    }

    /// The field's text, converted.
    pub fn parse<T, E: std::fmt::Display>(&self, path: &str, convert: fn(&str) -> Result<T, E>) -> Result<T> {
        convert(&self.get::<String>(path)?).map_err(|why| invalid(path, why))
    }

    pub fn duration(&self, path: &str) -> Result<Duration> {
        self.parse(path, duration::parse)
    }

    /// The duration between runs of a loop.
    pub fn period(&self, path: &str) -> Result<Duration> {
        let period = Some(self.duration(path)?).filter(|period| !period.is_zero());
        period.ok_or_else(|| invalid(path, "must be greater than 0"))
    }

    /// An absolute path; `None` where the field is empty.
    pub fn file(&self, path: &str) -> Result<Option<PathBuf>> {
        absolute(&self.get(path)?)
    }

    /// Applies `oomScoreAdj` to this process.
    pub fn adjust_oom_score(&self) -> Result<()> {
        let score @ -1000..=1000 = self.get::<i32>("oomScoreAdj")? else {
            return Err(invalid("oomScoreAdj", "must be between -1000 and 1000"));
        };
        keelson_process::memory::set_oom_score(score);
        Ok(())
    }

    /// Replaces a value by what the machine dictates.
    pub fn set(&mut self, path: &'static str, value: Value) {
        self.values.insert(path, value);
    }

    /// What `/configz` shows: the fields that are in force.
    pub fn document(&self) -> Value {
        let mut document = json!({"apiVersion": self.api_version, "kind": self.kind});
        for field in fields::all(self.fields).filter(|field| !matches!(field.effect, Effect::Warns(_))) {
            if let Some(value) = self.values.get(field.path).filter(|value| !value.is_null()) {
                *field.path.split('.').fold(&mut document, |at, key| &mut at[key]) = value.clone();
            }
        }
        json!({self.configz: document})
    }
}

/// Adds the `.conf` files below `dir`, sorted by name.
fn drop_ins(dir: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    let mut entries = std::fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        if entry.file_type()?.is_dir() {
            drop_ins(&entry.path(), files)?;
        } else if entry.path().extension().is_some_and(|e| e == "conf") {
            files.push(entry.path());
        }
    }
    Ok(())
}
