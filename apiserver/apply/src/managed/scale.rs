//! Who owns `spec.replicas` while an object shows itself as a Scale (upstream: apimachinery,
//! `pkg/util/managedfields/scalehandler.go`).
use super::element::Element;
use super::entries::{self, Entry};
use super::set::Set;
use super::update::list_of;
use serde_json::Value;

const SCALE_VERSION: &str = "autoscaling/v1";
const REPLICAS: &[&str] = &["spec", "replicas"];

/// Where a kind keeps its replicas, by `apiVersion`: names of fields. Empty for a version without the scale
/// subresource, `None` for one that is not served.
pub type Paths<'a> = &'a dyn Fn(&str) -> Option<&'a [&'a str]>;

fn has(entry: &mut Entry, path: &[&str]) -> Result<bool, String> {
    let path: Vec<Element> = path.iter().map(|name| Element::field(name)).collect();
    Ok(entry.set(None)?.has(&path))
}

/// The `metadata.managedFields` of an object's Scale: the entries that hold its replicas.
pub fn to_scale(object: &Value, paths: Paths) -> Result<Vec<Value>, String> {
    let list = list_of(object);
    let texts = entries::texts(list);
    let mut out = Vec::new();
    for mut entry in entries::read(list, &texts, Some(list))? {
        let path = paths(entry.api_version).unwrap_or_default();
        if has(&mut entry, path)? {
            entry.api_version = SCALE_VERSION;
            entry.set = Some(Set::of_fields(&[REPLICAS]));
            out.push(entry);
        }
    }
    Ok(entries::write(out))
}

/// The `metadata.managedFields` of the object, in the version `api_version`, after its Scale was written: whoever
/// scaled takes the replicas from whoever had them.
pub fn to_object(object: &Value, scale: &Value, api_version: &str, paths: Paths) -> Result<Vec<Value>, String> {
    let (list, scale_list) = (list_of(object), list_of(scale));
    let (texts, scale_texts) = (entries::texts(list), entries::texts(scale_list));
    let mut scalers = entries::read(scale_list, &scale_texts, Some(scale_list))?;
    let mut out = Vec::new();
    for mut entry in entries::read(list, &texts, Some(list))? {
        let Some(path) = paths(entry.api_version) else {
            continue;
        };
        if has(&mut entry, path)? {
            keelson_machinery::work::step(scalers.len());
            // Their versions differ, one being that of the Scale.
            match scalers.iter().position(|s| s.owner() == entry.owner()) {
                // Nobody took them.
                Some(i) => {
                    scalers.swap_remove(i);
                }
                None => entry.set(None)?.remove(&Set::of_fields(&[path])),
            }
        }
        if !entry.set(None)?.is_empty() {
            out.push(entry);
        }
    }
    for mut entry in scalers {
        if has(&mut entry, REPLICAS)? {
            entry.api_version = api_version;
            entry.set = Some(Set::of_fields(&[paths(api_version).unwrap_or_default()]));
            // Upstream gives these entries no time.
            entry.time = "";
            out.push(entry);
        }
    }
    Ok(entries::write(out))
}
