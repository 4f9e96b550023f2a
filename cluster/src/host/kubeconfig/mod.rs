//! The user's kubeconfig: a cluster, a user and a context are merged in, nothing else is touched.

pub mod targets;

use base64::Engine;
use keelson_kubelet::credentials::save_kubeconfig;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// What a kubeconfig says of one cluster.
pub struct Entry<'a> {
    pub name: &'a str,
    pub server: &'a str,
    pub ca: &'a [u8],
    pub cert: &'a [u8],
    pub key: &'a [u8],
}

/// First file of `$KUBECONFIG`, else `~/.kube/config`.
pub fn default_path() -> PathBuf {
    let named = std::env::var_os("KUBECONFIG").unwrap_or_default();
    if let Some(first) = std::env::split_paths(&named).find(|p| !p.as_os_str().is_empty()) {
        return first;
    }
    let home = std::env::var_os("HOME")
        .map(PathBuf::from)
        .unwrap_or_else(|| "/root".into());
    home.join(".kube/config")
}

fn parse(path: &Path) -> Result<Value> {
    match fs::read(path) {
        Ok(bytes) => keelson_yaml::parse_document(&bytes)
            .map(|document| {
                if document.value.is_null() {
                    json!({})
                } else {
                    document.value
                }
            })
            .context(|| {
                format!(
                    "parse {} (mend it or set KUBECONFIG to another file; it was left as it is)",
                    path.display()
                )
            }),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(json!({})),
        Err(e) => Err(Failure::new(format!("read {}: {e}", path.display()))),
    }
}

/// Returns whether a kubeconfig has a context of this name.
pub fn has_context(path: &Path, name: &str) -> bool {
    let config = parse(path).unwrap_or_default();
    keelson_machinery::tree::items(&config["contexts"])
        .iter()
        .any(|context| context["name"] == name)
}

fn upsert(config: &mut Value, list: &str, field: &str, name: &str, body: Value) {
    let entry = json!({"name": name, field: body});
    if !config[list].is_array() {
        config[list] = json!([]);
    }
    let Some(items) = config[list].as_array_mut() else {
        return;
    };
    match items.iter_mut().find(|i| i["name"] == name) {
        Some(i) => *i = entry,
        None => items.push(entry),
    }
}

fn apply(config: &mut Value, e: &Entry<'_>) {
    let b64 = |b: &[u8]| base64::engine::general_purpose::STANDARD.encode(b);
    config["apiVersion"] = "v1".into();
    config["kind"] = "Config".into();
    upsert(
        config,
        "clusters",
        "cluster",
        e.name,
        crate::host::api::cluster_entry(e.server, e.ca),
    );
    let user = json!({"client-certificate-data": b64(e.cert), "client-key-data": b64(e.key)});
    upsert(config, "users", "user", e.name, user);
    upsert(
        config,
        "contexts",
        "context",
        e.name,
        json!({"cluster": e.name, "user": e.name}),
    );
    if config["current-context"].as_str().is_none_or(str::is_empty) {
        config["current-context"] = e.name.into();
    }
}

/// Adds or renews the entry. With `select` its context becomes the current one, as `kind` makes it.
pub fn merge(path: &Path, e: &Entry<'_>, select: bool) -> Result<()> {
    edit(path, |config| {
        apply(config, e);
        if select {
            config["current-context"] = e.name.into();
        }
    })
}

/// Brings an entry up to date that is there, and changes nothing else.
pub fn renew(path: &Path, e: &Entry<'_>) -> Result<()> {
    edit(path, |config| {
        if config["users"]
            .as_array()
            .is_some_and(|all| all.iter().any(|u| u["name"] == e.name))
        {
            let current = config["current-context"].clone();
            apply(config, e);
            config["current-context"] = current;
        }
    })
}

/// A file that needs no change keeps its comments.
fn edit(path: &Path, change: impl FnOnce(&mut Value)) -> Result<()> {
    let before = parse(path)?;
    if !before.is_object() {
        return Err(Failure::new(format!(
            "{} is not a mapping; it was left as it is",
            path.display()
        )));
    }
    let mut config = before.clone();
    change(&mut config);
    if config == before {
        Ok(())
    } else {
        save_kubeconfig(path, &config)
    }
}

/// A file of its own, for one cluster.
pub fn write(path: &Path, e: &Entry<'_>) -> Result<()> {
    save_kubeconfig(path, &document(e))
}

/// The content of such a file.
pub fn document(e: &Entry<'_>) -> Value {
    let mut config = json!({});
    apply(&mut config, e);
    config
}

/// Takes the entry out again; the current context is cleared when it was this one.
pub fn remove(path: &Path, name: &str) -> Result<()> {
    remove_and_return_to(path, name, "")
}

/// Returns the name of the current context, which may be empty.
pub fn current_context(path: &Path) -> String {
    keelson_machinery::tree::text(&parse(path).unwrap_or_default()["current-context"]).to_owned()
}

/// Like [`remove`], but the `earlier` context takes the place of the current one, if it still exists.
pub fn remove_and_return_to(path: &Path, name: &str, earlier: &str) -> Result<()> {
    let next = if earlier != name && has_context(path, earlier) {
        earlier
    } else {
        ""
    };
    edit(path, |config| {
        for list in ["clusters", "users", "contexts"] {
            if let Some(items) = config.get_mut(list).and_then(Value::as_array_mut) {
                items.retain(|i| i["name"] != name);
            }
        }
        if config["current-context"] == name {
            config["current-context"] = next.into();
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str) -> Entry<'_> {
        Entry {
            name,
            server: "https://127.0.0.1:6443",
            ca: b"ca",
            cert: b"cert",
            key: b"key",
        }
    }

    #[test]
    fn merging_keeps_what_the_user_had_and_removal_takes_only_ours() {
        let dir = tempfile::tempdir().unwrap();
        let f = dir.path().join("config");
        fs::write(
            &f,
            "apiVersion: v1\nkind: Config\ncurrent-context: mine\npreferences: {colors: true}\nclusters:\n- name: mine\n  cluster: {server: 'https://x', extra: 1}\nusers: null\n",
        )
        .unwrap();
        merge(&f, &entry("keelson"), false).unwrap();
        assert_eq!(parse(&f).unwrap()["current-context"], "mine");
        merge(&f, &entry("keelson"), true).unwrap();
        let v = parse(&f).unwrap();
        assert_eq!(v["clusters"][0]["cluster"]["extra"], 1);
        assert_eq!(v["clusters"].as_array().unwrap().len(), 2);
        assert_eq!(v["users"].as_array().unwrap().len(), 1);
        assert_eq!(v["current-context"], "keelson");
        let (text, other) = (fs::read_to_string(&f).unwrap(), dir.path().join("other"));
        fs::write(
            &other,
            text.replace("current-context: keelson", "current-context: mine"),
        )
        .unwrap();
        let renewed = Entry {
            cert: b"new",
            ..entry("keelson")
        };
        renew(&other, &renewed).unwrap();
        let after = parse(&other).unwrap();
        assert_eq!(after["current-context"], "mine", "a renewal chooses no context");
        assert!(after["users"].to_string().contains("bmV3"));
        assert_eq!(v["preferences"]["colors"], true);
        remove(&f, "keelson").unwrap();
        let v = parse(&f).unwrap();
        assert_eq!(v["clusters"].as_array().unwrap().len(), 1);
        assert_eq!(v["current-context"], "");
    }

    #[test]
    fn a_file_that_does_not_parse_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let f = dir.path().join("config");
        fs::write(&f, "clusters: [").unwrap();
        assert!(merge(&f, &entry("keelson"), true).is_err());
        assert_eq!(fs::read_to_string(&f).unwrap(), "clusters: [");
    }
}
