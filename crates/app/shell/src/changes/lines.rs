//! Formats events as JSON Lines. `docs/reference/changes.md` describes the fields.

use crate::format::json_value;
use quorate_client::{
    CellChange, CellElement, Change, ChangeEvent, ChangePage, ChangeSchema, ColumnKind, CqlType,
    PartitionChange, RangeDeletion, Row, RowChange, RowExpiry, Scalar, Value,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

/// A large row is printed with each of its changes, unless a page would repeat it more often than this, and those
/// repetitions would also exceed [`REPEATED_BYTES_MAX`]. The output would otherwise be quadratic for a growing row.
const REPETITIONS_MAX: usize = 100;
const REPEATED_BYTES_MAX: usize = 8 << 20;

/// A buffer for the text of one page. Each value is written with a comma after it, and the end of an object, an array or
/// a line removes the last comma.
pub(super) struct Lines {
    text: Vec<u8>,
    has_rows: bool,
    /// The JSON of the rows that the page has once, but that are printed with their earlier changes too, by their IDs.
    repeated: BTreeMap<u32, Vec<u8>>,
    /// The offsets in the text at which those rows belong. They are not copied there, because a row can be very large.
    insertions: Vec<(usize, u32)>,
}

impl Lines {
    pub(super) const fn new(has_rows: bool) -> Self {
        Self {
            text: Vec::new(),
            has_rows,
            repeated: BTreeMap::new(),
            insertions: Vec::new(),
        }
    }

    /// Returns the text of a page, in pieces.
    pub(super) fn format(
        &mut self,
        page: &ChangePage,
        resolved: Option<SystemTime>,
        with_cursor: bool,
    ) -> Vec<&[u8]> {
        self.text.clear();
        self.insertions.clear();
        self.repeated = repeated_rows(page);
        let schema = &page.schema;
        for event in &page.events {
            match event {
                ChangeEvent::Change(change) => {
                    self.line("change", |out| out.change(change, schema));
                }
                ChangeEvent::Stored(partition) => {
                    self.line("stored", |out| out.partition(partition, schema));
                }
                ChangeEvent::ScanFinished => self.line("scan_finished", |_| {}),
                ChangeEvent::Truncate => self.line("truncate", |_| {}),
                ChangeEvent::Schema => self.line("schema", |out| out.schema(schema)),
                ChangeEvent::ReplicaLost(host) => self.line("replica_lost", |out| {
                    out.key("host_id").put(host.0.to_string());
                }),
                // `ChangeEvent` is non-exhaustive, so the compiler does not ask for an arm for a new kind.
                _ => {}
            }
        }
        if let Some(time) = resolved.and_then(|time| jiff::Timestamp::try_from(time).ok()) {
            self.line("resolved", |out| {
                out.key("time").put(format_args!("{time:.6}"));
            });
        }
        if with_cursor {
            self.line("cursor", |out| out.key("cursor").put(&page.cursor));
        }
        let mut pieces = Vec::new();
        let mut start = 0;
        for (offset, id) in &self.insertions {
            pieces.extend(self.text.get(start..*offset));
            pieces.extend(self.repeated.get(id).map(Vec::as_slice));
            start = *offset;
        }
        pieces.extend(self.text.get(start..));
        pieces
    }

    fn schema(&mut self, schema: &ChangeSchema) {
        if let Some(micros) = schema.column_dropped_at {
            self.key("column_dropped_at").put(micros);
        }
        self.key("columns").objects(
            schema.columns.iter().zip(&schema.kinds),
            |out, (column, kind)| {
                out.key("name").put(&column.name);
                out.key("type").put(column.cql_type.to_string());
                out.key("kind").put(match kind {
                    ColumnKind::PartitionKey => "partition_key",
                    ColumnKind::Clustering => "clustering",
                    ColumnKind::Static => "static",
                    ColumnKind::Regular => "regular",
                });
            },
        );
    }

    fn change(&mut self, change: &Change, schema: &ChangeSchema) {
        let time = jiff::Timestamp::try_from(change.time).unwrap_or(jiff::Timestamp::MAX);
        self.key("id").put(format_args!("{}", change.id));
        self.key("stream").put(change.stream);
        self.key("offset").put(change.offset);
        self.key("time").put(format_args!("{time:.6}"));
        if let Some(transaction) = change.transaction {
            self.key("transaction").object(|out| {
                out.key("id").put(format_args!("{}", transaction.id));
                out.key("changes").put(transaction.changes);
            });
        }
        self.partition(&change.partition, schema);
        if change.has_more_rows {
            self.key("more_rows").put(true);
        }
    }

    /// Returns one object, for a buffer that has no other text.
    pub(super) fn document(&mut self, fields: impl FnOnce(&mut Self)) -> Vec<u8> {
        self.text.clear();
        self.object(fields);
        self.end(b"");
        self.text.clone()
    }

    /// Writes a value that is JSON already.
    pub(super) fn raw(&mut self, json: &[u8]) {
        self.text.extend_from_slice(json);
        self.text.push(b',');
    }

    /// Writes the key of a partition, and the deletions of it and of its ranges.
    pub(super) fn deletions(&mut self, partition: &PartitionChange, schema: &ChangeSchema) {
        self.key("key").columns(&partition.key);
        self.optional("deleted_at", partition.deleted_at);
        if !partition.ranges.is_empty() {
            self.key("ranges")
                .objects(&partition.ranges, |out, range| out.range(range, schema));
        }
    }

    fn partition(&mut self, partition: &PartitionChange, schema: &ChangeSchema) {
        self.deletions(partition, schema);
        self.key("rows").objects(&partition.rows, Self::row);
        if partition.images_incomplete {
            self.key("images_incomplete").put(true);
        }
    }

    fn range(&mut self, range: &RangeDeletion, schema: &ChangeSchema) {
        for (name, bound) in [("start", &range.start), ("end", &range.end)] {
            if let Some(bound) = bound {
                self.key(name).object(|out| {
                    out.key("clustering").columns(&bound.prefix);
                    out.key("inclusive").put(bound.is_inclusive);
                });
            }
        }
        if !schema.descending.is_empty() {
            self.key("descending").put(&schema.descending);
        }
        self.key("deleted_at").put(range.deleted_at);
    }

    fn row(&mut self, row: &RowChange) {
        match &row.clustering {
            Some(clustering) => self.key("clustering").columns(clustering),
            None => self.key("static").put(true),
        }
        self.optional("deleted_at", row.deleted_at);
        self.optional("inserted_at", row.inserted_at);
        self.optional("expires_at", row.expires_at);
        self.key("cells").object(|out| {
            for cells in row.cells.chunk_by(|a, b| Arc::ptr_eq(&a.column, &b.column)) {
                out.column(cells);
            }
        });
        for (key, expiry_key, image) in [
            ("before", "before_expiry", &row.before),
            ("after", "after_expiry", &row.after),
        ] {
            let Some(image) = image else { continue };
            match &image.row {
                Some(columns) => self.key(key).columns(columns),
                None => self.key(key).put(()),
            }
            self.expiry(expiry_key, image.expiry);
        }
        match (&row.current, row.current_id) {
            (Some(current), _) => self.current(current, row.current_expiry),
            (None, Some(id)) if self.repeated.contains_key(&id) => {
                self.insertions.push((self.text.len(), id));
                self.text.push(b',');
            }
            // A null would mean that the row does not exist.
            (None, _) if row.current_follows => self.key("current_follows").put(true),
            (None, _) if self.has_rows => self.key("current").put(()),
            (None, _) => {}
        }
    }

    fn current(&mut self, current: &Row, expiry: Option<RowExpiry>) {
        self.key("current").columns(current);
        self.expiry("current_expiry", expiry);
    }

    pub(super) fn expiry(&mut self, key: &'static str, expiry: Option<RowExpiry>) {
        if let Some(expiry) = expiry {
            self.key(key).object(|out| {
                out.key("first").put(expiry.first);
                out.optional("row", expiry.row);
            });
        }
    }

    /// Writes the cells of one column. One for the whole column precedes those for its elements.
    fn column(&mut self, cells: &[CellChange]) {
        let [first, rest @ ..] = cells else { return };
        self.name(&first.column.name).object(|out| {
            let mut elements = cells;
            if first.element.is_none() {
                out.cell(first);
                elements = rest;
            }
            if !elements.is_empty() {
                out.key("elements").objects(elements, Self::cell);
            }
        });
    }

    fn cell(&mut self, cell: &CellChange) {
        match &cell.element {
            Some(CellElement::Key(key, key_type)) => self.key("key").value(key, key_type),
            Some(CellElement::Position(path)) => self.key("position").put(format_args!("{path:x}")),
            Some(CellElement::Field(name)) => self.key("field").put(name),
            _ => {}
        }
        // A null value would be ambiguous, because it also stands for NaN.
        if cell.value.is_null() {
            self.key("deleted_at").put(cell.timestamp);
        } else {
            self.key("value").value(&cell.value, &cell.value_type);
            self.key("timestamp").put(cell.timestamp);
            self.optional("expires_at", cell.expires_at);
        }
    }

    pub(super) fn columns(&mut self, row: &Row) {
        self.object(|out| out.fields(row));
    }

    pub(super) fn fields(&mut self, row: &Row) {
        for (column, value) in row.columns().iter().zip(row.values()) {
            self.name(&column.name).value(value, &column.cql_type);
        }
    }

    fn value(&mut self, value: &Value, cql_type: &CqlType) {
        // The most common types need no allocation.
        match (value, cql_type.scalar()) {
            (Value::Integer(number), Some(Scalar::Int | Scalar::Bigint)) => self.put(number),
            (Value::Text(text), Some(Scalar::Text)) => self.put(text),
            _ => self.raw(json_value(value, cql_type).as_bytes()),
        }
    }

    fn line(&mut self, event_type: &str, fields: impl FnOnce(&mut Self)) {
        self.object(|out| {
            out.key("type").put(event_type);
            fields(out);
        });
        self.end(b"\n");
    }

    pub(super) fn object(&mut self, fields: impl FnOnce(&mut Self)) {
        self.text.push(b'{');
        fields(self);
        self.end(b"},");
    }

    fn objects<T>(&mut self, items: impl IntoIterator<Item = T>, fields: impl Fn(&mut Self, T)) {
        self.text.push(b'[');
        for item in items {
            self.object(|out| fields(out, item));
        }
        self.end(b"],");
    }

    fn optional(&mut self, key: &'static str, value: Option<impl Serialize>) {
        if let Some(value) = value {
            self.key(key).put(value);
        }
    }

    /// Writes a key that needs no escaping.
    pub(super) fn key(&mut self, key: &'static str) -> &mut Self {
        self.text.push(b'"');
        self.text.extend_from_slice(key.as_bytes());
        self.text.extend_from_slice(b"\":");
        self
    }

    /// Writes a column's name as a key.
    pub(super) fn name(&mut self, name: &str) -> &mut Self {
        self.put(name);
        self.end(b":");
        self
    }

    pub(super) fn put(&mut self, value: impl Serialize) {
        serde_json::to_writer(&mut self.text, &value)
            .expect("strings and numbers can be serialized");
        self.text.push(b',');
    }

    fn end(&mut self, delimiter: &[u8]) {
        self.text.pop_if(|byte| *byte == b',');
        self.text.extend_from_slice(delimiter);
    }
}

/// Returns the JSON fields of each row that earlier changes of the page lack, and that is to be printed with them.
fn repeated_rows(page: &ChangePage) -> BTreeMap<u32, Vec<u8>> {
    let mut repetitions = BTreeMap::<u32, usize>::new();
    let mut repeated = BTreeMap::new();
    for event in &page.events {
        let ChangeEvent::Change(change) = event else {
            continue;
        };
        for row in &change.partition.rows {
            let Some(id) = row.current_id else { continue };
            let count = repetitions.entry(id).or_default();
            match &row.current {
                None => *count += 1,
                Some(current) if *count > 0 => {
                    let mut json = Lines::new(true);
                    json.current(current, row.current_expiry);
                    json.end(b"");
                    if *count <= REPETITIONS_MAX || *count * json.text.len() <= REPEATED_BYTES_MAX {
                        repeated.insert(id, json.text);
                    }
                }
                Some(_) => {}
            }
        }
    }
    repeated
}
