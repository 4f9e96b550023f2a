//! The D-Bus wire format.
use std::io::{Error, ErrorKind, Result};

/// Message types.
pub const METHOD_CALL: u8 = 1;
pub const METHOD_RETURN: u8 = 2;
pub const ERROR: u8 = 3;
pub const SIGNAL: u8 = 4;

/// Codes of header fields.
pub mod field {
    pub const PATH: u8 = 1;
    pub const INTERFACE: u8 = 2;
    pub const MEMBER: u8 = 3;
    pub const ERROR_NAME: u8 = 4;
    pub const REPLY_SERIAL: u8 = 5;
    pub const DESTINATION: u8 = 6;
    pub const SIGNATURE: u8 = 8;
    pub const UNIX_FDS: u8 = 9;
}

/// The start of a message, from which its length follows.
pub const PREFIX_BYTES: usize = 16;
const PART_BYTES_MAX: usize = 1 << 20;

/// A value to send.
#[derive(Clone)]
pub enum Value<'a> {
    Byte(u8),
    I32(i32),
    U32(u32),
    Str(&'a str),
    Path(&'a str),
    Signature(&'a str),
    Variant(Box<Value<'a>>),
    Struct(Vec<Value<'a>>),
    /// The signature of an element, and the elements.
    Array(&'a str, Vec<Value<'a>>),
}

fn pad(out: &mut Vec<u8>, alignment: usize) {
    out.resize(out.len().next_multiple_of(alignment), 0);
}

fn put(out: &mut Vec<u8>, number: &[u8]) {
    pad(out, number.len());
    out.extend(number);
}

impl Value<'_> {
    pub fn signature(&self) -> String {
        match self {
            Value::Byte(_) => "y".into(),
            Value::I32(_) => "i".into(),
            Value::U32(_) => "u".into(),
            Value::Str(_) => "s".into(),
            Value::Path(_) => "o".into(),
            Value::Signature(_) => "g".into(),
            Value::Variant(_) => "v".into(),
            Value::Struct(fields) => format!("({})", fields.iter().map(Value::signature).collect::<String>()),
            Value::Array(element, _) => format!("a{element}"),
        }
    }

    /// Appends the value in little-endian order.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Value::Byte(byte) => out.push(*byte),
            Value::I32(number) => put(out, &number.to_le_bytes()),
            Value::U32(number) => put(out, &number.to_le_bytes()),
            Value::Str(text) | Value::Path(text) => {
                put(out, &(text.len() as u32).to_le_bytes());
                out.extend(text.bytes().chain([0]));
            }
            Value::Signature(text) => {
                out.push(text.len() as u8);
                out.extend(text.bytes().chain([0]));
            }
            Value::Variant(inner) => {
                Value::Signature(&inner.signature()).write(out);
                inner.write(out);
            }
            Value::Struct(fields) => {
                pad(out, 8);
                fields.iter().for_each(|field| field.write(out));
            }
            Value::Array(element, items) => {
                put(out, &[0; 4]);
                let length_at = out.len() - 4..out.len();
                // The padding before the first element is not part of the length.
                if element.starts_with(['(', '{', 't', 'x', 'd']) {
                    pad(out, 8);
                }
                let start = out.len();
                items.iter().for_each(|item| item.write(out));
                let length = (out.len() - start) as u32;
                out[length_at].copy_from_slice(&length.to_le_bytes());
            }
        }
    }
}

/// A whole message.
pub fn encode(kind: u8, serial: u32, fields: Vec<(u8, Value<'_>)>, body: &[u8]) -> Vec<u8> {
    let mut out = vec![b'l', kind, 0, 1];
    Value::U32(body.len() as u32).write(&mut out);
    Value::U32(serial).write(&mut out);
    let entry = |(code, value)| Value::Struct(vec![Value::Byte(code), Value::Variant(Box::new(value))]);
    Value::Array("(yv)", fields.into_iter().map(entry).collect()).write(&mut out);
    pad(&mut out, 8);
    out.extend(body);
    out
}

fn malformed() -> Error {
    Error::new(ErrorKind::InvalidData, "malformed D-Bus message")
}

/// Reads values from a message in the byte order of its sender.
pub struct Reader<'a> {
    message: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, alignment: usize, length: usize) -> Result<&'a [u8]> {
        let start = self.at.next_multiple_of(alignment);
        let bytes = self
            .message
            .get(start..start.saturating_add(length))
            .ok_or_else(malformed)?;
        self.at = start + length;
        Ok(bytes)
    }

    fn number(&mut self, size: usize) -> Result<u64> {
        let bytes = self.take(size, size)?.iter();
        let shift = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
        match self.message.first() {
            Some(b'B') => Ok(bytes.fold(0, shift)),
            Some(b'l') => Ok(bytes.rev().fold(0, shift)),
            _ => Err(malformed()),
        }
    }

    fn length(&mut self, size: usize) -> Result<usize> {
        usize::try_from(self.number(size)?)
            .ok()
            .filter(|length| *length <= PART_BYTES_MAX)
            .ok_or_else(malformed)
    }

    fn text(&mut self, length_size: usize) -> Result<&'a str> {
        let length = self.length(length_size)?;
        let text = self.take(1, length + 1)?.strip_suffix(&[0]).ok_or_else(malformed)?;
        std::str::from_utf8(text).map_err(|_| malformed())
    }

    pub fn string(&mut self) -> Result<&'a str> {
        self.text(4)
    }

    /// A variant that holds a boolean or an unsigned number.
    pub fn number_variant(&mut self) -> Result<u64> {
        match self.text(1)? {
            "b" | "u" => self.number(4),
            "t" => self.number(8),
            _ => Err(malformed()),
        }
    }
}

/// The length of the message that starts with `prefix`.
pub fn message_length(prefix: &[u8]) -> Result<usize> {
    let length_at = |at| Reader { message: prefix, at }.length(4);
    Ok(PREFIX_BYTES + length_at(12)?.next_multiple_of(8) + length_at(4)?)
}

/// A received message.
#[derive(Default)]
pub struct Message {
    pub kind: u8,
    pub reply_serial: u64,
    /// The member of a call or a signal, or the name of an error.
    pub name: String,
    pub fd_count: usize,
    bytes: Vec<u8>,
    body_at: usize,
}

impl Message {
    pub fn parse(bytes: Vec<u8>) -> Result<Message> {
        let mut message = Message {
            kind: *bytes.get(1).ok_or_else(malformed)?,
            ..Message::default()
        };
        let mut reader = Reader {
            message: &bytes,
            at: 12,
        };
        let end = PREFIX_BYTES + reader.length(4)?;
        while reader.at < end {
            match (reader.take(8, 1)?, reader.text(1)?) {
                ([field::MEMBER | field::ERROR_NAME], "s") => message.name = reader.string()?.to_owned(),
                ([field::REPLY_SERIAL], "u") => message.reply_serial = reader.number(4)?,
                ([field::UNIX_FDS], "u") => message.fd_count = reader.length(4)?,
                (_, "s" | "o") => _ = reader.string()?,
                (_, "g") => _ = reader.text(1)?,
                (_, "u") => _ = reader.number(4)?,
                _ => return Err(malformed()),
            }
        }
        Ok(Message {
            bytes,
            body_at: end.next_multiple_of(8),
            ..message
        })
    }

    pub fn body(&self) -> Reader<'_> {
        Reader {
            message: &self.bytes,
            at: self.body_at,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_and_body_are_aligned() {
        let fields = vec![
            (field::MEMBER, Value::Str("Hi")),
            (field::SIGNATURE, Value::Signature("y")),
        ];
        let expected =
            b"l\x01\0\x01\x01\0\0\0\x07\0\0\0\x17\0\0\0\x03\x01s\0\x02\0\0\0Hi\0\0\0\0\0\0\x08\x01g\0\x01y\0\0*";
        assert_eq!(encode(METHOD_CALL, 7, fields, b"*"), expected);
        assert_eq!(message_length(expected).unwrap(), expected.len());
    }

    #[test]
    fn big_endian_is_read_and_truncation_is_an_error() {
        let reply =
            b"B\x02\0\x01\0\0\0\x10\0\0\0\x01\0\0\0\x08\x05\x01u\0\0\0\0\x09\x01t\0\0\0\0\0\0\0\0\0\0\0\0\x01\x02";
        let read = |bytes: &[u8]| {
            Message::parse(bytes.to_vec()).and_then(|m| Ok((m.reply_serial, m.body().number_variant()?)))
        };
        assert_eq!(read(reply).unwrap(), (9, 258));
        assert!((0..reply.len()).all(|length| read(&reply[..length]).is_err()));
        assert!(message_length(&[b'l'; PREFIX_BYTES]).is_err());
    }
}
