//! Encodes the rows of one table, and writes each token range as parts of a backup.

use super::{Backup, digest};
use crate::context::Context;
use crate::sink::Sink;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use quorate_backup::{Coverage, TableBackup, TableVersion};
use quorate_cluster::TableSchema;
use quorate_data::{EntryKind, PartitionData};
use quorate_import_rules::Layout;
use quorate_import_rules::schema::SourceTable;
use quorate_query::{LoadPlan, LoadRow, RejectedRow};
use quorate_repository::{RangeWriter, StoreError};
use quorate_types::{Token, TokenRange, WriteTimestamp};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// A table of the backup.
pub(super) struct BackupSink<'a> {
    cx: &'a Context,
    backup: &'a Backup,
    schema: &'a TableSchema,
    plan: LoadPlan,
    /// The key of the table's parts. It changes with the table's definition, so outdated parts are not reused.
    parts_key: TableVersion,
    missing: Vec<TokenRange>,
    ranges: RefCell<BTreeMap<TokenRange, (RangeWriter<'a>, OrderCheck)>>,
    /// The name of an object that exists once a row has been rejected. A resumed backup reads such a table again, so that
    /// its report and its exit code include the rejected rows.
    rejection_marker: String,
    has_rejection_marker: Cell<bool>,
    /// The number of rows that this run rejected in other tables.
    rejected_before: u64,
}

impl<'a> BackupSink<'a> {
    pub(super) async fn new(
        cx: &'a Context,
        backup: &'a Backup,
        table: &'a SourceTable,
        coverage: &Coverage,
    ) -> anyhow::Result<Self> {
        let columns: Vec<_> = table
            .schema
            .columns()
            .iter()
            .map(|column| (column.id.0, &column.name))
            .collect();
        let key = digest(&serde_json::to_string(&(
            table.fingerprint(),
            columns,
            cx.row_markers,
        ))?);
        let parts_key = TableVersion::from((key, 0));
        let rejection_marker = format!("parts/{}/rejected-{key}", backup.id);
        let missing = match backup.store.size(&rejection_marker).await {
            Err(StoreError::NotFound) => coverage.gaps(parts_key),
            found => found.map(|_| vec![TokenRange::FULL])?,
        };
        Ok(Self {
            cx,
            backup,
            schema: &table.schema,
            plan: LoadPlan::new(table.schema.clone(), &Layout::new(table).column_names())?,
            parts_key,
            missing,
            ranges: RefCell::default(),
            rejection_marker,
            has_rejection_marker: Cell::new(false),
            rejected_before: cx.rejects.count(),
        })
    }

    /// Returns the table's entry in the manifest.
    pub(super) fn finish(self, coverage: &Coverage) -> anyhow::Result<TableBackup> {
        let name = self.schema.full_name();
        Ok(TableBackup {
            version: TableVersion {
                id: self.schema.id,
                truncated: self.schema.truncated,
            },
            parts: coverage
                .cover(self.parts_key)
                .with_context(|| format!("the backup lacks token ranges of {name}"))?,
            name,
        })
    }

    fn take_range(&self, range: TokenRange) -> (RangeWriter<'a>, OrderCheck) {
        let backup = self.backup;
        self.ranges.borrow_mut().remove(&range).unwrap_or_else(|| {
            let writer =
                RangeWriter::new(&backup.repository, &backup.id, self.parts_key, range, None);
            (writer, OrderCheck { range, last: None })
        })
    }

    async fn write_page(
        &self,
        range: TokenRange,
        rows: &[LoadRow],
    ) -> anyhow::Result<Vec<RejectedRow>> {
        let now = WriteTimestamp::saturating(jiff::Timestamp::now().as_microsecond());
        let (mutations, rejected) = self.plan.compile(rows, now);
        let has_rejections = !rejected.is_empty() || self.cx.rejects.count() > self.rejected_before;
        if has_rejections && !self.has_rejection_marker.get() {
            self.backup
                .store
                .put(&self.rejection_marker, Bytes::new())
                .await?;
            self.has_rejection_marker.set(true);
        }
        let (mut writer, mut order) = self.take_range(range);
        let page = mutations.into_iter().map(|mutation| {
            order.admit(PartitionData {
                key: mutation.key,
                entries: mutation.entries,
            })
        });
        let page = page.collect::<anyhow::Result<_>>()?;
        writer.push(page, false).await?;
        self.ranges.borrow_mut().insert(range, (writer, order));
        Ok(rejected)
    }

    fn failure(&self, range: TokenRange) -> String {
        format!(
            "cannot write token range {range} of {} to the backup",
            self.schema.full_name()
        )
    }
}

impl Sink for BackupSink<'_> {
    fn missing(&self) -> Vec<TokenRange> {
        self.missing.clone()
    }

    async fn write(&self, range: TokenRange, rows: &[LoadRow]) -> anyhow::Result<Vec<RejectedRow>> {
        self.write_page(range, rows)
            .await
            .with_context(|| self.failure(range))
    }

    async fn finish_range(&self, range: TokenRange) -> anyhow::Result<()> {
        let (writer, _) = self.take_range(range);
        writer.finish().await.with_context(|| self.failure(range))
    }
}

/// Checks that the entries of a range arrive in storage order. A restore ingests them without sorting, and ignores
/// those outside the range.
struct OrderCheck {
    range: TokenRange,
    /// The token, partition key and suffix of the last entry.
    last: Option<(Token, Bytes, Bytes)>,
}

impl OrderCheck {
    /// Checks the next partition. Removes the static row if it continues the previous one, because every page repeats it.
    fn admit(&mut self, mut partition: PartitionData) -> anyhow::Result<PartitionData> {
        let (token, key) = (Token::of_key(&partition.key), &partition.key);
        let previous = self
            .last
            .as_ref()
            .map(|(token, key, suffix)| (*token, key, suffix));
        if previous.is_some_and(|(_, previous, _)| previous == key) {
            partition
                .entries
                .retain(|entry| EntryKind::of_suffix(&entry.suffix) != Some(EntryKind::Static));
        }
        if let Some((first, last)) = partition.entries.first().zip(partition.entries.last()) {
            ensure!(
                self.range.contains(token) && previous < Some((token, key, &first.suffix)),
                "the rows at token {} are not in Quorate's storage order; import this table without --to-backup",
                token.value()
            );
            self.last = Some((token, key.clone(), last.suffix.clone()));
        }
        Ok(partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_data::Entry;
    use quorate_data::key::{row_suffix, static_suffix};

    #[test]
    fn a_repeated_static_row_is_dropped_and_misplaced_rows_are_refused() {
        let mut order = OrderCheck {
            range: TokenRange::only(Token::of_key(b"a")),
            last: None,
        };
        let mut admit = |key: &'static str, row: u8| {
            let entries = [static_suffix(), row_suffix(&[row])].map(|suffix| Entry {
                suffix,
                fragment: Bytes::new(),
            });
            let admitted = order.admit(PartitionData {
                key: key.into(),
                entries: entries.into(),
            });
            admitted.ok().map(|partition| partition.entries.len())
        };
        assert_eq!(admit("b", 1), None);
        assert_eq!(admit("a", 1), Some(2));
        assert_eq!(admit("a", 3), Some(1));
        assert_eq!(admit("a", 3), None);
        assert_eq!(admit("a", 2), None);
    }
}
