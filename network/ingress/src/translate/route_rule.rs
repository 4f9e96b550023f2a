//! The rules of an HTTPRoute, GRPCRoute or TLSRoute: matches, filters, backends and timeouts.

use super::ingress::origin;
use super::references::Port;
use super::values::{header_name, parse};
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::rule::{
    Backend, Filters, HeaderEdits, Location, Mirror, MirrorTarget, Origin, Rewrite, Rule, Timeouts,
};
use crate::routing::{Match, PathMatch, Route, TextMatch, path};
use crate::serve::headers::HOPS;
use http::{HeaderName, StatusCode};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause of a request whose rule has no timeouts.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The translated rules of one route.
#[derive(Default)]
pub struct Rules {
    pub routes: Vec<Arc<Route>>,
    /// The keys of its backends.
    pub services: Vec<String>,
    pub any_valid: bool,
    pub unsupported: Option<Problem>,
    pub unresolved: Option<Problem>,
}

impl Translator<'_> {
    /// A rule with an unsupported filter keeps its requests and answers them with 500: the filter may be a guard.
    pub(super) fn rules(&mut self, route: &Object) -> Rules {
        let mut rules = Rules::default();
        for (index, spec) in route.spec().list("rules").iter().enumerate() {
            let rule = self.rule(route, spec, &mut rules);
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
            _ if route.kind == "GRPCRoute" => self.grpc_path(route, &spec["method"])?,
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

    /// gRPC calls `/service/method`. A longer service wins, then a longer method.
    fn grpc_path(&mut self, route: &Object, spec: &Value) -> Result<PathMatch, String> {
        const ANY: &str = "[^/]+";
        let (service, method) = (spec["service"].as_str(), spec["method"].as_str());
        let length = service.map_or(0, str::len) + 1 + usize::from(method.is_some());
        let pattern = match (spec.text_or("type", "Exact"), service, method) {
            ("Exact", Some(service), Some(method)) => {
                return Ok(PathMatch::Exact(format!(
                    "/{}/{method}",
                    service.trim_start_matches('.')
                )));
            }
            ("Exact", service, None) => {
                return Ok(PathMatch::prefix(&format!(
                    "/{}",
                    service.unwrap_or_default().trim_start_matches('.')
                )));
            }
            ("Exact", None, Some(method)) => format!("^/{ANY}/{}$", regex::escape(method)),
            ("RegularExpression", service, method) => {
                let [service, method] =
                    [service, method].map(|part| part.unwrap_or(ANY).trim_start_matches('^').trim_end_matches('$'));
                format!("^/(?:{service})/(?:{method})$")
            }
            (other, ..) => return Err(format!("match type {other} is not supported")),
        };
        Ok(PathMatch::Regex(self.regex(route, pattern)?, length))
    }

    fn text_match(&mut self, route: &Object, spec: &Value) -> Result<TextMatch, String> {
        match (spec.text_or("type", "Exact"), spec.text("value")) {
            ("Exact", value) => Ok(TextMatch::Exact(value.into())),
            ("RegularExpression", value) => self.regex(route, format!("^(?:{value})$")).map(TextMatch::Regex),
            (other, _) => Err(format!("match type {other} is not supported")),
        }
    }

    fn rule(&mut self, route: &Object, spec: &Value, rules: &mut Rules) -> Result<Rule, String> {
        if let Some(field) = ["retry", "sessionPersistence"]
            .iter()
            .find(|field| spec.get(field).is_some())
        {
            return Err(format!("{field} is not supported"));
        }
        let first = &spec["backendRefs"][0];
        let origin = Origin {
            service: first.text("name").into(),
            port: first["port"].to_string(),
            ..origin(route, "")
        };
        let mut rule = Rule {
            origin: Arc::new(origin),
            ..Rule::default()
        };
        // A gRPC client reads 503 as `UNAVAILABLE`.
        let invalid = if route.kind == "GRPCRoute" {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            StatusCode::INTERNAL_SERVER_ERROR
        };
        let mut filters = Filters {
            timeouts: timeouts(&spec["timeouts"])?,
            ..Filters::default()
        };
        for filter in spec.list("filters") {
            if filter["type"] == "RequestMirror" {
                filters
                    .mirrors
                    .extend(self.mirror(route, &filter["requestMirror"], rules));
            } else {
                add_filter(&mut rule, &mut filters, filter)?;
            }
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
            rule.backends
                .push((weight, self.backend_ref(route, reference, rules).ok_or(invalid)));
        }
        Ok(rule)
    }

    /// A mirror without a valid backend is left out, and its rule goes on.
    fn mirror(&mut self, route: &Object, spec: &Value, rules: &mut Rules) -> Option<Mirror> {
        let numerator = spec["percent"]
            .as_f64()
            .or(spec["fraction"]["numerator"].as_f64())
            .unwrap_or(100.0);
        Some(Mirror {
            target: MirrorTarget::Backend(self.backend_ref(route, &spec["backendRef"], rules)?),
            share: numerator / spec["fraction"]["denominator"].as_f64().unwrap_or(100.0).max(1.0),
            with_body: true,
        })
    }

    fn backend_ref(&mut self, route: &Object, reference: &Value, rules: &mut Rules) -> Option<Backend> {
        let mut backend = self
            .service_ref(route, reference)
            .map_err(|problem| rules.unresolved.get_or_insert(problem))
            .ok()?;
        backend.protocol.http2 |= route.kind == "GRPCRoute";
        rules.services.push(backend.service.clone());
        self.secured(route, backend)
    }

    fn service_ref(&mut self, route: &Object, reference: &Value) -> Result<Backend, Problem> {
        if !reference.text("group").is_empty() || reference.text_or("kind", "Service") != "Service" {
            return Err(Problem("InvalidKind", "a backend must be a Service".into()));
        }
        let namespace = self.permitted(route, "Service", reference)?;
        self.backend(
            route,
            format!("{namespace}/{}", reference.text("name")),
            reference
                .number("port")
                .map_or(Port::Name(String::new()), |number| Port::Number(number.into())),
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
            list.push((header_name(header.text("name"))?, parse(header.text("value"))?));
        }
    }
    edits.remove = spec.texts("remove").into_iter().map(parse).collect::<Result<_, _>>()?;
    edits.remove.retain(|name| name != HOPS);
    Ok(())
}
