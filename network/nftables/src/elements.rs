//! Changes to elements of sets and maps, as netlink messages (`include/uapi/linux/netfilter/nf_tables.h`) or as text.

use crate::Protocol;
use crate::netlink::{INET, SUBSYSTEM_NFTABLES, TABLE_NAME, attribute, nested, request, string};
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REQUEST};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

const MESSAGE_ADD: u8 = 12;
const MESSAGE_DELETE: u8 = 14;
const LIST_SET: u16 = 2;
const LIST_ELEMENTS: u16 = 3;
const LIST_ITEM: u16 = 1;
const ELEMENT_KEY: u16 = 1;
const ELEMENT_DATA: u16 = 2;
const DATA_VALUE: u16 = 1;
const DATA_VERDICT: u16 = 2;
const VERDICT_CODE: u16 = 1;
const VERDICT_CHAIN: u16 = 2;
/// Each field of a concatenation fills whole registers.
const REGISTER_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Field {
    Ip(IpAddr),
    Protocol(Protocol),
    Port(u16),
    Number(u32),
}

/// A key, or the value of a map: one field or a concatenation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Data(Vec<Field>);

impl Data {
    fn with(mut self, field: Field) -> Data {
        self.0.push(field);
        self
    }

    /// Appends an `ipv4_addr` or `ipv6_addr`.
    pub fn ip(self, ip: IpAddr) -> Data {
        self.with(Field::Ip(ip))
    }

    /// Appends an `inet_proto`.
    pub fn protocol(self, protocol: Protocol) -> Data {
        self.with(Field::Protocol(protocol))
    }

    /// Appends an `inet_service`.
    pub fn port(self, port: u16) -> Data {
        self.with(Field::Port(port))
    }

    /// Appends a number in the host's byte order, such as a mark or a result of `numgen`.
    pub fn number(self, number: u32) -> Data {
        self.with(Field::Number(number))
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for field in &self.0 {
            match field {
                Field::Ip(IpAddr::V4(ip)) => bytes.extend(ip.octets()),
                Field::Ip(IpAddr::V6(ip)) => bytes.extend(ip.octets()),
                Field::Protocol(protocol) => bytes.push(protocol.number()),
                Field::Port(port) => bytes.extend(port.to_be_bytes()),
                Field::Number(number) => bytes.extend(number.to_ne_bytes()),
            }
            if self.0.len() > 1 {
                bytes.resize(bytes.len().next_multiple_of(REGISTER_BYTES), 0);
            }
        }
        attribute(DATA_VALUE, &bytes)
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, field) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str(" . ")?;
            }
            match field {
                Field::Ip(ip) => ip.fmt(f),
                // For a name, nft would read /etc/protocols each time.
                Field::Protocol(protocol) => protocol.number().fmt(f),
                Field::Port(port) => port.fmt(f),
                Field::Number(number) => number.fmt(f),
            }?;
        }
        Ok(())
    }
}

/// What a key maps to. Adding a `Goto` or `Jump` makes the kernel validate the whole table; the others cost O(1).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// The element belongs to a set.
    None,
    Data(Data),
    Goto(String),
    Jump(String),
    Accept,
    Drop,
}

impl Value {
    fn encode(&self) -> Vec<u8> {
        let (code, chain): (i32, _) = match self {
            Value::None => return Vec::new(),
            Value::Data(data) => return nested(ELEMENT_DATA, &data.encode()),
            Value::Drop => (0, None),
            Value::Accept => (1, None),
            Value::Jump(chain) => (-3, Some(chain)),
            Value::Goto(chain) => (-4, Some(chain)),
        };
        let mut verdict = attribute(VERDICT_CODE, &code.to_be_bytes());
        verdict.extend(chain.into_iter().flat_map(|c| string(VERDICT_CHAIN, c)));
        nested(ELEMENT_DATA, &nested(DATA_VERDICT, &verdict))
    }

    fn text(&self, key: &Data) -> String {
        match self {
            Value::None => key.to_string(),
            Value::Data(data) => format!("{key} : {data}"),
            Value::Goto(chain) => format!("{key} : goto {chain}"),
            Value::Jump(chain) => format!("{key} : jump {chain}"),
            Value::Accept => format!("{key} : accept"),
            Value::Drop => format!("{key} : drop"),
        }
    }
}

/// Changes to sets and maps without the flag `interval`. All deletions come before all additions, so deleting and adding
/// a key replaces its value.
#[derive(Debug, Default)]
pub struct Elements {
    deleted: BTreeMap<String, Vec<(Data, Value)>>,
    added: BTreeMap<String, Vec<(Data, Value)>>,
}

impl Elements {
    /// Adds an element. The transaction fails if the key has another value.
    pub fn add(&mut self, set: impl fmt::Display, key: &Data, value: &Value) -> &mut Elements {
        self.added
            .entry(set.to_string())
            .or_default()
            .push((key.clone(), value.clone()));
        self
    }

    /// Deletes an element. The transaction fails if it does not exist.
    pub fn delete(&mut self, set: impl fmt::Display, key: &Data) -> &mut Elements {
        self.deleted
            .entry(set.to_string())
            .or_default()
            .push((key.clone(), Value::None));
        self
    }

    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.added.is_empty()
    }

    /// The changes as text, for a transaction that also changes rules.
    pub fn script(&self, table: &str) -> String {
        let mut text = String::new();
        for (verb, sets) in [("delete", &self.deleted), ("add", &self.added)] {
            for (set, elements) in sets {
                let list: Vec<String> = elements.iter().map(|(key, value)| value.text(key)).collect();
                text += &format!("{verb} element inet {table} {set} {{ {} }}\n", list.join(",\n"));
            }
        }
        text
    }

    pub(crate) fn requests(&self, table: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (kind, flags, sets) in [
            (MESSAGE_DELETE, 0, &self.deleted),
            (MESSAGE_ADD, NLM_F_CREATE, &self.added),
        ] {
            for (set, elements) in sets {
                let names = [string(TABLE_NAME, table), string(LIST_SET, set)].concat();
                for (key, value) in elements {
                    let element = [nested(ELEMENT_KEY, &key.encode()), value.encode()].concat();
                    let body = [names.as_slice(), &nested(LIST_ELEMENTS, &nested(LIST_ITEM, &element))].concat();
                    bytes.extend(request(SUBSYSTEM_NFTABLES, kind, NLM_F_REQUEST | flags, INET, &body));
                }
            }
        }
        bytes
    }
}
