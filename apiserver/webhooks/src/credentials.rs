//! The credentials that the server shows to admission webhooks: the users of a kubeconfig, named after hosts.
use keelson_client::{Config, Connection, Kubeconfig};
use std::collections::BTreeMap;
use std::path::Path;

/// Users by name. The empty name stands for the user of the current context.
#[derive(Clone, Default)]
pub struct Credentials(BTreeMap<String, Connection>);

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl Credentials {
    /// Reads a kubeconfig.
    pub fn read(path: &Path) -> Result<Self, String> {
        let failed = |e| format!("{}: {e}", path.display());
        let file = Kubeconfig::read(path).map_err(failed)?;
        let names = file
            .users()
            .map(|name| (name, name))
            .chain(file.current_user().map(|name| ("", name)));
        let users = names.map(|(key, name)| Ok((key.to_owned(), file.user(name).map_err(failed)?)));
        users.collect::<Result<_, _>>().map(Credentials)
    }

    /// The user whose name matches best: `host:port`, `*.domain:port`, both without the default port, then `*`.
    pub(super) fn for_host(&self, host: &str, port: u16) -> Connection {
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
            .unwrap_or_else(|| Connection::from(Config::new("")).with_environment_proxies())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_client::config::{Auth, Source};

    #[test]
    fn the_closest_name_wins() {
        let user = |name: &str| Auth::Token(Source::Bytes(name.into()));
        let names = ["a.n.svc", "a.n.svc:8443", "*.n.svc", "*"];
        let all = Credentials(
            names
                .map(|name| (name.to_owned(), Connection::from(Config::new("")).with_auth(user(name))))
                .into(),
        );
        for (host, port, expected) in [
            ("a.n.svc", 443, "a.n.svc"),
            ("a.n.svc", 8443, "a.n.svc:8443"),
            ("b.n.svc", 443, "*.n.svc"),
            ("b.n.svc", 8443, "*"),
        ] {
            assert_eq!(all.for_host(host, port).config.auth, user(expected), "{host}:{port}");
        }
    }
}
