//! Determines the rows and columns that a conditional request reads, and whether their expiry changes its outcome.

use super::{Conditional, Part};
use crate::read::no_columns;
use crate::term::Context;
use crate::write::Found;
use crate::write::condition::Predicate;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_data::read::{ColumnFilter, ExpiryWindow, RoundRead, Selection, is_changed_by_expiry};
use quorate_data::{
    ColumnId, DataReply, Limits, ReadBudget, ReadCommand, ReadPurpose, ReadTarget, Slice,
};
use quorate_types::RequestError;
use std::collections::BTreeSet;

/// Tombstones after which a replica refuses to read the rows.
const TOMBSTONES_MAX: u32 = 100_000;

impl Conditional<'_> {
    /// Returns the reads: first for the rows that conditions test, then for the other written rows, so that
    /// the write can be made newer than their existing data. The reads purge no tombstones.
    pub fn reads(&self, context: &Context<'_>) -> Vec<RoundRead> {
        let tested = self.tested_rows();
        let written: BTreeSet<&Bytes> = self.parts.iter().filter_map(|p| p.row.as_ref()).collect();
        let others: BTreeSet<&Bytes> = written.difference(&tested).copied().collect();
        let table = self.table;
        let command = |slices: Vec<Slice>, rows: u32| ReadCommand {
            choice: None,
            table: table.id,
            epoch: table.epoch,
            now: context.now,
            purge_before_secs: 0,
            target: ReadTarget::Partition(self.key.clone()),
            slices,
            reversed: false,
            purpose: ReadPurpose::Client,
            limits: Limits {
                rows,
                // A reply that reaches this limit counts as complete, but the leader must know whether rows may follow.
                rows_per_partition: u32::MAX,
                reply_bytes: ReadBudget::MAX,
                tombstones: TOMBSTONES_MAX,
            },
            after: None,
            cells: None,
            omitted_rows_max: 0,
        };
        let points = |rows: &BTreeSet<&Bytes>| {
            let rows = rows.iter().filter_map(|row| row.get(1..));
            rows.map(Slice::point).collect()
        };
        let first = if tested.is_empty() && self.reads_first_row {
            command(vec![Slice::everything()], 1)
        } else {
            let mut named = command(points(&tested), u32::MAX);
            if self.tests_existence() {
                // The columns are read only to be shown, and their tombstones must not prevent the write.
                named.limits.tombstones = u32::MAX;
            }
            named
        };
        let mut reads = vec![RoundRead {
            command: first,
            selection: Selection::Columns(self.tested_columns(!tested.is_empty())),
        }];
        if !others.is_empty() {
            let command = command(points(&others), u32::MAX);
            reads.push(if self.needs_rows() {
                let mut filter = no_columns(table);
                filter.select(self.stored_inputs());
                RoundRead {
                    command,
                    selection: Selection::Columns(filter),
                }
            } else {
                RoundRead::probe(command)
            });
        }
        reads
    }

    /// Makes a request with only static conditions read the first row of the partition too, for its result.
    #[must_use]
    pub const fn with_first_row(mut self, reads_first_row: bool) -> Self {
        self.reads_first_row = reads_first_row;
        self
    }

    /// Returns whether the result for a false condition needs [`Self::with_first_row`]: it shows the key of that row, or
    /// only a row can prove that the partition exists. `rows` is the reply to the first of [`Self::reads`].
    pub fn lacks_first_row(
        &self,
        rows: &DataReply,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> Result<bool, RequestError> {
        if self.reads_first_row || self.parts.iter().any(|part| part.tested_row().is_some()) {
            return Ok(false);
        }
        Ok(self.is_batch
            || self.tests_existence()
            || self.result(Some(rows), metadata, context)?.columns.len() == 1)
    }

    /// Returns whether values that expire in the window change the write or the result. `rows` are the replies to
    /// [`Self::reads`].
    pub fn is_changed_by_expiry(
        &self,
        rows: &[DataReply],
        window: ExpiryWindow,
        metadata: &Metadata,
        context: &mut Context<'_>,
    ) -> bool {
        let inputs: BTreeSet<ColumnId> = self.stored_inputs().collect();
        is_changed_by_expiry(&[rows.to_vec()], window, |aged| {
            let rows = aged.first()?;
            let tested = rows.first()?;
            if self.holds(tested, metadata, context).ok()? {
                // The mutations cannot be compared, because each evaluation generates other IDs.
                Some((self.found(rows, context).ok()?.cells_of(&inputs), None))
            } else {
                let result = self.result(Some(tested), metadata, context).ok()?;
                Some((Vec::new(), Some(result)))
            }
        })
    }

    /// Returns the stored rows for the writes that depend on them.
    pub(super) fn found(
        &self,
        rows: &[DataReply],
        context: &Context<'_>,
    ) -> Result<Found, RequestError> {
        let mut found = Found::default();
        if self.needs_rows() {
            for (read, reply) in self.reads(context).iter().zip(rows) {
                found.add(&read.command, reply)?;
            }
        }
        Ok(found)
    }

    fn needs_rows(&self) -> bool {
        self.parts.iter().any(|part| part.plan.needs_rows())
    }

    fn stored_inputs(&self) -> impl Iterator<Item = ColumnId> {
        let parts = self.parts.iter();
        parts.flat_map(|Part { plan, .. }| plan.stored_inputs())
    }

    fn tests_existence(&self) -> bool {
        self.conditions()
            .any(|condition| !matches!(condition.predicate, Predicate::Conditions(_)))
    }

    /// Returns the columns that the conditions test, the writes use, or the result shows if a condition is false.
    fn tested_columns(&self, tests_rows: bool) -> ColumnFilter {
        let mut filter = no_columns(self.table);
        filter.select(self.stored_inputs());
        for condition in self.conditions() {
            let tested = condition.predicate.conditions().iter();
            filter.select(tested.map(|condition| condition.id));
        }
        if self.tests_existence() {
            // If a single IF EXISTS is false, its row has no values to show.
            let shows_row = self.is_batch
                || !tests_rows
                || self
                    .conditions()
                    .any(|condition| matches!(condition.predicate, Predicate::Absence));
            let columns = self.table.columns().iter();
            let shown = columns.filter(|column| shows_row || column.is_static());
            filter.select(shown.map(|column| column.id));
        }
        filter
    }
}
