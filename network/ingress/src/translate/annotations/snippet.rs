//! Snippets of nginx's configuration that only set headers. Any other directive may be a guard, and is an error.

use crate::routing::rule::{HeaderMode, ResponseHeader};
use crate::routing::template::Template;
use crate::translate::values::{bounded, header_name, require};
use http::HeaderName;

/// What a snippet does.
#[derive(Default)]
pub struct Snippet {
    pub request: Vec<(HeaderName, Template)>,
    pub response: Vec<ResponseHeader>,
}

/// Reads a `configuration-snippet`.
pub fn parse(text: &str) -> Result<Snippet, String> {
    use HeaderMode::*;
    let (mut request, mut response) = (Vec::new(), Vec::new());
    let mut respond = |mode, name: &str, value: &str| {
        let is_plain = !name.starts_with('-') && !name.contains(['*', '$']);
        let name = header_name(require(name, is_plain, "the name of one header")?)?;
        Template::parse(value).map(|value| response.push(ResponseHeader { mode, name, value }))
    };
    for directive in directives(text)? {
        match Vec::from_iter(directive.iter().map(String::as_str))[..] {
            // The usual lines for WebSockets, which are relayed anyway.
            ["proxy_http_version", "1.1"]
            | ["proxy_set_header", "Upgrade", "$http_upgrade"]
            | [
                "proxy_set_header",
                "Connection",
                "upgrade" | "Upgrade" | "$connection_upgrade",
            ] => {}
            ["proxy_set_header", name, value] => request.push((header_name(name)?, Template::parse(value)?)),
            ["proxy_hide_header", name] => respond(Replace, name, "")?,
            ["add_header", name, value] => respond(AddOnSuccess, name, value)?,
            ["add_header", name, value, "always"] => respond(Add, name, value)?,
            ["more_clear_headers", ref names @ ..] => names.iter().try_for_each(|name| respond(Replace, name, ""))?,
            ["more_set_headers", ref lines @ ..] => {
                for line in lines {
                    let (name, value) = line.split_once(':').unwrap_or((line, ""));
                    respond(Replace, name, value.trim())?;
                }
            }
            _ => {
                return Err(format!(
                    "only headers can be set, so {:.40} is not supported",
                    directive.join(" ")
                ));
            }
        }
    }
    // A hidden header is the backend's, wherever the directive stands.
    response.sort_by_key(|header| header.mode != Replace);
    Ok(Snippet {
        request: bounded(request)?,
        response: bounded(response)?,
    })
}

/// Reads an `auth-snippet`, which is about the request to the authentication service.
pub fn parse_for_request(text: &str) -> Result<Vec<(HeaderName, Template)>, String> {
    let Snippet { request, response } = parse(text)?;
    response
        .is_empty()
        .then_some(request)
        .ok_or_else(|| "only proxy_set_header is supported".into())
}

/// The words of each directive, without quotes and comments.
fn directives(text: &str) -> Result<Vec<Vec<String>>, String> {
    let (mut all, mut words, mut chars) = (Vec::new(), Vec::new(), text.chars().peekable());
    while let Some(first) = chars.next() {
        match first {
            ';' => all.push(std::mem::take(&mut words)),
            '#' => _ = chars.find(|c| *c == '\n'),
            '"' | '\'' => {
                let mut word = String::new();
                loop {
                    match chars.next().ok_or("a quote is not closed")? {
                        '\\' => word.push(chars.next_if(|c| "\"'\\".contains(*c)).unwrap_or('\\')),
                        c if c == first => break words.push(word),
                        c => word.push(c),
                    }
                }
            }
            _ if first.is_whitespace() => {}
            _ => {
                let rest = std::iter::from_fn(|| chars.next_if(|c| !c.is_whitespace() && *c != ';'));
                words.push([first].into_iter().chain(rest).collect());
            }
        }
    }
    words
        .is_empty()
        .then_some(all)
        .ok_or_else(|| "expected \";\" after the last directive".into())
}
