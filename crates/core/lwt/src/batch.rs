//! Selects the requests that share a Paxos round, and collects the reads that they need.

use bytes::Bytes;
use quorate_data::paxos_state::{LeaderRequest, Reads};
use quorate_data::read::{MergedRead, OverBudget, ReadTotal, RoundRead, Selection};
use quorate_data::{ReadBudget, ReadCommand};
use quorate_types::{Epoch, RequestError};
use std::collections::BTreeSet;

/// The maximum number of requests in one round.
const ROUND_MAX: usize = 64;
/// A read of more rows than this counts as long.
const SHORT_ROWS_MAX: u32 = 100;
/// The maximum number of long reads in one round, because a replica returns all of them in one message.
const LONG_READS_MAX: usize = 8;

/// Returns the number of requests at the head of a partition's queue that can share a round.
pub fn batch_len<'a>(queue: impl Iterator<Item = &'a LeaderRequest>) -> usize {
    let (mut level, mut ids) = (None, BTreeSet::new());
    let fits = |request: &&'a LeaderRequest| {
        let request = *request;
        let own = (request.level, &request.datacenter);
        // The writes of one round must have the same consistency level.
        let has_same_level = !request.kind.has_commit_level() || *level.get_or_insert(own) == own;
        // The second copy of a request must see the outcome of the first.
        has_same_level && ids.insert(request.id)
    };
    queue.take(ROUND_MAX).take_while(fits).count()
}

/// Returns the size of the rows in the answers of a round. `requests` has the indexes of each request's reads.
///
/// Replicas count a shared read once, but each answer has a copy for each use, so the budgets are checked again.
pub fn answer_bytes<'a>(
    requests: impl Iterator<Item = &'a [usize]>,
    commands: &[ReadCommand],
    merged: &[MergedRead],
) -> Result<usize, OverBudget> {
    let mut bytes = 0;
    for (position, reads) in requests.enumerate() {
        let mut total = ReadTotal::default();
        for read in reads {
            if let Some((command, result)) = commands.get(*read).zip(merged.get(*read)) {
                total.admit(command)?;
                total.add(&result.reply);
                bytes += result.reply.bytes();
            }
        }
        if position > 0 && bytes > ReadBudget::MAX.bytes() {
            return Err(OverBudget);
        }
    }
    Ok(bytes)
}

/// The reads of one round. Requests that need the same read share it.
#[derive(Debug, Default)]
pub struct ReadSet {
    reads: Vec<RoundRead>,
    long_reads: usize,
}

impl ReadSet {
    /// Returns whether further requests must wait for the next round.
    pub const fn is_full(&self) -> bool {
        self.long_reads >= LONG_READS_MAX
    }

    /// Adds the reads of a request, and returns their indexes among those of the round.
    pub fn add(&mut self, reads: Vec<RoundRead>) -> Vec<usize> {
        let indexes = reads.into_iter().map(|read| {
            let known = self.reads.iter().position(|known| *known == read);
            known.unwrap_or_else(|| {
                self.reads.push(read);
                self.reads.len() - 1
            })
        });
        indexes.collect()
    }

    /// Like [`Self::add`], for the encoded command of a serial read.
    pub fn add_serial_read(&mut self, command: Bytes) -> Result<Vec<usize>, RequestError> {
        let read = self.decode(command)?;
        Ok(self.add(vec![read]))
    }

    /// Like [`Self::add_serial_read`], for the commands and then the probes of a step.
    pub fn add_step_reads(&mut self, reads: &Reads) -> Result<Vec<usize>, RequestError> {
        let mut decoded = Vec::with_capacity(reads.commands.len() + reads.probes.len());
        for command in &reads.commands {
            decoded.push(self.decode(command.clone())?);
        }
        for probe in &reads.probes {
            decoded.push(RoundRead::probe(self.decode(probe.clone())?.command));
        }
        Ok(self.add(decoded))
    }

    /// Decodes a read, and counts it if it is long.
    fn decode(&mut self, encoded: Bytes) -> Result<RoundRead, RequestError> {
        let read = RoundRead::decode(encoded)
            .map_err(|corruption| RequestError::Protocol(corruption.to_string()))?;
        self.long_reads += usize::from(read.command.limits.rows > SHORT_ROWS_MAX);
        Ok(read)
    }

    /// Returns the reads, with the epoch under which the round is planned. They ask for whole rows unless the format
    /// level `has_extracts`.
    pub fn into_reads(mut self, epoch: Epoch, has_extracts: bool) -> Vec<RoundRead> {
        for read in &mut self.reads {
            read.command.epoch = epoch;
            if !has_extracts {
                read.selection = Selection::Whole;
            }
        }
        self.reads
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{read_command, serial_read, write};
    use quorate_types::ConsistencyLevel;

    #[test]
    fn batch_ends_before_another_write_level_or_a_repeated_id() {
        let at_all = |request| LeaderRequest {
            level: ConsistencyLevel::All,
            ..request
        };
        let queue = [
            write(1),
            at_all(serial_read(2)),
            write(3),
            at_all(write(4)),
            write(5),
        ];
        assert_eq!(batch_len(queue.iter()), 3);
        assert_eq!(batch_len([write(1), write(2), write(1)].iter()), 2);
        let long: Vec<_> = (0..100).map(write).collect();
        assert_eq!(batch_len(long.iter()), ROUND_MAX);
    }

    #[test]
    fn shared_read_counts_for_each_use() {
        let mut merged = MergedRead::default();
        merged.reply.partitions.push(quorate_data::PartitionData {
            key: vec![0; 1 << 20].into(),
            entries: Vec::new(),
        });
        let merged = [merged];
        let bytes = |requests: usize, uses: usize| {
            let reads = vec![0; uses];
            let requests = std::iter::repeat_n(reads.as_slice(), requests);
            answer_bytes(requests, &[read_command(1)], &merged)
        };
        assert_eq!(bytes(1, 2), Ok(2 << 20));
        assert_eq!(bytes(1, 3), Err(OverBudget));
        assert_eq!(bytes(32, 1), Ok(32 << 20));
        assert_eq!(bytes(33, 1), Err(OverBudget));
    }

    #[test]
    fn equal_reads_are_shared_and_long_reads_are_limited() {
        let mut reads = ReadSet::default();
        let first = [1, 2].map(|rows| RoundRead::whole(read_command(rows)));
        assert_eq!(reads.add(first.to_vec()), [0, 1]);
        assert_eq!(
            reads.add_serial_read(read_command(2).encode()).unwrap(),
            [1]
        );
        for _ in 0..LONG_READS_MAX {
            assert!(!reads.is_full());
            reads
                .add_serial_read(read_command(SHORT_ROWS_MAX + 1).encode())
                .unwrap();
        }
        assert!(reads.is_full());
        let epochs: Vec<_> = reads
            .into_reads(Epoch(7), true)
            .iter()
            .map(|read| read.command.epoch)
            .collect();
        assert_eq!(epochs, [Epoch(7); 3]);
    }
}
