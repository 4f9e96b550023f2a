//! The plugins of a server block. Each parses its own lines of the Corefile.

mod cache;
mod forward;
mod hosts;
mod kubernetes;
mod log;
pub mod pages;
mod rewrite;
mod template;

pub use cache::Cache;
pub use forward::Forward;
pub use hosts::Hosts;
pub use kubernetes::Kubernetes;
pub use log::Log;
pub use pages::Page;
pub use rewrite::Rewrite;
pub use template::Template;

use crate::corefile::{Directive, Problem};
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, Record, RecordType};
use regex::{Regex, RegexBuilder};

const REGEX_BYTES_MAX: usize = 256 << 10;

/// Everything in a query that its answer depends on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    pub name: Name,
    pub kind: RecordType,
    pub class: DNSClass,
    pub dnssec_ok: bool,
    pub authentic_data: bool,
    pub checking_disabled: bool,
}

impl Request {
    /// A query of the class IN without flags.
    pub fn new(name: Name, kind: RecordType) -> Request {
        Request {
            name,
            kind,
            class: DNSClass::IN,
            dnssec_ok: false,
            authentic_data: false,
            checking_disabled: false,
        }
    }
}

/// A reply without records.
pub fn failure(code: ResponseCode) -> Message {
    Message::error_msg(0, OpCode::Query, code)
}

/// A reply from our own data.
fn authoritative(code: ResponseCode, answers: Vec<Record>) -> Message {
    let mut reply = failure(code);
    reply.metadata.authoritative = true;
    reply.answers = answers;
    reply
}

/// The mnemonics of the response codes 0 to 5.
const CODE_NAMES: [&str; 6] = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"];

fn code_name(reply: &Message) -> &'static str {
    CODE_NAMES
        .get(usize::from(u16::from(reply.metadata.response_code)))
        .unwrap_or(&"other")
}

/// The kinds of replies that `log` and `cache` tell apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Success,
    Denial,
    Error,
}

impl Class {
    fn of(reply: &Message) -> Class {
        match reply.metadata.response_code {
            ResponseCode::NoError if !reply.answers.is_empty() => Class::Success,
            ResponseCode::NoError | ResponseCode::NXDomain => Class::Denial,
            _ => Class::Error,
        }
    }
}

/// A name as patterns see it: in lower case, with the closing dot.
fn text_of(name: &Name) -> String {
    name.to_ascii().to_ascii_lowercase()
}

fn regex(at: &Directive, pattern: &str) -> Result<Regex, Problem> {
    RegexBuilder::new(pattern)
        .size_limit(REGEX_BYTES_MAX)
        .build()
        .map_err(|error| {
            let error = error.to_string();
            at.problem(format!(
                "correct the regular expression \"{pattern:.100}\": {}",
                error.lines().last().unwrap_or("")
            ))
        })
}
