//! `log`: a line in the node's log for each query.

use super::{Class, Request, code_name};
use crate::corefile::{Directive, Problem, Zones};
use hickory_proto::op::Message;
use std::net::SocketAddr;
use std::time::Duration;

/// Which queries are logged.
pub struct Log {
    zones: Zones,
    /// Empty means all.
    classes: Vec<Class>,
}

impl Log {
    /// Parses `log [ZONES]` and its block.
    pub fn parse(plugin: &Directive) -> Result<Log, Problem> {
        if plugin.words.iter().any(|word| word.contains('{')) {
            return Err(plugin.unsupported("log [ZONES], without a format"));
        }
        let mut classes = Vec::new();
        for option in plugin.children() {
            let unsupported = || option.unsupported("class success|denial|error|all");
            let ["class", names @ ..] = &option.words()[..] else {
                return Err(unsupported());
            };
            for name in names {
                match *name {
                    "success" => classes.push(Class::Success),
                    "denial" => classes.push(Class::Denial),
                    "error" => classes.push(Class::Error),
                    "all" => classes.extend([Class::Success, Class::Denial, Class::Error]),
                    _ => return Err(unsupported()),
                }
            }
        }
        Ok(Log {
            zones: Zones::parse_or_all(plugin, &plugin.args())?,
            classes,
        })
    }

    /// Logs the query if it is among the chosen ones.
    pub fn record(&self, client: SocketAddr, request: &Request, reply: &Message, took: Duration) {
        if self.zones.contains(&request.name) && (self.classes.is_empty() || self.classes.contains(&Class::of(reply))) {
            let (name, code) = (request.name.to_ascii(), code_name(reply));
            tracing::info!(%client, name, kind = %request.kind, code, ?took, "DNS query");
        }
    }
}
