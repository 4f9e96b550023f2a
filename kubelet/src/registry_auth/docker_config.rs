//! Docker's `config.json` and the older `.dockercfg`. As in Go, the case of a field's name does not matter, and null
//! is no value. No error quotes the file.
use super::Keyring;
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use keelson_machinery::tree::{entries, text};
use keelson_proto::cri as pb;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// As large as a Secret can be.
const FILE_BYTES_MAX: u64 = 1 << 20;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    NO_PAD.with_decode_allow_trailing_bits(true),
);

/// Where Docker keeps the logins of this process's user.
pub fn docker_config_files() -> Vec<PathBuf> {
    let homes = Vec::from_iter(std::env::home_dir().into_iter().chain(["/".into()]));
    let names = [".docker/config.json", ".dockercfg"].into_iter();
    names
        .flat_map(|name| homes.iter().map(move |home| home.join(name)))
        .collect()
}

/// The logins in the first file that can be read: those in `root`, and then `others`.
pub fn read_first(root: &Path, others: &[PathBuf]) -> Keyring {
    let mut files = [&[root.join("config.json"), root.join(".dockercfg")], others].concat();
    files.sort_by_key(|file| file.ends_with(".dockercfg"));
    let read = |file: &PathBuf| {
        keelson_stdx::read_limited(file, FILE_BYTES_MAX)
            .and_then(|bytes| parse(&bytes, file.ends_with(".dockercfg")))
            .inspect_err(|error| tracing::warn!(file = %file.display(), error, "read the node's registry logins"))
            .ok()
    };
    files
        .iter()
        .filter(|file| file.is_file())
        .find_map(read)
        .unwrap_or_default()
}

/// `is_legacy`: the registries stand at the top, and not below `auths`. A broken entry is an error only if no other
/// one has a login.
pub fn parse(bytes: &[u8], is_legacy: bool) -> Result<Keyring, String> {
    let config: Value = serde_json::from_str(&keelson_stdx::decode_text(bytes)?).map_err(|e| e.to_string())?;
    let (mut keyring, mut failure) = (Keyring::new(), None);
    for (registry, entry) in entries(if is_legacy { &config } else { field(&config, "auths") }) {
        let get = |name| text(field(entry, name)).to_owned();
        let (username, password) = decode(&get("auth")).unwrap_or_else(|| (get("username"), get("password")));
        let auth = pb::AuthConfig {
            username,
            password,
            identity_token: get("identitytoken"),
            ..Default::default()
        };
        // Docker writes empty entries for the logins that a credential helper keeps.
        if auth != pb::AuthConfig::default() {
            keyring.push((registry.clone(), auth));
        } else if !get("auth").is_empty() {
            failure = Some("unable to parse auth field, must be formatted as base64(username:password)".to_owned());
        }
    }
    failure.filter(|_| keyring.is_empty()).map_or(Ok(keyring), Err)
}

fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let found = entries(object).filter(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null());
    found.last().map_or(&Value::Null, |(_, value)| value)
}

fn decode(auth: &str) -> Option<(String, String)> {
    // `base64` wraps its output unless it is told not to.
    let bytes = BASE64
        .decode(auth.replace(['\r', '\n'], "").trim().trim_end_matches('='))
        .ok()?;
    let (username, password) = str::from_utf8(&bytes).ok()?.split_once(':')?;
    Some((username.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_login() {
        for entry in [
            r#"{"Username": "u", "PASSWORD": "p:q"}"#,
            r#"{"username": "u", "password": "p:q", "auth": null, "email": null}"#,
            r#"{"auth": "dTpwOnE="}"#,
            r#"{"Auth": "dTpwOnE"}"#,
            r#"{"auth": "dTpw\r\nOnE=\n"}"#,
            r#"{"username": "old", "password": "old", "auth": "dTpwOnE="}"#,
        ] {
            let legacy = format!(r#"{{"a": null, "b": {{}}, "c": {{"auth": "?"}}, "r": {entry}}}"#);
            for (file, is_legacy) in [(format!(r#"{{"Auths": {legacy}}}"#), false), (legacy, true)] {
                let keyring = parse(file.as_bytes(), is_legacy).unwrap();
                let logins = Vec::from_iter(keyring.iter().map(|(key, a)| [key, &a.username, &a.password]));
                assert_eq!(logins, [["r", "u", "p:q"]], "{file}");
            }
        }
        for broken in ["hunter2", r#"{"r": {"auth": "hunter2"}}"#] {
            assert!(!parse(broken.as_bytes(), true).unwrap_err().contains("hunter2"));
        }
    }
}
