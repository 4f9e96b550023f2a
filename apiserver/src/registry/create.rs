//! POST.

use super::{Registry, WriteRequest, Written, managed_fields, put_bytes, size};
use crate::aggregation::placeholder;
use crate::allocation::Reservation;
use crate::test_group;
use keelson_admission::Operation;
use keelson_kinds::stored;

use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use serde_json::Value;

/// Letters and digits of generated suffixes: no vowels and nothing that looks like another
/// (upstream: apimachinery/pkg/util/rand).
const SUFFIX_ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LEN: usize = 5;
/// A name is at most this long before its suffix, bytes.
const GENERATED_BASE_LEN_MAX: usize = 58;
/// How many generated names are tried.
const GENERATE_TRIES: usize = 8;

fn suffix() -> String {
    use rand::Rng;
    let mut rng = rand::rng();
    (0..SUFFIX_LEN)
        .map(|_| SUFFIX_ALPHABET[rng.random_range(0..SUFFIX_ALPHABET.len())] as char)
        .collect()
}

fn generate(base: &str) -> String {
    let mut end = base.len().min(GENERATED_BASE_LEN_MAX);
    while !base.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{}", &base[..end], suffix())
}

/// The outcome of one attempt to create an object.
enum Attempt {
    Created(Written),
    /// Another object has the name that was generated.
    NameTaken(ApiError),
}

impl Registry {
    pub async fn create(&self, ask: &WriteRequest, object: Value) -> Result<Written, ApiError> {
        if meta::name(&object).is_empty() {
            return Box::pin(self.create_decoded(ask, object.clone(), || Ok(object.clone()))).await;
        }
        self.create_once(ask, object, false).await
    }

    /// Creates an object that `decode_again` can produce once more, in case its generated name is taken.
    ///
    /// That is rare, so no copy of the tree is kept for it.
    pub(crate) async fn create_decoded(
        &self,
        request: &WriteRequest,
        mut object: Value,
        decode_again: impl Fn() -> Result<Value, ApiError>,
    ) -> Result<Written, ApiError> {
        let mut tries = 1;
        loop {
            match self.attempt_create(request, object, false).await? {
                Attempt::Created(written) => return Ok(written),
                Attempt::NameTaken(error) if tries == GENERATE_TRIES => return Err(error),
                Attempt::NameTaken(_) => object = decode_again()?,
            }
            tries += 1;
        }
    }

    /// Creates an object that has a name. `applied` means that it says already who owns its fields.
    pub(super) async fn create_once(
        &self,
        request: &WriteRequest,
        object: Value,
        applied: bool,
    ) -> Result<Written, ApiError> {
        match self.attempt_create(request, object, applied).await? {
            Attempt::Created(written) => Ok(written),
            Attempt::NameTaken(error) => Err(error),
        }
    }

    async fn attempt_create(&self, ask: &WriteRequest, mut object: Value, applied: bool) -> Result<Attempt, ApiError> {
        if ask.resource.custom().is_some_and(|c| c.definition.is_terminating) {
            let r = &ask.resource;
            let mut e = ApiError::method_not_allowed(&r.group, &r.plural, "create");
            e.message = "create not allowed while custom resource definition is terminating".into();
            return Err(e);
        }
        check_metadata(ask, &mut object)?;
        size::check_containers(&ask.resource, &object)?;
        let mut ask = ask.clone();
        ask.name = meta::name(&object).to_owned();
        keelson_kinds::default(&ask.resource, &mut object);
        ask.resource.strategy().default_gated(&self.features, &mut object);
        size::check(&object, None).await?;
        if !applied {
            managed_fields::record(&ask, self.features.version(), None, &mut object).await?;
        }
        let entries = object["metadata"].get("managedFields").cloned();
        // Before there is a name or a uid, as upstream: a refusal then has the same words each time, and events of it
        // are counted as one.
        if self.mutate(&ask, Operation::Create, &mut object, None).await? {
            check_metadata(&ask, &mut object)?;
            ask.name = meta::name(&object).to_owned();
        }
        managed_fields::after_admission(&ask, entries, &mut object);
        // Admission may add what has defaults of its own (volumes, tolerations).
        keelson_kinds::default(&ask.resource, &mut object);
        ask.resource.strategy().default_gated(&self.features, &mut object);
        let generated = meta::name(&object).is_empty();
        meta::set(&mut object, "uid", uuid::Uuid::new_v4().to_string());
        meta::set(
            &mut object,
            "creationTimestamp",
            keelson_machinery::time::format(jiff::Timestamp::now()),
        );
        if generated {
            ask.name = generate(meta::generate_name(&object));
            meta::set(&mut object, "name", ask.name.as_str());
        }
        match self.create_named(&ask, object).await {
            Err(error) if generated && error.reason == "AlreadyExists" => Ok(Attempt::NameTaken(error)),
            outcome => outcome.map(Attempt::Created),
        }
    }

    async fn create_named(&self, ask: &WriteRequest, object: Value) -> Result<Written, ApiError> {
        let mut reservation = Reservation::default();
        let written = self.create_reserved(ask, object, &mut reservation).await;
        reservation.finish().await;
        written
    }

    async fn create_reserved(
        &self,
        ask: &WriteRequest,
        mut object: Value,
        reservation: &mut Reservation,
    ) -> Result<Written, ApiError> {
        let r = &*ask.resource;
        let context = ask.context(self.features);
        // Only now: a Job's selector is made of its uid and its name.
        keelson_kinds::prepare_for_create(&context, &mut object);
        size::check(&object, None).await?;
        if let Some(allocation) = self.allocate(ask, &mut object, None, reservation) {
            allocation.await?;
        }
        let errors = keelson_kinds::validate_create(&context, &object);
        if !errors.is_empty() {
            return Err(ApiError::invalid(&r.group, &r.kind, &ask.name, &errors));
        }
        ask.warnings.add(r.strategy().warnings(&context, &object, None));
        test_group::validate(self, ask, &object, None)?;
        self.admit(ask, Operation::Create, &object, None).await?;
        // Only now: upstream's store refuses it, so whatever else is wrong is told first.
        let sent_version = meta::resource_version(&object).to_owned();
        if !ask.dry_run && matches!(super::update::required_revision(&object), Ok(Some(_))) {
            return Err(ApiError::new(
                500,
                "",
                "resourceVersion should not be set on objects to be created",
            ));
        }
        stored::set_gvk(r, &mut object);
        if let Some(group) = self
            .test_group
            .get()
            .filter(|_| test_group::is_reset(r) && !ask.dry_run)
        {
            return Box::pin(group.clone().reset(self, ask, object))
                .await
                .map(Written::Tree);
        }
        let replaces_placeholder = placeholder::may_be(r, &ask.name) && !placeholder::is_placeholder(&object);
        let bytes = stored::encode(r, object).await?;
        if ask.dry_run {
            let (taken, _) = self.storage.get(&ask.key()).await.map_err(super::storage_error)?;
            let is_placeholder = replaces_placeholder && Box::pin(placeholder::stored(self, ask)).await?.is_some();
            return match taken.filter(|_| !is_placeholder) {
                Some(_) => Err(ApiError::already_exists(&r.group, &r.plural, &ask.name)),
                None => Written::read(r, bytes.into(), 0).await?.into_tree(r).map(|mut o| {
                    meta::unset(&mut o, "resourceVersion");
                    if !sent_version.is_empty() {
                        meta::set(&mut o, "resourceVersion", sent_version);
                    }
                    Written::Tree(o)
                }),
            };
        }
        let copy = replaces_placeholder.then(|| bytes.clone());
        let mut written = put_bytes(self, ask, bytes, Default::default(), reservation).await?;
        if written.is_none()
            && let Some(bytes) = copy
            && let Some(current) = Box::pin(placeholder::stored(self, ask)).await?
        {
            written = Box::pin(put_bytes(self, ask, bytes, current.base(), reservation)).await?;
        }
        written.ok_or_else(|| ApiError::already_exists(&r.group, &r.plural, &ask.name))
    }
}

fn check_metadata(ask: &WriteRequest, object: &mut Value) -> Result<(), ApiError> {
    let r = &*ask.resource;
    if !object.is_object() {
        return Err(ApiError::bad_request("the request's body is not an object"));
    }
    if !object["metadata"].is_object() {
        object["metadata"] = Value::Object(Default::default());
    }
    check_namespace(ask, object)?;
    for field in ["selfLink", "deletionTimestamp", "deletionGracePeriodSeconds"] {
        meta::unset(object, field);
    }
    if meta::name(object).is_empty() && meta::generate_name(object).is_empty() {
        // Upstream invents a name for this one kind.
        if r.is("", "limitranges") {
            meta::set(object, "name", uuid::Uuid::new_v4().to_string());
            return Ok(());
        }
        let missing = FieldError::required("metadata.name", "name or generateName is required");
        return Err(ApiError::invalid(&r.group, &r.kind, "", &[missing]));
    }
    Ok(())
}

/// The body's namespace is the request's, or absent.
pub(super) fn check_namespace(ask: &WriteRequest, object: &mut Value) -> Result<(), ApiError> {
    if !ask.resource.namespaced {
        meta::unset(object, "namespace");
        return Ok(());
    }
    match meta::namespace(object) {
        "" => {
            let namespace = if ask.namespace.is_empty() {
                "default"
            } else {
                &ask.namespace
            };
            meta::set(object, "namespace", namespace);
            Ok(())
        }
        same if same == ask.namespace => Ok(()),
        _ => Err(ApiError::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_keep_their_base_and_fit() {
        let name = generate("web-");
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        assert_eq!(generate(&"x".repeat(200)).len(), 63);
        assert_ne!(generate("a-"), generate("a-"));
    }
}
