//! Adapts bulk transfers to a slow server or link.
//!
//! A fixed amount of work in flight collapses once it outlasts a timeout: every request fails, and its retry joins the
//! same queue. A [`Window`] therefore follows the latency of replies. A fixed time limit fails a transfer that is slow
//! but healthy, so a [`StallDeadline`] passes only if nothing progresses. [`PagePace`] serves a peer whose progress
//! cannot be observed until a whole page has arrived.
//!
//! COPY, the importer, backup stores, streaming, repair, hint delivery and view builds use this crate.

mod backoff;
mod deadline;
mod pages;
#[cfg(test)]
mod tests;
mod window;

pub use backoff::backoff;
pub use deadline::StallDeadline;
pub use pages::PagePace;
pub use window::{Limits, Window};
