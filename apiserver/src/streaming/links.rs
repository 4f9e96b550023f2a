//! Rewrites the links in a proxied HTML page, so that they lead through the proxy.
use super::unavailable;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderMap};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use keelson_client::Body;
use keelson_client::transport::full;
use keelson_machinery::status::ApiError;
use regex::bytes::{Captures, Regex};
use std::io::Read;
use std::sync::LazyLock;

/// A larger page passes unchanged.
const PAGE_BYTES_MAX: usize = 4 << 20;
const LINK_ATTRIBUTES: [&str; 14] = [
    "action",
    "background",
    "cite",
    "classid",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "src",
    "usemap",
];

/// A comment or a start tag, and an attribute. The text of scripts and the like is matched so that it is passed over.
static PATTERNS: LazyLock<Option<[Regex; 2]>> = LazyLock::new(|| {
    let rest = r#"(?:"[^"]*"|'[^']*'|[^"'>])*>"#;
    let raw = "(?:script|style|textarea)";
    let tag = format!(r"(?is-u)<!--.*?(?:-->|$)|(<{raw}\b{rest}).*?(?:</{raw}|$)|(<[a-z]{rest})");
    let attribute = r#"(?-u)([^\s=]+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>"']+))"#;
    Some([Regex::new(&tag).ok()?, Regex::new(attribute).ok()?])
});

/// Gives the new form of a link, or `None` if it stays.
type Relink<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// Returns the body to send. Anything but a whole HTML page is not read here.
pub async fn rewrite(headers: &mut HeaderMap, mut body: Body, relink: Relink<'_>) -> Result<Body, ApiError> {
    let is_html = headers
        .get(CONTENT_TYPE)
        .is_some_and(|t| t.as_bytes().starts_with(b"text/html"));
    let encoding = headers.get(CONTENT_ENCODING).cloned();
    if !is_html || headers.contains_key(CONTENT_RANGE) || encoding.as_ref().is_some_and(|e| e != "gzip") {
        return Ok(body);
    }
    let mut sent = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| unavailable(format!("error trying to reach service: {e}")))?;
        sent.extend_from_slice(&frame.into_data().unwrap_or_default());
        if sent.len() > PAGE_BYTES_MAX {
            let begun = stream::iter([Ok(Frame::data(Bytes::from(sent)))]);
            return Ok(BodyExt::boxed(StreamBody::new(begun.chain(BodyStream::new(body)))));
        }
    }
    let page = match encoding {
        Some(_) => unzip(&sent).and_then(|page| rewrite_page(&page, relink)),
        None => rewrite_page(&sent, relink),
    };
    if page.is_some() {
        headers.remove(CONTENT_LENGTH);
        headers.remove(CONTENT_ENCODING);
    }
    Ok(full(page.unwrap_or(sent)))
}

fn unzip(zipped: &[u8]) -> Option<Vec<u8>> {
    let mut page = Vec::new();
    let mut reader = flate2::read::MultiGzDecoder::new(zipped).take(PAGE_BYTES_MAX as u64 + 1);
    (reader.read_to_end(&mut page).ok()? <= PAGE_BYTES_MAX).then_some(page)
}

/// `None` if no link changes.
fn rewrite_page(page: &[u8], relink: Relink) -> Option<Vec<u8>> {
    let [tags, attributes] = PATTERNS.as_ref()?;
    let is_link = |a: &Captures| {
        LINK_ATTRIBUTES
            .iter()
            .any(|name| a[1].eq_ignore_ascii_case(name.as_bytes()))
    };
    let (mut out, mut done) = (Vec::new(), 0);
    for tag in tags
        .captures_iter(page)
        .filter_map(|found| found.get(1).or(found.get(2)))
    {
        for attribute in attributes.captures_iter(tag.as_bytes()).filter(is_link) {
            let value = attribute.iter().skip(2).flatten().next()?;
            if let Some(link) = str::from_utf8(value.as_bytes()).ok().and_then(relink) {
                out.extend_from_slice(page.get(done..tag.start() + value.start())?);
                out.extend_from_slice(link.as_bytes());
                done = tag.start() + value.end();
            }
        }
    }
    (done > 0).then(|| [&out, page.get(done..).unwrap_or_default()].concat())
}
