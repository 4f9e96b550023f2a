//! `template`: answers that are made from the question, for wildcards and for blocking names or types.

use super::{CODE_NAMES, Request, authoritative, failure, regex, text_of};
use crate::corefile::{Directive, Problem, Zones, fqdn};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, PTR, TXT};
use hickory_proto::rr::{DNSClass, RData, Record, RecordType};
use regex::{Captures, Regex};

const ANSWER_FORM: &str = "answer \"NAME [TTL] IN A|AAAA|CNAME|PTR|TXT VALUE\", \
                           with {{ .Name }}, {{ .Group.NAME }} or {{ index .Match N }}";
const ANSWER_BYTES_MAX: usize = 1024;
const PATTERNS_MAX: usize = 32;
/// Stands for the name in the question. The other placeholders are those of [`Captures::expand`].
const NAME: &str = "${.}";

/// A record with placeholders in its name and value.
struct Answer {
    name: String,
    ttl: u32,
    data: fn(&str) -> Option<RData>,
    value: String,
}

/// Translates the supported actions of Go's templates to placeholders.
fn placeholders(text: &str) -> Option<String> {
    let text = text.replace('$', "$$");
    let mut parts = text.split("{{");
    let mut translated = parts.next()?.to_owned();
    for part in parts {
        let (action, rest) = part.split_once("}}")?;
        translated += &match action.split_whitespace().collect::<Vec<_>>()[..] {
            [".Name"] => NAME.to_owned(),
            ["index", ".Match", number] => format!("${{{}}}", number.parse::<u8>().ok()?),
            [group] => format!("${{{}}}", group.strip_prefix(".Group.")?),
            _ => return None,
        };
        translated += rest;
    }
    Some(translated)
}

impl Answer {
    fn parse(text: &str) -> Option<Answer> {
        let text = placeholders(text).filter(|text| text.len() <= ANSWER_BYTES_MAX)?;
        let mut words = text.split_whitespace().peekable();
        let name = words.next()?.to_owned();
        let ttl = words
            .next_if(|word| word.starts_with(|c: char| c.is_ascii_digit()))
            .map_or(Ok(3600), str::parse)
            .ok()?;
        words.next_if_eq(&"IN");
        let data: fn(&str) -> Option<RData> = match words.next()? {
            "A" => |value| value.parse().ok().map(RData::A),
            "AAAA" => |value| value.parse().ok().map(RData::AAAA),
            "CNAME" => |value| Some(RData::CNAME(CNAME(fqdn(value)?))),
            "PTR" => |value| Some(RData::PTR(PTR(fqdn(value)?))),
            "TXT" => {
                |value| (value.len() < 256).then(|| RData::TXT(TXT::new(vec![value.trim_matches('"').to_owned()])))
            }
            _ => return None,
        };
        let value = words.collect::<Vec<_>>().join(" ");
        (value.contains("${") || data(&value).is_some()).then_some(Answer { name, ttl, data, value })
    }

    fn render(&self, asked: &str, groups: &Captures<'_>) -> Option<Record> {
        let fill = |text: &str| {
            let mut filled = String::new();
            groups.expand(&text.replace(NAME, &asked.replace('$', "$$")), &mut filled);
            filled
        };
        Some(Record::from_rdata(
            fqdn(&fill(&self.name))?,
            self.ttl,
            (self.data)(&fill(&self.value))?,
        ))
    }
}

/// One template.
pub struct Template {
    any_class: bool,
    kind: RecordType,
    zones: Zones,
    patterns: Vec<Regex>,
    answers: Vec<Answer>,
    code: ResponseCode,
    fallthrough: Zones,
}

impl Template {
    /// Parses `template CLASS TYPE [ZONES]` and its block.
    pub fn parse(plugin: &Directive) -> Result<Template, Problem> {
        let [class @ ("IN" | "ANY"), kind, zones @ ..] = &plugin.args()[..] else {
            return Err(plugin.unsupported("template IN|ANY TYPE [ZONES]"));
        };
        let mut this = Template {
            any_class: *class == "ANY",
            kind: plugin.parse(&kind.to_ascii_uppercase(), "a record type")?,
            zones: Zones::parse_or_all(plugin, zones)?,
            patterns: Vec::new(),
            answers: Vec::new(),
            code: ResponseCode::NoError,
            fallthrough: Zones::default(),
        };
        for option in plugin.children() {
            match &option.words()[..] {
                ["match", patterns @ ..] if this.patterns.len() + patterns.len() > PATTERNS_MAX => {
                    return Err(option.problem(format!(
                        "there are more than {PATTERNS_MAX} patterns; split the template"
                    )));
                }
                ["match", patterns @ ..] => {
                    for pattern in patterns {
                        this.patterns.push(regex(option, pattern)?);
                    }
                }
                ["answer", text] => this
                    .answers
                    .push(Answer::parse(text).ok_or_else(|| option.unsupported(ANSWER_FORM))?),
                ["rcode", name] => {
                    let known = (0u16..).zip(CODE_NAMES).find(|(_, known)| known == name);
                    this.code = known
                        .ok_or_else(|| option.unsupported(&format!("rcode {}", CODE_NAMES.join("|"))))?
                        .0
                        .into();
                }
                ["fallthrough", zones @ ..] => this.fallthrough = Zones::parse_or_all(option, zones)?,
                _ => return Err(option.unsupported("match REGEX, answer \"RECORD\", rcode CODE, fallthrough [ZONES]")),
            }
        }
        if this.patterns.is_empty() {
            this.patterns.push(regex(plugin, ".*")?);
        }
        Ok(this)
    }

    /// `None` leaves the request to the next template or plugin.
    pub fn answer(&self, request: &Request) -> Option<Message> {
        let kind = self.kind == request.kind || [self.kind, request.kind].contains(&RecordType::ANY);
        if !(kind && (self.any_class || request.class == DNSClass::IN) && self.zones.contains(&request.name)) {
            return None;
        }
        let asked = text_of(&request.name);
        let Some(groups) = self.patterns.iter().find_map(|pattern| pattern.captures(&asked)) else {
            return (!self.fallthrough.contains(&request.name)).then(|| failure(ResponseCode::ServFail));
        };
        Some(
            match self
                .answers
                .iter()
                .map(|answer| answer.render(&asked, &groups))
                .collect()
            {
                Some(records) => authoritative(self.code, records),
                None => failure(ResponseCode::ServFail),
            },
        )
    }
}
