//! PUT, and the part of PATCH that writes.

use super::create::check_namespace;
use super::{Current, MODIFIED, RACE_RETRIES_MAX, Registry, WriteRequest, Written, managed_fields, put_bytes, size};
use crate::allocation::Reservation;
use keelson_admission::Operation;
use keelson_kinds::Kind;
use keelson_kinds::stored::{self, keys};
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_storage::Revision;
use serde_json::Value;

/// What an update came to.
#[derive(Debug)]
pub struct Updated {
    pub object: Written,
    pub created: bool,
}

impl Registry {
    /// Replaces an object, or one of its subresources.
    pub async fn update(&self, ask: &WriteRequest, mut object: Value) -> Result<Updated, ApiError> {
        check_name(ask, &object)?;
        check_namespace(ask, &mut object)?;
        if ask.subresource == "scale" {
            let scale = self.update_scale(ask, &object, false).await?;
            return Ok(Updated {
                object: Written::Tree(scale),
                created: false,
            });
        }
        let wanted = meta::resource_version(&object).to_owned();
        let is_conditional = !matches!(wanted.as_str(), "" | "0");
        let strategy = ask.resource.strategy();
        let mut cached = self.cached(ask).filter(|kv| wanted == kv.mod_revision.to_string());
        for _ in 0..RACE_RETRIES_MAX {
            let Some(mut current) = self.current_or(ask, cached.take()).await? else {
                if strategy.allow_create_on_update() && ask.subresource.is_empty() {
                    check_uid(ask, &object, "")?;
                    required_revision(&object)?;
                    meta::unset(&mut object, "resourceVersion");
                    self.authorize_create(ask).await?;
                    let object = self.create(ask, object).await?;
                    return Ok(Updated { object, created: true });
                }
                return Err(ask.not_found());
            };
            // A conditional update has one try, and nobody needs the object after it.
            let new = match is_conditional {
                true => std::mem::take(&mut object),
                false => object.clone(),
            };
            check_uid(ask, &new, meta::uid(&current.value))?;
            if !is_conditional {
                check_unconditional(ask)?;
            } else if required_revision(&new)? != Some(current.revision) && !seeded!(ResourceVersionIgnored) {
                return Err(ask.conflict(MODIFIED));
            }
            let outcome = self.write(ask, &mut current, new, false).await;
            match self.confirm(ask, &current, outcome).await? {
                Some(object) => return Ok(Updated { object, created: false }),
                None if current.is_cached && self.stored(ask).await?.is_none() => return Err(ask.not_found()),
                None if is_conditional => return Err(ask.conflict(MODIFIED)),
                None => {}
            }
        }
        Err(ask.conflict(MODIFIED))
    }

    /// Applies a change to the stored object, which must have this resourceVersion.
    ///
    /// It decodes the object once, where a get and an update would decode it twice.
    pub(crate) async fn modify(
        &self,
        request: &WriteRequest,
        resource_version: &str,
        change: impl FnOnce(&mut Value),
    ) -> Result<(), ApiError> {
        let mut current = self.current(request).await?.ok_or_else(|| request.not_found())?;
        if meta::resource_version(&current.value) != resource_version {
            return Err(request.conflict(MODIFIED));
        }
        let mut object = current.value.clone();
        change(&mut object);
        let written = self.write(request, &mut current, object, false).await?;
        written.map(drop).ok_or_else(|| request.conflict(MODIFIED))
    }

    /// Writes `new` over `current`: prepared, admitted and validated. `None` when the race was lost. `owned`: it says
    /// already who owns its fields. Afterwards `current` may lack its tree.
    pub(super) async fn write(
        &self,
        ask: &WriteRequest,
        current: &mut Current,
        new: Value,
        owned: bool,
    ) -> Result<Option<Written>, ApiError> {
        let mut reservation = Reservation::default();
        let written = self.write_reserved(ask, current, new, owned, &mut reservation).await;
        reservation.finish().await;
        written
    }

    async fn write_reserved(
        &self,
        ask: &WriteRequest,
        current: &mut Current,
        mut new: Value,
        owned: bool,
        reservation: &mut Reservation,
    ) -> Result<Option<Written>, ApiError> {
        let (r, old) = (&*ask.resource, &current.value);
        // An unconditional update is one of what is there now.
        meta::set(&mut new, "resourceVersion", current.revision.to_string());
        keep_system_fields(&mut new, old);
        keelson_kinds::default(r, &mut new);
        size::check(&new, Some(old)).await?;
        if !owned {
            managed_fields::record(ask, self.features.version(), Some(old), &mut new).await?;
        }
        let entries = new["metadata"].get("managedFields").cloned();
        // Admission first: what it adds must not escape the strategy (upstream: rest.DefaultUpdatedObjectInfo).
        if self.mutate(ask, Operation::Update, &mut new, Some(old)).await? {
            check_namespace(ask, &mut new)?;
            keep_system_fields(&mut new, old);
        }
        managed_fields::after_admission(ask, entries, &mut new);
        keelson_kinds::default(r, &mut new);
        // An object of an earlier version lacks these, and its next writer must not come to own them.
        r.strategy().default_gated(&self.features, &mut new);
        keelson_kinds::prepare_for_update(&ask.context(self.features), &mut new, old);
        size::check(&new, Some(old)).await?;
        let context = ask.context(self.features);
        if let Some(allocation) = self.allocate(ask, &mut new, Some(old), reservation) {
            allocation.await?;
        }
        let errors = keelson_kinds::validate_update(&context, &new, old);
        // An earlier build or a write of the status may have left the object invalid. Its finalizers must still come off.
        let is_no_worse = || {
            meta::deletion_timestamp(old).is_some()
                && errors.is_subset(&keelson_kinds::validate_update(&context, old, old))
        };
        if !errors.is_empty() && !is_no_worse() {
            return Err(ApiError::invalid(&r.group, &r.kind, &ask.name, &errors));
        }
        ask.warnings.add(r.strategy().warnings(&context, &new, Some(old)));
        crate::test_group::validate(self, ask, &new, Some(old))?;
        self.admit(ask, Operation::Update, &new, Some(old)).await?;
        stored::set_gvk(r, &mut new);
        managed_fields::settle(r, old, &mut new)?;
        let last = is_finished(r, &new, old).then(|| new.clone());
        let mut bytes = stored::encode(r, new).await?;
        if current.has_partial_spec {
            bytes = stored::with_spec_of(&bytes, &current.bytes).map_err(|error| stored::damaged(r, &error))?;
        }
        if let Some(last) = last.filter(|_| !ask.dry_run) {
            let gone = self.remove_finished(ask, current, last).await?;
            return Ok(gone.map(Written::Tree));
        }
        // Hundreds of writes may wait for one sync. Their trees would push each other out of the processor's caches.
        current.value = Value::Null;
        if ask.dry_run || self.holds(ask, current, &bytes).await? {
            // The same change may have been written through another server a moment ago.
            self.note_for_admission(ask, current.revision);
            return Written::read(r, bytes.into(), current.revision).await.map(Some);
        }
        put_bytes(self, ask, bytes, current.base(), reservation).await
    }
}

/// Returns the revision that the object must still have in the store, if its resourceVersion names one.
pub(super) fn required_revision(object: &Value) -> Result<Option<Revision>, ApiError> {
    match meta::resource_version(object) {
        "" | "0" => Ok(None),
        text => match text.parse() {
            Ok(revision) => Ok(Some(revision)),
            Err(_) => Err(ApiError::new(
                500,
                "",
                format!("strconv.ParseUint: parsing {text:?}: invalid syntax"),
            )),
        },
    }
}

/// Fails if the kind cannot be updated without a resourceVersion.
pub(super) fn check_unconditional(request: &WriteRequest) -> Result<(), ApiError> {
    let kind = &request.resource;
    if kind.strategy().allow_unconditional_update() {
        return Ok(());
    }
    let error = FieldError::invalid("metadata.resourceVersion", &0.into(), "must be specified for an update");
    // Here upstream's error names the resource, not the kind.
    Err(ApiError::invalid(&kind.group, &kind.plural, &request.name, &[error]))
}

/// The request was authorized for the name in its URL: the body may have no other.
pub(super) fn check_name(ask: &WriteRequest, object: &Value) -> Result<(), ApiError> {
    match meta::name(object) {
        "" => Err(ApiError::bad_request(format!(
            "the name of the object ({} based on URL) was undeterminable: name must be provided",
            ask.name
        ))),
        n if n == ask.name => Ok(()),
        other => Err(ApiError::bad_request(format!(
            "the name of the object ({other}) does not match the name on the URL ({})",
            ask.name
        ))),
    }
}

/// Checks the UID in the body of a PUT, which is a precondition. `stored_uid` is empty if there is no object.
pub(super) fn check_uid(request: &WriteRequest, object: &Value, stored_uid: &str) -> Result<(), ApiError> {
    let sent_uid = meta::uid(object);
    if sent_uid.is_empty() || sent_uid == stored_uid {
        return Ok(());
    }
    let key = String::from_utf8_lossy(&request.key()).into_owned();
    let key = key.trim_start_matches(keys::ROOT.trim_end_matches('/'));
    Err(request.conflict(&format!(
        "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: UID in precondition: {sent_uid}, UID in object meta: {stored_uid}"
    )))
}

/// Restores the fields that only the server writes. It leaves those changes in place that validation must refuse.
fn keep_system_fields(new: &mut Value, old: &Value) {
    let restored_fields = [
        ("uid", meta::uid(new).is_empty()),
        ("creationTimestamp", true),
        ("deletionTimestamp", meta::deletion_timestamp(old).is_some()),
        (
            "deletionGracePeriodSeconds",
            new["metadata"]["deletionGracePeriodSeconds"].is_null(),
        ),
        ("generation", true),
    ];
    for (field, _) in restored_fields.into_iter().filter(|(_, is_restored)| *is_restored) {
        match &old["metadata"][field] {
            Value::Null => drop(meta::unset(new, field)),
            value => meta::set(new, field, value.clone()),
        }
    }
    meta::unset(new, "selfLink");
}

/// Whether nothing holds a deleted object any more (upstream: registry.ShouldDeleteDuringUpdate).
pub(super) fn is_finished(kind: &Kind, new: &Value, old: &Value) -> bool {
    let grace = new["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or(0);
    meta::deletion_timestamp(new).is_some()
        && meta::deletion_timestamp(old).is_some()
        && meta::finalizers(new).is_empty()
        && grace == 0
        && !kind.strategy().holds(new)
}
