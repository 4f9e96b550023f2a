//! A way out of the machine that takes the place of every TCP connection of a client.

use super::{BoxFuture, Stream};
use std::io;
use std::sync::Arc;

type Open = dyn Fn(String) -> BoxFuture<'static, io::Result<Stream>> + Send + Sync;

/// How connections leave the machine. By default they leave it directly.
#[derive(Clone, Default)]
pub struct Egress(pub(super) Option<Arc<Open>>);

impl Egress {
    /// Returns an egress that calls `open` with the `host:port` of each connection.
    pub fn through<F>(open: impl Fn(String) -> F + Send + Sync + 'static) -> Egress
    where
        F: Future<Output = io::Result<Stream>> + Send + 'static,
    {
        Egress(Some(Arc::new(move |address| Box::pin(open(address)))))
    }
}

impl PartialEq for Egress {
    fn eq(&self, other: &Egress) -> bool {
        match (&self.0, &other.0) {
            (Some(own), Some(others)) => Arc::ptr_eq(own, others),
            (own, others) => own.is_none() && others.is_none(),
        }
    }
}

impl Eq for Egress {}

impl std::fmt::Debug for Egress {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(if self.0.is_some() { "Proxied" } else { "Direct" })
    }
}
