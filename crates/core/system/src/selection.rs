//! Decides which rows of a system table one read needs, so that the others are not generated.
//!
//! # Invariants
//!
//! * **Y6** A read has the same reply from the rows that were selected for it as from the whole table.

use quorate_data::{Bound, ReadCommand, ReadTarget, Slice};
use quorate_types::Token;
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

/// The progress of generating the rows for one read, in the order in which it visits them.
pub(crate) struct Selection<'a> {
    command: &'a ReadCommand,
    /// The unread slices of the current partition.
    slices: Vec<Slice>,
    partition_rows_left: u32,
    rows_left: u32,
    bytes_left: usize,
    /// The clustering of the last row that was counted in the current partition.
    last_row: Vec<u8>,
    /// Whether a row beyond the limits exists. It keeps the read from mistaking its limit for the end of the table.
    is_full: bool,
}

impl<'a> Selection<'a> {
    pub(crate) fn new(command: &'a ReadCommand) -> Self {
        Self {
            command,
            slices: Vec::new(),
            partition_rows_left: 0,
            rows_left: command.limits.rows.max(1),
            // The size of a row in a reply is not known exactly.
            bytes_left: command.limits.reply_bytes.bytes().max(1).saturating_mul(2),
            last_row: Vec::new(),
            is_full: false,
        }
    }

    /// Returns whether the read needs no further partition.
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns whether the read needs no further row of the current partition.
    pub(crate) const fn has_finished_partition(&self) -> bool {
        self.is_full || self.partition_rows_left == 0
    }

    /// Moves to a partition. Returns `false` if the read has passed it.
    pub(crate) fn enter(&mut self, token: Token, key: &[u8]) -> bool {
        let Some((slices, rows_left)) = self.command.unread_part(token, key) else {
            return false;
        };
        self.slices = slices;
        self.last_row.clear();
        self.partition_rows_left = rows_left;
        true
    }

    /// Returns whether the read covers a row of the current partition.
    pub(crate) fn contains(&self, framed_clustering: &[u8]) -> bool {
        let index = self
            .slices
            .partition_point(|slice| &slice.end.0[..] < framed_clustering);
        self.slices
            .get(index)
            .is_some_and(|slice| slice.contains(framed_clustering))
    }

    /// Counts a row against the limits of the read. Counting too little is safe, and counting too much loses rows.
    pub(crate) fn count(&mut self, framed_clustering: &[u8], bytes: usize) {
        // Two nodes that claim one address share a row.
        if self.last_row == framed_clustering {
            return;
        }
        framed_clustering.clone_into(&mut self.last_row);
        // A filtered read does not count the rows that it discards.
        if self.partition_rows_left == 0 || self.command.choice.is_some() {
            return;
        }
        self.is_full |= self.rows_left == 0 || self.bytes_left == 0;
        self.partition_rows_left -= 1;
        self.rows_left = self.rows_left.saturating_sub(1);
        // The rows of a group arrive in any order, so under a limit for each partition, the read may return others.
        if self.command.limits.rows_per_partition == u32::MAX {
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
        }
    }

    /// Returns the indexes of the sorted `names` that the read covers, in its order. They are the values of the
    /// clustering column after those with the values `parents`.
    pub(crate) fn groups(
        &self,
        parents: &[&str],
        names: &[&str],
    ) -> Box<dyn Iterator<Item = usize>> {
        let all = rows_of(parents, None);
        let first = self.slices.partition_point(|slice| slice.end <= all.start);
        let slices = self.slices.iter().skip(first);
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for slice in slices.take_while(|slice| slice.start < all.end) {
            let start =
                names.partition_point(|name| rows_of(parents, Some(name)).end <= slice.start);
            let end = names.partition_point(|name| rows_of(parents, Some(name)).start < slice.end);
            let taken = ranges.last().map_or(0, |last| last.end);
            ranges.push(start.max(taken)..end);
        }
        let indexes = ranges.into_iter().flatten();
        if self.command.reversed {
            Box::new(indexes.rev())
        } else {
            Box::new(indexes)
        }
    }
}

/// Returns the token, key and index of the partitions that a read covers, in its order.
pub(crate) fn partitions<'k>(
    command: &ReadCommand,
    keys: &[&'k [u8]],
) -> impl Iterator<Item = (Token, &'k [u8], usize)> + use<'k> {
    let range = command.target.tokens();
    let first_token = command
        .after
        .as_ref()
        .map_or(Token::MIN, |after| after.token);
    let covered = keys
        .iter()
        .copied()
        .enumerate()
        .filter(|(_, key)| match &command.target {
            ReadTarget::Partition(wanted) => wanted[..] == **key,
            _ => true,
        })
        .map(|(index, key)| (Token::of_key(key), key, index))
        .filter(|(token, ..)| range.contains(*token) && *token >= first_token);
    // A page needs only the first few, which a heap finds without sorting the rest.
    let mut heap: BinaryHeap<_> = covered.map(Reverse).collect();
    std::iter::from_fn(move || heap.pop().map(|Reverse(partition)| partition))
}

/// Returns the slice of the rows whose clustering begins with these texts.
fn rows_of(parents: &[&str], name: Option<&str>) -> Slice {
    let mut prefix = Vec::new();
    for text in parents.iter().copied().chain(name) {
        encode_component(&Scalar::Text.into(), text.as_bytes(), false, &mut prefix);
    }
    Slice {
        start: Bound::starting(&prefix, true),
        end: Bound::ending(&prefix, true),
    }
}
