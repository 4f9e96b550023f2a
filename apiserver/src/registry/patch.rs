//! PATCH: the object is read, changed and written under its guard; a lost race starts over.

use super::create::check_namespace;
use super::update::{Updated, check_name, check_uid, check_unconditional, required_revision};
use super::{Current, MODIFIED, RACE_RETRIES_MAX, Registry, WriteRequest, Written, managed_fields, size};
use bytes::Bytes;
use keelson_kinds::unstructured;
use keelson_machinery::patch::{Error, json_patch, merge_patch};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::{codec, go_text, meta, strategic};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchType {
    Json,
    Merge,
    Strategic,
    /// Server-side apply; `force` takes fields from other managers.
    Apply {
        force: bool,
    },
}

/// A patch, read.
pub struct Patch {
    pub kind: PatchType,
    /// As it was sent.
    pub bytes: Bytes,
    /// Its JSON, but of a JSON patch.
    tree: Value,
}

impl Patch {
    pub fn new(kind: PatchType, bytes: Bytes, tree: Value) -> Result<Self, ApiError> {
        if kind != PatchType::Json && !tree.is_object() {
            return Err(ApiError::bad_request(
                "error decoding patch: the patch is not an object",
            ));
        }
        Ok(Patch { kind, bytes, tree })
    }

    /// The object as the patch makes it; with who owns its fields if it was applied.
    async fn on(&self, ask: &WriteRequest, before: &Value) -> Result<Value, ApiError> {
        let mut after = match self.kind {
            PatchType::Apply { .. } => Value::Null,
            _ => before.clone(),
        };
        match self.kind {
            PatchType::Json => json_patch(&mut after, &self.bytes).map_err(refused)?,
            PatchType::Merge => merge_patch(&mut after, &self.tree),
            PatchType::Strategic => {
                strategic::apply(strategic_type(ask)?, &mut after, &self.tree).map_err(refused)?;
            }
            PatchType::Apply { force } => after = managed_fields::apply(ask, Some(before), &self.tree, force).await?,
        }
        Ok(after)
    }

    /// The error for a patch whose outcome does not fit the kind. As upstream's, it shows that outcome, but of a strategic
    /// patch the patch itself.
    async fn unfit_outcome(&self, ask: &WriteRequest, before: &Value, why: &str) -> ApiError {
        let shown = match self.kind {
            PatchType::Apply { .. } => return ApiError::bad_request(why),
            PatchType::Strategic => go_text::plain(&self.tree),
            PatchType::Json | PatchType::Merge => match self.on(ask, before).await {
                Ok(after) => {
                    let mut text = Vec::new();
                    codec::custom_to_json(&after, &mut text);
                    String::from_utf8_lossy(&text).into_owned()
                }
                Err(e) => return e,
            },
        };
        let converted = strategic_type(ask).ok().filter(|_| self.kind == PatchType::Strategic);
        let reworded = converted.and_then(|id| unstructured::type_error(id, &self.tree, why));
        let why = reworded.as_deref().unwrap_or(why);
        ApiError::invalid("", "", "", &[FieldError::invalid("patch", &shown.into(), why)])
    }

    /// Runs `check`, which drops the nulls that a custom kind's schema forbids. An apply keeps them, so that validation
    /// refuses them as upstream's does.
    fn check_outcome(
        &self,
        request: &WriteRequest,
        outcome: &mut Value,
        check: &impl Fn(&mut Value) -> Result<(), String>,
    ) -> Result<(), String> {
        let keeps_nulls = self.is_apply()
            && request.resource.custom().is_some()
            && request.subresource != "scale"
            && has_null(&self.tree);
        let unchecked = keeps_nulls.then(|| outcome.clone());
        check(outcome)?;
        if let Some(unchecked) = unchecked {
            restore_nulls(&unchecked, outcome);
        }
        Ok(())
    }

    fn is_apply(&self) -> bool {
        matches!(self.kind, PatchType::Apply { .. })
    }
}

impl Registry {
    /// `check` looks at the patched tree (unknown fields) before it is written.
    pub async fn patch(
        &self,
        ask: &WriteRequest,
        patch: &Patch,
        check: impl Fn(&mut Value) -> Result<(), String>,
    ) -> Result<Updated, ApiError> {
        if patch.is_apply() {
            self.refuse_fields_of_other_versions(ask, &patch.tree)?;
        }
        let mut cached = self.cached(ask);
        for _ in 0..RACE_RETRIES_MAX {
            let mut current = match self.current_or(ask, cached.take()).await? {
                Some(current) => current,
                None if patch.is_apply() && ask.subresource.is_empty() => {
                    return self.apply_new(ask, patch, &check).await;
                }
                None => return Err(ask.not_found()),
            };
            let outcome = self.patch_once(ask, &mut current, patch, &check).await;
            match self.confirm(ask, &current, outcome).await? {
                Some(object) => return Ok(Updated { object, created: false }),
                None if names_version(&patch.tree) && !current.is_cached => break,
                None => {}
            }
        }
        Err(ask.conflict(MODIFIED))
    }

    /// Fails as an apply does for any unknown field. Its own schema has the fields of all versions.
    fn refuse_fields_of_other_versions(&self, request: &WriteRequest, applied: &Value) -> Result<(), ApiError> {
        let kind = &request.resource;
        let mut disabled = kind
            .type_id()
            .into_iter()
            .flat_map(|id| keelson_kinds::gated::disabled_fields(id, applied, &self.features));
        let Some(unknown) = disabled.find(|used| !used.field.exists_in(self.features.version())) else {
            return Ok(());
        };
        let message = format!(
            "failed to create typed patch object ({}/{}; {}/{}, Kind={}): .{}: field not declared in schema",
            request.namespace, request.name, kind.group, kind.version, kind.kind, unknown.path
        );
        Err(ApiError::new(500, "", message))
    }

    /// `None` when the race was lost.
    async fn patch_once(
        &self,
        ask: &WriteRequest,
        current: &mut Current,
        patch: &Patch,
        check: &impl Fn(&mut Value) -> Result<(), String>,
    ) -> Result<Option<Written>, ApiError> {
        let is_scale = ask.subresource == "scale";
        let scale = is_scale.then(|| super::scale::scale_to_change(&ask.resource, &current.value));
        let scale = scale.transpose()?;
        let before = scale.as_ref().unwrap_or(&current.value);
        let mut after = patch.on(ask, before).await?;
        size::check(&after, Some(before)).await?;
        if let Err(why) =
            check_type(ask, before, &after, patch.kind).and_then(|()| patch.check_outcome(ask, &mut after, check))
        {
            return Err(patch.unfit_outcome(ask, before, &why).await);
        }
        if after["apiVersion"].is_null() && patch.kind != PatchType::Strategic {
            let reason = "the patch removes the object's apiVersion";
            match ask.resource.custom() {
                None => return Err(ApiError::bad_request(reason)),
                Some(_) if !is_scale => return Err(ApiError::internal(reason)),
                Some(_) => {}
            }
        }
        check_name(ask, &after)?;
        check_namespace(ask, &mut after)?;
        match required_revision(&after)? {
            Some(revision) if revision != current.revision => return Err(ask.conflict(MODIFIED)),
            None if !is_scale => check_unconditional(ask)?,
            _ => {}
        }
        if !is_scale {
            return self.write(ask, current, after, patch.is_apply()).await;
        }
        if ask.resource.custom().is_none() {
            check_uid(ask, &after, meta::uid(before))?;
        } else if patch.is_apply() && self.test_group.get().is_some() {
            super::scale::check_applicable_upstream(before, &after)?;
        }
        // Nothing reads the UID from the Scale of a custom object.
        meta::set(&mut after, "uid", meta::uid(before));
        match self.update_scale(ask, &after, patch.is_apply()).await {
            Err(e) if e.reason == "Conflict" => Ok(None),
            outcome => outcome.map(|scale| Some(Written::Tree(scale))),
        }
    }

    /// Applies what is not there yet.
    async fn apply_new(
        &self,
        ask: &WriteRequest,
        patch: &Patch,
        check: &impl Fn(&mut Value) -> Result<(), String>,
    ) -> Result<Updated, ApiError> {
        if !meta::uid(&patch.tree).is_empty() {
            return Err(ask.conflict(&format!(
                "uid mismatch: the provided object specified uid {}, and no existing object was found",
                meta::uid(&patch.tree)
            )));
        }
        self.authorize_create(ask).await?;
        let force = matches!(patch.kind, PatchType::Apply { force: true });
        let mut object = managed_fields::apply(ask, None, &patch.tree, force).await?;
        patch
            .check_outcome(ask, &mut object, check)
            .map_err(ApiError::bad_request)?;
        required_revision(&object)?;
        check_name(ask, &object)?;
        meta::unset(&mut object, "resourceVersion");
        let object = self.create_once(ask, object, true).await?;
        Ok(Updated { object, created: true })
    }
}

/// Fails if a JSON patch or a merge patch has changed what kind of object it is.
fn check_type(request: &WriteRequest, before: &Value, after: &Value, patch_type: PatchType) -> Result<(), String> {
    let is_changed = |field| {
        after[field]
            .as_str()
            .is_some_and(|text| !text.is_empty() && before[field] != text)
    };
    // The validation of a custom object reports a changed type itself.
    if strategic_type(request).is_err() {
        return if after["kind"].is_null() {
            Err("Object 'Kind' is missing".into())
        } else {
            Ok(())
        };
    }
    if matches!(patch_type, PatchType::Json | PatchType::Merge) && (is_changed("kind") || is_changed("apiVersion")) {
        return Err(format!(
            "no kind {} is registered for version {}",
            after["kind"], after["apiVersion"]
        ));
    }
    Ok(())
}

/// Returns whether a value has a null outside any `metadata`.
fn has_null(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().any(|(name, field)| name != "metadata" && has_null(field)),
        Value::Array(items) => items.iter().any(has_null),
        other => other.is_null(),
    }
}

/// Puts the null fields of `original` back into its pruned form, outside any `metadata`.
fn restore_nulls(original: &Value, pruned: &mut Value) {
    match (original, pruned) {
        (Value::Object(original), Value::Object(pruned)) => {
            for (name, field) in original.iter().filter(|(name, _)| *name != "metadata") {
                if let Some(kept) = pruned.get_mut(name) {
                    restore_nulls(field, kept);
                } else if field.is_null() {
                    pruned.insert(name.clone(), Value::Null);
                }
            }
        }
        (Value::Array(original), Value::Array(pruned)) => {
            original
                .iter()
                .zip(pruned)
                .for_each(|(item, kept)| restore_nulls(item, kept));
        }
        _ => {}
    }
}

/// The type whose fields direct a strategic merge patch.
fn strategic_type(ask: &WriteRequest) -> Result<TypeId, ApiError> {
    if ask.subresource == "scale" {
        return super::scale::type_id();
    }
    let custom = || ApiError::unsupported_media_type("a custom resource has no strategic merge patch");
    ask.resource.type_id().ok_or_else(custom)
}

/// Whether the patch itself states the resourceVersion that it is for.
fn names_version(patch: &Value) -> bool {
    patch["metadata"]["resourceVersion"].is_string()
}

fn refused(e: Error) -> ApiError {
    match e {
        Error::BadRequest(m) => ApiError::bad_request(m),
        Error::Unprocessable(m) => ApiError::new(422, "Invalid", m),
        Error::TooLarge(m) => ApiError::new(413, "RequestEntityTooLarge", m),
    }
}
