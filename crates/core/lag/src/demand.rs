//! Tracks the use of bounded reads and sessions, which sets the pace of barriers and the urgency of repair.

use crate::Barrier;
use quorate_types::{Monotonic, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a request affects barriers.
const PACE_WINDOW: Duration = Duration::from_mins(1);
/// How long after a request the gaps of its table are repaired at once.
const REPAIR_WINDOW: Duration = Duration::from_hours(1);
/// The number of tables in one barrier. If more are in use, they take turns.
const TABLES_PER_BARRIER: usize = 64;
/// The duration and the barrier interval of [`Demand::hurry`].
const HURRY_WINDOW: Duration = Duration::from_secs(5);
const HURRY_INTERVAL: Duration = Duration::from_millis(100);

/// Recent requests: their smallest bound and their tables, each with the time of its last use.
#[derive(Debug, Default)]
struct Usage {
    bound: Option<(Duration, Monotonic)>,
    tables: BTreeMap<TableId, Monotonic>,
}

impl Usage {
    fn bound(&self, now: Monotonic) -> Option<Duration> {
        self.bound
            .filter(|(_, at)| now.since(*at) < PACE_WINDOW)
            .map(|(bound, _)| bound)
    }

    fn add(&mut self, tables: &[TableId], bound: Duration, now: Monotonic) -> bool {
        let smallest = self.bound(now).unwrap_or(Duration::MAX);
        if bound <= smallest {
            self.bound = Some((bound, now));
        }
        let mut is_new = bound < smallest;
        for table in tables {
            is_new |= self
                .tables
                .insert(*table, now)
                .is_none_or(|last| now.since(last) >= PACE_WINDOW);
        }
        is_new
    }
}

/// The demand for a small lag. Only that of local clients is sent to peers, so that it cannot circulate forever.
#[derive(Debug, Default)]
pub struct Demand {
    local: Usage,
    /// The demand in the barriers of all nodes, including this one.
    cluster: Usage,
    hurried_until: Monotonic,
    next_table: usize,
}

impl Demand {
    /// Records a local request. Returns whether the demand has grown.
    pub fn on_request(&mut self, table: TableId, bound: Duration, now: Monotonic) -> bool {
        self.local.add(&[table], bound, now)
    }

    /// Records the demand in a barrier. Returns whether the demand has grown.
    pub fn on_barrier(&mut self, barrier: &Barrier, now: Monotonic) -> bool {
        barrier
            .bound
            .is_some_and(|bound| self.cluster.add(&barrier.tables, bound, now))
    }

    /// Makes barriers frequent and urgent for a few seconds. Returns whether they were not so already.
    pub fn hurry(&mut self, now: Monotonic) -> bool {
        std::mem::replace(&mut self.hurried_until, now.after(HURRY_WINDOW)) <= now
    }

    /// Returns whether the gaps of a table should be repaired at once.
    pub fn is_in_use(&self, table: TableId, now: Monotonic) -> bool {
        self.cluster
            .tables
            .get(&table)
            .is_some_and(|last| now.since(*last) < REPAIR_WINDOW)
    }

    /// Frees the state of dropped tables.
    pub fn retain(&mut self, exists: impl Fn(TableId) -> bool) {
        self.local.tables.retain(|table, _| exists(*table));
        self.cluster.tables.retain(|table, _| exists(*table));
    }

    fn wanted_interval(&self, now: Monotonic) -> Option<Duration> {
        let bounds = self
            .local
            .bound(now)
            .into_iter()
            .chain(self.cluster.bound(now));
        bounds
            .map(|bound| bound / 4)
            .chain((now < self.hurried_until).then_some(HURRY_INTERVAL))
            .min()
    }

    /// Returns the interval between rounds of barriers. Both limits grow in large clusters, so that the number of
    /// messages per node and second is bounded.
    pub fn interval(
        &self,
        (shortest, idle): (Duration, Duration),
        nodes: u32,
        now: Monotonic,
    ) -> Duration {
        let idle = idle.max(idle / 10 * nodes);
        let shortest = shortest.max(Duration::from_millis(nodes.into()));
        self.wanted_interval(now)
            .map_or(idle, |wanted| wanted.min(idle))
            .max(shortest)
    }

    /// Returns the barrier for the next round, without an acknowledgement.
    pub fn next_barrier(&mut self, now: Monotonic) -> Barrier {
        self.local
            .tables
            .retain(|_, last| now.since(*last) < PACE_WINDOW);
        self.next_table += TABLES_PER_BARRIER;
        if self.next_table >= self.local.tables.len() {
            self.next_table = 0;
        }
        Barrier {
            is_urgent: self.wanted_interval(now).is_some(),
            bound: self.local.bound(now),
            tables: self
                .local
                .tables
                .keys()
                .skip(self.next_table)
                .take(TABLES_PER_BARRIER)
                .copied()
                .collect(),
            ..Barrier::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::table;
    use std::collections::BTreeSet;

    const LIMITS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
    const START: Monotonic = Monotonic(0);

    #[test]
    fn interval_is_a_quarter_of_the_bound_within_limits() {
        for (bound, nodes, interval) in [
            (200, 3, 50),
            (1, 3, 20),
            (1, 100, 100),
            (99_000, 3, 1_000),
            (99_000, 100, 10_000),
        ] {
            let mut demand = Demand::default();
            assert!(demand.on_request(table(1), Duration::from_millis(bound), START));
            assert!(!demand.on_request(table(1), Duration::from_millis(2 * bound), START));
            assert_eq!(demand.interval(LIMITS, nodes, START).as_millis(), interval);
        }
    }

    #[test]
    fn demand_reaches_peers_but_is_not_echoed_and_expires() {
        let (mut origin, mut peer) = (Demand::default(), Demand::default());
        origin.on_request(table(1), Duration::from_millis(200), START);
        assert!(peer.on_barrier(&origin.next_barrier(START), START));
        assert_eq!(peer.interval(LIMITS, 3, START).as_millis(), 50);
        assert_eq!(
            peer.next_barrier(START),
            Barrier {
                is_urgent: true,
                ..Barrier::default()
            }
        );
        assert_eq!(peer.interval(LIMITS, 3, START.after(PACE_WINDOW)), LIMITS.1);
        assert!(peer.is_in_use(table(1), START.after(PACE_WINDOW)));
        assert!(!peer.is_in_use(table(1), START.after(REPAIR_WINDOW)));
    }

    #[test]
    fn many_tables_take_turns() {
        let mut demand = Demand::default();
        for number in 0..150 {
            demand.on_request(table(number), LIMITS.1, START);
        }
        let sent: Vec<_> = (0..3)
            .flat_map(|_| demand.next_barrier(START).tables)
            .collect();
        assert_eq!((sent.len(), BTreeSet::from_iter(sent).len()), (150, 150));
    }
}
