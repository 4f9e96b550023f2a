//! `cache`: keeps forwarded answers. The cluster's own names are in memory already, and always current.

use super::{Class, Request};
use crate::corefile::{Directive, Problem, Zones};
use hickory_proto::op::Message;
use hickory_proto::rr::{RData, Record};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

const ENTRY_BYTES_MAX: usize = 4096;
const ENTRIES_MAX: usize = 100_000;
const OPTIONS: &str = "success|denial CAPACITY [TTL [MINTTL]], disable success|denial [ZONES]";

/// Positive and negative answers are kept apart, so that a flood of unknown names evicts nothing useful.
pub struct Cache {
    zones: Zones,
    success: Part,
    denial: Part,
}

struct Part {
    capacity: usize,
    ttl_max: u32,
    ttl_min: u32,
    disabled: Zones,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    /// The end of each reply's life, and its wire form, which is far smaller than a parsed one.
    replies: HashMap<Request, (Instant, Box<[u8]>)>,
    oldest_first: VecDeque<Request>,
}

impl Part {
    fn new(ttl_max: u32) -> Part {
        Part {
            capacity: 9984,
            ttl_max,
            ttl_min: 5,
            disabled: Zones::default(),
            entries: Mutex::default(),
        }
    }
}

fn records(reply: &mut Message) -> impl Iterator<Item = &mut Record> {
    reply
        .answers
        .iter_mut()
        .chain(&mut reply.authorities)
        .chain(&mut reply.additionals)
}

impl Cache {
    /// Parses `cache [TTL] [ZONES]` and its block.
    pub fn parse(plugin: &Directive) -> Result<Cache, Problem> {
        let args = plugin.args();
        // "30s" is a valid zone, but never meant as one.
        let ttl = args
            .first()
            .filter(|word| word.starts_with(|c: char| c.is_ascii_digit()) && !word.contains(['.', ':']));
        let ttl = ttl.map(|word| plugin.parse(word, "a number of seconds")).transpose()?;
        let mut this = Cache {
            zones: Zones::parse_or_all(plugin, &args[usize::from(ttl.is_some())..])?,
            success: Part::new(ttl.unwrap_or(3600)),
            denial: Part::new(ttl.unwrap_or(1800)),
        };
        for option in plugin.children() {
            match &option.words()[..] {
                ["disable", "success", zones @ ..] => this.success.disabled = Zones::parse_or_all(option, zones)?,
                ["disable", "denial", zones @ ..] => this.denial.disabled = Zones::parse_or_all(option, zones)?,
                [class @ ("success" | "denial"), capacity, ttls @ ..] if ttls.len() <= 2 => {
                    let part = if *class == "success" {
                        &mut this.success
                    } else {
                        &mut this.denial
                    };
                    part.capacity = ENTRIES_MAX.min(option.parse(capacity, "a number of entries")?);
                    for (setting, word) in [&mut part.ttl_max, &mut part.ttl_min].into_iter().zip(ttls) {
                        *setting = option.parse(word, "a number of seconds")?;
                    }
                }
                _ => return Err(option.unsupported(OPTIONS)),
            }
        }
        Ok(this)
    }

    /// A kept reply, with the time that it has left as its TTL.
    pub fn get(&self, request: &Request, now: Instant) -> Option<Message> {
        [&self.success, &self.denial].into_iter().find_map(|part| {
            let (expires, bytes) = part.entries.lock().replies.get(request).cloned()?;
            let left = u32::try_from(expires.checked_duration_since(now)?.as_secs()).ok()?;
            let mut reply = Message::from_vec(&bytes).ok()?;
            records(&mut reply).for_each(|record| record.ttl = left);
            Some(reply)
        })
    }

    /// Keeps `reply` if it may be kept, and sets its TTL to the time for which it is.
    pub fn put(&self, request: &Request, reply: &mut Message, now: Instant) {
        let part = match Class::of(reply) {
            Class::Success => &self.success,
            Class::Denial => &self.denial,
            Class::Error => return,
        };
        if reply.metadata.truncation || !self.zones.contains(&request.name) || part.disabled.contains(&request.name) {
            return;
        }
        let ttls = records(reply).map(|record| match &record.data {
            RData::SOA(soa) => record.ttl.min(soa.minimum),
            _ => record.ttl,
        });
        // A denial without an SOA record has no lifetime (RFC 2308, 5).
        let Some(ttl) = ttls.min().map(|ttl| ttl.max(part.ttl_min).min(part.ttl_max)) else {
            return;
        };
        records(reply).for_each(|record| record.ttl = ttl);
        let Some(bytes) = reply.to_vec().ok().filter(|bytes| bytes.len() <= ENTRY_BYTES_MAX) else {
            return;
        };
        let mut entries = part.entries.lock();
        if entries
            .replies
            .insert(request.clone(), (now + Duration::from_secs(ttl.into()), bytes.into()))
            .is_none()
        {
            entries.oldest_first.push_back(request.clone());
        }
        if entries.replies.len() > part.capacity
            && let Some(oldest) = entries.oldest_first.pop_front()
        {
            entries.replies.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corefile::{fqdn, syntax};
    use crate::plugins::authoritative;
    use hickory_proto::op::ResponseCode;
    use hickory_proto::rr::RecordType;

    #[test]
    fn entries_age_expire_and_are_evicted() {
        let lines = syntax::parse("", "cache 30 {\n success 2\n disable success off\n}").unwrap();
        let (cache, start) = (Cache::parse(&lines[0]).unwrap(), Instant::now());
        let request = |name| Request::new(fqdn(name).unwrap(), RecordType::A);
        for (name, ttl) in [("evicted", 60), ("long", 60), ("short", 1), ("off", 60)] {
            let record = Record::from_rdata(request(name).name, ttl, RData::A("192.0.2.1".parse().unwrap()));
            cache.put(
                &request(name),
                &mut authoritative(ResponseCode::NoError, vec![record]),
                start,
            );
        }
        let cases = [
            ("evicted", 0, None),
            ("long", 10, Some(20)),
            ("long", 31, None),
            ("short", 1, Some(4)),
            ("off", 0, None),
        ];
        for (name, after, ttl) in cases {
            let reply = cache.get(&request(name), start + Duration::from_secs(after));
            assert_eq!(reply.map(|reply| reply.answers[0].ttl), ttl, "{name} after {after} s");
        }
    }
}
