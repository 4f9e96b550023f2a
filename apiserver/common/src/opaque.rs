//! A box that hides its content from the compiler's proofs of `Send` and `Sync`.
//!
//! The compiler proves these for the future of every `#[async_trait]` method anew, through every type that the future
//! can reach. For a kind, which reaches compiled CEL and regular expressions, that takes seconds per method.
use std::borrow::Borrow;
use std::ops::Deref;

/// A `Box<T>` whose `T` was proved `Send` and `Sync` once.
pub struct Opaque<T>(Box<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub fn new(value: T) -> Self {
        Opaque(Box::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
