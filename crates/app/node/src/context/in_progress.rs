//! Enforces the deadlines of reads and writes in progress.
//!
//! A request has no task of its own. The commit log and peer connections advance it through completion callbacks,
//! whether or not a client still waits. Each request is registered in the table of the thread that started it, and a
//! periodic scan of that table checks its deadline.

use super::NodeContext;
use crate::World;
use quorate_internode::thread_number;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, Monotonic, RequestError};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// The interval at which a non-empty table is scanned. A deadline may be enforced this much too late.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);
/// The number of tables. Additional threads share them.
const TABLES: usize = 16;
/// The limits of the interval at which pending writes are polled. Polling adds no work to the write path.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(16);

/// A read or write in progress.
pub(crate) trait InProgress: Send + Sync {
    /// Times the request out if its deadline has passed. If the node is stopping, also ends the wait for
    /// replicas that no client waits for. Returns whether the request still needs the engine.
    fn check_deadline(self: Arc<Self>, now: Monotonic, is_stopping: bool) -> bool;

    /// Returns whether this is a write that waits for the reply of a replica, or for its hint to be stored.
    fn is_pending_for(&self, _replica: HostId) -> bool {
        false
    }
}

/// A write that a barrier waits for.
pub(crate) struct AwaitedWrite(Weak<dyn InProgress>);

impl AwaitedWrite {
    /// Returns whether the write is no longer pending for a replica.
    pub(crate) fn is_over_for(&self, replica: HostId) -> bool {
        self.0
            .upgrade()
            .is_none_or(|write| !write.is_pending_for(replica))
    }
}

/// The reason why an attempt at a request has no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptError {
    /// The request has failed.
    Failed(RequestError),
    /// This replica has newer metadata that invalidates the plan, so the request must be planned again. The
    /// error is for the client if no time is left for that.
    StalePlan(HostId, RequestError),
}

impl From<RequestError> for AttemptError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error)
    }
}

/// Finished requests remain in the table until the next scan.
type Table = Vec<Weak<dyn InProgress>>;

#[derive(Default)]
pub(crate) struct Requests {
    tables: [Mutex<Table>; TABLES],
    is_stopping: AtomicBool,
    /// The number of client requests in progress.
    pub(crate) in_flight: AtomicUsize,
}

impl Requests {
    /// Returns whether the node is stopping. Its engine is closed as soon as no write is outstanding.
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    fn table(&self, number: usize) -> &Mutex<Table> {
        let [first, ..] = &self.tables;
        self.tables.get(number).unwrap_or(first)
    }

    /// Returns the writes that are pending for a replica.
    pub(crate) fn writes_pending_for(&self, replica: HostId) -> Vec<AwaitedWrite> {
        let mut pending = Vec::new();
        for table in &self.tables {
            let table = lock(table);
            pending.extend(
                table
                    .iter()
                    .filter(|request| request.strong_count() > 0)
                    .cloned()
                    .map(AwaitedWrite),
            );
        }
        pending.retain(|write| !write.is_over_for(replica));
        pending
    }

    /// Scans a table periodically until it is empty.
    async fn sweep(&self, world: &impl World, number: usize) {
        let table = self.table(number);
        loop {
            world.sleep(SWEEP_INTERVAL).await;
            let left = {
                let mut table = lock(table);
                table.retain(|request| request.strong_count() > 0);
                if table.is_empty() {
                    return;
                }
                live_requests(&table)
            };
            for request in left {
                request.check_deadline(world.monotonic(), self.is_stopping());
            }
        }
    }

    /// Stores hints for all replicas that have not replied yet, and waits for that for at most `timeout`.
    pub(crate) async fn hint_late_writes(&self, world: &impl World, timeout: Duration) {
        self.is_stopping.store(true, Ordering::Release);
        let ends = world.monotonic().after(timeout);
        loop {
            let mut is_needed = false;
            for table in &self.tables {
                let left = live_requests(&lock(table));
                for request in left {
                    is_needed |= request.check_deadline(world.monotonic(), true);
                }
            }
            if !is_needed || world.monotonic() >= ends {
                return;
            }
            world.sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until all requests in progress are answered, or until `timeout` expires.
    pub(crate) async fn wait_until_answered(&self, world: &impl World, timeout: Duration) {
        let ends = world.monotonic().after(timeout);
        while self.in_flight.load(Ordering::Acquire) > 0 && world.monotonic() < ends {
            world.sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Waits until each write begun so far is acknowledged by `replica`, hinted or lost. Returns `false` after the write
/// timeout.
pub(crate) async fn wait_for_writes<W: World>(context: &NodeContext<W>, replica: HostId) -> bool {
    let deadline = Deadline(context.now().after(context.config.write_timeout));
    let changes = context.lag.changes_in_progress();
    if !wait_for_all(&context.world, changes, deadline, |group| {
        group.strong_count() == 0
    })
    .await
    {
        return false;
    }
    let writes = context.requests.writes_pending_for(replica);
    wait_for_all(&context.world, writes, deadline, |write| {
        write.is_over_for(replica)
    })
    .await
}

async fn wait_for_all<T>(
    world: &impl World,
    mut pending: Vec<T>,
    deadline: Deadline,
    has_ended: impl Fn(&T) -> bool,
) -> bool {
    let mut pause = POLL_INTERVAL_MIN;
    while !pending.is_empty() {
        if deadline.has_passed(world.monotonic()) {
            return false;
        }
        world.sleep(pause).await;
        pause = POLL_INTERVAL_MAX.min(2 * pause);
        pending.retain(|one| !has_ended(one));
    }
    // Reading a reference count does not synchronize with the thread that released the reference.
    fence(Ordering::Acquire);
    true
}

/// Returns the requests that have not finished.
fn live_requests(table: &Table) -> Vec<Arc<dyn InProgress>> {
    table.iter().filter_map(Weak::upgrade).collect()
}

impl<W: World> NodeContext<W> {
    /// Registers a request so that its deadline is enforced. A write must be registered before it is sent (**DW5**).
    pub(crate) fn add_in_progress(self: &Arc<Self>, request: Weak<dyn InProgress>) {
        let number = thread_number() % TABLES;
        let mut table = lock(self.requests.table(number));
        table.push(request);
        let is_first = table.len() == 1;
        drop(table);
        if is_first {
            self.jobs()
                .spawn("request deadlines", self, move |context| async move {
                    context.requests.sweep(&context.world, number).await;
                });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Node;
    use crate::testing::with_nodes;
    use quorate_types::ConsistencyLevel;

    const DAY: u32 = 86_400;

    /// Returns the number of entries, and the number of those whose requests have not finished.
    fn noted(node: &Node<impl World>) -> (usize, usize) {
        let tables = node.context().requests.tables.iter();
        tables.fold((0, 0), |(all, left), table| {
            let table = lock(table);
            let open = table.iter().filter(|request| request.strong_count() > 0);
            (all + table.len(), left + open.count())
        })
    }

    #[test]
    fn read_is_released_at_its_reply_and_write_after_its_late_replica_is_hinted() {
        with_nodes(3, async |cluster| {
            cluster.create_table(3, DAY);
            let eager = "ALTER TABLE ks.t WITH speculative_retry = 'ALWAYS'";
            cluster.publish(&cluster.changed(eager));
            cluster.silence(3, true);
            let node = cluster.node(1);
            let quorum = ConsistencyLevel::Quorum;
            let read = cluster.execute(1, "SELECT v FROM ks.t WHERE k = 1", quorum);
            read.await.unwrap();
            assert_eq!(noted(&node), (1, 0));
            let write = cluster.execute(1, "INSERT INTO ks.t (k, v) VALUES (1, 1)", quorum);
            write.await.unwrap();
            assert_eq!(noted(&node).1, 1);
            cluster.sleep(node.config().write_timeout * 2).await;
            assert_eq!(noted(&node), (0, 0));
        });
    }
}
