//! Combines a list in the files with the same list on the command line, as k3s does.

use super::FLAG;
use super::layer::{Entry, Layer};
use super::setting::{self, Merge, Secrecy, Setting};
use crate::state::State;
use std::collections::BTreeMap;

fn items(values: &[String]) -> impl Iterator<Item = &str> {
    values.iter().flat_map(|value| value.split(','))
}

fn union(first: &[String], second: &[String]) -> Vec<String> {
    let kept = items(first).filter(|item| !items(second).any(|other| other == *item));
    kept.chain(items(second)).map(str::to_owned).collect()
}

/// Adds the lists of the files to those of the flags. Without a flag, it adds what an earlier flag has added to the
/// files. Returns the flags' part of each combined list.
pub fn combine(files: &mut Layer, line: &mut Layer, known: Option<&State>) -> BTreeMap<String, Vec<String>> {
    let mut added_by_flags = BTreeMap::new();
    for setting in setting::all().filter(|setting| matches!(setting.merge, Merge::Union | Merge::AcrossMachines)) {
        let key = setting.key;
        let origin = known.and_then(|known| known.origins.get(key));
        let earlier = origin.map(|origin| origin.added_by_flag.clone()).unwrap_or_default();
        match (files.get_mut(key), line.get_mut(key)) {
            // A flag without a value empties the list.
            (Some(file), Some(flag)) if !flag.values.is_empty() => {
                let both = union(&file.values, &flag.values);
                added_by_flags.insert(key.into(), std::mem::replace(&mut flag.values, both));
            }
            (Some(file), None) if !earlier.is_empty() => {
                file.values = union(&file.values, &earlier);
                added_by_flags.insert(key.into(), earlier);
            }
            (None, None) if !earlier.is_empty() => {
                let flag = Entry {
                    values: earlier,
                    source: FLAG.into(),
                };
                line.insert(key.into(), flag);
            }
            _ => {}
        }
    }
    added_by_flags
}

/// Returns the items of a list in a file that a flag replaces, unless they may be secret.
pub fn dropped<'a>(setting: &Setting, file: &'a Entry, flag: &Entry) -> Vec<&'a str> {
    if setting.flag.get_value_delimiter().is_none() || setting.secret != Secrecy::No {
        return Vec::new();
    }
    let is_dropped = |item: &&str| !items(&flag.values).any(|other| other == *item);
    items(&file.values).filter(is_dropped).collect()
}
