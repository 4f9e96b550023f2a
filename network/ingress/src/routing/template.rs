//! Text with nginx's variables, and URLs made of it.

use crate::limits::TEMPLATE_VARIABLES_MAX;
use http::HeaderName;
use http::uri::Authority;

/// Literal text, or something of the request.
#[derive(Clone, PartialEq)]
pub enum Piece {
    Text(String),
    /// A group of a regular expression, from 1 to 9.
    Group(usize),
    Header(HeaderName),
    Cookie(String),
    Argument(String),
    Scheme,
    Host,
    Authority,
    Port,
    Method,
    /// The path and query as the client sent them.
    Target,
    EscapedTarget,
    /// The normalised path.
    Path,
    Query,
    QuestionMark,
    Address,
    User,
    Namespace,
    Ingress,
    Service,
    ServicePort,
    RulePath,
}

impl Piece {
    fn variable(name: &str) -> Option<Piece> {
        Some(match name {
            "scheme" | "pass_access_scheme" => Piece::Scheme,
            "host" | "server_name" => Piece::Host,
            "http_host" | "best_http_host" => Piece::Authority,
            "server_port" | "pass_port" | "pass_server_port" => Piece::Port,
            "request_method" => Piece::Method,
            "request_uri" => Piece::Target,
            "escaped_request_uri" => Piece::EscapedTarget,
            "uri" | "document_uri" => Piece::Path,
            "args" | "query_string" => Piece::Query,
            "is_args" => Piece::QuestionMark,
            "remote_addr" | "binary_remote_addr" => Piece::Address,
            "remote_user" => Piece::User,
            "req_id" | "request_id" => Piece::Header(HeaderName::from_static("x-request-id")),
            "namespace" => Piece::Namespace,
            "ingress_name" => Piece::Ingress,
            "service_name" => Piece::Service,
            "service_port" => Piece::ServicePort,
            "location_path" => Piece::RulePath,
            _ => match name.split_once('_') {
                Some(("http", header)) => Piece::Header(header.replace('_', "-").parse().ok()?),
                Some(("cookie", cookie)) => Piece::Cookie(cookie.into()),
                Some(("arg", argument)) => Piece::Argument(argument.into()),
                _ => Piece::Group(name.parse().ok().filter(|group| (1..=9).contains(group))?),
            },
        })
    }
}

/// Text in which `$name` and `${name}` stand for parts of the request.
#[derive(Clone, Default, PartialEq)]
pub struct Template(pub Vec<Piece>);

impl Template {
    /// Fails for control characters and unknown variables.
    pub fn parse(text: &str) -> Result<Template, String> {
        if text.contains(char::is_control) || text.matches('$').count() > TEMPLATE_VARIABLES_MAX {
            return Err(format!(
                "expected one line with at most {TEMPLATE_VARIABLES_MAX} variables"
            ));
        }
        let literal = |text: &str| (!text.is_empty()).then(|| Piece::Text(text.into()));
        let mut parts = text.split('$');
        let mut pieces = Vec::from_iter(parts.next().and_then(literal));
        for part in parts {
            let (name, rest) = match part.strip_prefix('{').and_then(|part| part.split_once('}')) {
                Some(braced) => braced,
                None if part.starts_with(|c: char| c.is_ascii_digit()) => part.split_at(1),
                None => part.split_at(
                    part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                        .unwrap_or(part.len()),
                ),
            };
            pieces.push(Piece::variable(name).ok_or_else(|| format!("the variable ${name} is not supported"))?);
            pieces.extend(literal(rest));
        }
        Ok(Template(pieces))
    }

    /// Whether it ends with `?`, by which a rewrite drops the request's query.
    pub fn drops_query(&self) -> bool {
        matches!(self.0.last(), Some(Piece::Text(text)) if text.ends_with('?'))
    }
}

/// A URL that the proxy itself requests. Nothing of a request but its routed host can choose the server.
#[derive(PartialEq)]
pub struct Url {
    /// `None` for the scheme of the request.
    pub tls: Option<bool>,
    pub host: Template,
    pub port: Option<u16>,
    pub target: Template,
}

impl Url {
    /// Parses an `http` or `https` URL.
    pub fn parse(text: &str) -> Result<Url, String> {
        let invalid = || format!("expected an http or https URL, not {text:?}");
        let (tls, rest) = match text.split_once("://").filter(|_| !text.contains(' ')) {
            Some(("http", rest)) => (Some(false), rest),
            Some(("https", rest)) => (Some(true), rest),
            Some(("$scheme", rest)) => (None, rest),
            _ => return Err(invalid()),
        };
        let end = ["/", "?", "$request_uri", "${request_uri}", "$uri"]
            .iter()
            .filter_map(|start| rest.find(start))
            .min();
        let (authority, target) = rest.split_at(end.unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| invalid())?)),
            None => (authority, None),
        };
        let mut host = Template::parse(host)?;
        for piece in &mut host.0 {
            match piece {
                Piece::Authority => *piece = Piece::Host,
                Piece::Host | Piece::Namespace | Piece::Service => {}
                Piece::Text(text) if text.parse::<Authority>().is_ok_and(|parsed| parsed.host() == text) => {}
                _ => return Err(invalid()),
            }
        }
        if host.0.is_empty() {
            return Err(invalid());
        }
        Ok(Url {
            tls,
            host,
            port,
            target: Template::parse(target)?,
        })
    }
}
