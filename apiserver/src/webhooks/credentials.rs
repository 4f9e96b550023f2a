//! The credentials that the server shows to admission webhooks: the users of a kubeconfig, named after hosts.
use crate::config_file;
use keelson_client::config::{Auth, Config};
use keelson_machinery::tree::{items, text};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;

/// Users by name. The empty name stands for the user of the current context.
#[derive(Clone, Default)]
pub struct Credentials(BTreeMap<String, Auth>);

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl Credentials {
    /// Reads a kubeconfig.
    pub fn read(path: &Path) -> Result<Self, String> {
        let failed = |e: String| format!("{}: {e}", path.display());
        let file = config_file::tree(&config_file::contents(path)?).map_err(failed)?;
        let current = items(&file["contexts"])
            .iter()
            .find(|c| c["name"] == file["current-context"]);
        let mut users = BTreeMap::new();
        for user in items(&file["users"]) {
            // The client's parser reads a user only through a context and a cluster.
            let single = json!({"users": [user], "clusters": [{"name": "c", "cluster": {"server": "unused"}}],
                "contexts": [{"name": "c", "context": {"cluster": "c", "user": user["name"]}}]});
            let config = Config::from_kubeconfig_at(&single.to_string(), path.parent().unwrap_or(path), Some("c"));
            let auth = config.map_err(|e| failed(e.to_string()))?.auth;
            if current.is_some_and(|c| c["context"]["user"] == user["name"]) {
                users.insert(String::new(), auth.clone());
            }
            users.insert(text(&user["name"]).to_owned(), auth);
        }
        Ok(Credentials(users))
    }

    /// The user whose name matches best: `host:port`, `*.domain:port`, both without the default port, then `*`.
    pub(super) fn of(&self, host: &str, port: u16) -> Auth {
        let find = |name: &str| {
            let mut domains = name.match_indices('.').map(|(at, _)| format!("*{}", &name[at..]));
            self.0
                .get(name)
                .or_else(|| domains.find_map(|domain| self.0.get(&domain)))
        };
        find(&format!("{host}:{port}"))
            .or_else(|| find(host).filter(|_| port == 443))
            .or_else(|| find("*"))
            .or_else(|| find(""))
            .cloned()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_client::config::Source;

    #[test]
    fn the_closest_name_wins() {
        let user = |name: &str| Auth::Token(Source::Bytes(name.into()));
        let names = ["a.n.svc", "a.n.svc:8443", "*.n.svc", "*"];
        let all = Credentials(names.map(|name| (name.to_owned(), user(name))).into());
        for (host, port, expected) in [
            ("a.n.svc", 443, "a.n.svc"),
            ("a.n.svc", 8443, "a.n.svc:8443"),
            ("b.n.svc", 443, "*.n.svc"),
            ("b.n.svc", 8443, "*"),
        ] {
            assert_eq!(all.of(host, port), user(expected), "{host}:{port}");
        }
    }
}
