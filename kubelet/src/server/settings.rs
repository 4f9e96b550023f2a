//! Whom the HTTPS server admits, and how.
use std::time::Duration;

/// Settings of the HTTPS server. The default is that of a KubeletConfiguration.
#[derive(Clone, Debug)]
pub struct Serving {
    /// A request without credentials is made by `system:anonymous`, instead of being refused.
    pub anonymous: bool,
    /// Bearer tokens are checked by a TokenReview; else they are ignored.
    pub review_tokens: bool,
    /// Requests are checked by a SubjectAccessReview; else every authenticated one is allowed.
    pub review_access: bool,
    /// How long a TokenReview is cached.
    pub token_ttl: Duration,
    /// How long a SubjectAccessReview that allows is cached.
    pub allowed_ttl: Duration,
    /// How long one that denies is cached.
    pub denied_ttl: Duration,
    /// Whether logs, exec, attach, port-forward and `/configz` are served.
    pub debugging_handlers: bool,
    /// Whether the level of the log can be changed.
    pub debug_flags_handler: bool,
    /// Whether `/logs/` serves the machine's log files.
    pub system_log_handler: bool,
    /// Whether `/logs/?query=` serves the journal too.
    pub system_log_query: bool,
    pub system_log_directory: std::path::PathBuf,
    /// The versions and cipher suites of the port.
    pub tls: keelson_net::tls::Policy,
    /// The certificate may be missing at the start. Handshakes fail until it appears.
    pub certificate_pending: bool,
    /// The configuration that the options were read from, in the form of `/configz`.
    pub configz: Option<serde_json::Value>,
}

impl Default for Serving {
    fn default() -> Self {
        Serving {
            anonymous: false,
            review_tokens: true,
            review_access: true,
            token_ttl: Duration::from_secs(120),
            allowed_ttl: Duration::from_secs(300),
            denied_ttl: Duration::from_secs(30),
            debugging_handlers: true,
            debug_flags_handler: true,
            system_log_handler: true,
            system_log_query: false,
            system_log_directory: "/var/log".into(),
            tls: Default::default(),
            certificate_pending: false,
            configz: None,
        }
    }
}
