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
    endpoint: Option<Vec<String>>,
    rewrite: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Host {
    auth: Option<Login>,
    tls: Option<Tls>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
struct Login {
    username: String,
    password: String,
    auth: String,
    #[serde(alias = "identity_token")]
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

/// The entry of this name, or else that of `*`.
fn entry<'a, T>(map: &'a Map<T>, name: &str) -> Option<&'a T> {
    let map = map.as_ref()?;
    map.get(name).or_else(|| map.get(ANY))?.as_ref()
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
        for given in self.endpoint.iter().flatten() {
            let invalid = || {
                let given = secret::hide(given, secret::url_credentials(given));
                format!(
                    "endpoint {given:?}: use a URL such as https://registry.example.com:5000, and `configs` for a login"
                )
            };
            let (scheme, rest) = given
                .trim_end_matches('/')
                .split_once("://")
                .unwrap_or(("https", given.trim_end_matches('/')));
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
        let (File { mirrors, configs }, mut all) = (file.unwrap_or_default(), Registries::default());
        // containerd matches logins by host, so that of `*` reaches only the hosts that the file names.
        let mut access = |host: &str| {
            let config = entry(&configs, host);
            if let Some(login) = config.and_then(|config| config.auth.as_ref()).filter(|_| host != ANY) {
                all.logins.insert(
                    if host == "docker.io" {
                        format!("registry-1.{host}")
                    } else {
                        host.into()
                    },
                    json!({"auth": login}),
                );
            }
            let lines = config
                .and_then(|config| Some(config.tls.as_ref()?.lines(path)))
                .transpose();
            lines
                .map(Option::unwrap_or_default)
                .map_err(|error| format!("configs.{host}.tls: {error}"))
        };
        for name in mirrors
            .iter()
            .flat_map(BTreeMap::keys)
            .chain(configs.iter().flat_map(BTreeMap::keys))
        {
            if name != ANY && (name.starts_with('.') || name.parse::<http::uri::Authority>().is_err()) {
                return Err(format!("{name:?}: name a registry as HOST or HOST:PORT"));
            }
            let urls = entry(&mirrors, name)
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
            if !head.is_empty()
                || mirrors
                    .iter()
                    .any(|all| all.contains_key(name) || all.contains_key(ANY))
                || configs.iter().any(|all| all.contains_key(ANY))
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
