//! Connects the [`Budget`](quorate_query::Budget) of an evaluation to a memory pool and the node's clock.

use crate::{NodeConfig, World};
use quorate_query::{Account, EVALUATION_BYTES_MAX};
use quorate_request::{Memory, Reservation, Share};
use quorate_types::{Deadline, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// The time that evaluation may continue once it has noticed its deadline, so that a page can end with the rows that
/// were read in time.
const GRACE: Duration = Duration::from_millis(250);

/// The memory of the overflow pool that a write may use for each byte of its request. An element of two bytes in JSON
/// becomes a cell of more than two hundred.
const OVERFLOW_PER_REQUEST_BYTE: usize = 128;

struct EvaluationAccount<W: World> {
    accounts: Arc<Accounts<W>>,
    held: Reservation,
    held_bytes_max: usize,
    /// The part of the reservation that is in the overflow pool.
    overflow: Option<Reservation>,
    overflow_bytes_max: usize,
    deadline: Deadline,
    grace_end: Option<Deadline>,
    timeout_error: RequestError,
}

/// Opens the accounts of evaluations, and holds the pools that are not part of a client's share.
pub(crate) struct Accounts<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    leader_memory: Arc<Memory>,
    overflow_memory: Arc<Memory>,
}

impl<W: World> Accounts<W> {
    pub(super) fn new(world: &W, config: &Arc<NodeConfig>) -> Arc<Self> {
        Arc::new(Self {
            world: world.clone(),
            config: config.clone(),
            leader_memory: Memory::new(config.leader_memory_bytes),
            overflow_memory: Memory::new(config.overflow_memory_bytes),
        })
    }

    /// Opens an account that reserves memory in `share`, and fails with `timeout_error` after the deadline. A
    /// large write can also use the overflow pool.
    pub(crate) fn evaluation_account(
        self: &Arc<Self>,
        share: Option<&Share>,
        deadline: Deadline,
        timeout_error: RequestError,
    ) -> Box<dyn Account> {
        let write_bytes = match (share, &timeout_error) {
            (Some(share), RequestError::WriteTimeout { .. }) => share.used(),
            _ => 0,
        };
        Box::new(self.open_account(share, write_bytes, deadline, timeout_error))
    }

    /// Opens an account for an LWT that this node leads. Its client may be connected to another node.
    pub(crate) fn leader_account(
        self: &Arc<Self>,
        write_bytes: usize,
        deadline: Deadline,
        timeout_error: RequestError,
    ) -> Box<dyn Account> {
        let share = self.leader_memory.share();
        Box::new(EvaluationAccount {
            // The requests of a round share their deadline, and would otherwise each add a grace period.
            grace_end: Some(Deadline(deadline.0.after(GRACE))),
            ..self.open_account(Some(&share), write_bytes, deadline, timeout_error)
        })
    }

    fn open_account(
        self: &Arc<Self>,
        share: Option<&Share>,
        write_bytes: usize,
        deadline: Deadline,
        timeout_error: RequestError,
    ) -> EvaluationAccount<W> {
        EvaluationAccount {
            accounts: self.clone(),
            held: share.map_or_default(Share::nothing),
            held_bytes_max: share.map_or(EVALUATION_BYTES_MAX, Share::evaluation_bytes_max),
            overflow: None,
            overflow_bytes_max: (write_bytes * OVERFLOW_PER_REQUEST_BYTE)
                .min(self.config.overflow_memory_bytes),
            deadline,
            grace_end: None,
            timeout_error,
        }
    }
}

impl<W: World> Account for EvaluationAccount<W> {
    fn bytes_max(&self) -> usize {
        (self.held_bytes_max + self.overflow_bytes_max).min(EVALUATION_BYTES_MAX)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), RequestError> {
        // The message and the mutations of a large write are in the clients' pool too.
        let excess = bytes
            .saturating_sub(self.held_bytes_max.min(self.held.fair_bytes_max()))
            .min(self.overflow_bytes_max);
        self.held.resize(bytes - excess)?;
        if excess == 0 {
            self.overflow = None;
            return Ok(());
        }
        let pool = &self.accounts.overflow_memory;
        Ok(self
            .overflow
            .get_or_insert_with(|| pool.share().nothing())
            .resize(excess)?)
    }

    fn is_late(&mut self) -> Result<bool, RequestError> {
        let now = self.accounts.world.monotonic();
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
