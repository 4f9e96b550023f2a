//! Remembers whom tokens belong to, so that a signature and the objects that a token is bound to are checked every ten
//! seconds and not at each request (upstream: apiserver/pkg/authentication/token/cache).
//!
//! A token that was revoked, or whose ServiceAccount, pod or Secret is gone, is good for that long, as upstream has it.
//! A TokenReview does not ask here.
use keelson_api_common::UserInfo;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// How long a token that was verified counts as good (upstream: TokenSuccessCacheTTL).
const GOOD_FOR: Duration = Duration::from_secs(10);
/// Tokens that are remembered at once.
const TOKENS_MAX: usize = 32_768;

/// What stands for a token: comparing digests tells nothing about it by the time that it takes.
pub type TokenDigest = [u8; 32];

pub fn digest(token: &str) -> TokenDigest {
    Sha256::digest(token.as_bytes()).into()
}

/// Users by token, for as long as they need not be looked into again.
#[derive(Default)]
pub struct TokenCache(Mutex<HashMap<TokenDigest, (Instant, UserInfo)>>);

impl TokenCache {
    pub fn get(&self, token: &TokenDigest, now: Instant) -> Option<UserInfo> {
        let users = self.0.lock();
        let (until, user) = users.get(token)?;
        (now < *until).then(|| user.clone())
    }

    pub fn put(&self, token: TokenDigest, user: &UserInfo, now: Instant) {
        let mut users = self.0.lock();
        keelson_stdx::sweep_before_growth(&mut users, |(until, _)| *until <= now);
        if users.len() >= TOKENS_MAX {
            users.clear();
        }
        users.insert(token, (now + GOOD_FOR, user.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_tokens_do_not_pile_up() {
        let cache = TokenCache::default();
        let start = Instant::now();
        for second in 0..1000 {
            cache.put(
                digest(&second.to_string()),
                &UserInfo::default(),
                start + Duration::from_secs(second),
            );
            assert!(cache.0.lock().len() < 64);
        }
    }

    #[test]
    fn a_token_is_known_for_a_while() {
        let (cache, now) = (TokenCache::default(), Instant::now());
        let user = UserInfo {
            name: "jane".into(),
            ..UserInfo::default()
        };
        cache.put(digest("a"), &user, now);
        assert_eq!(cache.get(&digest("a"), now), Some(user));
        assert_eq!(cache.get(&digest("b"), now), None);
        assert_eq!(cache.get(&digest("a"), now + GOOD_FOR), None);
    }
}
