//! Flags about who is let in, and what is looked at before a write.

use clap::{ArgAction, Args};
use keelson_apiserver::Access;
use keelson_auth::front_proxy::FrontProxy;
use keelson_auth::modes::Mode;
use keelson_stdx::failure::{Failure, Result};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
pub struct AccessArgs {
    /// CA file that verifies client certificates. A certificate's common name is the user, and its organizations are
    /// the groups
    #[arg(long)]
    pub client_ca_file: Option<PathBuf>,
    /// File of static tokens, with one line `token,user,uid,"group1,group2"` for each
    #[arg(long)]
    pub token_auth_file: Option<PathBuf>,
    /// Treat requests without credentials as coming from system:anonymous (default: true)
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    anonymous_auth: Option<bool>,
    #[command(flatten)]
    identity: super::identity::IdentityArgs,
    /// Accept bootstrap tokens: Secrets of type bootstrap.kubernetes.io/token in kube-system
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    enable_bootstrap_token_auth: bool,
    /// Authorizers to check in order until one decides: Node, RBAC, Webhook, AlwaysAllow or AlwaysDeny
    #[arg(long, value_delimiter = ',', default_value = "Node,RBAC")]
    authorization_mode: Vec<String>,
    /// CA file that verifies authenticating proxies, which name the user in request headers
    #[arg(long)]
    requestheader_client_ca_file: Option<PathBuf>,
    /// Common names that an authenticating proxy's certificate may have (default: any)
    #[arg(long, value_delimiter = ',')]
    requestheader_allowed_names: Vec<String>,
    /// Request headers that hold the user name
    #[arg(long, value_delimiter = ',')]
    requestheader_username_headers: Vec<String>,
    /// Request headers that hold the user's UID
    #[arg(long, value_delimiter = ',')]
    requestheader_uid_headers: Vec<String>,
    /// Request headers that hold the user's groups
    #[arg(long, value_delimiter = ',')]
    requestheader_group_headers: Vec<String>,
    /// Prefixes of the request headers that hold extra information about the user
    #[arg(long, value_delimiter = ',')]
    requestheader_extra_headers_prefix: Vec<String>,
    /// Issuer of ServiceAccount tokens. If it is repeated, the first issues new tokens, and the tokens of all are
    /// accepted
    #[arg(long, required = true)]
    pub service_account_issuer: Vec<String>,
    /// Audiences of tokens that do not name their own (default: the issuers)
    #[arg(long, value_delimiter = ',')]
    api_audiences: Vec<String>,
    /// Make the default token of a pod valid for a year. Using it after the first hour causes a warning
    #[arg(long, default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    service_account_extend_token_expiration: bool,
    /// Longest lifetime of a requested ServiceAccount token, from 1h on. 0 sets no limit
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = token_lifetime)]
    service_account_max_token_expiration: Duration,
    /// Socket of a program that signs ServiceAccount tokens, in place of the key files. `@NAME` is an abstract socket
    #[arg(long, value_name = "SOCKET")]
    service_account_signing_endpoint: Option<String>,
    #[command(flatten)]
    admission: super::admission::AdmissionArgs,
    /// Seconds that a pod stays on a node that is not ready, unless the pod has its own toleration
    #[arg(long, default_value_t = 300)]
    default_not_ready_toleration_seconds: i64,
    /// Seconds that a pod stays on an unreachable node, unless the pod has its own toleration
    #[arg(long, default_value_t = 300)]
    default_unreachable_toleration_seconds: i64,
}

fn modes(names: &[String]) -> Result<Vec<Mode>> {
    let mut modes = Vec::new();
    for name in names {
        let mode = match name.as_str() {
            "Node" => Mode::Node,
            "RBAC" => Mode::Rbac,
            "AlwaysAllow" => Mode::AlwaysAllow,
            "AlwaysDeny" => Mode::AlwaysDeny,
            "Webhook" => Mode::Webhook,
            "ABAC" => {
                return Err(Failure::new(format!(
                    "--authorization-mode {name}: this mode is not built"
                )));
            }
            _ => {
                return Err(Failure::new(format!(
                    "--authorization-mode {name:?} is not a valid mode"
                )));
            }
        };
        if modes.contains(&mode) {
            return Err(Failure::new(format!(
                "--authorization-mode {names:?} has mode specified more than once"
            )));
        }
        modes.push(mode);
    }
    Ok(modes)
}

fn token_lifetime(text: &str) -> std::result::Result<Duration, String> {
    let lifetime = keelson_stdx::duration::parse(text).map_err(|error| error.to_string())?;
    if !lifetime.is_zero() && !(3600..=1 << 32).contains(&lifetime.as_secs()) {
        return Err("it must be between 1 hour and 2^32 seconds".into());
    }
    Ok(lifetime)
}

impl AccessArgs {
    pub fn access(&self) -> Result<Access> {
        let authorization = modes(&self.authorization_mode)?;
        let mut anonymous = self.anonymous_auth.unwrap_or(true);
        if anonymous && authorization.contains(&Mode::AlwaysAllow) {
            tracing::warn!("--anonymous-auth is not allowed with the mode AlwaysAllow, and is off");
            anonymous = false;
        }
        Ok(Access {
            authorization,
            anonymous,
            identity: self.identity.options(self.anonymous_auth.is_some()),
            bootstrap_tokens: self.enable_bootstrap_token_auth,
            front_proxy: self.front_proxy(),
            former_issuers: self.service_account_issuer.iter().skip(1).cloned().collect(),
            audiences: self.api_audiences.clone(),
            extends_tokens: self.service_account_extend_token_expiration,
            token_lifetime_max: Some(self.service_account_max_token_expiration).filter(|lifetime| !lifetime.is_zero()),
            token_signer_socket: self
                .service_account_signing_endpoint
                .clone()
                .filter(|socket| !socket.is_empty()),
            disabled_plugins: self.admission.disabled_plugins()?,
            admission: self.admission.settings()?,
            toleration_seconds: [
                self.default_not_ready_toleration_seconds,
                self.default_unreachable_toleration_seconds,
            ],
            ..Access::default()
        })
    }

    fn front_proxy(&self) -> Option<FrontProxy> {
        let proxy = FrontProxy {
            ca: self.requestheader_client_ca_file.clone().unwrap_or_default(),
            allowed_names: self.requestheader_allowed_names.clone(),
            username_headers: self.requestheader_username_headers.clone(),
            uid_headers: self.requestheader_uid_headers.clone(),
            group_headers: self.requestheader_group_headers.clone(),
            extra_prefixes: self.requestheader_extra_headers_prefix.clone(),
        };
        if self.requestheader_client_ca_file.is_none() && !proxy.username_headers.is_empty() {
            tracing::warn!("--requestheader-username-headers has no effect without --requestheader-client-ca-file");
        }
        self.requestheader_client_ca_file.is_some().then_some(proxy)
    }
}
