//! Bounded, adaptive and session reads. This module builds the `Requirement` of each read and accounts
//! for the result in the error budget, the session and the metrics.

use super::{ReadAnswer, ReadRequest, Reader};
use crate::World;
use crate::coordinator::session::{Session, check_format_level};
use crate::metrics::BoundedRead;
use quorate_cluster::{Metadata, ReplicaSet, check_staleness_bound};
use quorate_coordinator::read::{Evidence, Read, ReplicaStatus, Requirement};
use quorate_coordinator::{ErrorBudget, Receipt};
use quorate_data::{ReadCommand, ReadTarget};
use quorate_lag::ReplicaLag;
use quorate_types::session::Tag;
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, HostId, Monotonic, RequestError, TableId, TokenRange};
use smallvec::SmallVec;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The staleness bound and the session that all reads of one page share. The default has neither.
#[derive(Debug, Clone, Default)]
pub(crate) struct Freshness(Option<Arc<Page>>);

#[derive(Debug, Default)]
struct Page {
    bound: Option<Duration>,
    objective: Option<Objective>,
    session: Session,
    /// Whether the statement selects from a view.
    is_of_view: bool,
    result: Mutex<PageResult>,
}

/// The options of an adaptive read.
#[derive(Debug, Clone, Copy)]
struct Objective {
    /// The table whose error budget applies. The base rows of a view are charged to the view.
    table: TableId,
    target_latency: Duration,
    slo_ppm: u32,
}

#[derive(Debug, Clone, Copy, Default)]
struct PageResult {
    /// The most expensive evidence that a read of the page needed.
    evidence: Option<Evidence>,
    /// Whether the error budget has paid for a miss, which then covers all reads of the page.
    has_missed: bool,
}

impl Freshness {
    /// Returns the freshness for the read that precedes a write.
    pub(crate) fn of_session(session: &Session) -> Self {
        Self(session.is_active().then(|| {
            Arc::new(Page {
                session: session.clone(),
                ..Page::default()
            })
        }))
    }

    /// Returns the freshness for a `SELECT`. An `explicit` bound replaces the table's bound, and is never waived.
    #[inline]
    pub(crate) fn of_select(
        request: &ReadRequest,
        explicit: Option<Duration>,
        session: &Session,
    ) -> Result<Self, RequestError> {
        let table_bound = request.table.options.consistency.max_staleness;
        if explicit.is_none() && table_bound.is_none() && !session.is_active() {
            return Ok(Self(None));
        }
        Ok(Self(Some(Arc::new(Page::new(request, explicit, session)?))))
    }

    pub(super) const fn is_required(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the target latency of an adaptive read.
    pub(super) fn target_latency(&self) -> Option<Duration> {
        Some(self.0.as_ref()?.objective?.target_latency)
    }

    fn page(&self) -> &Page {
        self.0
            .as_deref()
            .expect("only bounded and session reads use this module")
    }

    /// Returns whether the page may miss its bound, and charges the error budget once.
    pub(super) fn waive<W: World>(&self, reader: &Reader<W>) -> bool {
        let page = self.page();
        let mut result = lock(&page.result);
        if !result.has_missed
            && let Some(objective) = page.objective
        {
            result.has_missed =
                reader.with_budget(objective.table, |budget| budget.spend(reader.context.now()));
        }
        result.has_missed
    }
}

impl ReadRequest {
    /// Returns the level with which to plan a bounded or session read.
    pub(super) fn level_in_session(&self, command: &ReadCommand) -> ConsistencyLevel {
        let is_range =
            !matches!(command.target, ReadTarget::Partition(_)) || self.hides_partition();
        self.freshness.page().session.read_level(
            self.level,
            &self.metadata,
            command.table,
            is_range,
        )
    }

    /// Returns whether a view looks up a base partition whose key is masked. The session token would show a hash of
    /// that key, so the read is planned and recorded like that of a range.
    fn hides_partition(&self) -> bool {
        let mut key = self.table.partition_key().iter();
        self.freshness.page().is_of_view
            && self.table.view.is_none()
            && key.any(|column| column.mask.is_some())
    }
}

impl Page {
    fn new(
        request: &ReadRequest,
        explicit: Option<Duration>,
        session: &Session,
    ) -> Result<Self, RequestError> {
        let mut page = Self {
            session: session.clone(),
            is_of_view: request.table.view.is_some(),
            ..Self::default()
        };
        let (level, options) = (request.level, &request.table.options.consistency);
        if let Some(bound) = explicit {
            page.bound = Some(check_staleness_bound(bound).map_err(RequestError::Invalid)?);
            check_format_level(&request.metadata, "reads with max_staleness")?;
            if level.is_serial() {
                return Err(RequestError::Invalid(format!(
                    "max_staleness cannot be used at {level}; remove the bound or use a non-serial level"
                )));
            }
        } else if !level.is_serial() {
            page.bound = options.max_staleness;
            let objective = options.target_latency.zip(options.staleness_slo_ppm);
            page.objective = objective.map(|(target_latency, slo_ppm)| Objective {
                table: request.table.id,
                target_latency,
                slo_ppm,
            });
        }
        Ok(page)
    }
}

impl<W: World> Reader<W> {
    /// Opens the session of a request that has a token.
    pub(crate) fn open_session(
        &self,
        token: &[u8],
        metadata: &Metadata,
        started: Monotonic,
    ) -> Result<Session, RequestError> {
        Session::open(
            &self.context,
            &self.session_expiry,
            token,
            metadata,
            started,
        )
    }

    /// Counts a finished page in the metrics and the error budget, if it had a bound.
    #[inline]
    pub(crate) fn count_bounded_page(&self, request: &ReadRequest, is_answered: bool) {
        let Some(page) = request
            .freshness
            .0
            .as_ref()
            .filter(|page| page.bound.is_some())
        else {
            return;
        };
        let PageResult {
            evidence,
            has_missed,
        } = *lock(&page.result);
        let result = match evidence {
            _ if !is_answered => BoundedRead::Failed,
            _ if has_missed => BoundedRead::Eventual,
            Some(Evidence::Lag) => BoundedRead::Lag,
            Some(Evidence::Quorum) => BoundedRead::Quorum,
            Some(Evidence::All) => BoundedRead::All,
            // The statement selects no partition.
            None => return,
        };
        self.context.metrics.bounded_read(request.table.id, result);
        if is_answered && let Some(objective) = page.objective {
            self.with_budget(objective.table, |budget| {
                budget.earn(self.context.now(), objective.slo_ppm);
            });
        }
    }

    fn with_budget<T>(&self, table: TableId, act: impl FnOnce(&mut ErrorBudget) -> T) -> T {
        let mut budgets = lock(&self.error_budgets);
        if !budgets.contains_key(&table) {
            let metadata = self.context.peek();
            budgets.retain(|table, _| metadata.table_by_id(*table).is_some());
        }
        act(budgets.entry(table).or_default())
    }

    /// Runs a serial read and adds its result to the session.
    pub(super) async fn read_serial_in_session(
        &self,
        request: &ReadRequest,
        command: ReadCommand,
    ) -> Result<ReadAnswer, RequestError> {
        let (table, partition) = (command.table, command.target.tokens().end());
        let reported = request.with_receipt();
        let (reply, receipt) = self.serial_reader.read(&reported, command).await?;
        // Without a receipt, the session records that any replica may hold the result.
        let empty = Receipt::new(request.metadata.epoch, request.level);
        let session = &request.freshness.page().session;
        session.decided(
            &self.context,
            table,
            partition,
            request.hides_partition(),
            receipt.as_deref().unwrap_or(&empty),
        );
        Ok((reply, receipt.filter(|_| request.wants_receipt)))
    }

    /// Adds an answered read to the session and the result of its page.
    pub(super) fn record_fresh_read(&self, request: &ReadRequest, read: &Read) {
        let page = request.freshness.page();
        if page.session.is_active() {
            let target = &read.first_command().target;
            let is_named = matches!(target, ReadTarget::Partition(_)) && !request.hides_partition();
            let partition = is_named.then(|| target.tokens().end());
            page.session
                .read(&self.context, &request.metadata, partition, read);
        }
        if let Some((evidence, _)) = read.proven_staleness() {
            let mut result = lock(&page.result);
            result.evidence = result.evidence.max(Some(evidence));
        }
    }

    /// Returns the requirement of a read, with this node's own status and its estimates of the others.
    pub(super) fn requirement(
        &self,
        request: &ReadRequest,
        replicas: &ReplicaSet,
        range: TokenRange,
    ) -> Result<Requirement, RequestError> {
        let context = &self.context;
        let (page, table, me) = (request.freshness.page(), request.table.id, context.me());
        if let Some(bound) = page.bound {
            context.lag.want_bound(table, bound);
        }
        let mut requirement = Requirement {
            replicas: replicas.clone(),
            bound: page.bound,
            is_adaptive: page.objective.is_some(),
            session: page
                .session
                .dependencies(&request.metadata, table, range, replicas)?,
            statuses: SmallVec::new(),
        };
        if replicas.contains(me) {
            requirement.statuses.push((
                me,
                self.status_of(me, context.lag.replica_lag(table, range)),
            ));
            if replicas.is_natural(me)
                && requirement.is_met_by(&[me])
                && !context.silence.contains(me)
                && !context.health.is_read_last(me)
                && !context.fence.covers(table)
                && !context.cluster.is_behind(me, table)
            {
                // This node will be the first choice, so the other estimates are not needed.
                return Ok(requirement);
            }
        }
        for host in replicas
            .all()
            .map(|replica| replica.host_id)
            .filter(|host| *host != me)
        {
            let estimate = ReplicaStatus {
                lag: context.lag.peer_lag(host, table),
                run: context.runs.begun_before(host, request.started),
                ..ReplicaStatus::default()
            };
            requirement.statuses.push((host, estimate));
        }
        Ok(requirement)
    }

    /// Converts the lag that a replica has reported.
    pub(super) fn status_of(&self, host: HostId, reported: ReplicaLag) -> ReplicaStatus {
        ReplicaStatus {
            lag: reported.lag,
            held_back_by: reported.held_back_by,
            run: Some(Tag::of_number(reported.run)),
            // After a crash, a replica has no lag until it has been repaired.
            may_have_lost_writes: reported.lag.is_none()
                && (!self.context.health.syncs_before_ack(host)
                    || host == self.context.me() && self.context.fence.may_be_outdated()),
        }
    }
}

#[cfg(test)]
mod tests;
