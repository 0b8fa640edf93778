//! Classifies a write to this replica by the work that it needs besides the storage engine's.

use super::markers::MarkerUpdate;
use quorate_cluster::{Metadata, batches_table_id};
use quorate_data::Mutation;
use quorate_data::counter::may_delete;

/// The way in which a replica applies a mutation.
pub(super) enum WriteKind {
    /// Only the engine is involved.
    Plain,
    /// It may delete counters, whose cached values then become invalid.
    CounterDeletion,
    /// It changes the Paxos state of its partition, and possibly the marker.
    PaxosState(Option<Box<MarkerUpdate>>),
    /// It stores or removes a logged batch.
    BatchRecord,
}

impl WriteKind {
    #[inline]
    pub(super) fn of(mutation: &Mutation, metadata: &Metadata) -> Self {
        if mutation.has_paxos_state() {
            return Self::PaxosState(MarkerUpdate::of(metadata, mutation));
        }
        if mutation.table == batches_table_id() {
            return Self::BatchRecord;
        }
        let may_have_counters = metadata
            .table_by_id(mutation.table)
            .is_none_or(|table| table.is_counter());
        if may_have_counters && may_delete(mutation) {
            Self::CounterDeletion
        } else {
            Self::Plain
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, with_nodes};
    use bytes::Bytes;
    use quorate_data::field::Trailing;
    use quorate_data::key::header_suffix;
    use quorate_data::paxos_state::{Accepted, RequestId, TransactionState, write_promise};
    use quorate_data::{Row, Tombstone};
    use quorate_types::{Ballot, Epoch, TableId};
    use uuid::Uuid;

    fn write(table: TableId) -> Mutation {
        with_row(table, &Row::default())
    }

    fn with_row(table: TableId, row: &Row) -> Mutation {
        let mut mutation = Mutation::new(table, Epoch(1), Bytes::from_static(b"key"));
        mutation.insert(header_suffix(), row);
        mutation
    }

    fn deletion(table: TableId) -> Mutation {
        let row = Row {
            deletion: Some(Tombstone {
                deleted_at: 1,
                local_deletion_secs: 1,
            }),
            ..Row::default()
        };
        with_row(table, &row)
    }

    fn ballot() -> Ballot {
        Ballot {
            micros: 1,
            proposer: host(1),
        }
    }

    fn with_promise(mut mutation: Mutation) -> Mutation {
        write_promise(&mut mutation, None, ballot());
        mutation
    }

    /// Adds a proposal that would update a marker.
    fn with_proposal(mut mutation: Mutation) -> Mutation {
        let state = TransactionState {
            version: 1,
            abort_bound: RequestId {
                micros: 0,
                unique: Uuid::nil(),
            },
            lock: None,
            records: Vec::new(),
            results: Trailing(Vec::new()),
        };
        let proposal = Accepted {
            ballot: ballot(),
            is_decided: true,
            evaluated: Vec::new(),
            reproposed: Vec::new(),
            entries: Vec::new(),
            transactions: Some(Box::new(state)),
        };
        proposal.write(&mut mutation, None);
        mutation
    }

    fn name_of(kind: &WriteKind) -> &'static str {
        match kind {
            WriteKind::Plain => "plain",
            WriteKind::CounterDeletion => "counter deletion",
            WriteKind::PaxosState(None) => "Paxos state",
            WriteKind::PaxosState(Some(_)) => "marker",
            WriteKind::BatchRecord => "batch record",
        }
    }

    #[test]
    fn kind_follows_from_the_table_and_the_entries() {
        with_nodes(1, async |cluster| {
            let plain = cluster.create_table(1, 86_400).id;
            let mut metadata = cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)");
            let counters = metadata
                .keyspaces
                .base_tables()
                .find(|table| table.is_counter());
            let counters = counters.unwrap().id;
            let (unknown, batches) = (TableId(Uuid::max()), batches_table_id());
            let marked = TableId(Uuid::from_u128(7));
            metadata.transactions.periods.insert(marked, Vec::new());
            let cases = [
                (write(plain), "plain"),
                (deletion(plain), "plain"),
                (write(counters), "plain"),
                (deletion(counters), "counter deletion"),
                (write(unknown), "plain"),
                (deletion(unknown), "counter deletion"),
                (write(batches), "batch record"),
                (deletion(batches), "batch record"),
                (with_promise(write(plain)), "Paxos state"),
                (with_promise(deletion(plain)), "Paxos state"),
                (with_promise(deletion(unknown)), "Paxos state"),
                (with_proposal(write(plain)), "Paxos state"),
                (with_promise(write(marked)), "Paxos state"),
                (with_proposal(write(marked)), "marker"),
            ];
            for (number, (mutation, expected)) in cases.into_iter().enumerate() {
                let kind = WriteKind::of(&mutation, &metadata);
                assert_eq!(name_of(&kind), expected, "case {number}");
            }
        });
    }
}
