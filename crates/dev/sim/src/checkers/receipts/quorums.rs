//! Quorum arithmetic. It takes only the placement and the table options from the metadata, so that a mistake in
//! the coordinator's arithmetic is not repeated here.

use super::{ReceiptChecker, Record, node_name};
use crate::history::Register;
use quorate_cluster::{Metadata, Replica, TableConsistency};
use quorate_types::{ConsistencyLevel, HostId, TableId, Token};
use std::fmt;
use std::sync::Arc;

/// The current or the pending replicas of a partition, with the options that apply to them.
pub(super) struct Layout {
    /// Each replica with its datacenter.
    replicas: Vec<(HostId, Arc<str>)>,
    pub(super) options: TableConsistency,
}

impl Layout {
    fn new(replicas: &[Arc<Replica>], options: TableConsistency) -> Self {
        let replicas = replicas
            .iter()
            .map(|one| (one.host_id, one.datacenter.clone()));
        Self {
            replicas: replicas.collect(),
            options,
        }
    }

    /// Returns how many replicas of a datacenter, or of the cluster, are among `hosts`, and how many there are.
    fn count(&self, datacenter: Option<&str>, hosts: &[HostId]) -> (usize, usize) {
        let inside = self
            .replicas
            .iter()
            .filter(|(_, at)| datacenter.is_none_or(|name| **at == *name));
        (
            inside
                .clone()
                .filter(|(host, _)| hosts.contains(host))
                .count(),
            inside.count(),
        )
    }

    /// Returns the sizes of a read quorum and of a write quorum.
    fn sizes(&self, datacenter: Option<&str>) -> (usize, usize) {
        let (_, all) = self.count(datacenter, &[]);
        let first = self.replicas.first().map(|(_, at)| at);
        let is_local =
            datacenter.is_some() || self.replicas.iter().all(|(_, at)| Some(at) == first);
        match self.options.read_quorum.filter(|_| is_local) {
            Some(read) => {
                let read = usize::from(read).min(all);
                (read, all - read + 1)
            }
            None => (all / 2 + 1, all / 2 + 1),
        }
    }

    pub(super) fn is_write_quorum(&self, datacenter: Option<&str>, hosts: &[HostId]) -> bool {
        self.count(datacenter, hosts).0 >= self.sizes(datacenter).1
    }

    /// Returns whether the other replicas are too few for a write quorum.
    pub(super) fn meets_write_quorums(&self, datacenter: Option<&str>, hosts: &[HostId]) -> bool {
        let (present, all) = self.count(datacenter, hosts);
        all - present < self.sizes(datacenter).1
    }

    /// Returns whether `hosts` satisfy a level for a coordinator in any datacenter.
    pub(super) fn satisfies(
        &self,
        level: ConsistencyLevel,
        is_read: bool,
        hosts: &[HostId],
    ) -> bool {
        let is_quorum = |datacenter: Option<&str>| {
            let (read, write) = self.sizes(datacenter);
            self.count(datacenter, hosts).0 >= if is_read { read } else { write }
        };
        let mut local = self.replicas.iter().map(|(_, at)| is_quorum(Some(&**at)));
        let (present, all) = self.count(None, hosts);
        match level {
            ConsistencyLevel::Any => true,
            ConsistencyLevel::One | ConsistencyLevel::LocalOne => present >= 1,
            ConsistencyLevel::Two => present >= 2,
            ConsistencyLevel::Three => present >= 3,
            ConsistencyLevel::Quorum | ConsistencyLevel::Serial => is_quorum(None),
            ConsistencyLevel::LocalQuorum | ConsistencyLevel::LocalSerial => {
                local.any(|holds| holds)
            }
            ConsistencyLevel::EachQuorum => local.all(|holds| holds),
            ConsistencyLevel::All => present == all,
        }
    }
}

impl fmt::Debug for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (host, datacenter) in &self.replicas {
            write!(f, "{}/{datacenter} ", node_name(*host))?;
        }
        write!(f, "{:?}", self.options.to_map())
    }
}

/// The layouts of a partition at each epoch that a request may have used.
#[derive(Debug)]
pub(super) struct Placement(Vec<Vec<Layout>>);

impl Placement {
    /// Returns whether a condition holds for all layouts of one of the epochs.
    pub(super) fn holds(&self, condition: impl Fn(&Layout) -> bool) -> bool {
        self.0.iter().any(|layouts| layouts.iter().all(&condition))
    }

    /// Returns whether a condition holds for any layout.
    pub(super) fn any(&self, condition: impl Fn(&Layout) -> bool) -> bool {
        self.0.iter().flatten().any(condition)
    }

    pub(super) fn is_moving(&self) -> bool {
        self.0.iter().any(|layouts| layouts.len() > 1)
    }
}

/// Returns the layouts that a request must satisfy. Reads ignore pending replicas until these have their data.
fn layouts(
    metadata: &Metadata,
    (id, token): (TableId, Token),
    is_read: bool,
) -> Option<Vec<Layout>> {
    let table = metadata.table_by_id(id)?;
    let set = metadata.replicas(metadata.keyspace(&table.keyspace).ok()?, token);
    let options = table.options.consistency;
    let changed = metadata
        .movement
        .as_ref()
        .and_then(|movement| movement.consistency.get(&id));
    let pending = match (&set.next, changed) {
        (_, Some(changed)) => Some(Layout::new(&set.natural, *changed)),
        (Some(next), None) if !is_read || next.is_settling => {
            Some(Layout::new(&next.replicas, options))
        }
        _ => None,
    };
    Some(
        [Layout::new(&set.natural, options)]
            .into_iter()
            .chain(pending)
            .collect(),
    )
}

impl ReceiptChecker {
    /// Returns the placement of a cell for a request. The parts of a request may have been planned at any epoch
    /// since it was sent.
    pub(super) fn placement(&self, record: &Record, cell: Register) -> Placement {
        let exact = record.complete_receipt().map(|receipt| receipt.epoch);
        let epochs = match exact.filter(|epoch| self.epochs.contains_key(epoch)) {
            Some(epoch) => self.epochs.range(epoch..=epoch),
            None => self.epochs.range(record.request.epoch..),
        };
        let partition = self.copies.locate(cell);
        Placement(
            epochs
                .filter_map(|(_, metadata)| layouts(metadata, partition?, record.is_read()))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn hosts(numbers: &[u128]) -> Vec<HostId> {
        numbers
            .iter()
            .map(|number| HostId(Uuid::from_u128(*number)))
            .collect()
    }

    /// Returns a layout with hosts 1 to 3 in `dc1`, and any further ones in `dc2`.
    fn layout(replicas: u128, read_quorum: Option<u8>) -> Layout {
        let replica = |number| {
            (
                HostId(Uuid::from_u128(number)),
                Arc::from(if number <= 3 { "dc1" } else { "dc2" }),
            )
        };
        Layout {
            replicas: (1..=replicas).map(replica).collect(),
            options: TableConsistency {
                read_quorum,
                ..TableConsistency::default()
            },
        }
    }

    #[test]
    fn quorum_counts_only_the_replicas_of_its_scope() {
        let layout = layout(6, None);
        assert!(layout.is_write_quorum(Some("dc1"), &hosts(&[1, 2])));
        assert!(!layout.is_write_quorum(Some("dc1"), &hosts(&[1, 4, 5, 6])));
        assert!(!layout.is_write_quorum(None, &hosts(&[1, 2, 3, 9])));
        assert!(layout.meets_write_quorums(None, &hosts(&[1, 2, 3])));
        assert!(!layout.meets_write_quorums(Some("dc2"), &hosts(&[1, 2, 3, 4])));
    }

    #[test]
    fn read_quorum_sets_the_sizes_within_a_datacenter_only() {
        assert_eq!(layout(3, Some(1)).sizes(None), (1, 3));
        assert_eq!(layout(6, Some(3)).sizes(Some("dc2")), (3, 1));
        assert_eq!(layout(6, Some(1)).sizes(None), (4, 4));
    }
}
