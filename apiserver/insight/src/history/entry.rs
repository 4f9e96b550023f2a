//! What the journal keeps of one write.

use super::Done;
use super::shares::{self, Owner, Share};
use bytes::Bytes;
use keelson_kinds::stored::{self, digest};
use keelson_machinery::codec;
use serde_json::Value;

/// The sorts of entries, by their names in the parameter `show`.
pub const CLASSES: [&str; 4] = ["edits", "controllers", "status", "events"];
pub const EDIT: u32 = 0;
pub const CONTROLLER: u32 = 1;
pub const STATUS: u32 = 2;
pub const EVENT: u32 = 3;

/// A write without its objects. It is stored, so the numbers of its fields must stay.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// Of an unconfirmed write, the highest that its server knew.
    #[prost(uint64, tag = 1)]
    pub revision: u64,
    #[prost(uint64, tag = 2)]
    pub previous_revision: u64,
    #[prost(int64, tag = 3)]
    pub time_micros: i64,
    #[prost(uint32, tag = 4)]
    pub class: u32,
    /// `create`, `update` or `delete`.
    #[prost(string, tag = 5)]
    pub action: String,
    #[prost(string, tag = 6)]
    pub user: String,
    #[prost(string, tag = 7)]
    pub manager: String,
    #[prost(string, tag = 8)]
    pub group: String,
    #[prost(string, tag = 9)]
    pub resource: String,
    #[prost(string, tag = 10)]
    pub kind: String,
    #[prost(string, tag = 11)]
    pub subresource: String,
    #[prost(string, tag = 12)]
    pub namespace: String,
    #[prost(string, tag = 13)]
    pub name: String,
    /// Of an Event, `KIND/NAME` of its object. Of a pod that is gone, its node.
    #[prost(string, tag = 14)]
    pub related: String,
    /// With `after_len`, its part of the block's content. Both are 0 if that is not kept.
    #[prost(uint32, tag = 15)]
    pub before_len: u32,
    #[prost(uint32, tag = 16)]
    pub after_len: u32,
    #[prost(bool, tag = 17)]
    pub is_unconfirmed: bool,
    /// Of a pod that is gone, the uid by which its node knows it. Earlier releases did not store it.
    #[prost(string, tag = 18)]
    pub pod_uid: String,
    #[prost(bool, tag = 19)]
    pub is_erased: bool,
    /// Earlier releases did not store it: use [`Entry::share`].
    #[prost(fixed64, tag = 20)]
    pub stored_owner: Owner,
    /// The node that has written it, under its own name or another. It is 0 if no node has. Earlier releases did not
    /// store it.
    #[prost(fixed64, tag = 21)]
    pub writing_node: Owner,
}

impl Entry {
    /// Returns whose share of the journal it takes.
    pub fn share(&self) -> Share {
        let owner = match self.stored_owner {
            0 => shares::owner(&self.namespace, &self.user),
            owner => owner,
        };
        let node = (self.writing_node != 0).then_some(self.writing_node);
        Share { owner, node }
    }

    /// Returns whether it records the end of a pod that was on a node.
    pub fn is_placement(&self) -> bool {
        self.group.is_empty() && self.resource == "pods" && !self.related.is_empty()
    }
}

/// An entry with the object before and after it.
pub type Whole = (Entry, [Bytes; 2]);

fn raw(stored: &[u8]) -> &[u8] {
    codec::unwrap_envelope(stored).map_or(&[], |envelope| envelope.raw)
}

fn text_at(stored: &[u8], tags: [u32; 2]) -> String {
    crate::excerpt(
        &String::from_utf8_lossy(tags.into_iter().fold(raw(stored), digest::field)),
        256,
    )
}

/// `None` for a node's heartbeat, and for the end of an Event.
pub fn from_write(Done { write, time, revision }: Done, known_revision: u64) -> Option<Whole> {
    let (kind, mut content) = (&write.kind, [write.before.clone(), write.after.clone()]);
    let is_event = kind.storage_prefix == "events";
    let is_status = write.subresource == "status";
    if (is_event && write.after.is_empty())
        || (is_status && kind.is("", "nodes") && digest::is_heartbeat(raw(&write.before), raw(&write.after)))
    {
        return None;
    }
    let mut related = String::new();
    let mut pod_uid = String::new();
    if kind.is("", "pods") && write.after.is_empty() {
        related = text_at(&write.before, [2, 10]);
        let is_mirror = digest::controller(raw(&write.before)).is_some_and(|(kind, _)| kind == "Node");
        let mirror = is_mirror.then(|| stored::decode(kind, &write.before, 0).ok()).flatten();
        let static_uid = mirror.as_ref().and_then(crate::view::static_pod_uid);
        pod_uid = static_uid.unwrap_or_else(|| text_at(&write.before, [1, 5]));
    }
    if write.is_encrypted && !kind.is("", "secrets") {
        content = Default::default();
    } else if is_event {
        related = format!("{}/{}", text_at(&write.after, [2, 1]), text_at(&write.after, [2, 3]));
        content[0].clear();
    } else if kind.is("", "secrets") {
        content = without_values(content.map(|bytes| stored::decode(kind, &bytes, 0).ok()));
    }
    let action = match (write.before_revision, write.after.len()) {
        (0, _) => "create",
        (_, 0) => "delete",
        _ => "update",
    };
    let classes = [
        (is_event, EVENT),
        (is_status, STATUS),
        (write.is_of_component, CONTROLLER),
    ];
    let writing_node = shares::is_node(&write.tenant).then(|| shares::owner("", &write.tenant));
    let entry = Entry {
        writing_node: writing_node.unwrap_or_default(),
        stored_owner: shares::owner(write.object_namespace(), &write.tenant),
        pod_uid,
        revision: revision.unwrap_or(known_revision),
        previous_revision: write.before_revision,
        time_micros: time.as_microsecond(),
        class: classes
            .into_iter()
            .find_map(|(holds, class)| holds.then_some(class))
            .unwrap_or(EDIT),
        action: action.into(),
        user: crate::excerpt(&write.user, 512),
        manager: crate::excerpt(&write.manager, 128),
        group: kind.storage_version.0.to_string(),
        resource: kind.plural.to_string(),
        kind: kind.kind.to_string(),
        subresource: write.subresource,
        namespace: if kind.namespaced {
            write.namespace
        } else {
            String::new()
        },
        name: write.name,
        related,
        is_unconfirmed: revision.is_none(),
        ..Entry::default()
    };
    Some((entry, content))
}

/// Replaces the values of a Secret's data, and of its annotations, where tools keep copies of the data.
pub fn hide_values(secret: &mut Value, stand_in: impl Fn(&str, &str) -> Value) {
    for pointer in ["/data", "/stringData", "/metadata/annotations"] {
        for (key, value) in secret
            .pointer_mut(pointer)
            .and_then(Value::as_object_mut)
            .into_iter()
            .flatten()
        {
            *value = stand_in(pointer, key);
        }
    }
}

/// Two versions of a Secret as JSON that shows which keys have changed.
fn without_values(versions: [Option<Value>; 2]) -> [Bytes; 2] {
    [0, 1].map(|at| {
        let Some(mut secret) = versions[at].clone() else {
            return Bytes::new();
        };
        hide_values(&mut secret, |pointer, key| {
            let [old, new] = versions
                .each_ref()
                .map(|version| version.as_ref()?.pointer(pointer)?.get(key));
            if at == 1 && old.is_some() && old != new {
                "(hidden, changed)"
            } else {
                "(hidden)"
            }
            .into()
        });
        super::for_reading(secret).to_string().into()
    })
}
