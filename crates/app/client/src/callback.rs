//! Holds a function or a policy of the application.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

/// Code of the application, with the traits that `ClientBuilder` promises.
pub(crate) struct Callback<T: ?Sized>(pub(crate) Arc<T>);

impl<T: ?Sized> Clone for Callback<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: ?Sized> fmt::Debug for Callback<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl<T: ?Sized> UnwindSafe for Callback<T> {}
impl<T: ?Sized> RefUnwindSafe for Callback<T> {}
