//! Refuses a statement on rows that would wait too long for the earlier ones of its connection or node.
//!
//! Other statements and reads of system tables are never refused here, so that drivers and operators can still work.

use super::Request;
use super::route::Route;
use crate::World;
use crate::context::NodeContext;
use crate::metrics::{Answered, Operation};
use crate::services::prepared::CachedStatement;
use quorate_cluster::{SERVICE_LEVELS_MAX, Setting, is_system_keyspace};
use quorate_query::RowPlan;
use quorate_request::{
    Backlog, BacklogEntry, Backlogged, Bounds, Outcome, RequestKind, Response, Share, StatementId,
    start_within,
};
use quorate_types::{ConsistencyLevel, Monotonic, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// The limit on the waiting time of a node's requests.
pub(super) struct RequestBacklog<W: World> {
    context: Arc<NodeContext<W>>,
    all: Backlog,
    /// These replace `all` for requests with a service level, so that one level's queue causes no refusals in another.
    by_level: [Backlog; SERVICE_LEVELS_MAX as usize + 1],
}

/// An admitted request. Its duration is measured when this value is dropped.
pub(super) struct Admitted<'a, W: World> {
    context: &'a NodeContext<W>,
    started: Monotonic,
    timeout: Duration,
    entries: [Option<BacklogEntry<'a>>; 2],
    has_succeeded: bool,
    has_more_pages: bool,
}

/// Returns the kind of a statement, or `None` if it is exempt.
#[inline]
pub(super) fn kind_of(cached: &CachedStatement) -> Option<RequestKind> {
    Some(match cached.prepared.plan.rows()? {
        RowPlan::Select(select) if is_system_keyspace(&select.table().keyspace) => return None,
        RowPlan::Select(select) if select.names_partitions() => RequestKind::Read,
        RowPlan::Select(_) => RequestKind::Scan,
        plan if Route::of([plan]) == Route::Plain => RequestKind::Write,
        _ => RequestKind::Serial,
    })
}

impl<W: World> RequestBacklog<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            all: Backlog::default(),
            by_level: std::array::from_fn(|_| Backlog::default()),
        }
    }

    /// Admits or refuses one statement. Returns `None` if it is exempt.
    #[inline]
    pub(super) fn admit_statement<'a>(
        &'a self,
        request: &Request<'a>,
        cached: &CachedStatement,
    ) -> Result<Option<Admitted<'a, W>>, RequestError> {
        let Some(kind) = kind_of(cached) else {
            return Ok(None);
        };
        self.admit(request, kind, Some(&cached.prepared.id))
            .map(Some)
    }

    /// Admits or refuses a protocol-level batch, which need not have been planned.
    pub(super) fn admit_batch<'a>(
        &'a self,
        request: &Request<'a>,
    ) -> Result<Admitted<'a, W>, RequestError> {
        self.admit(request, RequestKind::Batch, None)
    }

    /// Admits or refuses a bulk load.
    pub(super) fn admit_load<'a>(
        &'a self,
        request: &Request<'a>,
    ) -> Result<Admitted<'a, W>, RequestError> {
        self.admit(request, RequestKind::Load, None)
    }

    #[inline]
    fn admit<'a>(
        &'a self,
        request: &Request<'a>,
        kind: RequestKind,
        statement: Option<&StatementId>,
    ) -> Result<Admitted<'a, W>, RequestError> {
        let (setting, operation) = match kind {
            RequestKind::Read => (Setting::ReadTimeout, Operation::Read),
            RequestKind::Scan => (Setting::RangeTimeout, Operation::Read),
            RequestKind::Write | RequestKind::Batch | RequestKind::Load => {
                (Setting::WriteTimeout, Operation::Write)
            }
            RequestKind::Serial => (Setting::WriteTimeout, Operation::Conditional),
        };
        let (options, started) = (request.options, request.started);
        let node_timeout = self.context.live.duration(setting);
        let timeout = request.timeout.unwrap_or(node_timeout).min(node_timeout);
        let waited = options.waited_millis;
        if waited > 0 && Duration::from_millis(waited.into()) >= start_within(timeout) {
            return Err(Backlogged.into());
        }
        let mut own = None;
        if let Some(backlog) = options.share.as_ref().map(Share::backlog) {
            for _ in 0..backlog.take_unreported(kind) {
                self.count_refusal(operation, request.level);
            }
            own = Some(backlog.enter(kind, statement, started, Bounds::of_connection(timeout))?);
        }
        let bounds = Bounds::of_node(node_timeout);
        let of_level = request
            .service_level
            .and_then(|id| self.by_level.get(usize::from(id.0)));
        let shared = of_level
            .unwrap_or(&self.all)
            .enter(kind, statement, started, bounds)?;
        Ok(Admitted {
            context: &self.context,
            started,
            timeout,
            entries: [own, Some(shared)],
            has_succeeded: false,
            has_more_pages: false,
        })
    }

    /// Counts a request that its protocol server has refused before decoding, as one like the present request.
    #[cold]
    fn count_refusal(&self, operation: Operation, level: ConsistencyLevel) {
        let answered = Answered {
            table: None,
            operation,
            level,
            took: Duration::ZERO,
        };
        let error = RequestError::from(Backlogged);
        self.context.metrics.answered(answered, Some(&error));
    }
}

impl<W: World> Admitted<'_, W> {
    /// Returns the time that the request may take.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Notes that the request has succeeded.
    #[inline]
    pub(super) fn succeed(&mut self, response: &Response) {
        self.has_succeeded = true;
        self.has_more_pages =
            matches!(&response.outcome, Outcome::Rows(rows) if rows.paging_state.is_some());
    }

    /// Replaces the timeout of a read with `Overloaded`, if the read has waited for others.
    #[cold]
    pub(super) fn explain(&self, error: RequestError) -> RequestError {
        let (now, mut entries) = (self.context.now(), self.entries.iter().flatten());
        if entries.any(|entry| entry.is_crowded_out(now, &error)) {
            Backlogged.into()
        } else {
            error
        }
    }

    /// Notes that a load has succeeded.
    pub(super) const fn succeed_load(&mut self) {
        self.has_succeeded = true;
    }
}

impl<W: World> Drop for Admitted<'_, W> {
    #[inline]
    fn drop(&mut self) {
        let now = self.context.now();
        let took = now.since(self.started);
        // The page of a long scan ends shortly before its timeout, whether or not it has waited.
        if self.has_more_pages && took >= self.timeout / 8 * 5 {
            return;
        }
        for entry in self.entries.iter().flatten() {
            entry.note_end(now, took, self.has_succeeded);
        }
    }
}
