//! `rewrite name`: looks another name up in place of the one that was asked for.

use super::{regex, text_of};
use crate::corefile::{Directive, Problem, fqdn};
use hickory_proto::rr::Name;
use regex::Regex;

const FORMS: &str =
    "rewrite [stop|continue] name [exact|prefix|suffix|substring|regex] FROM TO [answer auto|answer name FROM TO]";
const REPLACEMENT_BYTES_MAX: usize = 255;

enum Pattern {
    Exact(String),
    Prefix(String),
    Suffix(String),
    Substring(String),
    Regex(Regex),
}

struct Replacement {
    from: Pattern,
    to: String,
}

impl Replacement {
    fn parse(at: &Directive, mode: &str, from: &str, to: &str) -> Result<Replacement, Problem> {
        let rooted = format!("{}.", from.trim_end_matches('.').to_lowercase());
        let from = match mode {
            "exact" => Pattern::Exact(rooted),
            "suffix" => Pattern::Suffix(rooted),
            "prefix" => Pattern::Prefix(from.to_lowercase()),
            "substring" => Pattern::Substring(from.to_lowercase()),
            _ => Pattern::Regex(regex(at, from)?),
        };
        if to.len() > REPLACEMENT_BYTES_MAX || (mode == "exact" && fqdn(to).is_none()) {
            return Err(at.problem(format!("replace \"{to:.100}\" with a domain name")));
        }
        Ok(Replacement {
            from,
            to: to.to_owned(),
        })
    }

    fn apply(&self, name: &Name) -> Option<Name> {
        let (name, to) = (text_of(name), &self.to);
        fqdn(&match &self.from {
            Pattern::Exact(from) => (name == *from).then(|| to.clone())?,
            Pattern::Prefix(from) => format!("{to}{}", name.strip_prefix(from)?),
            Pattern::Suffix(from) => format!("{}{to}", name.strip_suffix(from)?),
            Pattern::Substring(from) => name.contains(from).then(|| name.replace(from, to))?,
            Pattern::Regex(from) => {
                let mut expanded = String::new();
                from.captures(&name)?.expand(&to.replace('{', "${"), &mut expanded);
                expanded
            }
        })
    }
}

/// One rule.
pub struct Rewrite {
    /// Whether later rules apply after this one has matched.
    pub continues: bool,
    question: Replacement,
    answer: Option<Replacement>,
}

impl Rewrite {
    /// Parses a rule, which may go on in a block.
    pub fn parse(plugin: &Directive) -> Result<Rewrite, Problem> {
        let mut words = plugin.args();
        words.extend(plugin.children().iter().flat_map(Directive::words));
        let (continues, rule) = match &words[..] {
            ["continue", rule @ ..] => (true, rule),
            ["stop", rule @ ..] | rule => (false, rule),
        };
        let (question, rest) = match rule {
            [
                "name",
                mode @ ("exact" | "prefix" | "suffix" | "substring" | "regex"),
                from,
                to,
                rest @ ..,
            ] => (Replacement::parse(plugin, mode, from, to)?, rest),
            ["name", from, to, rest @ ..] => (Replacement::parse(plugin, "exact", from, to)?, rest),
            _ => return Err(plugin.unsupported(FORMS)),
        };
        let answer = match rest {
            [] | ["answer", "auto"] => None,
            ["answer", "name", from, to] => Some(Replacement::parse(plugin, "regex", from, to)?),
            _ => return Err(plugin.unsupported(FORMS)),
        };
        Ok(Rewrite {
            continues,
            question,
            answer,
        })
    }

    /// The name to look up instead, if the rule matches.
    pub fn question(&self, name: &Name) -> Option<Name> {
        self.question.apply(name)
    }

    /// The name that `answer name` gives to a record of the reply.
    pub fn answer(&self, name: &Name) -> Option<Name> {
        self.answer.as_ref()?.apply(name)
    }
}
