//! One source of settings, as texts by key: the files, or the command line with its variables.

use super::k3s::{self, Verdict};
use super::setting::{self, Form};
use crate::state::{Part, data};
use clap::{ArgAction, ValueEnum};
use keelson_machinery::tree::entries;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The values of one key, and where they stand.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    pub values: Vec<String>,
    pub source: String,
}

pub type Layer = BTreeMap<String, Entry>;

/// The files in `folder` with one of these endings, in the order of their names.
pub fn drop_ins(folder: &Path, endings: &[&str]) -> Vec<PathBuf> {
    let is_wanted = |name: &str| !name.starts_with('.') && endings.iter().any(|end| name.to_lowercase().ends_with(end));
    data::entries(folder)
        .into_iter()
        .filter(|path| is_wanted(data::name(path)))
        .collect()
}

/// Reads a file of settings, in any encoding that an editor saves.
pub fn read_text(path: &Path) -> Result<String> {
    let bytes = keelson_stdx::read_limited(path, 4 << 20)?;
    keelson_stdx::decode_text(&bytes)
        .map(|text| text.to_string())
        .context(|| format!("read {}", path.display()))
}

/// Parses settings, in which every scalar is a text. No line is dropped without a word.
pub fn parse_yaml(text: &str) -> Result<Value, String> {
    if let Some(repeated) = keelson_yaml::parse_document(text.as_bytes())
        .ok()
        .and_then(|document| document.duplicate)
    {
        return Err(repeated.to_string());
    }
    if keelson_yaml::parse_all(text.as_bytes()).is_ok_and(|documents| documents.len() > 1) {
        return Err("remove the line `---` between the settings".into());
    }
    keelson_yaml::parse_texts(text.as_bytes()).map_err(|error| error.to_string())
}

/// Reads `file`, and the drop-ins beside it. Only one that `is_named` must exist.
pub fn from_files(file: &Path, is_named: bool) -> Result<Layer> {
    let (mut layer, mut files) = (
        Layer::new(),
        drop_ins(&file.with_added_extension("d"), &[".yaml", ".yml"]),
    );
    if file.symlink_metadata().is_ok() || (is_named && files.is_empty()) {
        files.insert(0, file.to_owned());
    }
    for file in files {
        let source = file.display().to_string();
        let document = parse_yaml(&read_text(&file)?).context(|| &source)?;
        if !document.is_object() && !document.is_null() {
            return Err(Failure::new(format!("{source}: write one `KEY: VALUE` a line")));
        }
        for (written, value) in entries(&document) {
            add(&mut layer, written, value, &file).context(|| format!("{source}: {written}"))?;
        }
    }
    Ok(layer)
}

fn add(layer: &mut Layer, written: &str, value: &Value, file: &Path) -> Result<(), String> {
    let name = written.trim_end_matches('+');
    let appends = name != written;
    let long_form = k3s::SHORT_FLAGS.iter().find(|(short, _)| name.chars().eq([*short]));
    let name = long_form.map_or(name, |(_, long)| long);
    let setting = setting::find(name);
    if ["nodes", "publish"].contains(&name) {
        return Err(format!("this is only a flag: use `keelson up --{name}`"));
    }
    if setting.is_none() && k3s::all().all(|(known, _)| known != name) {
        return Err(format!(
            "there is no such key{}; `keelson up --help` lists them",
            super::hints::for_unknown_key(name)
        ));
    }
    let key = setting.map_or(name, |setting| setting.key);
    let form = setting.map(|setting| setting.form);
    let convert = |item: &Value| {
        let text = item.as_str().ok_or("use a value, or a list of values")?;
        Ok(match (form, keelson_yaml::boolean(text)) {
            (Some(Form::Switch) | None, Some(switch)) => switch.to_string(),
            // A service has another working directory than the command.
            _ if form == Some(Form::Path) || key.ends_with("token-file") => {
                file.with_file_name(text).display().to_string()
            }
            _ if form == Some(Form::Lowercase) => text.to_lowercase().replace(", ", ","),
            _ if setting.is_some_and(|setting| setting.flag.get_value_delimiter().is_some()) => text.replace(", ", ","),
            _ => text.to_owned(),
        })
    };
    // Templates write an empty value for what is not set.
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter();
    let values = items
        .filter(|item| !item.is_null() && *item != "")
        .map(convert)
        .collect::<Result<Vec<_>, &str>>()?;
    let mut entry = layer.remove(key).filter(|_| appends).unwrap_or_default();
    entry.values.extend(values);
    entry.source += &format!("{}{}", if entry.source.is_empty() { "" } else { ", " }, file.display());
    if form == Some(Form::Joined) && !entry.values.is_empty() {
        entry.values = vec![entry.values.join(",")];
    }
    if entry.values.len() > 1 && setting.is_some_and(|setting| !matches!(setting.flag.get_action(), ArgAction::Append))
    {
        return Err("use one value, not a list".into());
    }
    if !entry.values.is_empty() || value.is_array() {
        layer.insert(key.to_owned(), entry);
    }
    Ok(())
}

/// Removes the names from `disable` that are no built-in parts. k3s takes any name there, and skips the manifest that
/// has it.
pub fn remove_unknown_parts(layer: &mut Layer, manifests: &Path, notes: &mut Vec<String>) -> Result<()> {
    let Some(Entry { values, source }) = layer.get_mut("disable") else {
        return Ok(());
    };
    let is_part = |name: &&str| Part::from_str(name, false).is_ok();
    let names = || values.iter().flat_map(|value| value.split(',')).map(str::trim);
    for name in names().filter(|name| !name.is_empty() && !is_part(name)) {
        let has_name = |file: &PathBuf| file.file_stem().is_some_and(|stem| stem == name);
        let is_applied = |file: &PathBuf| !file.with_added_extension("skip").exists();
        if let Some(file) = data::entries(manifests).into_iter().filter(has_name).find(is_applied) {
            return Err(Failure::new(format!(
                "{source}: disable: {name} is no built-in part; to skip that manifest, create {}.skip",
                file.display()
            )));
        }
        notes.push(format!(
            "disable: {name} has no effect: it is none of the built-in parts, which `keelson up --help` lists"
        ));
    }
    if !names().all(|name| is_part(&name)) || values.iter().any(|value| value.contains(' ')) {
        *values = names().filter(is_part).map(str::to_owned).collect();
    }
    Ok(())
}

/// Replaces the keys of k3s by ours. `disabled` is the list that they change, unless the layer has its own.
pub fn translate(layer: &mut Layer, disabled: &[String], notes: &mut Vec<String>) -> Result<()> {
    for (name, verdict) in k3s::all() {
        let Some(Entry { values, source }) = layer.remove(name) else {
            continue;
        };
        let value = values.last().map_or("false", String::as_str);
        let refusal = |why: &str| Failure::new(format!("{source}: {name}: {why}"));
        let entry = |values: &[String]| Entry {
            values: values.into(),
            source: source.clone(),
        };
        match verdict {
            Verdict::Disables(part) => {
                let parts = &mut layer.entry("disable".into()).or_insert_with(|| entry(disabled)).values;
                match value.parse().map_err(|_| refusal("use true or false"))? {
                    true => parts.push(part.into()),
                    false => parts.retain(|other| other != part),
                }
            }
            Verdict::FileOf(key) => {
                let text = read_text(value.as_ref()).map_err(|error| refusal(&error.to_string()))?;
                let text = Some(text.trim())
                    .filter(|text| !text.is_empty())
                    .ok_or_else(|| refusal("the file is empty"))?;
                layer.insert(key.into(), entry(&[text.into()]));
            }
            Verdict::Sets([["true", ..]]) | Verdict::Idle(_) | Verdict::Refused(_) if value == "false" => {}
            Verdict::Sets(rows) if rows.iter().all(|[given, ..]| *given != value) => {
                let mut known = Vec::from_iter(rows.iter().map(|[given, ..]| *given));
                known.dedup();
                return Err(refusal(&format!(
                    "{value:?} is not possible: use one of {}",
                    known.join(", ")
                )));
            }
            Verdict::Sets(rows) => {
                for [_, key, value] in rows.iter().filter(|[given, ..]| *given == value) {
                    if layer
                        .entry((*key).into())
                        .or_insert_with(|| entry(&[(*value).into()]))
                        .values
                        != [*value]
                    {
                        return Err(refusal(&format!("it contradicts `{key}`: remove one of them")));
                    }
                }
            }
            Verdict::Idle(why) => notes.push(format!("{name} has no effect: {why}")),
            Verdict::Refused(remedy) => return Err(refusal(&format!("not supported: {remedy}"))),
        }
    }
    Ok(())
}
