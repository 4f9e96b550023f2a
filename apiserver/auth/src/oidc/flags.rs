//! The `--oidc-*` flags, which describe one issuer.
use super::config::{ClaimRule, JwtAuthenticator};
use keelson_api_common::config_file;
use std::path::PathBuf;

/// Each field is the flag of its name.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub issuer_url: String,
    pub client_id: String,
    pub ca_file: Option<PathBuf>,
    pub username_claim: String,
    /// Empty: the issuer and `#`, unless the claim is `email`. `-`: none.
    pub username_prefix: String,
    pub groups_claim: String,
    pub groups_prefix: String,
    pub signing_algs: Vec<String>,
    pub required_claims: Vec<(String, String)>,
}

impl Flags {
    /// The entry of a configuration file that says the same.
    pub(super) fn authenticator(&self) -> Result<JwtAuthenticator, String> {
        let mut jwt = JwtAuthenticator::default();
        jwt.issuer.url.clone_from(&self.issuer_url);
        jwt.issuer.audiences.push(self.client_id.clone());
        if let Some(path) = &self.ca_file {
            jwt.issuer.certificate_authority = keelson_stdx::decode_text(&config_file::contents(path)?)?.into_owned();
            config_file::ensure(
                !jwt.issuer.certificate_authority.is_empty(),
                "--oidc-ca-file",
                "the file is empty",
            )?;
            keelson_pki::Roots::from_pem(jwt.issuer.certificate_authority.as_bytes())
                .map_err(|error| format!("--oidc-ca-file: {}: {error}", path.display()))?;
        }
        let mappings = &mut jwt.claim_mappings;
        mappings.username.claim.clone_from(&self.username_claim);
        mappings.username.prefix = Some(match self.username_prefix.as_str() {
            "" if self.username_claim != "email" => format!("{}#", self.issuer_url),
            "-" => String::new(),
            prefix => prefix.to_owned(),
        });
        mappings.groups.claim.clone_from(&self.groups_claim);
        mappings.groups.prefix = Some(self.groups_prefix.clone());
        let rule = |(claim, required_value)| ClaimRule {
            claim,
            required_value,
            ..ClaimRule::default()
        };
        jwt.claim_validation_rules = self.required_claims.iter().cloned().map(rule).collect();
        Ok(jwt)
    }
}
