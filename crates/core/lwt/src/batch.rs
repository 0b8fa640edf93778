//! Selects the requests that share a Paxos round, and collects the reads that they need.

use bytes::Bytes;
use quorate_data::paxos_state::{LeaderRequest, Reads};
use quorate_data::read::{MergedRead, OverBudget, ReadTotal};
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
    commands: Vec<ReadCommand>,
    long_reads: usize,
}

impl ReadSet {
    /// Returns whether further requests must wait for the next round.
    pub const fn is_full(&self) -> bool {
        self.long_reads >= LONG_READS_MAX
    }

    /// Adds the reads of a request, and returns their indexes among those of the round.
    pub fn add(&mut self, reads: Vec<ReadCommand>) -> Vec<usize> {
        let indexes = reads.into_iter().map(|command| {
            let known = self.commands.iter().position(|known| *known == command);
            known.unwrap_or_else(|| {
                self.commands.push(command);
                self.commands.len() - 1
            })
        });
        indexes.collect()
    }

    /// Like [`Self::add`], for the encoded command of a serial read.
    pub fn add_serial_read(&mut self, command: Bytes) -> Result<Vec<usize>, RequestError> {
        let command = ReadCommand::decode(command)
            .map_err(|corruption| RequestError::Protocol(corruption.to_string()))?;
        self.long_reads += usize::from(command.limits.rows > SHORT_ROWS_MAX);
        Ok(self.add(vec![command]))
    }

    /// Like [`Self::add_serial_read`], for the commands and then the probes of a step.
    pub fn add_step_reads(&mut self, reads: &Reads) -> Result<Vec<usize>, RequestError> {
        let mut indexes = Vec::with_capacity(reads.commands.len() + reads.probes.len());
        for command in reads.commands.iter().chain(&reads.probes) {
            indexes.extend(self.add_serial_read(command.clone())?);
        }
        Ok(indexes)
    }

    /// Returns the commands, with the epoch under which the round is planned.
    pub fn into_commands(mut self, epoch: Epoch) -> Vec<ReadCommand> {
        for command in &mut self.commands {
            command.epoch = epoch;
        }
        self.commands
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
        assert_eq!(reads.add(vec![read_command(1), read_command(2)]), [0, 1]);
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
            .into_commands(Epoch(7))
            .iter()
            .map(|one| one.epoch)
            .collect();
        assert_eq!(epochs, [Epoch(7); 3]);
    }
}
