//! A type for passwords, tokens and keys, and the means to keep them out of messages.

use serde::{Deserialize, Serialize};

/// The text that is shown in place of a secret.
pub const HIDDEN: &str = "(hidden)";

/// A text that must not be printed. It has no `Display`, and its `Debug` hides it.
///
/// It is serialized as it is, for the private files that store it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Returns the text. Call it only where the secret is used.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(HIDDEN)
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        Secret(text.to_owned())
    }
}

/// Returns the user and password in a URL, which need not be valid.
pub fn url_credentials(url: &str) -> Option<&str> {
    let before_host = url.rsplit_once('@')?.0;
    let credentials = before_host.split_once("://").map_or(before_host, |(_, rest)| rest);
    Some(credentials).filter(|credentials| !credentials.is_empty())
}

/// Returns `text` with each of these secrets replaced, also where Rust's `Debug` has quoted it.
pub fn hide<'a>(text: &str, secrets: impl IntoIterator<Item = &'a str>) -> String {
    let mut text = text.to_owned();
    for secret in secrets.into_iter().filter(|secret| !secret.is_empty()) {
        let quoted = format!("{secret:?}");
        text = text
            .replace(secret, HIDDEN)
            .replace(&quoted[1..quoted.len() - 1], HIDDEN);
    }
    text
}

/// Returns an error of `serde` without the value that it quotes, for a file that holds secrets.
pub fn without_value(error: impl std::fmt::Display) -> String {
    let message = error.to_string();
    for (complaint, replacement) in [("invalid type: ", "invalid type"), ("invalid value: ", "invalid value")] {
        if let Some((place, rest)) = message.split_once(complaint)
            && let Some((_, expected)) = rest.rsplit_once(", expected ")
        {
            return format!("{place}{replacement}, expected {expected}");
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_appears_in_no_message() {
        assert_eq!(format!("{:?}", Some(Secret::from("s3cr3t"))), "Some((hidden))");
        let url = "http://me:p@ss://\"word@proxy";
        assert_eq!(
            hide(&format!("{url} {url:?}"), url_credentials(url)),
            r#"http://(hidden)@proxy "http://(hidden)@proxy""#
        );
        assert_eq!(
            without_value(r#"auth: invalid type: string "a, expected b", expected a map"#),
            "auth: invalid type, expected a map"
        );
    }
}
