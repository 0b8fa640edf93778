//! Requests in progress, in a table of each thread that begins them. Nobody follows one in a task of its own: replicas and
//! the log tell it what they did, whether somebody still waits for it or not. Here it is seen to that its time ends.

use super::NodeContext;
use crate::World;
use quorate_internode::thread_number;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::RequestError;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::Weak;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often a table is looked through, as long as there is something in it: so much later than asked for may time be up.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);
/// More threads than this share tables.
const TABLES: usize = 16;

/// A request that has begun.
pub(crate) trait InProgress: Send + Sync {
    /// Ends its waiting when its time is up; when the node stops, also that for replicas which no client waits for. Whether
    /// the engine is still needed for it.
    fn check_deadline(self: Arc<Self>, now: Monotonic, is_stopping: bool) -> bool;
}

/// Why a request has no result yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// Nor will it have one.
    Failed(RequestError),
    /// This replica knows of changes that the request's plan did not: it has to be planned again. When there is no time left for
    /// that, the client hears this.
    Outdated(HostId, RequestError),
}

impl From<RequestError> for Unanswered {
    fn from(error: RequestError) -> Self {
        Self::Failed(error)
    }
}

/// Who has gone stays in the table until the next look.
type Table = Vec<Weak<dyn InProgress>>;

#[derive(Default)]
pub(crate) struct Requests {
    tables: [Mutex<Table>; TABLES],
    is_stopping: AtomicBool,
}

impl Requests {
    /// Whether the node stops: its engine is closed as soon as no write is late.
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    fn table(&self, number: usize) -> &Mutex<Table> {
        let [first, ..] = &self.tables;
        self.tables.get(number).unwrap_or(first)
    }
}

/// Those that are not over.
fn live_requests(table: &Table) -> Vec<Arc<dyn InProgress>> {
    table.iter().filter_map(Weak::upgrade).collect()
}

/// A panic while a table is locked cannot leave it half changed.
fn locked(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<W: World> NodeContext<W> {
    /// Sees to it that a request ends in time.
    pub(crate) fn add_in_progress(&self, request: Weak<dyn InProgress>) {
        let number = thread_number() % TABLES;
        let mut table = locked(self.inner().requests.table(number));
        table.push(request);
        let is_first = table.len() == 1;
        drop(table);
        if is_first {
            self.world().spawn(self.clone().sweep(number));
        }
    }

    /// Looks through a table until there is nothing in it.
    async fn sweep(self, number: usize) {
        let requests = &self.inner().requests;
        let table = requests.table(number);
        loop {
            self.world().sleep(SWEEP_INTERVAL).await;
            let left = {
                let mut table = locked(table);
                table.retain(|request| request.strong_count() > 0);
                if table.is_empty() {
                    return;
                }
                live_requests(&table)
            };
            for request in left {
                request.check_deadline(self.now(), requests.is_stopping());
            }
        }
    }

    /// Has hints stored for all replicas that have not answered yet, and waits for that, at most
    /// `patience`.
    pub(crate) async fn hint_late_writes(&self, timeout: Duration) {
        let requests = &self.inner().requests;
        requests.is_stopping.store(true, Ordering::Release);
        let ends = self.now().after(timeout);
        loop {
            let mut is_needed = false;
            for table in &requests.tables {
                let left = live_requests(&locked(table));
                for request in left {
                    is_needed |= request.check_deadline(self.now(), true);
                }
            }
            if !is_needed || self.now() >= ends {
                return;
            }
            self.world().sleep(Duration::from_millis(5)).await;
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

    /// Entries, and those of them whose requests are not over.
    fn noted(node: &Node<impl World>) -> (usize, usize) {
        let tables = node.context().inner().requests.tables.iter();
        tables.fold((0, 0), |(all, left), table| {
            let table = locked(table);
            let open = table.iter().filter(|request| request.strong_count() > 0);
            (all + table.len(), left + open.count())
        })
    }

    #[test]
    fn read_is_released_at_its_reply_and_write_after_its_late_replica_is_hinted() {
        with_nodes(3, async |cluster| {
            cluster.create_table(3, DAY);
            let eager = "ALTER TABLE ks.t WITH speculative_retry = 'ALWAYS'";
            cluster.tell(&cluster.changed(eager));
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
