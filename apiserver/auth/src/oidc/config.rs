//! The fields of an AuthenticationConfiguration. `docs/guides/identity.md` explains them.
use keelson_api_common::config_file::{self, ensure, ensure_unique};
use keelson_net::client::Egress;
use keelson_webhooks::{EgressNetwork, EgressSelector};
use serde::Deserialize;

const ISSUERS_MAX: usize = 64;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct File {
    pub jwt: Vec<JwtAuthenticator>,
    pub anonymous: Option<Anonymous>,
}

/// Where requests without credentials are let in.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Anonymous {
    enabled: bool,
    conditions: Vec<Condition>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    path: String,
}

impl Anonymous {
    pub fn everywhere(enabled: bool) -> Self {
        Anonymous {
            enabled,
            conditions: Vec::new(),
        }
    }

    pub fn allows(&self, path: &str) -> bool {
        self.enabled && (self.conditions.is_empty() || self.conditions.iter().any(|c| c.path == path))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct JwtAuthenticator {
    pub issuer: Issuer,
    pub claim_validation_rules: Vec<ClaimRule>,
    pub claim_mappings: ClaimMappings,
    pub user_validation_rules: Vec<UserRule>,
}

#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Issuer {
    pub url: String,
    #[serde(rename = "discoveryURL")]
    pub discovery_url: String,
    pub certificate_authority: String,
    pub audiences: Vec<String>,
    pub audience_match_policy: String,
    pub egress_selector_type: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ClaimRule {
    pub claim: String,
    pub required_value: String,
    pub expression: String,
    pub message: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClaimMappings {
    pub username: Mapping,
    pub groups: Mapping,
    pub uid: Mapping,
    pub extra: Vec<Extra>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Mapping {
    pub claim: String,
    pub prefix: Option<String>,
    pub expression: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Extra {
    pub key: String,
    pub value_expression: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UserRule {
    pub expression: String,
    #[serde(default)]
    pub message: String,
}

impl File {
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let file: File = config_file::parse(bytes, "AuthenticationConfiguration", &config_file::API_VERSIONS)?;
        ensure(file.jwt.len() <= ISSUERS_MAX, "jwt", "must have at most 64 items")?;
        ensure_unique("jwt.issuer.url", file.jwt.iter().map(|jwt| &jwt.issuer.url))?;
        ensure_unique(
            "jwt.issuer.discoveryURL",
            file.jwt.iter().map(|jwt| &jwt.issuer.discovery_url),
        )?;
        let is_consistent = file
            .anonymous
            .as_ref()
            .is_none_or(|a| a.enabled || a.conditions.is_empty());
        ensure(
            is_consistent,
            "anonymous.conditions",
            "enabled should be set to true when conditions are defined",
        )?;
        Ok(file)
    }
}

impl Issuer {
    /// `reserved` are the issuers of ServiceAccount tokens.
    pub fn validate(&self, reserved: &[String]) -> Result<(), String> {
        validate_url("url", &self.url)?;
        ensure(
            !reserved.contains(&self.url),
            "url",
            "URL must not overlap with the issuers of service accounts",
        )?;
        if !self.discovery_url.is_empty() {
            validate_url("discoveryURL", &self.discovery_url)?;
            let differs = self.discovery_url.trim_end_matches('/') != self.url.trim_end_matches('/');
            ensure(differs, "discoveryURL", "discoveryURL must be different from URL")?;
        }
        ensure(
            !self.audiences.is_empty() && !self.audiences.contains(&String::new()),
            "audiences",
            "Required value",
        )?;
        ensure_unique("audiences", &self.audiences)?;
        let is_known = matches!(
            (self.audience_match_policy.as_str(), self.audiences.len()),
            ("MatchAny", _) | ("", 1)
        );
        ensure(
            is_known,
            "audienceMatchPolicy",
            "must be MatchAny, or empty for a single audience",
        )
    }

    /// Returns the egress through which the provider is reached.
    pub fn egress(&self, selector: &EgressSelector) -> Result<Egress, String> {
        let name = self.egress_selector_type.as_str();
        let network = match name {
            "" => return Ok(Egress::default()),
            "cluster" => EgressNetwork::Cluster,
            "controlplane" => EgressNetwork::ControlPlane,
            _ => return Err("egress selector must be either controlplane or cluster".into()),
        };
        selector.configured(network).ok_or_else(|| {
            format!("egress lookup for {name:?} is not configured: add it to --egress-selector-config-file")
        })
    }
}

fn validate_url(field: &str, text: &str) -> Result<(), String> {
    let url: http::Uri = text
        .parse()
        .map_err(|e| format!("{field}: Invalid value: {text:?}: {e}"))?;
    ensure(url.scheme_str() == Some("https"), field, "URL scheme must be https")?;
    let has_user = url
        .authority()
        .is_some_and(|authority| authority.as_str().contains('@'));
    ensure(!has_user, field, "URL must not contain a username or password")?;
    ensure(
        !text.contains(['?', '#']),
        field,
        "URL must not contain a query or a fragment",
    )
}
