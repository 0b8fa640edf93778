//! This node's state for replica lag, both as a replica and as a coordinator. `quorate_lag` has the rules, and
//! `services/barriers.rs` exchanges the messages. A successful plain read or write does not lock this state.

mod barriers;
pub(crate) mod pending;
mod saved;

use super::cluster::ClusterView;
use super::fence::Fence;
use crate::World;
use pending::PendingChanges;
use quorate_cluster::{Metadata, NodeState};
use quorate_lag::{
    Backlog, Demand, GapCause, HintLedger, LagTracker, LossLog, ReplicaLag, SuspendDetector,
};
use quorate_types::sync::lock;
use quorate_types::{Epoch, HostId, Monotonic, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;

/// The value of `Lag::clock_error_micros` until enough clocks have been measured.
const UNMEASURED: u64 = u64::MAX;

/// The state for replica lag, with the parts that are read without a lock.
pub(crate) struct Lag<W: World> {
    world: W,
    cluster: Arc<ClusterView>,
    fence: Arc<Fence>,
    state: Arc<Mutex<LagState>>,
    changes: PendingChanges,
    clock_error_micros: AtomicU64,
    /// A Bloom filter of the nodes that have left.
    departed: AtomicU64,
    /// Ends the pause between two rounds of barriers.
    barriers_due: Notify,
    /// Wakes the repair of gaps.
    repair_due: Notify,
}

/// The state machines for replica lag.
#[derive(Debug)]
struct LagState {
    tracker: LagTracker,
    losses: LossLog,
    demand: Demand,
    hints: BTreeMap<HostId, HintLedger>,
    /// Whether the state has been saved for a clean stop. Later changes would be lost.
    is_saved: bool,
    /// Whether the fence was raised when the state was locked.
    is_fenced: bool,
    /// The tables on which this node was behind then.
    behind: Vec<TableId>,
    /// The number of fences of the whole node for which gaps were opened.
    node_fences: u64,
    suspensions: SuspendDetector,
}

impl LagState {
    /// Returns the lag in all of this node's ranges of a table.
    fn table_lag(&self, table: TableId, now: Monotonic) -> Option<Duration> {
        self.tracker
            .lag(table, None, now)
            .lag
            .filter(|_| !self.is_fenced && self.behind.binary_search(&table).is_err())
    }
}

/// Returns the bit of a node in `Lag::departed`.
const fn filter_bit(host: HostId) -> u64 {
    1 << (host.0.as_u128() % 64)
}

impl<W: World> Lag<W> {
    pub(super) fn new(world: &W, cluster: &Arc<ClusterView>, fence: &Arc<Fence>) -> Self {
        let state = Arc::new(Mutex::new(LagState {
            tracker: LagTracker::new(cluster.me(), fence.incarnation),
            losses: LossLog::new(fence.incarnation),
            demand: Demand::default(),
            hints: BTreeMap::new(),
            is_saved: false,
            is_fenced: false,
            behind: Vec::new(),
            node_fences: 0,
            suspensions: SuspendDetector::default(),
        }));
        Self {
            world: world.clone(),
            cluster: cluster.clone(),
            fence: fence.clone(),
            changes: PendingChanges::new(Arc::clone(&state)),
            state,
            clock_error_micros: AtomicU64::new(UNMEASURED),
            departed: AtomicU64::new(0),
            barriers_due: Notify::new(),
            repair_due: Notify::new(),
        }
    }

    /// Updates the result of [`Self::clock_error`].
    fn publish_clock_error(&self, tracker: &LagTracker) {
        let micros = tracker
            .clock_error()
            .map_or(UNMEASURED, |error| error.as_micros() as u64);
        self.clock_error_micros.store(micros, Ordering::Relaxed);
    }

    /// Returns a number that changes whenever this node restarts or is fenced.
    pub(crate) fn run(&self) -> u64 {
        self.fence
            .incarnation
            .wrapping_add(self.fence.times_raised())
    }

    /// Locks the state and returns it with the current time, after accounting for any suspension or lifted fence.
    fn state(&self) -> (MutexGuard<'_, LagState>, Monotonic) {
        let mut state = lock(&self.state);
        let now = self.world.monotonic();
        if state
            .suspensions
            .observe(now, self.world.unix_micros(), || self.world.monotonic())
        {
            state.tracker.on_resume(now);
        }
        let run = self.run();
        state.is_fenced = self.fence.is_raised();
        state.behind = self.cluster.with_metadata(|metadata| {
            let records = metadata.catch_up.of_node(self.cluster.me());
            records.map(|(table, _)| table).collect()
        });
        if !state.is_fenced && run != state.tracker.run() {
            let node_fences = self.fence.node_fences();
            if std::mem::replace(&mut state.node_fences, node_fences) == node_fences {
                // The rebuild of a table opens its own gaps.
                state.tracker.begin_run(run);
                return (state, now);
            }
            state.tracker.on_data_loss(run, GapCause::Fenced, now);
            if self.fence.losses() > 0 {
                // The data directory may be an old copy, which lacks hints.
                state.losses.record(None, None);
            }
            self.repair_due.notify_one();
        }
        (state, now)
    }

    /// Applies metadata that is about to be published.
    pub(super) fn on_metadata(&self, metadata: &Metadata) {
        let (mut state, now) = self.state();
        state.tracker.on_metadata(metadata, now);
        let members = || metadata.present_nodes().map(|node| node.host_id);
        state.losses.set_members(metadata.epoch, members());
        let mut hints = std::mem::take(&mut state.hints);
        state.hints = members()
            .map(|host| (host, hints.remove(&host).unwrap_or_default()))
            .collect();
        state
            .demand
            .retain(|table| metadata.table_by_id(table).is_some());
        for node in metadata
            .nodes
            .values()
            .filter(|node| node.state == NodeState::Left)
        {
            self.departed
                .fetch_or(filter_bit(node.host_id), Ordering::SeqCst);
        }
        self.publish_clock_error(&state.tracker);
    }

    /// Returns this replica's lag in a range. It applies to the rows that are read afterwards.
    pub(crate) fn replica_lag(&self, table: TableId, range: TokenRange) -> ReplicaLag {
        let (state, now) = self.state();
        if state.is_fenced || state.behind.binary_search(&table).is_ok() {
            return ReplicaLag {
                lag: None,
                held_back_by: Some(self.cluster.me()),
                run: self.run(),
            };
        }
        state.tracker.lag(table, Some(range), now)
    }

    /// Returns the age of the oldest delivery watermark, regardless of gaps.
    pub(crate) fn delivery_lag(&self) -> ReplicaLag {
        let (state, now) = self.state();
        state.tracker.delivery_lag(now)
    }

    /// Returns an upper bound on a node's lag in its ranges of a table. Peers report only the tables that were passed
    /// to [`Self::want_bound`].
    pub(crate) fn peer_lag(&self, host: HostId, table: TableId) -> Option<Duration> {
        let (state, now) = self.state();
        if host == self.cluster.me() {
            state.table_lag(table, now)
        } else {
            state.tracker.peer_lag(host, table, now)
        }
    }

    /// Returns this replica's lag in its ranges of a table, unless placement has changed since `epoch`.
    pub(crate) fn lag_as_placed(&self, table: TableId, epoch: Epoch) -> Option<Duration> {
        let (state, now) = self.state();
        state
            .table_lag(table, now)
            .filter(|_| state.tracker.layout() <= epoch)
    }

    /// Returns whether a client has recently asked for a bound on the lag of a table.
    pub(crate) fn is_in_demand(&self, table: TableId, now: Monotonic) -> bool {
        lock(&self.state).demand.is_in_use(table, now)
    }

    /// Returns a time such that every replica has all writes to a table that were begun before it.
    pub(crate) fn delivered_everywhere(&self, table: TableId) -> Option<Monotonic> {
        let (state, now) = self.state();
        let metadata = self.cluster.peek();
        let mut largest = state
            .table_lag(table, now)
            .filter(|_| metadata.movement.is_none())?;
        for peer in metadata
            .present_nodes()
            .filter(|node| node.host_id != self.cluster.me())
        {
            largest = largest.max(state.tracker.peer_lag(peer.host_id, table, now)?);
        }
        now.0
            .checked_sub(u64::try_from(largest.as_micros()).ok()?)
            .map(Monotonic)
    }

    /// Records that a client needs the replicas of a table to lag by less than `bound`.
    pub(crate) fn want_bound(&self, table: TableId, bound: Duration) {
        let now = self.world.monotonic();
        if lock(&self.state).demand.on_request(table, bound, now) {
            self.barriers_due.notify_one();
        }
    }

    /// Sends frequent barriers for a few seconds, and has the hints for this node delivered at once.
    pub(crate) fn hurry_barriers(&self) {
        let (mut state, now) = self.state();
        if state.demand.hurry(now) {
            self.barriers_due.notify_one();
        }
    }

    /// Returns the reason why this replica may lack writes in a range until it is repaired.
    pub(crate) fn gap_in(&self, table: TableId, range: TokenRange) -> Option<GapCause> {
        let (state, _) = self.state();
        if state.is_fenced {
            Some(GapCause::Fenced)
        } else {
            state.tracker.gap_in(table, range)
        }
    }

    /// Returns the number of ranges of the ring in which this replica has a gap in a table.
    pub(crate) fn ranges_with_gap(&self, table: TableId) -> usize {
        if self.gap_in(table, TokenRange::FULL).is_none() {
            return 0;
        }
        let ring = self.cluster.peek().ranges();
        self.state().0.tracker.gaps_by_range(table, &ring).len()
    }

    /// Returns the gaps of a table, split at the boundaries of `ring`.
    pub(crate) fn gaps(&self, table: TableId, ring: &[TokenRange]) -> Vec<TokenRange> {
        self.state().0.tracker.gaps_by_range(table, ring).concat()
    }

    /// Returns the tables with a gap for which a client has recently asked for a bound, or `has_bound` holds.
    pub(crate) fn urgent_tables(&self, has_bound: impl Fn(TableId) -> bool) -> Vec<TableId> {
        let (state, now) = self.state();
        let gaps = state.tracker.tables_with_gap().into_iter();
        gaps.map(|(table, _)| table)
            .filter(|table| state.demand.is_in_use(*table, now) || has_bound(*table))
            .collect()
    }

    /// Completes when there may be gaps to repair.
    pub(crate) fn repair_due(&self) -> impl Future<Output = ()> {
        self.repair_due.notified()
    }

    pub(super) fn wake_repair(&self) {
        self.repair_due.notify_one();
    }

    /// Returns the reason why the last barrier to a node did not confirm delivery.
    pub(crate) fn backlog_of(&self, coordinator: HostId) -> Option<Backlog> {
        self.state().0.tracker.backlog_of(coordinator)
    }

    /// Returns an upper bound on the offset of any peer's wall clock as last measured, once a majority is measured.
    pub(crate) fn clock_error(&self) -> Option<Duration> {
        let micros = self.clock_error_micros.load(Ordering::Relaxed);
        (micros != UNMEASURED).then(|| Duration::from_micros(micros))
    }

    /// Opens a gap for the rows that this replica is about to discard.
    pub(crate) fn lose_rows(&self, table: TableId, ranges: &[TokenRange]) {
        let (mut state, now) = self.state();
        state.tracker.on_range_loss(table, ranges, now);
        self.repair_due.notify_one();
    }

    /// Opens a gap for a late write that this replica is about to acknowledge without applying it.
    pub(crate) fn drop_late_write(&self, table: TableId, token: Token) {
        let (mut state, now) = self.state();
        state
            .tracker
            .open_gap(table, TokenRange::only(token), GapCause::LostWrite, now);
        self.repair_due.notify_one();
    }

    /// Must be called before a peer's write is acknowledged. A node that has left can still coordinate writes but is
    /// sent no barriers, so this node reports them as lost for the other replicas.
    #[inline]
    pub(crate) fn account_for_write_from(&self, coordinator: HostId) {
        if self.departed.load(Ordering::Acquire) & filter_bit(coordinator) != 0 {
            self.record_loss_if_departed(coordinator);
        }
    }

    #[cold]
    fn record_loss_if_departed(&self, coordinator: HostId) {
        if self.cluster.has_left(coordinator) {
            self.state().0.losses.record(None, None);
        }
    }
}
