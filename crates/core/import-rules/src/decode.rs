//! Splits the result rows of a [`Layout`]'s queries into cells with timestamps and expiry times.

use crate::Layout;
use bytes::Bytes;
use quorate_query::{LoadCell, LoadElement, LoadRow};
use quorate_value::{CqlType, InvalidValue, Scalar, parts, quoted_name};

/// The timestamp of a cell whose WRITETIME and TTL cannot be selected. No write can have this timestamp.
pub(crate) const UNKNOWN: i64 = i64::MIN;

/// A result row that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the row with {key}: {reason}")]
pub struct BadRow {
    /// The key, as formatted by [`Layout::describe_key`].
    pub key: String,
    /// The cause.
    pub reason: String,
}

/// A decoded page. The rows have no markers, and their cells are in the order of columns and elements.
#[derive(Debug, Default)]
pub(crate) struct DecodedPage {
    /// The rows. The static cells of a partition form a separate row.
    pub(crate) rows: Vec<LoadRow>,
    /// The rows that could not be decoded.
    pub(crate) rejected: Vec<BadRow>,
    /// The server's clock when it produced the first row, in milliseconds since 1970.
    pub(crate) read_at: Option<i64>,
}

/// Decodes the consecutive pages of one query.
#[derive(Debug)]
pub struct Decoder<'a> {
    layout: &'a Layout,
    /// The last partition whose static cells were returned. A result repeats them in every row.
    static_key: Vec<Bytes>,
}

impl<'a> Decoder<'a> {
    /// Creates a decoder for a query of `layout`.
    pub const fn new(layout: &'a Layout) -> Self {
        Self {
            layout,
            static_key: Vec::new(),
        }
    }

    /// Decodes the next page, and fails if any row is malformed. The cells share the memory of `rows`.
    pub fn rows(&mut self, rows: &[Vec<Option<Bytes>>]) -> Result<Vec<LoadRow>, BadRow> {
        let page = self.page(rows);
        page.rejected.into_iter().next().map_or(Ok(page.rows), Err)
    }

    pub(crate) fn page(&mut self, rows: &[Vec<Option<Bytes>>]) -> DecodedPage {
        let mut page = DecodedPage {
            rows: Vec::with_capacity(rows.len()),
            ..DecodedPage::default()
        };
        for values in rows {
            if let Err(InvalidValue(reason)) = self.row(values, &mut page) {
                let key = self.layout.describe_key(&self.layout.key_of(values));
                page.rejected.push(BadRow { key, reason });
            }
        }
        page
    }

    fn row(
        &mut self,
        values: &[Option<Bytes>],
        page: &mut DecodedPage,
    ) -> Result<(), InvalidValue> {
        let layout = self.layout;
        // Cassandra counts all TTLs of a page from the start of the request, but evaluates now() for each row.
        let clock = bigint(values.first().and_then(Option::as_deref));
        page.read_at = page.read_at.or(clock);
        let now = page
            .read_at
            .ok_or_else(|| invalid("the server did not return its time"))?;
        let key = layout.key_of(values);
        let partition = key.get(..layout.partition_key_len);
        let partition = partition.ok_or_else(|| invalid("the partition key is null"))?;
        let is_new_partition = self.static_key != partition;

        let mut values = values.iter().skip(1 + layout.key.len()).map(Option::as_ref);
        let mut next = || {
            values
                .next()
                .ok_or_else(|| invalid("the result has too few columns"))
        };
        let (mut statics, mut cells) = (Vec::new(), Vec::new());
        for (index, column) in (0..).zip(&layout.columns) {
            let value = next()?;
            let times = if layout.has_times(&column.cql_type) {
                Some([next()?, next()?])
            } else {
                None
            };
            let Some(value) = value.filter(|_| is_new_partition || !column.is_static()) else {
                continue;
            };
            let cells = if column.is_static() {
                &mut statics
            } else {
                &mut cells
            };
            let mut writer = CellWriter {
                column: index,
                now,
                cells,
            };
            writer
                .push_column(&column.cql_type, value, times)
                .map_err(|error| {
                    InvalidValue(format!("column {}: {error}", quoted_name(&column.name)))
                })?;
        }

        let is_static = layout.is_static(&key);
        if is_static && !cells.is_empty() {
            return Err(invalid("the first clustering column is null"));
        }
        if !statics.is_empty() {
            self.static_key = partition.to_vec();
            page.rows.push(LoadRow {
                key: partition.to_vec(),
                cells: statics,
                ..LoadRow::default()
            });
        }
        if !is_static {
            page.rows.push(LoadRow {
                key,
                cells,
                ..LoadRow::default()
            });
        }
        Ok(())
    }
}

/// The results of WRITETIME and TTL, or `None` if they were not selected.
type Times<'a, T> = Option<[Option<&'a T>; 2]>;

/// Appends the cells of one column to a row.
struct CellWriter<'a> {
    column: u32,
    /// The server's clock, in milliseconds since 1970.
    now: i64,
    cells: &'a mut Vec<LoadCell>,
}

impl CellWriter<'_> {
    fn push_column(
        &mut self,
        cql_type: &CqlType,
        value: &Bytes,
        times: Times<'_, Bytes>,
    ) -> Result<(), InvalidValue> {
        let times: Times<'_, [u8]> = times.map(|both| both.map(|time| time.map(AsRef::as_ref)));
        if cql_type.is_multi_cell() {
            self.push_elements(cql_type, value, times)
        } else if *cql_type == Scalar::Counter && matches!(times, Some([None, _])) {
            // A source may accept WRITETIME of a counter without knowing it.
            self.push(LoadElement::Whole, value.clone(), None)
        } else {
            self.push(LoadElement::Whole, value.clone(), times)
        }
    }

    /// Appends a cell for each element or field. The times are lists in the same order, with null for an absent field
    /// and for the TTL of an element that does not expire.
    fn push_elements(
        &mut self,
        cql_type: &CqlType,
        value: &Bytes,
        times: Times<'_, [u8]>,
    ) -> Result<(), InvalidValue> {
        let list = CqlType::list(Scalar::Blob);
        let [timestamps, ttls] = times
            .unwrap_or_default()
            .map(|wire| wire.map_or(Ok(Vec::new()), |wire| parts(&list, wire)));
        let lists = [timestamps?, ttls?];
        let width = if matches!(cql_type, CqlType::Map(..)) {
            2
        } else {
            1
        };
        for (index, entry) in parts(cql_type, value)?.chunks(width).enumerate() {
            let (element, part) = match (cql_type, entry) {
                (CqlType::UserType(_), [(_, None)]) => continue,
                (CqlType::Set(_), [(_, Some(key))]) => {
                    (LoadElement::Key(value.slice_ref(key)), Bytes::new())
                }
                (_, [(_, Some(key)), (_, Some(part))]) => (
                    LoadElement::Key(value.slice_ref(key)),
                    value.slice_ref(part),
                ),
                (_, [(_, Some(part))]) => (LoadElement::Index(index as u32), value.slice_ref(part)),
                _ => return Err(invalid("the collection contains null")),
            };
            let times = times.map(|_| lists.each_ref().map(|list| list.get(index)?.1));
            self.push(element, part, times)?;
        }
        Ok(())
    }

    fn push(
        &mut self,
        element: LoadElement,
        value: Bytes,
        times: Times<'_, [u8]>,
    ) -> Result<(), InvalidValue> {
        let (timestamp, expires_at) = match times {
            None => (UNKNOWN, None),
            Some([timestamp, ttl]) => {
                let timestamp = bigint(timestamp)
                    .ok_or_else(|| invalid("the write time is missing or malformed"))?;
                let ttl = ttl.map(<[u8; 4]>::try_from).transpose();
                let ttl = ttl.map_err(|_| invalid("the TTL is malformed"))?;
                (
                    timestamp,
                    ttl.map(|ttl| expiry(self.now, i32::from_be_bytes(ttl))),
                )
            }
        };
        self.cells.push(LoadCell {
            column: self.column,
            element,
            value: Some(value),
            timestamp,
            expires_at,
        });
        Ok(())
    }
}

/// Returns the expiry time in seconds of a cell that has `ttl` seconds left at `now`, which is in milliseconds.
pub(crate) fn expiry(now: i64, ttl: i32) -> u32 {
    (now / 1000 + i64::from(ttl)).clamp(1, i64::from(u32::MAX - 1)) as u32
}

pub(crate) fn bigint(wire: Option<&[u8]>) -> Option<i64> {
    wire?.try_into().ok().map(i64::from_be_bytes)
}

fn invalid(reason: &str) -> InvalidValue {
    InvalidValue(reason.to_owned())
}
