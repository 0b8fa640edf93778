//! Turns a page into one record for each row, in Debezium's envelope. `docs/reference/changes.md` describes the fields.

use crate::changes::args::{ChangesArgs, Oversized, UnlistedDeletions};
use crate::changes::lines::Lines;
use quorate_client::{
    Change, ChangeEvent, ChangePage, ChangeSchema, ColumnKind, HostId, PartitionChange, Row,
    RowChange, RowExpiry, RowImage,
};
use quorate_sink::{Record, RecordKind, SinkError};
use std::time::{SystemTime, UNIX_EPOCH};

/// The subject of one record.
enum Item<'a> {
    Row(RowItem<'a>),
    /// A deletion of a partition or of ranges, which does not list its rows.
    Deletion(Option<&'a Change>, &'a PartitionChange),
    Truncate,
    Resolved(SystemTime),
}

struct RowItem<'a> {
    /// `None` for a stored row.
    change: Option<&'a Change>,
    key: &'a Row,
    /// `None` for the static row, whose clustering columns are null.
    clustering: Option<&'a Row>,
    /// `None` if it is unknown.
    before: Option<&'a RowImage>,
    /// `None` if the row does not exist.
    after: Option<&'a Row>,
    expiry: Option<RowExpiry>,
}

/// The records of a page, before they are encoded.
pub(super) struct Records<'a> {
    args: &'a ChangesArgs,
    schema: &'a ChangeSchema,
    items: Vec<Item<'a>>,
    pub(super) unlisted_deletions: u64,
    /// The number of those that have no record.
    pub(super) skipped_deletions: u64,
    pub(super) lost_replicas: Vec<HostId>,
}

/// Names the origin of a record for an error. A key could be a secret, so it is omitted.
fn describe(change: Option<&Change>) -> String {
    change.map_or("a scanned partition".to_owned(), |change| {
        format!(
            "the change at offset {} of stream {}",
            change.offset, change.stream
        )
    })
}

/// Returns whether only another change can make the row absent after this write.
fn writes_permanent_data(row: &RowChange) -> bool {
    row.inserted_at.is_some() && row.expires_at.is_none()
        || row
            .cells
            .iter()
            .any(|cell| !cell.value.is_null() && cell.expires_at.is_none())
}

impl<'a> Records<'a> {
    /// Fails if the page cannot be delivered under the command's policies.
    pub(super) fn of(
        args: &'a ChangesArgs,
        page: &'a ChangePage,
        resolved: Option<SystemTime>,
    ) -> Result<Self, SinkError> {
        if args.sink.images && !page.schema.has_after_images {
            let message = "--images needs the table's cdc setting 'postimage': true";
            return Err(SinkError::Refused(message.to_owned()));
        }
        if page.schema.has_masked_key {
            let message = "the primary key is masked, so different rows would replace each other; grant UNMASK on the table to this role";
            return Err(SinkError::Refused(message.to_owned()));
        }
        let mut records = Self {
            args,
            schema: &page.schema,
            items: Vec::new(),
            unlisted_deletions: 0,
            skipped_deletions: 0,
            lost_replicas: Vec::new(),
        };
        for event in &page.events {
            match event {
                ChangeEvent::Change(change) => {
                    records.add_partition(Some(change), &change.partition)?;
                }
                ChangeEvent::Stored(partition) => records.add_partition(None, partition)?,
                ChangeEvent::Truncate => records.add_unlisted(Item::Truncate, "a TRUNCATE")?,
                ChangeEvent::ReplicaLost(host) => records.lost_replicas.push(*host),
                // The other events concern no row.
                _ => {}
            }
        }
        records.items.extend(resolved.map(Item::Resolved));
        Ok(records)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn encoder(&self) -> Encoder<'_> {
        Encoder {
            args: self.args,
            schema: self.schema,
            items: self.items.iter(),
            json: Lines::new(false),
            totals: Totals::default(),
        }
    }

    fn add_unlisted(&mut self, item: Item<'a>, origin: &str) -> Result<(), SinkError> {
        self.unlisted_deletions += 1;
        match self.args.sink.unlisted_deletions {
            UnlistedDeletions::Fail => {
                return Err(SinkError::Refused(format!(
                    "{origin} deletes rows without listing them; to continue, pass --unlisted-deletions with record or skip"
                )));
            }
            UnlistedDeletions::Record => self.items.push(item),
            UnlistedDeletions::Skip => self.skipped_deletions += 1,
        }
        Ok(())
    }

    fn add_partition(
        &mut self,
        change: Option<&'a Change>,
        partition: &'a PartitionChange,
    ) -> Result<(), SinkError> {
        let has_images = change.is_some()
            && (self.schema.has_before_images || self.schema.has_after_images)
            && !partition.images_incomplete;
        let uses_images = self.args.sink.images && has_images;
        if !uses_images && !self.args.needs_rows() {
            return Err(SinkError::Refused(format!(
                "{} lacks images; to deliver its current rows instead, add --rows",
                describe(change)
            )));
        }
        if partition.deleted_at.is_some() || !partition.ranges.is_empty() {
            let has_clustering = self.schema.kinds.contains(&ColumnKind::Clustering);
            if has_clustering && !has_images {
                self.add_unlisted(Item::Deletion(change, partition), &describe(change))?;
            } else if !has_clustering && partition.rows.is_empty() {
                // The partition's key is that of its only row.
                self.items.push(Item::Row(RowItem {
                    change,
                    key: &partition.key,
                    clustering: None,
                    before: None,
                    after: None,
                    expiry: None,
                }));
            }
        }
        let has_more_rows = change.is_some_and(|change| change.has_more_rows);
        for row in &partition.rows {
            let (after, expiry) = match &row.after {
                Some(image) if uses_images => (image.row.as_ref(), image.expiry),
                // Only the read of current rows has listed it, so the change has not affected it.
                None if uses_images => continue,
                // A later change in this page has the row.
                _ if row.current_follows => continue,
                // The row follows as a stored one. Reporting it as deleted until then would be wrong.
                _ if has_more_rows && row.current.is_none() && writes_permanent_data(row) => {
                    continue;
                }
                _ => (row.current.as_ref(), row.current_expiry),
            };
            self.items.push(Item::Row(RowItem {
                change,
                key: &partition.key,
                clustering: row.clustering.as_ref(),
                before: row.before.as_ref(),
                after,
                expiry,
            }));
        }
        Ok(())
    }
}

/// The figures of the records that have been encoded.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) oversized: u64,
}

/// Encodes one record at a time. Each repeats its partition key, so together they can be far larger than their page.
pub(super) struct Encoder<'a> {
    args: &'a ChangesArgs,
    schema: &'a ChangeSchema,
    items: std::slice::Iter<'a, Item<'a>>,
    json: Lines,
    pub(super) totals: Totals,
}

impl Iterator for Encoder<'_> {
    type Item = Result<Record, SinkError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.items.next()?;
        let limit = self.args.sink.max_record_bytes as usize;
        let (mut record, change) = match item {
            Item::Row(row) => (self.row(row, false), row.change),
            Item::Deletion(change, partition) => (self.deletion(*change, partition), *change),
            Item::Truncate => (self.event("t", "truncate", None), None),
            Item::Resolved(time) => (self.event("m", "resolved", Some(*time)), None),
        };
        let mut remedy = "raise --max-record-bytes";
        if let Item::Row(row) = item
            && record.bytes() > limit
        {
            match self.args.sink.oversized {
                Oversized::Fail => {
                    remedy =
                        "raise --max-record-bytes, choose --columns, or pass --oversized key-only";
                }
                Oversized::KeyOnly => {
                    record = self.row(row, true);
                    self.totals.oversized += 1;
                }
            }
        }
        if record.bytes() > limit {
            return Some(Err(SinkError::Refused(format!(
                "{} has a record of {} bytes, but the limit is {limit}; {remedy}",
                describe(change),
                record.bytes()
            ))));
        }
        self.totals.records += 1;
        self.totals.bytes += record.bytes() as u64;
        Some(Ok(record))
    }
}

impl Encoder<'_> {
    fn row(&mut self, item: &RowItem<'_>, is_key_only: bool) -> Record {
        let args = self.args;
        let schema = self.schema;
        let key = self.json.document(|out| {
            out.fields(item.key);
            if let Some(clustering) = item.clustering {
                out.fields(clustering);
            } else {
                for (column, kind) in schema.columns.iter().zip(&schema.kinds) {
                    if *kind == ColumnKind::Clustering {
                        out.name(&column.name).put(());
                    }
                }
            }
        });
        let before = item.before.and_then(|image| image.row.as_ref());
        let operation = match item.after {
            None => "d",
            Some(_) if item.change.is_none() => "r",
            Some(_) if item.before.is_some() && before.is_none() => "c",
            Some(_) => "u",
        };
        let value = self.json.document(|out| {
            out.key("op").put(operation);
            out.key("before");
            match before {
                Some(row) if !is_key_only => out.columns(row),
                None if item.after.is_some() => out.put(()),
                // Readers of Debezium's envelope take the key of a deletion from `before`.
                _ => out.raw(&key),
            }
            out.key("after");
            match item.after {
                Some(_) if is_key_only => out.raw(&key),
                Some(row) => out.columns(row),
                None => out.put(()),
            }
            write_source(out, args, item.change, |out| {
                out.key("snapshot").put(if item.change.is_some() {
                    "false"
                } else {
                    "true"
                });
                out.expiry("expiry", item.expiry);
                if is_key_only {
                    out.key("oversized").put(true);
                }
            });
        });
        let kind = match item.after {
            Some(_) => RecordKind::Row,
            None => RecordKind::DeletedRow,
        };
        Record { key, value, kind }
    }

    /// The key has the whole deletion, so that compaction keeps it beside other deletions in its partition.
    fn deletion(&mut self, change: Option<&Change>, partition: &PartitionChange) -> Record {
        let args = self.args;
        let schema = self.schema;
        let key = self.json.document(|out| {
            out.key("prefix").put("deletion");
            out.deletions(partition, schema);
        });
        let value = self.json.document(|out| {
            out.key("op").put("m");
            out.key("message").raw(&key);
            write_source(out, args, change, |_| {});
        });
        Record {
            key,
            value,
            kind: RecordKind::Event,
        }
    }

    /// Encodes an event that concerns all rows of the streams that are read.
    fn event(&mut self, operation: &str, name: &str, time: Option<SystemTime>) -> Record {
        let args = self.args;
        let identify = |out: &mut Lines| {
            out.key("prefix").put(name);
            if !args.streams.is_empty() {
                let streams: Vec<u32> = args.streams.iter().cloned().flatten().collect();
                out.key("streams").put(streams);
            }
        };
        let key = self.json.document(identify);
        let value = self.json.document(|out| {
            out.key("op").put(operation);
            out.key("message").object(|out| {
                identify(out);
                if let Some(time) = time.and_then(|time| jiff::Timestamp::try_from(time).ok()) {
                    out.key("time").put(format_args!("{time:.6}"));
                }
            });
            write_source(out, args, None, |_| {});
        });
        Record {
            key,
            value,
            kind: RecordKind::Event,
        }
    }
}

/// Writes `ts_ms` and `source`. They omit the time of delivery, so that a repeated record has the same bytes.
fn write_source(
    out: &mut Lines,
    args: &ChangesArgs,
    change: Option<&Change>,
    more: impl FnOnce(&mut Lines),
) {
    let millis = change
        .and_then(|change| change.time.duration_since(UNIX_EPOCH).ok())
        .map(|time| time.as_millis() as u64);
    out.key("ts_ms").put(millis);
    out.key("source").object(|out| {
        out.key("connector").put("quorate");
        out.key("db").put(&args.table.keyspace);
        out.key("table").put(&args.table.name);
        out.key("ts_ms").put(millis);
        if let Some(change) = change {
            out.key("id").put(format_args!("{}", change.id));
            out.key("stream").put(change.stream);
            out.key("offset").put(change.offset);
            if let Some(transaction) = change.transaction {
                out.key("txId").put(format_args!("{}", transaction.id));
            }
        }
        more(out);
    });
}
