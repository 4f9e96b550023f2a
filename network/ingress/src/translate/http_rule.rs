//! The rules of an HTTPRoute: matches, filters, backends and timeouts.

use super::values::parse;
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::rule::{Backend, Filters, HeaderEdits, Location, Rewrite, Rule, Timeouts};
use crate::routing::{Match, PathMatch, Route, TextMatch, path};
use crate::serve::headers::is_hop_by_hop;
use http::{HeaderName, StatusCode};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause of a request whose rule has no timeouts.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The translated rules of one HTTPRoute.
#[derive(Default)]
pub struct Rules {
    pub routes: Vec<Arc<Route>>,
    pub any_valid: bool,
    pub unsupported: Option<Problem>,
    pub unresolved: Option<Problem>,
}

impl Translator<'_> {
    /// A rule with an unsupported filter keeps its requests and answers them with 500: the filter may be a guard.
    pub(super) fn http_rules(&mut self, route: &Object) -> Rules {
        let mut rules = Rules::default();
        for (index, spec) in route.spec().list("rules").iter().enumerate() {
            let rule = self.http_rule(route, spec, &mut rules.unresolved);
            let mut error = rule.as_ref().err().cloned();
            let rule = Arc::new(rule.unwrap_or_default());
            let matches = spec.list("matches");
            for when in matches.iter().chain(matches.is_empty().then_some(&Value::Null)) {
                match self.http_match(route, when) {
                    Ok(when) => rules.routes.push(Arc::new(Route {
                        when,
                        rule: rule.clone(),
                    })),
                    Err(why) => error = Some(why),
                }
            }
            match error {
                Some(why) => {
                    rules.unsupported = Some(Problem("UnsupportedValue", format!("Dropped Rule {index}: {why}")))
                }
                None => rules.any_valid = true,
            }
        }
        rules
    }

    fn http_match(&mut self, route: &Object, spec: &Value) -> Result<Match, String> {
        let value = spec["path"].text_or("value", "/");
        let path = match spec["path"].text_or("type", "PathPrefix") {
            "Exact" => PathMatch::Exact(path::of_rule(value)),
            "PathPrefix" => PathMatch::prefix(value),
            "RegularExpression" => PathMatch::Regex(self.regex(route, format!("^(?:{value})$"))?, value.len()),
            other => return Err(format!("path type {other} is not supported")),
        };
        let mut when = Match {
            path,
            method: spec["method"].as_str().map(parse).transpose()?,
            ..Match::default()
        };
        for header in spec.list("headers") {
            let name: HeaderName = parse(header.text("name"))?;
            if when.headers.iter().all(|(earlier, _)| *earlier != name) {
                when.headers.push((name, self.text_match(route, header)?));
            }
        }
        for parameter in spec.list("queryParams") {
            when.query
                .push((parameter.text("name").into(), self.text_match(route, parameter)?));
        }
        Ok(when)
    }

    fn text_match(&mut self, route: &Object, spec: &Value) -> Result<TextMatch, String> {
        match (spec.text_or("type", "Exact"), spec.text("value")) {
            ("Exact", value) => Ok(TextMatch::Exact(value.into())),
            ("RegularExpression", value) => self.regex(route, format!("^(?:{value})$")).map(TextMatch::Regex),
            (other, _) => Err(format!("match type {other} is not supported")),
        }
    }

    fn http_rule(&mut self, route: &Object, spec: &Value, unresolved: &mut Option<Problem>) -> Result<Rule, String> {
        if let Some(field) = ["retry", "sessionPersistence"]
            .iter()
            .find(|field| spec.get(field).is_some())
        {
            return Err(format!("{field} is not supported"));
        }
        let mut rule = Rule::default();
        let mut filters = Filters {
            timeouts: timeouts(&spec["timeouts"])?,
            ..Filters::default()
        };
        for filter in spec.list("filters") {
            add_filter(&mut rule, &mut filters, filter)?;
        }
        rule.filters = Arc::new(filters);
        for reference in spec.list("backendRefs") {
            if !reference.list("filters").is_empty() {
                return Err("filters of a backendRef are not supported".into());
            }
            let weight = reference["weight"]
                .as_u64()
                .and_then(|weight| weight.try_into().ok())
                .unwrap_or(1);
            let backend = self.backend_ref(route, reference).map_err(|problem| {
                unresolved.get_or_insert(problem);
                StatusCode::INTERNAL_SERVER_ERROR
            });
            rule.backends.push((weight, backend));
        }
        Ok(rule)
    }

    fn backend_ref(&mut self, route: &Object, reference: &Value) -> Result<Backend, Problem> {
        if !reference.text("group").is_empty() || reference.text_or("kind", "Service") != "Service" {
            return Err(Problem("InvalidKind", "a backend must be a Service".into()));
        }
        let namespace = self.permitted(route, "Service", reference)?;
        self.backend(
            route,
            format!("{namespace}/{}", reference.text("name")),
            reference.number("port"),
            "",
        )
    }
}

fn timeouts(spec: &Value) -> Result<Timeouts, String> {
    let (mut total, mut pause) = (Timeouts::NEVER, PAUSE_MAX);
    for text in ["request", "backendRequest"]
        .iter()
        .filter_map(|field| spec[field].as_str())
    {
        let limit = parse::<jiff::SignedDuration>(text)?.unsigned_abs();
        pause = Timeouts::NEVER;
        if !limit.is_zero() {
            total = total.min(limit);
        }
    }
    Ok(Timeouts {
        total,
        send: pause,
        read: pause,
        ..Timeouts::default()
    })
}

fn add_filter(rule: &mut Rule, filters: &mut Filters, filter: &Value) -> Result<(), String> {
    match filter.text("type") {
        "RequestHeaderModifier" => add_edits(&mut filters.request_headers, &filter["requestHeaderModifier"])?,
        "ResponseHeaderModifier" => add_edits(&mut filters.response_headers, &filter["responseHeaderModifier"])?,
        "RequestRedirect" => {
            let spec = &filter["requestRedirect"];
            let status =
                StatusCode::from_u16(spec.number("statusCode").unwrap_or(302)).map_err(|error| error.to_string())?;
            let location = Location::Parts {
                scheme: spec["scheme"].as_str().map(Into::into),
                host: spec["hostname"].as_str().map(Into::into),
                port: spec.number("port"),
                path: spec.get("path").map(rewrite).transpose()?,
            };
            rule.redirect = Some(Arc::new((status, location)));
        }
        "URLRewrite" => {
            let spec = &filter["urlRewrite"];
            rule.rewrite = spec.get("path").map(rewrite).transpose()?.map(Arc::new);
            if let Some(host) = spec["hostname"].as_str() {
                filters.request_headers.set.push((http::header::HOST, parse(host)?));
            }
        }
        other => return Err(format!("filter {other} is not supported")),
    }
    Ok(())
}

fn rewrite(spec: &Value) -> Result<Rewrite, String> {
    match spec.text("type") {
        "ReplaceFullPath" => Ok(Rewrite::Full(path::of_rule(spec.text("replaceFullPath")))),
        "ReplacePrefixMatch" => Ok(Rewrite::Prefix(path::of_rule(spec.text("replacePrefixMatch")))),
        other => Err(format!("path modifier {other} is not supported")),
    }
}

fn add_edits(edits: &mut HeaderEdits, spec: &Value) -> Result<(), String> {
    for (field, list) in [("set", &mut edits.set), ("add", &mut edits.add)] {
        for header in spec.list(field) {
            let name: HeaderName = parse(header.text("name"))?;
            // These decide where a message ends, on connections that other routes share.
            if is_hop_by_hop(name.as_str()) || name == http::header::CONTENT_LENGTH {
                return Err(format!("header {name} cannot be set"));
            }
            list.push((name, parse(header.text("value"))?));
        }
    }
    edits.remove = spec.texts("remove").into_iter().map(parse).collect::<Result<_, _>>()?;
    Ok(())
}
