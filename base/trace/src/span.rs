//! A span from its beginning to its export, and the future that makes it the current one.

use crate::context::{CURRENT, Context, Current};
use keelson_stdx::fair::Tenant;
use std::fmt::Display;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Instant, SystemTime};

/// Longer names and values are cut, since callers choose some of them.
const TEXT_CHARS_MAX: usize = 256;

/// A span's side of a call, numbered as in OTLP.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Internal = 1,
    Server = 2,
    Client = 3,
}

/// What is exported of a span.
#[derive(Debug)]
pub struct Record {
    pub service: &'static str,
    pub name: String,
    pub kind: Kind,
    pub context: Context,
    pub parent: Option<u64>,
    pub link: Option<Context>,
    pub start: SystemTime,
    pub end: SystemTime,
    pub attributes: Vec<(&'static str, String)>,
    pub error: Option<String>,
}

/// A span, which ends when it is dropped. One that is not sampled is empty, and all its methods do nothing.
#[derive(Default)]
#[must_use]
pub struct Span(Option<Box<Record>>);

fn cut(text: &dyn Display) -> String {
    text.to_string().chars().take(TEXT_CHARS_MAX).collect()
}

impl Span {
    fn begin(service: &'static str, name: &dyn Display, parent: Option<Context>) -> Span {
        let (trace, now) = (
            parent.map_or_else(|| rand::random::<u128>().max(1), |parent| parent.trace),
            SystemTime::now(),
        );
        Span(Some(Box::new(Record {
            service,
            name: cut(name),
            kind: Kind::Internal,
            context: Context {
                trace,
                span: rand::random::<u64>().max(1),
                is_sampled: true,
                tenant: parent.and_then(|parent| parent.tenant),
            },
            parent: parent.map(|parent| parent.span),
            link: None,
            start: now,
            end: now,
            attributes: Vec::new(),
            error: None,
        })))
    }

    /// Continues the trace of `parent`. Without one, it begins a trace at the service's sampling rate.
    #[inline]
    pub fn new(service: &'static str, name: impl Display, parent: Option<Context>) -> Span {
        match crate::is_enabled() && parent.map_or_else(|| crate::samples(service), |parent| parent.is_sampled) {
            true => Span::begin(service, &name, parent),
            false => Span(None),
        }
    }

    /// Continues the trace of `parent`, and never begins one.
    #[inline]
    pub fn following(service: &'static str, name: impl Display, parent: Option<Context>) -> Span {
        parent.map_or(Span(None), |_| Span::new(service, name, parent))
    }

    /// A part of the current span.
    #[inline]
    pub fn child(name: impl Display) -> Span {
        match crate::is_enabled().then(|| CURRENT.get()).flatten() {
            Some((parent, service)) => Span::begin(service, &name, Some(parent)),
            None => Span(None),
        }
    }

    /// Changes the record, if there is one.
    #[inline]
    pub fn edit(&mut self, change: impl FnOnce(&mut Record)) {
        if let Some(record) = &mut self.0 {
            change(record);
        }
    }

    /// Sets its side of a call.
    pub fn kind(mut self, kind: Kind) -> Span {
        self.edit(|record| record.kind = kind);
        self
    }

    /// Charges it and its later children to the tenant of this name.
    #[inline]
    pub fn charged_to(mut self, tenant: impl std::hash::Hash) -> Span {
        self.edit(|record| record.context.tenant = Some(Tenant::named(tenant)));
        self
    }

    /// Adds an attribute.
    #[inline]
    pub fn with(mut self, key: &'static str, value: impl Display) -> Span {
        self.edit(|record| record.attributes.push((key, cut(&value))));
        self
    }

    /// Dates its beginning back.
    pub fn since(mut self, began: Instant) -> Span {
        self.edit(|record| record.start = SystemTime::now() - began.elapsed());
        self
    }

    /// Ends it, as failed if there is an error.
    #[inline]
    pub fn end(mut self, error: Option<impl Display>) {
        self.edit(|record| record.error = error.map(|error| cut(&error)));
    }

    /// `None` if it is not sampled.
    pub fn context(&self) -> Option<Context> {
        self.0.as_ref().map(|record| record.context)
    }

    /// Makes this the current span while `future` is polled.
    pub fn scope<F>(&self, future: F) -> Scoped<F> {
        let current = self
            .0
            .as_ref()
            .map(|record| Box::new(Some((record.context, record.service))));
        Scoped {
            future,
            current,
            owned: Span(None),
        }
    }

    /// As [`Span::scope`], and the span ends with the future.
    pub fn around<F>(self, future: F) -> Scoped<F> {
        let mut scoped = self.scope(future);
        scoped.owned = self;
        scoped
    }
}

impl Drop for Span {
    #[inline]
    fn drop(&mut self) {
        if let Some(mut record) = self.0.take() {
            record.end = SystemTime::now().max(record.start);
            crate::export(record);
        }
    }
}

pin_project_lite::pin_project! {
    /// A future within a span.
    pub struct Scoped<F> {
        #[pin]
        future: F,
        current: Option<Box<Current>>,
        owned: Span,
    }
}

/// Puts the outer span back, also when a poll unwinds.
struct Restore(Current);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _restore = this
            .current
            .as_deref()
            .map(|current| Restore(CURRENT.replace(*current)));
        this.future.poll(cx)
    }
}
