//! The place of a span in its trace, and the header that carries it to another process.

use http::HeaderMap;
use keelson_stdx::fair::Tenant;
use std::cell::Cell;
use std::fmt;

/// The header of W3C Trace Context.
pub const HEADER: &str = "traceparent";

/// Identifies a span. It is displayed as the value of [`HEADER`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    pub trace: u128,
    pub span: u64,
    pub is_sampled: bool,
    /// Whose share of the export queue the span and its children take. The header does not carry it.
    pub tenant: Option<Tenant>,
}

/// A span and its service.
pub(crate) type Current = Option<(Context, &'static str)>;

thread_local! {
    pub(crate) static CURRENT: Cell<Current> = const { Cell::new(None) };
}

impl Context {
    /// That of the span whose future is being polled.
    #[inline]
    pub fn current() -> Option<Context> {
        crate::is_enabled().then(|| CURRENT.get())?.map(|(context, _)| context)
    }

    /// `None` if the text is malformed.
    pub fn parse(text: &str) -> Option<Context> {
        let mut parts = text.split('-');
        let mut number = |digits: usize| {
            let is_hex =
                |part: &&str| part.len() == digits && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(parts.next().filter(is_hex)?, 16).ok()
        };
        let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)? as u64, number(2)?);
        let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
        is_valid.then_some(Context {
            trace,
            span,
            is_sampled: flags & 1 == 1,
            tenant: None,
        })
    }

    /// The one in the header `name`, if tracing is on.
    pub fn from_header(headers: &HeaderMap, name: &str) -> Option<Context> {
        Context::parse(crate::is_enabled().then(|| headers.get(name))??.to_str().ok()?)
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "00-{:032x}-{:016x}-0{}",
            self.trace,
            self.span,
            u8::from(self.is_sampled)
        )
    }
}

/// Makes the current span the parent of a request's.
#[inline]
pub fn inject(headers: &mut HeaderMap) {
    if let Some(Ok(value)) = Context::current().map(|context| context.to_string().parse()) {
        headers.insert(HEADER, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_well_formed_header_is_a_context() {
        let good = Context {
            trace: 0xab,
            span: 7,
            is_sampled: true,
            tenant: None,
        };
        let text = good.to_string();
        assert_eq!(Context::parse(&text), Some(good));
        assert_eq!(Context::parse(&format!("01{}-later", &text[2..])), Some(good));
        let bad = [
            text.to_uppercase(),
            text.replace('7', "0"),
            text.replacen("00", "ff", 1),
            text.clone() + "-x",
            text[1..].into(),
        ];
        assert_eq!(bad.map(|text| Context::parse(&text)), [None; 5]);
    }
}
