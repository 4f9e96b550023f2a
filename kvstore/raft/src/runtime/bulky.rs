//! Values of millions of parts. Freeing one takes as long as several heartbeats.

/// A value on its way to somebody who may have stopped waiting. If it is dropped, a blocking thread frees it.
///
/// Work for a blocking thread must not own one: a runtime that is ending drops such work under the lock of those threads.
pub struct Bulky<T: Send + 'static>(Option<T>);

const TAKEN: &str = "only `into_inner` and `drop` take the value";

impl<T: Send + 'static> Bulky<T> {
    /// Costs nothing unless it is dropped.
    pub fn new(value: T) -> Self {
        Bulky(Some(value))
    }

    /// The value, which stays inside.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(TAKEN)
    }

    /// The value, which the caller now has to free.
    pub fn into_inner(mut self) -> T {
        self.0.take().expect(TAKEN)
    }
}

impl<T: Send + 'static> Drop for Bulky<T> {
    fn drop(&mut self) {
        // A thread without a runtime serves nobody.
        if let Some(value) = self.0.take()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            drop(super::spawn_blocking(move || drop(value)));
        }
    }
}
