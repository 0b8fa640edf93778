//! Admission control: limits the number of requests in progress and reserves memory for their plans.

use crate::World;
use crate::context::NodeContext;
use quorate_request::{Reservation, Share, Statement};
use quorate_types::RequestError;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The plans of shorter texts are too small to be worth accounting for.
const COUNTED_TEXT_BYTES_MIN: usize = 1 << 10;

/// Reserves memory for the plan of a text.
pub(super) fn hold_plan(share: Option<&Share>, text: &str) -> Result<Reservation, RequestError> {
    let share = share.filter(|_| text.len() >= COUNTED_TEXT_BYTES_MIN);
    Ok(match share {
        None => Reservation::default(),
        Some(share) => share.hold(quorate_query::plan_bytes(text) - text.len())?,
    })
}

/// Like [`hold_plan`], for all unprepared statements.
pub(super) fn hold_plans<'a>(
    share: Option<&Share>,
    statements: impl IntoIterator<Item = &'a Statement>,
) -> Result<Reservation, RequestError> {
    let mut all = Reservation::default();
    let mut text_bytes = 0;
    for statement in statements {
        let (Statement::Text(text), Some(share)) = (statement, share) else {
            continue;
        };
        // A batch can have thousands of short texts.
        text_bytes += text.len();
        if text_bytes < COUNTED_TEXT_BYTES_MIN {
            continue;
        }
        let held = share.hold(quorate_query::plan_bytes(text) - text.len())?;
        if all.bytes() == 0 {
            all = held;
        } else {
            all.absorb(held);
        }
    }
    Ok(all)
}

/// Counts a request as in progress until it is dropped.
pub(super) struct RequestGuard<'a>(&'a AtomicUsize);

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        // A stopping node that counts no request must also see the changes that this one has left pending.
        self.0.fetch_sub(1, Ordering::Release);
    }
}

/// Decides whether the node accepts another request.
pub(super) struct RequestAdmission<W: World> {
    context: Arc<NodeContext<W>>,
}

impl<W: World> RequestAdmission<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
        })
    }

    pub(super) fn check_serving(&self) -> Result<(), RequestError> {
        if self.context.status.is_serving() {
            return Ok(());
        }
        if self.context.fence.is_raised() {
            return Err(RequestError::Bootstrapping(
                "the node is fenced and accepts no requests until it has repaired itself"
                    .to_owned(),
            ));
        }
        Err(RequestError::Bootstrapping(
            "the node is starting or shutting down and does not accept requests".to_owned(),
        ))
    }

    /// Admits a request, or rejects it if the node is overloaded, because a growing queue makes every request
    /// late. Clients with little in progress get a higher limit.
    pub(super) fn admit(&self, share: Option<&Share>) -> Result<RequestGuard<'_>, RequestError> {
        let context = &self.context;
        self.check_serving()?;
        let in_flight = context.requests.in_flight.fetch_add(1, Ordering::Relaxed);
        let counted = RequestGuard(&context.requests.in_flight);
        let mut in_flight_max = context.config.requests_in_flight_max;
        if share.is_some_and(Share::is_within_free_allowance) {
            in_flight_max *= 2;
        }
        if in_flight >= in_flight_max {
            return Err(RequestError::Overloaded(format!(
                "the node is overloaded: {in_flight} requests are in progress; retry later"
            )));
        }
        Ok(counted)
    }
}
