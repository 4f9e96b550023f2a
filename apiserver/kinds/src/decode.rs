//! Checks the tree of a request against its kind: types, unknown fields and quantities.

use super::custom::Custom;
use super::quantities;
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use keelson_machinery::strict;
use keelson_upstream::KubernetesVersion;
use serde_json::Value;

/// `fieldValidation` of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    Ignore,
    Warn,
    Strict,
}

impl Validation {
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        match text {
            "" | "Warn" => Ok(Validation::Warn),
            "Ignore" => Ok(Validation::Ignore),
            "Strict" => Ok(Validation::Strict),
            other => {
                let e = keelson_machinery::status::FieldError::not_supported(
                    "fieldValidation",
                    &other.into(),
                    &["", "Ignore", "Strict", "Warn"],
                );
                Err(ApiError::invalid("meta.k8s.io", "CreateOptions", "", &[e]))
            }
        }
    }
}

/// A body as a tree, with what to warn of.
#[derive(Debug)]
pub struct Decoded {
    pub value: Value,
    pub warnings: Vec<String>,
}

/// Where the fields of a kind are listed.
#[derive(Clone, Copy)]
pub enum Fields<'a> {
    /// In the table of built-in types. Without a version, the fields of all versions are known.
    BuiltIn(TypeId, Option<KubernetesVersion>),
    /// In the schema of its definition.
    Custom(&'a Custom),
}

/// Removes fields that the kind does not have. Depending on `validation`, these and the `duplicates` are warnings or an
/// error. The error does not name the object.
pub fn check(
    mut value: Value,
    fields: Fields<'_>,
    duplicates: Vec<String>,
    validation: Validation,
) -> Result<Decoded, String> {
    let mut problems = match fields {
        Fields::BuiltIn(id, version) => {
            let unknown = strict::prune_unknown_in(version, id, &mut value)?;
            quantities::read(id, &mut value)?;
            unknown
        }
        Fields::Custom(custom) => custom.read_request(&mut value)?,
    };
    problems.extend(duplicates);
    let warnings = match validation {
        Validation::Strict if !problems.is_empty() => {
            return Err(format!("strict decoding error: {}", problems.join(", ")));
        }
        Validation::Warn => problems,
        _ => Vec::new(),
    };
    Ok(Decoded { value, warnings })
}
