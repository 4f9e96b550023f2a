//! From `registries.yaml`, in the format of k3s, to containerd's `hosts.toml` files and logins.

use crate::state::State;
use crate::state::config::{FOLDER, parse_yaml, read_text};
use crate::state::data::{self, delete};
use crate::state::layout::{Layout, private_dir};
use http::Uri;
use keelson_stdx::failure::{Context, Result};
use keelson_stdx::secret;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// It keeps counting for the registries that the file does not name.
const MACHINE_DIR: &str = "/etc/containerd/certs.d";
const ANY: &str = "*";
/// The name of Docker Hub in images, and the host that serves it.
const DOCKER_HUB: &str = "docker.io";
const DOCKER_HUB_API: &str = "registry-1.docker.io";

/// A key without a value is null.
type Map<T> = Option<BTreeMap<String, Option<T>>>;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    mirrors: Map<Mirror>,
    configs: Map<Host>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mirror {
    endpoint: Option<Vec<Option<String>>>,
    rewrite: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Host {
    auth: Option<Login>,
    tls: Option<Tls>,
}

/// Templates leave a key without a value for what is not set.
fn blank_as_empty<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields, default)]
struct Login {
    #[serde(deserialize_with = "blank_as_empty")]
    username: String,
    #[serde(deserialize_with = "blank_as_empty")]
    password: String,
    #[serde(deserialize_with = "blank_as_empty")]
    auth: String,
    #[serde(alias = "identity_token", deserialize_with = "blank_as_empty")]
    identitytoken: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tls {
    ca_file: Option<String>,
    cert_file: Option<String>,
    key_file: Option<String>,
    insecure_skip_verify: Option<String>,
}

/// What containerd gets.
#[derive(Debug, Default)]
pub struct Registries {
    /// The text of `hosts.toml`, by its directory.
    hosts: BTreeMap<String, String>,
    /// The CRI plugin's `registry.configs`.
    pub logins: BTreeMap<String, Value>,
}

/// The machine's `registries.yaml`.
pub fn file(state: &State) -> PathBuf {
    state
        .node
        .private_registry
        .clone()
        .unwrap_or_else(|| Path::new(FOLDER).join("registries.yaml"))
}

/// Where the `hosts.toml` files go.
pub fn hosts_dir(layout: &Layout) -> PathBuf {
    layout.run.join("certs.d")
}

/// Returns the entries by the registries' names. A key may also be a URL, or the host that serves Docker Hub.
fn by_registry<T>(map: Map<T>) -> BTreeMap<String, Option<T>> {
    let mut entries = BTreeMap::new();
    for (key, entry) in map.into_iter().flatten() {
        let host = match key.split_once("://") {
            Some((_, rest)) => rest.split('/').next().unwrap_or_default(),
            None => &key,
        };
        let name = if host == DOCKER_HUB_API { DOCKER_HUB } else { host };
        if name == key || !entries.contains_key(name) {
            entries.insert(name.to_owned(), entry);
        }
    }
    entries
}

/// Returns the scheme of an endpoint that names none. As in containerd, a registry on this machine has no TLS, unless
/// it has the port of HTTPS.
fn default_scheme(endpoint: &str) -> &'static str {
    let authority = endpoint.split('/').next().unwrap_or_default();
    let is_plain = authority.rsplit_once(':').is_some_and(|(host, port)| {
        let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
        port != "443" && (host == "localhost" || address.is_ok_and(|address| address.is_loopback()))
    });
    if is_plain { "http" } else { "https" }
}

/// The prefix that a rule puts before a repository. containerd can do nothing else to a name.
fn prefix<'a>(pattern: &str, replacement: &'a str) -> Option<&'a str> {
    let pattern = pattern.trim_start_matches('^').trim_end_matches('$');
    let start = pattern.strip_suffix("(.*)").or(pattern.strip_suffix("(.+)"))?;
    replacement
        .strip_suffix("$1")
        .or(replacement.strip_suffix("${1}"))?
        .strip_suffix(start)?
        .strip_suffix('/')
}

impl Mirror {
    /// The URLs to try in order, each with the whole path of its API.
    fn urls(&self) -> Result<Vec<Uri>, String> {
        let (mut prefixes, mut has_others, mut urls) = (Vec::new(), true, Vec::new());
        for (pattern, replacement) in self.rewrite.iter().flatten() {
            let refusal = || {
                format!(
                    "rewrite {pattern:?}: containerd can only add a prefix, as \"^(.*)\": \"project/$1\" does; keep the images' paths in the mirror"
                )
            };
            prefixes.push(format!("/{}", prefix(pattern, replacement).ok_or_else(refusal)?));
            has_others &= !pattern.trim_start_matches('^').starts_with('(');
        }
        prefixes.extend(has_others.then(String::new));
        for given in self
            .endpoint
            .iter()
            .flatten()
            .flatten()
            .filter(|given| !given.is_empty())
        {
            let invalid = || {
                let given = secret::hide(given, secret::url_credentials(given));
                format!(
                    "endpoint {given:?}: use a URL such as https://registry.example.com:5000, and `configs` for a login"
                )
            };
            let (scheme, rest) = given
                .trim_end_matches('/')
                .split_once("://")
                .unwrap_or((default_scheme(given), given.trim_end_matches('/')));
            let rest = match rest.strip_prefix(DOCKER_HUB) {
                Some(path) if path.is_empty() || path.starts_with('/') => &format!("{DOCKER_HUB_API}{path}"),
                _ => rest,
            };
            let root = if rest.contains('/') { "" } else { "/v2" };
            for prefix in &prefixes {
                let url = format!("{scheme}://{rest}{root}{prefix}")
                    .parse()
                    .ok()
                    .filter(|_| matches!(scheme, "http" | "https") && !rest.contains('@'));
                urls.extend(Some(url.ok_or_else(invalid)?).filter(|url| !urls.contains(url)));
            }
        }
        Ok(urls)
    }
}

impl Tls {
    /// Lines of a `hosts.toml`. Relative paths are beside `file`.
    fn lines(&self, file: &Path) -> Result<String, String> {
        let path = |name: &Option<String>| {
            name.as_ref()
                .filter(|name| !name.is_empty())
                .map(|name| file.with_file_name(name))
        };
        let (mut lines, quoted) = (String::new(), |path: PathBuf| json!(path.to_string_lossy()));
        if let Some(ca) = path(&self.ca_file) {
            keelson_pki::Roots::read(&ca)?;
            lines += &format!("ca = {}\n", quoted(ca));
        }
        match (path(&self.cert_file), path(&self.key_file)) {
            (Some(cert), Some(key)) => {
                keelson_pki::KeyPair::read(&cert, &key)?;
                lines += &format!("client = [[{}, {}]]\n", quoted(cert), quoted(key));
            }
            (None, None) => {}
            _ => return Err("cert_file and key_file go together".into()),
        }
        if self
            .insecure_skip_verify
            .as_deref()
            .map_or(Some(false), keelson_yaml::boolean)
            .ok_or("insecure_skip_verify: use true or false")?
        {
            lines += "skip_verify = true\n";
        }
        Ok(lines)
    }
}

impl Registries {
    /// `None` if the usual file does not exist.
    pub fn load(state: &State) -> Result<Option<Registries>> {
        let path = file(state);
        if state.node.private_registry.is_none() && path.symlink_metadata().is_err() {
            return Ok(None);
        }
        Registries::parse(&read_text(&path)?, &path, state.node.disable_default_registry_endpoint)
            .map(Some)
            .context(|| path.display().to_string())
    }

    fn parse(text: &str, path: &Path, only_mirrors: bool) -> Result<Registries, String> {
        let tree = parse_yaml(text)?;
        let file: Option<File> = serde_path_to_error::deserialize(tree).map_err(secret::without_value)?;
        let file = file.unwrap_or_default();
        let mirrors = by_registry(file.mirrors);
        let configs = by_registry(file.configs);
        let mut all = Registries::default();
        // containerd matches logins by host, so that of `*` reaches only the hosts that the file names.
        let mut access = |host: &str| {
            let name = if host == DOCKER_HUB_API { DOCKER_HUB } else { host };
            let config = configs.get(name).or(configs.get(ANY)).and_then(Option::as_ref);
            let login = config.and_then(|config| config.auth.as_ref());
            if let Some(login) = login.filter(|login| host != ANY && **login != Login::default()) {
                let served_by = if name == DOCKER_HUB { DOCKER_HUB_API } else { name };
                all.logins.insert(served_by.into(), json!({"auth": login}));
            }
            let lines = config
                .and_then(|config| Some(config.tls.as_ref()?.lines(path)))
                .transpose();
            lines
                .map(Option::unwrap_or_default)
                .map_err(|error| format!("configs.{host}.tls: {error}"))
        };
        for name in mirrors.keys().chain(configs.keys()) {
            if name != ANY
                && (name.starts_with('.') || name.contains('@') || name.parse::<http::uri::Authority>().is_err())
            {
                let name = secret::hide(name, secret::url_credentials(name));
                return Err(format!("{name:?}: name a registry as HOST or HOST:PORT"));
            }
            // As in k3s, a registry that has settings of its own does not get the mirrors of `*`.
            let has_settings = |host: &Host| host.auth.is_some() || host.tls.is_some();
            let is_configured = configs.get(name).and_then(Option::as_ref).is_some_and(has_settings);
            let urls = mirrors
                .get(name)
                .or(mirrors.get(ANY).filter(|_| !is_configured))
                .and_then(Option::as_ref)
                .map_or(Ok(Vec::new()), Mirror::urls)
                .map_err(|error| format!("mirrors.{name}: {error}"))?;
            let (mut head, mut tables) = (access(name)?, String::new());
            for url in &urls {
                let body = format!(
                    "capabilities = [\"pull\", \"resolve\"]\noverride_path = true\n{}",
                    access(url.authority().map_or("", |host| host.as_str()))?
                );
                // The top of the file is tried last. Without `server` it is the registry itself.
                if only_mirrors && urls.last() == Some(url) {
                    head = format!("server = {}\n{body}", json!(url.to_string()));
                } else {
                    tables += &format!("[host.{}]\n{body}", json!(url.to_string()));
                }
            }
            // containerd 1.6 ignores a file without the table `host`.
            if !head.is_empty() || mirrors.contains_key(name) || mirrors.contains_key(ANY) || configs.contains_key(ANY)
            {
                all.hosts
                    .insert(name.replace(ANY, "_default"), format!("{head}[host]\n{tables}"));
            }
        }
        Ok(all)
    }

    /// Makes [`hosts_dir`] hold these registries, and links to the machine's others. containerd reads it at each pull.
    pub fn write(&self, layout: &Layout) -> Result<()> {
        let dir = hosts_dir(layout);
        private_dir(&dir)?;
        for path in data::entries(&dir) {
            if self.hosts.contains_key(data::name(&path)) == path.is_symlink() {
                delete::scratch(&path)?;
            }
        }
        for (name, text) in &self.hosts {
            private_dir(&dir.join(name))?;
            keelson_stdx::atomic::write_private(&dir.join(name).join("hosts.toml"), text.as_bytes())?;
        }
        for theirs in data::entries(MACHINE_DIR.as_ref()) {
            let link = dir.join(data::name(&theirs));
            if link.symlink_metadata().is_err() {
                std::os::unix::fs::symlink(&theirs, &link).context(|| format!("create {}", link.display()))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, only_mirrors: bool) -> Result<Registries, String> {
        Registries::parse(text, "/nowhere/registries.yaml".as_ref(), only_mirrors)
    }

    #[test]
    fn mirrors_keep_their_order_and_get_the_settings_of_their_own_host() {
        let text = "mirrors: {a.example: {endpoint: ['z.example:5000', 'http://b.example/'], rewrite: {'^(.*)$': team/$1}}}\n\
            configs: {'z.example:5000': {auth: {username: u, password: 007}, tls: {insecure_skip_verify: true}}}";
        let (all, common) = (
            parse(text, false).unwrap(),
            "capabilities = [\"pull\", \"resolve\"]\noverride_path = true\n",
        );
        let first = format!("[host]\n[host.\"https://z.example:5000/v2/team\"]\n{common}skip_verify = true\n");
        assert_eq!(
            all.hosts["a.example"],
            format!("{first}[host.\"http://b.example/v2/team\"]\n{common}")
        );
        assert_eq!(all.hosts["z.example:5000"], "skip_verify = true\n[host]\n");
        assert_eq!(Vec::from_iter(all.logins.keys()), ["z.example:5000"]);
        assert_eq!(all.logins["z.example:5000"]["auth"]["password"], "007");
        assert_eq!(
            parse(text, true).unwrap().hosts["a.example"],
            format!("server = \"http://b.example/v2/team\"\n{common}{first}")
        );
        assert!(
            parse("mirrors: {'*': {endpoint: [m.example]}, c.example: }", false)
                .unwrap()
                .hosts["_default"]
                .contains("m.example")
        );
        assert!(parse("# nothing yet", false).unwrap().hosts.is_empty());
    }

    #[test]
    fn a_registry_with_settings_of_its_own_is_reached_directly() {
        let text = "mirrors: {'*': {endpoint: [m.example]}}\n\
            configs: {'https://own.example:5000/v2/': {auth: {username: u, password: }}, blank.example: {auth: {username: }}}";
        let all = parse(text, true).unwrap();
        assert_eq!(all.hosts["own.example:5000"], "[host]\n");
        assert_eq!(Vec::from_iter(all.logins.keys()), ["own.example:5000"]);
        assert_eq!(all.logins["own.example:5000"]["auth"]["password"], "");
    }

    #[test]
    fn an_endpoint_is_completed_as_in_k3s() {
        for (endpoint, url) in [
            ("localhost:5000", "http://localhost:5000/v2"),
            ("127.0.0.1:5000/v2/a", "http://127.0.0.1:5000/v2/a"),
            ("[::1]:5000", "http://[::1]:5000/v2"),
            ("localhost:443", "https://localhost:443/v2"),
            ("localhost", "https://localhost/v2"),
            ("m.example:5000", "https://m.example:5000/v2"),
            ("https://docker.io", "https://registry-1.docker.io/v2"),
        ] {
            let all = parse(&format!("mirrors: {{a: {{endpoint: ['{endpoint}', null]}}}}"), false).unwrap();
            assert!(
                all.hosts["a"].contains(&format!("[host.\"{url}\"]")),
                "{endpoint}: {all:?}"
            );
        }
    }

    #[test]
    fn a_mistake_is_refused_by_its_key() {
        for (text, message) in [
            ("mirror: {}", "unknown field `mirror`"),
            ("mirrors: {a: {endpoints: []}}", "mirrors.a.endpoints"),
            ("mirrors: {a: {endpoint: ['ftp://b']}}", "mirrors.a: endpoint"),
            ("mirrors: {a: {rewrite: {'^x/(.*)': y/$1}}}", "can only add a prefix"),
            ("mirrors: {'../a': }", "HOST:PORT"),
            ("configs: {a: {tls: {ca_file: ca.crt}}}", "/nowhere/ca.crt"),
            ("configs: {a: {tls: {key_file: k}}}", "go together"),
        ] {
            let error = parse(text, false).unwrap_err();
            assert!(error.contains(message), "{text}: {error}");
        }
    }
}
