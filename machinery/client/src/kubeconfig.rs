//! Kubeconfig files.

use crate::config::{Auth, Config, Connection, Source};
use crate::net::ExecPlugin;
use crate::{Error, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderMap, HeaderName, HeaderValue};
use keelson_machinery::tree::{entries, items, strings, text};
use keelson_net::client::Proxies;
use serde_json::Value;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// A parsed kubeconfig. No error quotes its keys or tokens.
pub struct Kubeconfig {
    tree: Value,
    /// Relative paths start here.
    dir: PathBuf,
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::Config(format!("kubeconfig: {why}"))
}

fn given(value: &Value) -> Option<String> {
    Some(text(value).to_owned()).filter(|text| !text.is_empty())
}

fn flag(parent: &Value, name: &str) -> Result<bool> {
    let parsed = given(&parent[name]).map_or(Some(false), |text| keelson_yaml::boolean(&text));
    parsed.ok_or_else(|| invalid(format!("{name} must be true or false")))
}

impl Kubeconfig {
    /// Reads a file. Relative paths in it are beside the file, as in kubectl.
    pub fn read(path: &Path) -> Result<Kubeconfig> {
        let bytes = keelson_stdx::read_limited(path, FILE_BYTES_MAX).map_err(Error::Config)?;
        Kubeconfig::parse(&bytes, path.parent().unwrap_or(path))
    }

    /// Parses the contents of a file in `dir`.
    pub fn parse(bytes: &[u8], dir: &Path) -> Result<Kubeconfig> {
        Ok(Kubeconfig {
            tree: keelson_yaml::parse_texts(bytes).map_err(invalid)?,
            dir: dir.to_owned(),
        })
    }

    /// The entry of `clusters`, `contexts` or `users` with this name. As in client-go, one with no name may be missing.
    fn find(&self, what: &str, name: &str) -> Result<&Value> {
        match items(&self.tree[format!("{what}s")])
            .iter()
            .find(|entry| text(&entry["name"]) == name)
        {
            Some(entry) => Ok(&entry[what]),
            None if name.is_empty() => Ok(&Value::Null),
            None => Err(invalid(format!("no {what} named {name:?}"))),
        }
    }

    fn context(&self, name: Option<&str>) -> Result<&Value> {
        self.find("context", name.unwrap_or(self.current_context()))
    }

    /// Empty if there is none.
    pub fn current_context(&self) -> &str {
        text(&self.tree["current-context"])
    }

    /// The names of all users.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        items(&self.tree["users"]).iter().map(|entry| text(&entry["name"]))
    }

    /// The name of the current context's user.
    pub fn current_user(&self) -> Option<&str> {
        self.context(None).ok()?["user"].as_str()
    }

    /// The settings of a context, or of the current one. Without a `proxy-url`, the environment names the proxies.
    pub fn connection(&self, context: Option<&str>) -> Result<Connection> {
        let context = self.context(context)?;
        let name = text(&context["cluster"]);
        let cluster = self.find("cluster", name)?;
        let mut connection = self.user(text(&context["user"]))?;
        let config = &mut connection.config;
        config.server = given(&cluster["server"]).ok_or_else(|| match context.is_null() {
            true => invalid("there is no current-context"),
            false => invalid(format!("cluster {name:?} has no server")),
        })?;
        config.ca = self.source(cluster, "certificate-authority")?;
        config.tls_server_name = given(&cluster["tls-server-name"]);
        config.insecure_skip_tls_verify = flag(cluster, "insecure-skip-tls-verify")?;
        config.namespace = given(&context["namespace"]).unwrap_or_else(|| "default".into());
        if let Some(url) = given(&cluster["proxy-url"]) {
            connection.proxies = Proxies::always(&url).map_err(|why| invalid(format!("proxy-url: {why}")))?;
        }
        if let Some(plugin) = &mut connection.exec {
            plugin.describe_cluster(config, cluster)?;
        }
        Ok(connection)
    }

    /// The credentials of one user, for a server that the caller fills in.
    pub fn user(&self, name: &str) -> Result<Connection> {
        let user = self.find("user", name)?;
        // A token file wins over a token, as in client-go.
        let header = match (
            given(&user["tokenFile"]),
            given(&user["token"]),
            given(&user["username"]),
        ) {
            (Some(file), ..) => Auth::Token(Source::File(self.dir.join(file))),
            (_, Some(token), _) => Auth::Token(Source::Bytes(token.into())),
            (.., Some(username)) => Auth::Basic {
                username,
                password: text(&user["password"]).into(),
            },
            _ => Auth::None,
        };
        let mut connection = Connection::from(Config::new("")).with_environment_proxies();
        (connection.config.auth, connection.second_auth) = match (
            self.source(user, "client-certificate")?,
            self.source(user, "client-key")?,
        ) {
            (Some(certificate), Some(key)) => (Auth::ClientCertificate { certificate, key }, header),
            (None, None) => (header, Auth::None),
            _ => return Err(invalid("client certificate and key must come together")),
        };
        connection.impersonation = impersonation(user).map_err(|why| invalid(format!("user {name:?}: {why}")))?;
        // Other credentials win over a plugin, as in client-go.
        match (&connection.config.auth, &user["exec"]) {
            (Auth::None, exec @ Value::Object(_)) => {
                connection.exec =
                    Some(ExecPlugin::parse(exec, &self.dir, flag(exec, "provideClusterInfo")?).map_err(invalid)?);
            }
            (Auth::None, _) if !user["auth-provider"].is_null() => {
                return Err(invalid("auth providers are not supported: use an exec plugin"));
            }
            _ => {}
        }
        Ok(connection)
    }

    /// Inline data wins over a file, as in client-go.
    fn source(&self, parent: &Value, name: &str) -> Result<Option<Source>> {
        let Some(data) = given(&parent[format!("{name}-data")]) else {
            return Ok(given(&parent[name]).map(|file| Source::File(self.dir.join(file))));
        };
        let bytes = BASE64_STANDARD.decode(data.split_ascii_whitespace().collect::<String>());
        Ok(Some(Source::Bytes(
            bytes.map_err(|_| invalid(format!("{name}-data is not base64")))?,
        )))
    }
}

fn impersonation(user: &Value) -> Result<HeaderMap, Box<dyn std::error::Error>> {
    let mut named = vec![
        ("user".to_owned(), Vec::from_iter(given(&user["as"]))),
        ("uid".to_owned(), Vec::from_iter(given(&user["as-uid"]))),
        ("group".to_owned(), strings(&user["as-groups"])),
    ];
    for (key, values) in entries(&user["as-user-extra"]) {
        let key = percent_encoding::utf8_percent_encode(key, percent_encoding::NON_ALPHANUMERIC);
        named.push((format!("extra-{key}"), strings(values)));
    }
    let mut headers = HeaderMap::new();
    for (name, values) in named {
        for value in values {
            headers.try_append(
                HeaderName::try_from(format!("impersonate-{name}"))?,
                HeaderValue::from_bytes(value.as_bytes())?,
            )?;
        }
    }
    match headers.is_empty() || headers.contains_key("impersonate-user") {
        true => Ok(headers),
        false => Err("requesting uid, groups or user-extra without impersonating a user".into()),
    }
}
