//! Reads and validates a CredentialProviderConfig.
use crate::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 1 << 20;
const GROUP: &str = "credentialprovider.kubelet.k8s.io";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Config {
    api_version: String,
    kind: String,
    providers: Vec<CredentialProvider>,
}

/// A program that returns logins of registries (KEP-2133).
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct CredentialProvider {
    pub(super) name: String,
    pub(super) match_images: Vec<String>,
    pub(super) default_cache_duration: String,
    pub(super) api_version: String,
    pub(super) args: Vec<String>,
    pub(super) env: Vec<Variable>,
    pub(super) token_attributes: Option<TokenAttributes>,
    #[serde(skip)]
    pub(super) program: PathBuf,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Variable {
    pub name: String,
    pub value: String,
}

/// The provider acts for the pod's ServiceAccount (KEP-4412).
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct TokenAttributes {
    pub service_account_token_audience: String,
    pub cache_type: String,
    pub require_service_account: Option<bool>,
    pub required_service_account_annotation_keys: Vec<String>,
    pub optional_service_account_annotation_keys: Vec<String>,
}

impl CredentialProvider {
    /// Reads the values of `--image-credential-provider-config`, a file or a directory of files, and of
    /// `--image-credential-provider-bin-dir`. Without both there are no providers.
    pub fn load(config: Option<&Path>, bin_dir: Option<&Path>) -> Result<Vec<CredentialProvider>> {
        match (config, bin_dir) {
            (None, None) => Ok(Vec::new()),
            (Some(config), Some(bin_dir)) => load(config, bin_dir),
            _ => Err("give both --image-credential-provider-config and --image-credential-provider-bin-dir".into()),
        }
        .map_err(Error::Config)
    }

    fn validate(&self) -> Result<(), String> {
        let is_file_name = !self.name.contains(['/', ' ']) && !matches!(&*self.name, "" | "." | "..");
        ensure(is_file_name, "name: Invalid value: must be a file name without spaces")?;
        ensure(
            is_version_of(GROUP, &self.api_version),
            &format!("apiVersion: Unsupported value: {:?}: use {GROUP}/v1", self.api_version),
        )?;
        ensure(!self.match_images.is_empty(), "matchImages: Required value")?;
        for pattern in &self.match_images {
            url::Url::parse(&format!("https://{pattern}"))
                .map_err(|e| format!("matchImages: Invalid value: {pattern:?}: {e}"))?;
        }
        ensure(
            !self.default_cache_duration.is_empty(),
            "defaultCacheDuration: Required value",
        )?;
        keelson_stdx::duration::parse(&self.default_cache_duration)
            .map_err(|why| format!("defaultCacheDuration: Invalid value: {why}"))?;
        let Some(token) = &self.token_attributes else {
            return Ok(());
        };
        ensure(
            self.api_version.ends_with("/v1"),
            &format!("tokenAttributes: Forbidden: only supported for {GROUP}/v1"),
        )?;
        token.validate().map_err(|why| format!("tokenAttributes.{why}"))
    }
}

impl TokenAttributes {
    fn validate(&self) -> Result<(), String> {
        ensure(
            !self.service_account_token_audience.is_empty(),
            "serviceAccountTokenAudience: Required value",
        )?;
        ensure(
            matches!(&*self.cache_type, "ServiceAccount" | "Token"),
            "cacheType: Unsupported value: must be ServiceAccount or Token",
        )?;
        let is_required = self
            .require_service_account
            .ok_or("requireServiceAccount: Required value")?;
        let (required, optional) = (
            &self.required_service_account_annotation_keys,
            &self.optional_service_account_annotation_keys,
        );
        ensure(
            is_required || required.is_empty(),
            "requiredServiceAccountAnnotationKeys: Forbidden: requireServiceAccount is false",
        )?;
        let mut seen = BTreeSet::new();
        for (list, keys) in [("required", required), ("optional", optional)] {
            for key in keys {
                let is_valid = keelson_machinery::names::qualified_name(&key.to_lowercase()).is_empty();
                let problem = if is_valid { "Duplicate" } else { "Invalid" };
                ensure(
                    is_valid && seen.insert(key),
                    &format!("{list}ServiceAccountAnnotationKeys: {problem} value: {key:?}"),
                )?;
            }
        }
        Ok(())
    }
}

fn ensure(holds: bool, why: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| why.to_owned())
}

fn is_version_of(group: &str, api_version: &str) -> bool {
    matches!(api_version.strip_prefix(group), Some("/v1" | "/v1beta1" | "/v1alpha1"))
}

fn load(config: &Path, bin_dir: &Path) -> Result<Vec<CredentialProvider>, String> {
    let is_config = |file: &PathBuf| {
        file.is_file()
            && file
                .extension()
                .is_some_and(|e| e == "json" || e == "yaml" || e == "yml")
    };
    let files = match std::fs::read_dir(config) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).filter(is_config).collect(),
        Err(_) => BTreeSet::from([config.to_owned()]),
    };
    ensure(
        !files.is_empty(),
        &format!("no configuration files found in directory {config:?}"),
    )?;
    let mut providers = Vec::new();
    for file in files {
        let bytes = keelson_stdx::read_limited(&file, FILE_BYTES_MAX)?;
        providers.extend(decode(&bytes).map_err(|why| format!("error decoding config {file:?}: {why}"))?);
    }
    let invalid = "failed to validate credential provider config: providers";
    ensure(!providers.is_empty(), &format!("{invalid}: Required value"))?;
    let mut names = BTreeSet::new();
    for (index, provider) in providers.iter_mut().enumerate() {
        provider.validate().map_err(|why| format!("{invalid}[{index}].{why}"))?;
        ensure(
            names.insert(provider.name.clone()),
            &format!(
                "duplicate provider name {:?} found in configuration file(s)",
                provider.name
            ),
        )?;
        provider.program = bin_dir.join(&provider.name);
        let runs = provider
            .program
            .metadata()
            .is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0);
        ensure(
            runs,
            &format!("plugin binary executable {} did not exist", provider.program.display()),
        )?;
    }
    Ok(providers)
}

fn decode(bytes: &[u8]) -> Result<Vec<CredentialProvider>, String> {
    let mut tree = keelson_yaml::parse(bytes).map_err(|e| e.to_string())?;
    // `args:` without a value is null, which Go reads as an absent field.
    let mut open = vec![&mut tree];
    while let Some(value) = open.pop() {
        match value {
            serde_json::Value::Array(items) => open.extend(items),
            serde_json::Value::Object(fields) => {
                fields.retain(|_, value| !value.is_null());
                open.extend(fields.values_mut());
            }
            _ => {}
        }
    }
    let config: Config = serde_json::from_value(tree).map_err(|e| e.to_string())?;
    let is_known =
        config.kind == "CredentialProviderConfig" && is_version_of("kubelet.config.k8s.io", &config.api_version);
    ensure(
        is_known,
        "expected a CredentialProviderConfig of kubelet.config.k8s.io/v1",
    )?;
    Ok(config.providers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_mistake_is_named() {
        let token = |field: &str, value| json!({"tokenAttributes": {field: value}});
        for (change, expected) in [
            (json!({}), "duplicate provider name"),
            (json!({"name": "missing"}), "did not exist"),
            (json!({"name": "../sh"}), "[0].name"),
            (json!({"matchimages": []}), "unknown field"),
            (json!({"matchImages": []}), "matchImages: Required"),
            (json!({"matchImages": ["a:*"]}), "matchImages: Invalid"),
            (json!({"apiVersion": "v1"}), "apiVersion"),
            (
                json!({"apiVersion": format!("{GROUP}/v1beta1")}),
                "tokenAttributes: Forbidden",
            ),
            (json!({"defaultCacheDuration": null}), "Duration: Required"),
            (json!({"defaultCacheDuration": "-1s"}), "Duration: Invalid"),
            (token("cacheType", json!(null)), "cacheType"),
            (token("serviceAccountTokenAudience", json!("")), "Audience"),
            (token("requireServiceAccount", json!(null)), "Account: Required"),
            (
                token("requiredServiceAccountAnnotationKeys", json!(["a"])),
                "Keys: Forbidden",
            ),
            (
                token("optionalServiceAccountAnnotationKeys", json!(["a", "a"])),
                "Keys: Duplicate",
            ),
        ] {
            let mut provider = json!({"name": "sh", "apiVersion": format!("{GROUP}/v1"), "args": null,
                "matchImages": ["*.*.example:5000/a"], "defaultCacheDuration": "0",
                "tokenAttributes": {"serviceAccountTokenAudience": "a", "cacheType": "Token",
                    "requireServiceAccount": false}});
            keelson_machinery::patch::merge_patch(&mut provider, &change);
            let config = json!({"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig",
                "providers": [provider]});
            let dir = tempfile::tempdir().unwrap();
            for (name, text) in [
                ("0.bak", "[".into()),
                ("1.json", config.to_string()),
                ("2.yml", config.to_string()),
            ] {
                std::fs::write(dir.path().join(name), text).unwrap();
            }
            let error = load(dir.path(), Path::new("/bin")).unwrap_err();
            assert!(error.contains(expected), "{change}: {error}");
        }
    }
}
