//! `sign-method=,pub-key=,priv-key=,ttl=`, in any order; the keys are paths.

use keelson_jwt::Algorithm;
use std::collections::BTreeMap;
use std::time::Duration;

const TTL_DEFAULT: Duration = Duration::from_secs(300);
/// Largest key file, bytes.
const KEY_BYTES_MAX: u64 = 1 << 20;
const KNOWN: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

pub struct JwtOptions {
    /// `None` for the method `none`, which etcd knows and refuses.
    pub method: Option<Algorithm>,
    pub ttl: Duration,
    /// What is in the files; empty without one.
    pub private: Vec<u8>,
    pub public: Vec<u8>,
}

impl JwtOptions {
    pub fn parse(text: &str) -> Result<JwtOptions, String> {
        Self::parse_or_say(text).map_err(|problem| {
            tracing::error!(error = problem, "problem loading JWT options");
            "auth: invalid auth options".to_owned()
        })
    }

    fn parse_or_say(text: &str) -> Result<JwtOptions, String> {
        let mut options = BTreeMap::new();
        for option in text.split(',').filter(|_| !text.is_empty()) {
            let pair = option.split_once('=').filter(|(_, value)| !value.contains('='));
            let (name, value) = pair.ok_or_else(|| format!("invalid token option: {option:?}"))?;
            if options.insert(name, value).is_some() {
                return Err(format!("invalid token option: {name:?} is given twice"));
            }
        }
        let unknown: Vec<_> = options.keys().filter(|name| !KNOWN.contains(name)).collect();
        if !unknown.is_empty() {
            tracing::warn!(keys = ?unknown, "unknown JWT options");
        }
        let given = |name| options.get(name).copied().unwrap_or_default();
        let ttl = match given("ttl") {
            "" => TTL_DEFAULT,
            // A negative time is over at once.
            text => Duration::from_nanos(keelson_stdx::duration::parse_nanos(text)?.max(0).cast_unsigned()),
        };
        let (public, private) = (read_key(given("pub-key"))?, read_key(given("priv-key"))?);
        let method = match given("sign-method") {
            "none" => None,
            name => Some(Algorithm::from_name(name).ok_or("auth: invalid auth signature method")?),
        };
        Ok(JwtOptions {
            method,
            ttl,
            private,
            public,
        })
    }
}

fn read_key(path: &str) -> Result<Vec<u8>, String> {
    if path.is_empty() {
        return Ok(Vec::new());
    }
    keelson_stdx::read_limited(path.as_ref(), KEY_BYTES_MAX)
}
