//! Reads a range of tokens piece by piece: each piece has one set of replicas.
//!
//! ```text
//!   next_pieces ──▶ each is read as a whole, side by side ──▶ take, in order ──▶ next_pieces … ──none──▶ finish
//! ```
//!
//! Whoever asked looks at the rows; here they are looked at only when there may be enough of them and pieces
//! are left.

use quorate_cluster::Keyspace;
use quorate_cluster::Metadata;
use quorate_cluster::Replica;
use quorate_cluster::ReplicaSet;
use quorate_data::DataReply;
use quorate_data::PartitionData;
use quorate_data::Position;
use quorate_data::ReadCommand;
use quorate_data::ReadTarget;
use quorate_data::RowDigest;
use quorate_data::read::Chosen;
use quorate_data::read::live_rows;
use quorate_types::NowInSeconds;
use quorate_types::RequestError;
use quorate_types::Token;
use quorate_types::TokenRange;
use std::collections::VecDeque;
use std::sync::Arc;

/// Pieces that are read side by side.
const AT_ONCE_MAX: usize = 32;

/// One read of a range of tokens under way.
#[derive(Debug)]
pub struct RingRead {
    command: ReadCommand,
    range: TokenRange,
    pieces: VecDeque<(TokenRange, ReplicaSet)>,
    /// The pieces that are being read.
    asked: VecDeque<(TokenRange, ReplicaSet)>,
    /// Whether the first of them is asked for no more rows than are left.
    is_first_exact: bool,
    /// The piece that was read last,
    current: Option<TokenRange>,
    /// and how many were.
    taken: usize,
    /// Live rows of the first `counted` partitions.
    rows: u32,
    counted: usize,
    bytes: usize,
    read: DataReply,
}

impl RingRead {
    /// Begins a read of `range`; what lies before the command's position was read already.
    pub fn new(
        metadata: &Metadata,
        keyspace: &Keyspace,
        range: TokenRange,
        command: ReadCommand,
    ) -> Self {
        Self {
            pieces: ring_pieces(metadata, keyspace, range, command.after.as_ref()),
            range,
            asked: VecDeque::new(),
            is_first_exact: false,
            current: None,
            taken: 0,
            rows: 0,
            counted: 0,
            bytes: 0,
            read: DataReply::default(),
            command,
        }
    }

    /// What to read next, and from whom; nothing: the read is over.
    pub fn next_pieces(&mut self) -> Vec<(ReplicaSet, ReadCommand)> {
        let count = self.at_once().min(self.pieces.len());
        self.is_first_exact = self.counted == self.read.partitions.len();
        self.asked = self.pieces.drain(..count).collect();
        let asked = self.asked.iter().map(|(piece, replicas)| {
            let mut command = self.command.clone();
            command.target = ReadTarget::Range(*piece);
            command.limits.rows -= self.rows;
            (replicas.clone(), command)
        });
        asked.collect()
    }

    /// How many pieces are worth reading at once, as those before them were.
    fn at_once(&self) -> usize {
        let pieces_for = |read: usize, limit: u32| {
            let left = (limit as usize).saturating_sub(read);
            left / (read / self.taken.max(1)).max(1)
        };
        let partitions = self.read.partitions.iter();
        let entries = partitions.map(|partition| partition.entries.len()).sum();
        let limits = &self.command.limits;
        let looked_at = match (&self.command.choice, &self.read.chosen) {
            (Some(choice), Some(chosen)) => {
                pieces_for(chosen.rows_read as usize, choice.rows_read_max)
            }
            _ => AT_ONCE_MAX,
        };
        let worth = pieces_for(entries, limits.rows)
            .min(pieces_for(self.bytes, limits.reply_bytes))
            .min(looked_at);
        worth.min(3 * self.taken).clamp(1, AT_ONCE_MAX)
    }

    /// Whether replies to the pieces that were given last are still wanted.
    pub fn wants_more(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Takes the reply to the first of the pieces that were given and not taken. Those after it may not be wanted any more.
    pub fn take(&mut self, reply: DataReply) -> Result<(), RequestError> {
        if !std::mem::take(&mut self.is_first_exact) && self.has_too_much(&reply)? {
            // It was asked for more rows than are left by now: the next time for fewer.
            while let Some(asked) = self.asked.pop_back() {
                self.pieces.push_front(asked);
            }
            return Ok(());
        }
        self.current = self.asked.pop_front().map(|(piece, _)| piece);
        self.taken += 1;
        self.bytes += reply.bytes();
        self.read.partitions.extend(reply.partitions);
        self.read.stopped_at = reply.stopped_at;
        if self.command.choice.is_some() {
            self.read.chosen = Some(Box::new(both(self.read.chosen.take(), reply.chosen)));
        }
        let is_last = self.pieces.is_empty() && self.asked.is_empty();
        if self.read.stopped_at.is_none() && !is_last && self.is_full()? {
            // The limit ended exactly with this piece: the next page begins after it.
            self.read.stopped_at = self.after_piece();
            self.pieces.clear();
            self.asked.clear();
        }
        if self.read.stopped_at.is_some() {
            self.pieces.clear();
            self.asked.clear();
        }
        Ok(())
    }

    /// Whether there are more rows in a reply than are left to read.
    fn has_too_much(&mut self, reply: &DataReply) -> Result<bool, RequestError> {
        let rows_max = self.command.limits.rows as usize;
        let entries = |partitions: &[PartitionData]| {
            let partitions = partitions.iter();
            partitions.map(|one| one.entries.len()).sum::<usize>()
        };
        let uncounted = self.read.partitions.get(self.counted..).unwrap_or_default();
        if self.rows as usize + entries(uncounted) + entries(&reply.partitions) <= rows_max {
            return Ok(false);
        }
        self.count()?;
        let mut rows = self.rows as usize;
        for partition in &reply.partitions {
            rows += live_rows_of(partition, self.command.now)? as usize;
        }
        Ok(rows > rows_max)
    }

    /// Counts the live rows of all that was read.
    fn count(&mut self) -> Result<(), RequestError> {
        for partition in self.read.partitions.get(self.counted..).unwrap_or_default() {
            self.rows += live_rows_of(partition, self.command.now)?;
        }
        self.counted = self.read.partitions.len();
        Ok(())
    }

    fn is_full(&mut self) -> Result<bool, RequestError> {
        let uncounted = self.read.partitions.get(self.counted..).unwrap_or_default();
        let entries = uncounted.iter().map(|partition| partition.entries.len());
        if self.rows as usize + entries.sum::<usize>() >= self.command.limits.rows as usize {
            self.count()?;
        }
        let limits = &self.command.limits;
        let has_read_enough = match (&self.command.choice, &self.read.chosen) {
            (Some(choice), Some(chosen)) => {
                !chosen.is_whole || chosen.rows_read >= choice.rows_read_max
            }
            _ => false,
        };
        // Where nothing is known to go on from, there was nothing to read.
        Ok(has_read_enough && self.after_piece().is_some()
            || self.rows >= limits.rows
            || self.bytes >= limits.reply_bytes as usize)
    }

    /// What was to be read in whole: to begin again with.
    pub fn into_command(self) -> ReadCommand {
        self.command
    }

    /// Everything that was read.
    pub fn finish(self) -> DataReply {
        self.read
    }

    /// The place after the piece that was read last; `None` when the range ended too.
    fn after_piece(&self) -> Option<Position> {
        if self
            .current
            .is_none_or(|piece| piece.end() == self.range.end())
        {
            return None;
        }
        if let Some(chosen) = &self.read.chosen
            && chosen.read_to.is_some()
        {
            return chosen.read_to.clone();
        }
        let last = self.read.partitions.last()?;
        Some(Position {
            token: Token::of_key(&last.key),
            key: last.key.clone(),
            suffix: last.entries.last()?.suffix.clone(),
            rows_seen: self.command.limits.rows_per_partition,
        })
    }
}

/// What was picked out of two pieces that follow one another; of one that was read plainly nothing is told.
fn both(first: Option<Box<Chosen>>, second: Option<Box<Chosen>>) -> Chosen {
    let is_whole = second.is_some();
    let mut second = second.map_or(
        Chosen {
            count: 0,
            candidates: RowDigest(0),
            rows_read: 0,
            read_to: None,
            is_whole,
            is_keys: false,
        },
        |second| *second,
    );
    if let Some(first) = first {
        second.count += first.count;
        second.rows_read = second.rows_read.saturating_add(first.rows_read);
        second.read_to = second.read_to.or(first.read_to.filter(|_| is_whole));
        second.is_whole &= first.is_whole;
    }
    second
}

/// The pieces of `range` that still have to be read, in ring order, neighbours with the same replicas
/// joined.
pub fn ring_pieces(
    metadata: &Metadata,
    keyspace: &Keyspace,
    range: TokenRange,
    after: Option<&Position>,
) -> VecDeque<(TokenRange, ReplicaSet)> {
    let mut pieces: VecDeque<(TokenRange, ReplicaSet)> = VecDeque::new();
    for (owned, replicas) in metadata.replica_ranges(keyspace) {
        let Some(piece) = owned.intersection(range) else {
            continue;
        };
        if after.is_some_and(|after| piece.end() < after.token) {
            continue;
        }
        match pieces.back_mut() {
            Some((last, same))
                if last.end().value() == piece.start() && same_hosts(same, &replicas) =>
            {
                *last = TokenRange::new(last.start(), piece.end()).unwrap_or(piece);
            }
            _ => pieces.push_back((piece, replicas)),
        }
    }
    pieces
}

/// Whether two ranges have the same replicas, in whatever order.
fn same_hosts(one: &ReplicaSet, other: &ReplicaSet) -> bool {
    let all_in = |one: &[Arc<Replica>], other: &[Arc<Replica>]| {
        let mut hosts = one.iter().map(|replica| replica.host_id);
        one.len() == other.len() && hosts.all(|host| other.iter().any(|one| one.host_id == host))
    };
    let is_next_same = match (&one.next, &other.next) {
        (None, None) => true,
        (Some(one), Some(other)) => all_in(&one.replicas, &other.replicas),
        _ => false,
    };
    is_next_same && all_in(&one.natural, &other.natural)
}

/// As replicas count them: static values alone are one.
fn live_rows_of(partition: &PartitionData, now: NowInSeconds) -> Result<u32, RequestError> {
    let live = live_rows(partition, now).map_err(|damage| {
        RequestError::Server(format!("a replica sent a corrupt row: {damage}"))
    })?;
    let alone = usize::from(live.static_row.is_some());
    Ok(live.rows.len().max(alone) as u32)
}
