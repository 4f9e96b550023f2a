//! The node ports in use, as upstream stores them: one RangeAllocation, written by compare-and-swap. Its data is a
//! big-endian number whose bit `n` stands for the range's port `n`.
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use keelson_kinds::stored::keys;
use keelson_machinery::codec;
use keelson_machinery::schema::{self, TypeId};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_storage::{Guarded, Revision, Storage};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

const KEY: &[u8] = b"/registry/ranges/servicenodeports";

pub type Ports = BTreeSet<u16>;
/// Changes a set of ports. It is called again if another server writes first.
pub type Edit<'a> = dyn FnMut(&mut Ports) -> Result<(), ApiError> + Send + 'a;

fn type_id() -> Result<TypeId, ApiError> {
    schema::by_name("io.k8s.api.core.v1.RangeAllocation")
        .ok_or_else(|| ApiError::internal("no such type: RangeAllocation"))
}

/// Reads by the stored range, which may differ from this server's.
fn decode(bytes: &[u8]) -> Result<Ports, ApiError> {
    let damaged = |why: &dyn std::fmt::Display| ApiError::internal(format!("the stored node ports are damaged: {why}"));
    let envelope = codec::unwrap_envelope(bytes).map_err(|e| damaged(&e))?;
    let stored = codec::proto_to_value(type_id()?, envelope.raw).map_err(|e| damaged(&e))?;
    let Some((first, _)) = text(&stored["range"]).split_once('-') else {
        return Ok(Ports::new());
    };
    let first: u16 = first.parse().map_err(|e| damaged(&e))?;
    let data = STANDARD.decode(text(&stored["data"])).map_err(|e| damaged(&e))?;
    let bits = data
        .iter()
        .rev()
        .flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1 == 1));
    Ok((first..=u16::MAX)
        .zip(bits)
        .filter_map(|(port, is_set)| is_set.then_some(port))
        .collect())
}

fn encode(ports: &Ports, (first, last): (u16, u16)) -> Result<Vec<u8>, ApiError> {
    let mut data = Vec::new();
    for port in ports.range(first..).take_while(|port| **port <= last) {
        let offset = usize::from(port - first);
        data.resize(offset / 8 + 1, 0_u8);
        data[offset / 8] |= 1 << (offset % 8);
    }
    data.reverse();
    let object = json!({"metadata": {}, "range": format!("{first}-{last}"), "data": STANDARD.encode(data)});
    let (mut raw, mut bytes) = (Vec::new(), Vec::new());
    codec::value_to_proto(type_id()?, &object, &mut raw).map_err(ApiError::internal)?;
    codec::wrap_envelope("v1", "RangeAllocation", &raw, &mut bytes);
    Ok(bytes)
}

pub struct Bitmap {
    storage: Arc<dyn Storage>,
    /// Inclusive.
    pub range: (u16, u16),
    /// Keeps the writers of this server from racing each other.
    turn: tokio::sync::Mutex<()>,
}

impl Bitmap {
    pub fn new(storage: Arc<dyn Storage>, range: (u16, u16)) -> Self {
        Bitmap {
            storage,
            range,
            turn: Default::default(),
        }
    }

    /// The ports at a revision of the store (0: now), and the revision of their last change.
    pub async fn read(&self, at: Revision) -> Result<(Ports, Revision), ApiError> {
        match self
            .storage
            .list(KEY, &keys::prefix_end(KEY), 1, at)
            .await?
            .items
            .first()
        {
            Some(kv) => Ok((decode(&kv.value)?, kv.mod_revision)),
            None => Ok((Ports::new(), 0)),
        }
    }

    /// Returns the key and the value with which these ports would be stored.
    pub fn stored_form(&self, ports: &Ports) -> Result<(Bytes, Bytes), ApiError> {
        Ok((KEY.into(), encode(ports, self.range)?.into()))
    }

    /// Stores what `edit` makes of the ports, and returns those that it added.
    pub async fn update(&self, edit: &mut Edit<'_>) -> Result<Ports, ApiError> {
        let _turn = self.turn.lock().await;
        // Each lost race is another server's success, and a request has its deadline.
        loop {
            let (before, revision) = self.read(0).await?;
            let mut after = before.clone();
            edit(&mut after)?;
            if after == before {
                return Ok(Ports::new());
            }
            let bytes = encode(&after, self.range)?;
            if let Guarded::Done(_) = self.storage.put(KEY, bytes.into(), revision, 0).await? {
                return Ok(&after - &before);
            }
        }
    }

    /// Marks some ports as used and others as free.
    pub async fn amend(&self, used: &Ports, free: &Ports) -> Result<(), ApiError> {
        if used.is_empty() && free.is_empty() {
            return Ok(());
        }
        let mut edit = |ports: &mut Ports| {
            *ports = &(&*ports | used) - free;
            Ok(())
        };
        self.update(&mut edit).await.map(drop)
    }
}
