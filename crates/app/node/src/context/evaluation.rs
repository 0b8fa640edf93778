//! Connects the [`Budget`](quorate_query::Budget) of an evaluation to a memory pool and the node's clock.

use super::NodeContext;
use crate::World;
use quorate_query::{Account, EVALUATION_BYTES_MAX};
use quorate_request::{Reservation, Share};
use quorate_types::{Deadline, RequestError};
use std::time::Duration;

/// The time that evaluation may continue once it has noticed its deadline, so that a page can end with the rows that
/// were read in time.
const GRACE: Duration = Duration::from_millis(250);

struct EvaluationAccount<W: World> {
    context: NodeContext<W>,
    held: Reservation,
    bytes_max: usize,
    deadline: Deadline,
    grace_end: Option<Deadline>,
    timeout_error: RequestError,
}

impl<W: World> NodeContext<W> {
    /// Opens an account that reserves memory in `share`, and fails with `timeout_error` after the deadline.
    pub(crate) fn evaluation_account(
        &self,
        share: Option<&Share>,
        deadline: Deadline,
        timeout_error: RequestError,
    ) -> Box<dyn Account> {
        Box::new(EvaluationAccount {
            context: self.clone(),
            held: share.map(Share::nothing).unwrap_or_default(),
            bytes_max: share.map_or(EVALUATION_BYTES_MAX, Share::evaluation_bytes_max),
            deadline,
            grace_end: None,
            timeout_error,
        })
    }

    /// Returns a share of the memory for LWTs that this node leads. Their clients may be connected to other nodes.
    pub(crate) fn leader_share(&self) -> Share {
        self.0.leader_memory.share()
    }
}

impl<W: World> Account for EvaluationAccount<W> {
    fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), RequestError> {
        Ok(self.held.resize(bytes)?)
    }

    fn is_late(&mut self) -> Result<bool, RequestError> {
        let now = self.context.now();
        if !self.deadline.has_passed(now) {
            return Ok(false);
        }
        if self
            .grace_end
            .get_or_insert(Deadline(now.after(GRACE)))
            .has_passed(now)
        {
            return Err(self.timeout_error.clone());
        }
        Ok(true)
    }
}
