//! Reads a protobuf message as the JSON that Go would write of it, in one pass over the table.

use super::output::{Output, Verdict};
use super::projection::{Choice, Projection};
use super::wire::{self, Payload, Records};
use super::{DEPTH_MAX, Error, MAGIC, raw_json, time, too_deep, unwrap_envelope};
use crate::resources;
use crate::schema::{self, Field, JSON_SCHEMA_PROPS, Kind, Shape, Type, TypeId};
use keelson_stdx::duration;
use std::cell::RefCell;

/// How deep JSON text inside a message may nest, in levels. Go's decoder ends at 10,000, and counts the object and the
/// list around it.
const EMBEDDED_DEPTH_MAX: usize = 9_000;

/// What is added to a stored message, and what is left out of it.
#[derive(Clone, Copy, Default)]
pub struct View<'a> {
    /// `apiVersion` and `kind`, which are written first.
    pub gvk: Option<(&'a str, &'a str)>,
    /// Replaces `metadata.resourceVersion`.
    pub resource_version: Option<u64>,
    /// It must be a projection of the message's type.
    pub fields: Option<&'a Projection>,
}

pub(super) fn read<O: Output>(id: TypeId, raw: &[u8], view: View, out: O) -> Result<O, Error> {
    let place = Place {
        version: view.resource_version.map_or(Version::Elsewhere, Version::Root),
        only: view.fields,
        depth: 0,
    };
    let mut reader = Reader { out };
    reader.object(id, raw, view.gvk, place)?;
    Ok(reader.out)
}

/// Reads a whole message, and keeps nothing but the error.
pub(super) fn check_fully(id: TypeId, raw: &[u8]) -> Result<(), Error> {
    read(id, raw, View::default(), Verdict::default()).map(drop)
}

/// Checks a value that holds neither a message of the table nor JSON text, so that its depth does not matter.
pub(super) fn check_flat_value(kind: Kind, payload: Payload) -> Result<(), Error> {
    let place = Place {
        version: Version::Elsewhere,
        only: None,
        depth: 0,
    };
    let mut reader = Reader {
        out: Verdict::default(),
    };
    reader.special(kind, payload, place)
}

/// Checks that the `fieldsV1` of an entry of `managedFields` is valid JSON.
pub(super) fn check_managed_fields(payload: Payload) -> Result<(), Error> {
    let mut reader = Reader {
        out: Verdict::default(),
    };
    reader.fields_v1(Some(payload))
}

/// Texts up to this size are remembered as valid.
const KNOWN_BYTES_MAX: usize = 4096;

/// The pods of one owner have equal `managedFields`, and a write reads them three times.
fn check_unless_known(json: &[u8]) -> Result<(), Error> {
    thread_local! {
        static KNOWN: RefCell<[Vec<u8>; 16]> = RefCell::default();
    }
    KNOWN.with_borrow_mut(|known| {
        let known = &mut known[json.len() % known.len()];
        if known != json {
            check(json)?;
            if json.len() <= KNOWN_BYTES_MAX {
                json.clone_into(known);
            }
        }
        Ok(())
    })
}

fn check(json: &[u8]) -> Result<(), Error> {
    serde_json::from_slice::<serde::de::IgnoredAny>(json).map_err(|e| Error::Decode(format!("embedded JSON: {e}")))?;
    if json.len() > 2 * EMBEDDED_DEPTH_MAX && raw_json::depth(json) > EMBEDDED_DEPTH_MAX {
        return Err(Error::Decode(format!(
            "embedded JSON: exceeded max depth of {EMBEDDED_DEPTH_MAX}"
        )));
    }
    Ok(())
}

/// The bytes that a wrapper such as `Quantity` or `RawExtension` holds.
fn wrapped(payload: Payload<'_>) -> Result<&[u8], Error> {
    wire::last(payload.bytes()?, 1)?.map_or(Ok(&[]), Payload::bytes)
}

/// Where a message stands in its object.
#[derive(Clone, Copy)]
struct Place<'a> {
    version: Version,
    only: Option<&'a Projection>,
    depth: usize,
}

/// The resourceVersion on its way into `metadata`.
#[derive(Clone, Copy)]
enum Version {
    Root(u64),
    Metadata(u64),
    Elsewhere,
}

/// Where the records of a field are: the start of the first and the end of the last; `end` is 0 when there is none.
#[derive(Clone, Copy, Default)]
struct Slot {
    start: u32,
    last: u32,
    end: u32,
}

impl Slot {
    fn records(self, raw: &[u8]) -> Records<'_> {
        Records::from(raw.get(..self.end as usize).unwrap_or(raw), self.start as usize)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn payload(self, raw: &[u8]) -> Result<Option<Payload<'_>>, Error> {
        if self.end == 0 {
            return Ok(None);
        }
        Ok(Records::from(raw, self.last as usize)
            .next_record()?
            .map(|record| record.payload))
    }
}

struct Reader<O> {
    out: O,
}

impl<O: Output> Reader<O> {
    fn object(&mut self, id: TypeId, raw: &[u8], gvk: Option<(&str, &str)>, place: Place) -> Result<(), Error> {
        self.out.open_object()?;
        if let Some((api_version, kind)) = gvk {
            self.out.field("kind");
            self.out.string(kind.as_bytes());
            self.out.field("apiVersion");
            self.out.string(api_version.as_bytes());
        }
        self.fields(schema::get(id), raw, place)?;
        self.out.close_object();
        Ok(())
    }

    /// The fields of a message, in an object that the caller has opened.
    fn fields(&mut self, t: &'static Type, raw: &[u8], place: Place) -> Result<(), Error> {
        // Most messages are small; clearing 64 slots for each would cost more than reading it.
        if t.fields.len() <= 8 {
            self.fields_in(t, raw, place, &mut [Slot::default(); 8])
        } else if t.fields.len() <= 20 {
            self.fields_in(t, raw, place, &mut [Slot::default(); 20])
        } else {
            self.fields_in(t, raw, place, &mut [Slot::default(); schema::FIELDS_MAX])
        }
    }

    fn fields_in(&mut self, t: &'static Type, raw: &[u8], place: Place, slots: &mut [Slot]) -> Result<(), Error> {
        if place.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if u32::try_from(raw.len()).is_err() {
            return Err(Error::Decode("message is larger than 4 GiB".to_owned()));
        }
        // Most fields of most messages are absent and not shown.
        let (mut records, mut due) = (Records::new(raw), t.shown_absent);
        while let Some(record) = records.next_record()? {
            let Some((index, slot)) = t.tag_index(record.tag).and_then(|i| Some((i, slots.get_mut(i)?))) else {
                continue;
            };
            // Go writes every zero, so these are most of the records. Of several records, the last one counts.
            let omitted = match record.payload {
                Payload::Bytes([]) => t.omitted_if_empty,
                Payload::Varint(0) => t.omitted_if_zero,
                _ => 0,
            };
            if omitted & (1 << index) != 0 {
                due &= !(1 << index);
                continue;
            }
            due |= 1 << index;
            if slot.end == 0 {
                slot.start = record.start as u32;
            }
            slot.last = record.start as u32;
            slot.end = record.end as u32;
        }
        while due != 0 {
            let index = due.trailing_zeros() as usize;
            due &= due - 1;
            let Some((field, slot)) = t.fields.get(index).zip(slots.get(index)) else {
                break;
            };
            let only = match place.only.and_then(|only| only.choice(index)) {
                Some(Choice::Nothing) => continue,
                Some(Choice::Part(part)) => Some(part),
                Some(Choice::Whole) | None => None,
            };
            let version = match place.version {
                Version::Root(version) if field.json == "metadata" => Version::Metadata(version),
                Version::Metadata(version) if field.json == "resourceVersion" => {
                    self.out.field(field.json);
                    self.out.string(itoa::Buffer::new().format(version).as_bytes());
                    continue;
                }
                _ => Version::Elsewhere,
            };
            let depth = place.depth + 1;
            self.field(field, raw, *slot, Place { version, only, depth })?;
        }
        Ok(())
    }

    /// From here on `place` is that of the field's value.
    fn field(&mut self, field: &'static Field, raw: &[u8], slot: Slot, place: Place) -> Result<(), Error> {
        let present = slot.end > 0;
        if O::IS_CHECKED && present && raw_json::is_raw(field.kind) {
            if field.kind == Kind::FieldsV1 {
                return self.fields_v1(slot.payload(raw)?);
            }
            self.original(field, slot.records(raw))?;
        }
        if field.shape != Shape::Single {
            if !present {
                self.absent(field);
                return Ok(());
            }
            self.out.field(field.json);
            return match field.shape {
                Shape::List => self.list(field, slot.records(raw), place),
                _ => self.map(field, slot.records(raw), place),
            };
        }
        let payload = slot.payload(raw)?;
        if field.is_inlined() {
            let (Some(id), false) = (field.message(), field.pointer && !present) else {
                return Ok(());
            };
            return self.fields(schema::get(id), payload.map_or(Ok(&[][..]), Payload::bytes)?, place);
        }
        let payload = match payload {
            Some(payload) if is_omitted(field, payload) => return Ok(()),
            Some(payload) => payload,
            None if field.pointer || matches!(field.kind, Kind::Bytes | Kind::Strings) => {
                self.absent(field);
                return Ok(());
            }
            None => match shown_zero(field) {
                Some(zero) => zero,
                None => return Ok(()),
            },
        };
        self.out.field(field.json);
        self.value(field.kind, payload, place)
    }

    fn absent(&mut self, field: &Field) {
        if !field.omit_empty {
            self.out.field(field.json);
            self.out.null();
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn value(&mut self, kind: Kind, payload: Payload, place: Place) -> Result<(), Error> {
        match kind {
            Kind::Message(id) => return self.object(id, payload.bytes()?, None, place),
            Kind::String => self.out.string(payload.bytes()?),
            Kind::Bool => self.out.bool(payload.varint()? != 0),
            Kind::Int32 => self.out.int(i64::from(payload.varint()? as i32)),
            Kind::Int64 => self.out.int(payload.varint()? as i64),
            _ => return self.special(kind, payload, place),
        }
        Ok(())
    }

    /// The kinds whose JSON is unlike their message.
    #[inline(never)]
    fn special(&mut self, kind: Kind, payload: Payload, place: Place) -> Result<(), Error> {
        match kind {
            Kind::Bytes => self.out.base64(payload.bytes()?),
            Kind::Double => self.out.double(payload.double()?)?,
            Kind::Time | Kind::MicroTime => self.time(kind, payload.bytes()?)?,
            Kind::Duration => {
                let nanos = match payload {
                    Payload::Bytes(b) => wire::last(b, 1)?.map_or(Ok(0), Payload::varint)?,
                    other => other.varint()?,
                };
                self.out.string(duration::format_nanos(nanos as i64).as_bytes());
            }
            Kind::Quantity => match wrapped(payload)? {
                [] => self.out.string(b"0"),
                quantity => self.out.string(quantity),
            },
            Kind::IntOrString => self.int_or_string(payload.bytes()?)?,
            Kind::FieldsV1 | Kind::AnyJson => self.embedded_json(wrapped(payload)?)?,
            Kind::RawExtension => self.raw_extension(wrapped(payload)?, place)?,
            Kind::Strings => self.items(Kind::String, 1, Records::new(payload.bytes()?), place)?,
            Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings => {
                self.union(kind, payload.bytes()?, place)?
            }
            Kind::Message(_) | Kind::String | Kind::Bool | Kind::Int32 | Kind::Int64 => {
                self.value(kind, payload, place)?
            }
        }
        Ok(())
    }

    /// A schema, or what stands in its place.
    fn union(&mut self, kind: Kind, body: &[u8], place: Place) -> Result<(), Error> {
        const SCHEMA: Kind = Kind::Message(JSON_SCHEMA_PROPS);
        match (kind, wire::last(body, 1)?, wire::last(body, 2)?) {
            (Kind::SchemaOrBool, allows, schema) => {
                let allows = allows.map_or(Ok(0), Payload::varint)? != 0;
                match schema {
                    Some(schema) => self.value(SCHEMA, schema, place)?,
                    None => self.out.bool(allows),
                }
            }
            (Kind::SchemaOrArray, _, Some(_)) => self.items(SCHEMA, 2, Records::new(body), place)?,
            (_, _, Some(_)) => self.items(Kind::String, 2, Records::new(body), place)?,
            (_, Some(schema), None) => self.value(SCHEMA, schema, place)?,
            (_, None, None) => self.out.null(),
        }
        Ok(())
    }

    fn list(&mut self, field: &Field, mut records: Records, place: Place) -> Result<(), Error> {
        // The one nested object whose kind upstream shows, though protobuf does not store it (upstream's issue 87583).
        let Some(id) = field.message().filter(|_| field.json == "volumeClaimTemplates") else {
            return self.items(field.kind, field.tag, records, place);
        };
        self.out.open_list()?;
        while let Some(record) = records.next_record()? {
            if record.tag == field.tag {
                self.object(
                    id,
                    record.payload.bytes()?,
                    Some(("v1", "PersistentVolumeClaim")),
                    place,
                )?;
            }
        }
        self.out.close_list();
        Ok(())
    }

    fn items(&mut self, kind: Kind, tag: u32, mut records: Records, place: Place) -> Result<(), Error> {
        self.out.open_list()?;
        while let Some(record) = records.next_record()? {
            match (kind, record.payload) {
                _ if record.tag != tag => {}
                // Other encoders pack numbers, which every decoder has to take.
                (Kind::Int32 | Kind::Int64, Payload::Bytes(mut packed)) => {
                    while !packed.is_empty() {
                        let (value, used) = wire::varint(packed)?;
                        packed = packed.get(used..).unwrap_or_default();
                        self.value(kind, Payload::Varint(value), place)?;
                    }
                }
                (_, payload) => self.value(kind, payload, place)?,
            }
        }
        self.out.close_list();
        Ok(())
    }

    fn map(&mut self, field: &Field, mut records: Records, place: Place) -> Result<(), Error> {
        self.out.open_object()?;
        while let Some(record) = records.next_record()? {
            if record.tag != field.tag {
                continue;
            }
            let (key, value) = wire::map_entry(record.payload.bytes()?)?;
            self.out.key(key);
            self.value(field.kind, value, place)?;
        }
        self.out.close_object();
        Ok(())
    }

    fn time(&mut self, kind: Kind, body: &[u8]) -> Result<(), Error> {
        let (mut seconds, mut nanos) = (0_i64, 0_u64);
        let mut records = Records::new(body);
        while let Some(record) = records.next_record()? {
            match record.tag {
                1 => seconds = record.payload.varint()? as i64,
                2 => nanos = record.payload.varint()?,
                _ => {}
            }
        }
        if body.is_empty() || (seconds == time::ZERO_SECONDS && nanos == 0) {
            self.out.null();
            return Ok(());
        }
        let micros = (kind == Kind::MicroTime).then_some((nanos % 1_000_000_000 / 1_000) as u32);
        // Protobuf has room for years that no text has.
        self.out.time(time::nearest_with_text(seconds), micros);
        Ok(())
    }

    fn int_or_string(&mut self, body: &[u8]) -> Result<(), Error> {
        let (mut is_string, mut number, mut string) = (false, 0, &[][..]);
        let mut records = Records::new(body);
        while let Some(record) = records.next_record()? {
            match record.tag {
                1 => is_string = record.payload.varint()? == 1,
                2 => number = record.payload.varint()? as i32,
                3 => string = record.payload.bytes()?,
                _ => {}
            }
        }
        match is_string {
            true => self.out.string(string),
            false => self.out.int(i64::from(number)),
        }
        Ok(())
    }

    fn embedded_json(&mut self, json: &[u8]) -> Result<(), Error> {
        if json.is_empty() {
            self.out.null();
            return Ok(());
        }
        if O::IS_CHECKED {
            check(json)?;
        }
        self.out.json(json)
    }

    /// The set of an entry of `managedFields`: its original only.
    fn fields_v1(&mut self, payload: Option<Payload>) -> Result<(), Error> {
        let json = payload.map_or(Ok(&[][..]), wrapped)?;
        if !json.is_empty() {
            check_unless_known(json)?;
            self.out.key(raw_json::FIELDS_V1_TEXT.as_bytes());
            self.out.string(json);
        }
        Ok(())
    }

    /// The original of a field of JSON text, or of its items, where one differs from what its value becomes.
    fn original(&mut self, field: &Field, mut records: Records) -> Result<(), Error> {
        let mut texts = Vec::new();
        while let Some(record) = records.next_record()? {
            if record.tag == field.tag {
                texts.push(wrapped(record.payload)?);
            }
        }
        // A message inside the message has no text, and neither has a null.
        let differs = |text: &&[u8]| {
            !text.is_empty()
                && !text.starts_with(&MAGIC)
                && std::str::from_utf8(text).is_ok_and(|t| !raw_json::is_canonical(t))
        };
        if !texts.iter().any(differs) {
            return Ok(());
        }
        self.out.key(raw_json::original_key(field.json).as_bytes());
        if field.shape == Shape::Single {
            self.out.string(texts.last().copied().unwrap_or_default());
            return Ok(());
        }
        self.out.open_list()?;
        texts.into_iter().for_each(|text| self.out.string(text));
        self.out.close_list();
        Ok(())
    }

    /// An object of its own inside another: JSON, or an enveloped message when a protobuf client sent it.
    fn raw_extension(&mut self, raw: &[u8], place: Place) -> Result<(), Error> {
        if !raw.starts_with(&MAGIC) {
            return self.embedded_json(raw);
        }
        let envelope = unwrap_envelope(raw)?;
        let (api_version, kind) = (envelope.api_version, envelope.kind);
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        let id = resources::type_of(group, version, kind)
            .ok_or_else(|| Error::UnknownKind(format!("{api_version}, {kind}")))?;
        self.object(id, envelope.raw, Some((api_version, kind)), place)
    }
}

/// Whether Go leaves out a field that has this value.
fn is_omitted(field: &Field, payload: Payload) -> bool {
    match (field.kind, payload) {
        _ if field.pointer => false,
        (Kind::String | Kind::Bytes, Payload::Bytes(b)) => field.omit_empty && b.is_empty(),
        (Kind::Bool | Kind::Int32 | Kind::Int64, Payload::Varint(v)) => field.omit_empty && v == 0,
        (Kind::Double, Payload::Fixed64(v)) => field.omit_empty && f64::from_bits(v) == 0.0,
        (_, Payload::Bytes(b)) => field.omit_zero && b.is_empty(),
        _ => false,
    }
}

/// The zero that Go writes for an absent field that is no pointer.
fn shown_zero(field: &Field) -> Option<Payload<'static>> {
    match field.kind {
        Kind::String | Kind::Bool | Kind::Int32 | Kind::Int64 | Kind::Double | Kind::Duration if field.omit_empty => {
            None
        }
        _ if field.omit_zero => None,
        Kind::Bool | Kind::Int32 | Kind::Int64 | Kind::Duration => Some(Payload::Varint(0)),
        Kind::Double => Some(Payload::Fixed64(0)),
        _ => Some(Payload::Bytes(&[])),
    }
}
