//! Objects are measured before a tree is built of them, and again after each step that can enlarge them.

use crate::flow_control::heavy;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, POD_CONTAINERS_MAX, POLICIES_TREE_BYTES_MAX, UNMEASURED_BYTES_MAX};
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::schema::TypeId;
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::items;
use serde_json::Value;
use std::sync::Arc;

/// Bytes of text by which an object that is past the limits already may grow, and as many values: a write still has
/// to record its manager, or a deletion its finalizer.
const GROWTH_MAX: usize = 1000;

/// The size of encoded bytes as a tree; nothing for a few. Many are measured off the shared threads.
pub(crate) async fn measure(bytes: &[u8], expected: Option<TypeId>) -> Result<Size, ApiError> {
    if bytes.len() <= UNMEASURED_BYTES_MAX {
        return Ok(Size::default());
    }
    if bytes.len() > LIGHT_BYTES_MAX {
        heavy::hold(bytes.len())?;
        heavy::move_off().await;
    }
    Ok(Size::of_encoded(bytes, expected))
}

/// Waits until a stored object may be decoded. No limit applies to what is stored.
pub(crate) async fn before_decoding(stored: &[u8]) -> Result<(), ApiError> {
    heavy::make_room(measure(stored, None).await?).await
}

/// Before the objects of a namespace that apply to a request are decoded together. Refuses too many.
pub(super) async fn before_listing(kind: &Kind, objects: &[Arc<Object>]) -> Result<(), ApiError> {
    if objects.iter().map(|object| object.value.len()).sum::<usize>() <= UNMEASURED_BYTES_MAX {
        return Ok(());
    }
    let mut size = Size::default();
    for object in objects {
        size.include(Size::of_encoded(&object.value.unpack(), None));
        if size.memory_bytes() > POLICIES_TREE_BYTES_MAX {
            return Err(ApiError::too_large(format!(
                "the {} of this namespace are too large to apply: limit is {POLICIES_TREE_BYTES_MAX} bytes in memory for all of them; delete or shorten some",
                kind.plural
            )));
        }
    }
    heavy::resize(size).await
}

/// Refuses a new pod that admission would multiply, before any work is done for each container.
pub(super) fn check_containers(kind: &Kind, object: &Value) -> Result<(), ApiError> {
    let count = |list: &str| items(&object["spec"][list]).len();
    if kind.is("", "pods") && count("containers") + count("initContainers") > POD_CONTAINERS_MAX {
        return Err(ApiError::too_large(format!(
            "Request entity too large: limit is {POD_CONTAINERS_MAX} containers in one pod; split it into several pods"
        )));
    }
    Ok(())
}

/// Refuses an object that is past the limits, unless `old` was so too and it has hardly grown.
pub(super) async fn check(object: &Value, old: Option<&Value>) -> Result<(), ApiError> {
    let size = Size::of(object);
    if let Err(refusal) = size.check() {
        let is_no_larger = |old: Size| {
            size.depth <= old.depth
                && size.values <= old.values + GROWTH_MAX
                && size.text_bytes <= old.text_bytes + GROWTH_MAX
        };
        if !old
            .map(Size::of)
            .is_some_and(|old| old.check().is_err() && is_no_larger(old))
        {
            return Err(refusal);
        }
    }
    heavy::resize(size).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_machinery::limits::VALUES_MAX;

    #[tokio::test]
    async fn an_object_stored_past_the_limits_can_change_but_not_grow() {
        let list = |length: usize| Value::from(vec![0; length]);
        let (within, past) = (list(VALUES_MAX - 1), list(VALUES_MAX + 1));
        for (new, old, is_accepted) in [
            (&within, None, true),
            (&past, None, false),
            (&past, Some(&within), false),
            (&list(VALUES_MAX + 2), Some(&past), true),
            (&list(VALUES_MAX + 2 * GROWTH_MAX), Some(&past), false),
        ] {
            assert_eq!(check(new, old).await.is_ok(), is_accepted);
        }
    }
}
