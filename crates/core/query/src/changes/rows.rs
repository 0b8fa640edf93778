//! Decodes one row of a change. A row can have millions of cells, so they are never listed here.

use super::raw::RawRow;
use super::{CellChange, ChangeDecoder, Element, RowChange, RowExpiry, RowImage, Values, corrupt};
use crate::read::rows::field_of_path;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_data::{CellRef, CellStateRef, Entry, EntryKind, Expiring, FragmentView, spelling};
use quorate_types::{NowInSeconds, RequestError};
use quorate_value::ordered::append_decoded;
use quorate_value::{CqlType, encode_parts};
use std::iter::{empty, from_fn};

/// The cells of a row, grouped by column. The deletion of a collection precedes its elements.
pub type Cells<'a> = Box<dyn Iterator<Item = Result<CellChange, RequestError>> + Send + 'a>;

/// A row fragment with its spelling cells.
struct Fragment<'a> {
    bytes: &'a Bytes,
    view: FragmentView<'a>,
    spellings: Vec<CellRef<'a>>,
}

impl ChangeDecoder<'_> {
    /// Returns the rows in a reply that exist at `now`.
    pub fn live_rows(
        &self,
        entries: &[Entry],
        now: NowInSeconds,
    ) -> Result<Vec<Entry>, RequestError> {
        let mut live = Vec::new();
        for entry in entries {
            let kind = EntryKind::of_suffix(&entry.suffix);
            if !matches!(kind, Some(EntryKind::Static | EntryKind::Row)) {
                continue;
            }
            let view = FragmentView::parse(&entry.fragment).map_err(corrupt)?;
            let has_marker = view.liveness().is_some_and(|marker| {
                marker
                    .expiring
                    .is_none_or(|expiring| !expiring.has_expired(now))
            });
            if has_marker
                || view.cells().any(|cell| {
                    cell.state.live_value(now).is_some() && self.columns.contains_key(&cell.column)
                })
            {
                live.push(entry.clone());
            }
        }
        Ok(live)
    }

    /// Decodes a row. `key` gets the form in which the row has written the partition key.
    pub fn row(&self, raw: RawRow<'_>, key: &mut Values) -> Result<RowChange, RequestError> {
        let (mut row, cells) = self.open_row(raw, key)?;
        row.cells = cells.collect::<Result<_, _>>()?;
        row.cells.sort_by_key(|cell| cell.column);
        Ok(row)
    }

    /// Like [`Self::row`], but returns the cells separately, and decodes them on demand.
    pub fn open_row<'a>(
        &'a self,
        raw: RawRow<'a>,
        key: &mut Values,
    ) -> Result<(RowChange, Cells<'a>), RequestError> {
        let mut row = RowChange::default();
        let mut cells: Cells<'a> = Box::new(empty());
        if let Some(entry) = raw.written {
            let fragment = Fragment::parse(&entry.fragment)?;
            self.respell(self.table.partition_key(), key, &fragment.spellings)?;
            row.clustering = self.row_clustering(&entry.suffix, &fragment.spellings)?;
            row.deleted_at = fragment.view.deletion().map(|deletion| deletion.deleted_at);
            row.marker = fragment.view.liveness();
            cells = self.cells(fragment);
        }
        if let Some(entry) = raw.current {
            row.current_follows = entry.fragment.is_empty();
            row.current_id = raw.current_id;
            let clustering = if row.current_follows {
                self.row_clustering(&entry.suffix, &[])?
            } else {
                let fragment = Fragment::parse(&entry.fragment)?;
                let clustering = self.row_clustering(&entry.suffix, &fragment.spellings)?;
                row.current_expiry = self.expiry(&fragment, raw.now);
                row.current = Some(self.current(&fragment, key, clustering.as_deref(), raw.now)?);
                clustering
            };
            if raw.written.is_none() {
                row.clustering = clustering;
            }
        }
        if let Some(images) = raw.images {
            let image = |bytes: &Bytes| self.image(&images.suffix, bytes, key, images.now);
            row.before = images.before.as_ref().map(image).transpose()?;
            row.after = images.after.as_ref().map(image).transpose()?;
            if raw.written.is_none() && raw.current.is_none() {
                let spellings = match &images.before {
                    Some(bytes) if !bytes.is_empty() => Fragment::parse(bytes)?.spellings,
                    _ => Vec::new(),
                };
                row.clustering = self.row_clustering(&images.suffix, &spellings)?;
            }
        }
        Ok((row, cells))
    }

    /// Decodes one image of a row.
    fn image(
        &self,
        suffix: &[u8],
        bytes: &Bytes,
        key: &Values,
        now: NowInSeconds,
    ) -> Result<RowImage, RequestError> {
        if bytes.is_empty() {
            return Ok(RowImage::default());
        }
        let fragment = Fragment::parse(bytes)?;
        let clustering = self.row_clustering(suffix, &fragment.spellings)?;
        Ok(RowImage {
            values: Some(self.current(&fragment, key, clustering.as_deref(), now)?),
            expiry: self.expiry(&fragment, now),
        })
    }

    /// Returns the live elements of the lists in an image, with their positions. A masked list has none.
    pub(super) fn list_elements(
        &self,
        bytes: &Bytes,
        now: NowInSeconds,
    ) -> Result<Vec<CellChange>, RequestError> {
        let mut elements = Vec::new();
        for cell in self.cells(Fragment::parse(bytes)?) {
            let cell = cell?;
            if matches!(cell.element, Element::Position(_))
                && cell.value.is_some()
                && cell
                    .expiring
                    .is_none_or(|expiring| !expiring.has_expired(now))
            {
                elements.push(cell);
            }
        }
        Ok(elements)
    }

    /// Returns the expiry of a live row. A column that was not chosen can keep the row alive, but a dropped one cannot.
    fn expiry(&self, fragment: &Fragment<'_>, now: NowInSeconds) -> Option<RowExpiry> {
        let marker = fragment.view.liveness().map(|marker| marker.expiring);
        let mut is_permanent = marker == Some(None);
        let mut last = marker.flatten().map(|expiring| expiring.expiry);
        let mut first: Option<u32> = None;
        for cell in fragment.view.cells() {
            let is_shown = self.columns.contains_key(&cell.column);
            let exists = is_shown || self.omitted.contains(&cell.column);
            if !exists || cell.state.live_value(now).is_none() {
                continue;
            }
            let expiry = expiring_of(&cell).map(|expiring| expiring.expiry);
            is_permanent |= expiry.is_none();
            last = last.max(expiry);
            if is_shown {
                first = first.into_iter().chain(expiry).min();
            }
        }
        let row = if is_permanent { None } else { last };
        Some(RowExpiry {
            first: first.or(row)?,
            row,
        })
    }

    fn row_clustering(
        &self,
        suffix: &[u8],
        spellings: &[CellRef<'_>],
    ) -> Result<Option<Values>, RequestError> {
        let Some(framed) = suffix.strip_prefix(&[EntryKind::Row.byte()]) else {
            return Ok(None);
        };
        let mut values = self.clustering(framed)?;
        // A row of a compact table may omit trailing columns.
        values.resize(self.table.clustering().len(), None);
        self.respell(self.table.clustering(), &mut values, spellings)?;
        Ok(Some(values))
    }

    /// Replaces the values of key columns with the forms in which they were written.
    fn respell(
        &self,
        columns: &[Column],
        values: &mut Values,
        spellings: &[CellRef<'_>],
    ) -> Result<(), RequestError> {
        if let Some(form) = spelling::of_key(spellings.iter().copied()) {
            for (column, value) in columns.iter().zip(values) {
                if let Some(wire) = spelling::of_key_column(form, column.id) {
                    *value = self.masked(column, Some(Bytes::copy_from_slice(wire)))?;
                }
            }
        }
        Ok(())
    }

    fn cells<'a>(&'a self, fragment: Fragment<'a>) -> Cells<'a> {
        let mut deletions = fragment.view.column_deletions().peekable();
        let mut cells = fragment.view.cells().peekable();
        Box::new(from_fn(move || {
            loop {
                let deleted = deletions.peek().map(|(id, _)| *id);
                let written = cells.peek().map(|cell| cell.column);
                let id = deleted.into_iter().chain(written).min()?;
                let deletion = deletions.next_if(|(other, _)| *other == id);
                let deleted_at = deletion.map(|(_, tombstone)| tombstone.deleted_at);
                let mut run = from_fn(|| cells.next_if(|cell| cell.column == id));
                let Some(&(position, column)) = self.columns.get(&id) else {
                    run.for_each(drop);
                    continue;
                };
                return if self.hides_values && column.mask.is_some() {
                    Some(self.masked_cell(&fragment, (position, column), deleted_at, run))
                } else if let Some(timestamp) = deleted_at {
                    Some(Ok(CellChange {
                        column: position,
                        element: Element::Whole,
                        value: None,
                        timestamp,
                        expiring: None,
                    }))
                } else {
                    run.next()
                        .map(|cell| fragment.decode_cell(position, column, &cell))
                };
            }
        }))
    }

    /// Returns one cell for all those of a masked column. Elements and deletions would reveal what the mask hides.
    fn masked_cell<'a>(
        &self,
        fragment: &Fragment<'a>,
        (position, column): (usize, &Column),
        deleted_at: Option<i64>,
        cells: impl Iterator<Item = CellRef<'a>>,
    ) -> Result<CellChange, RequestError> {
        let mut timestamp = deleted_at;
        let mut expiring = None;
        let cells = cells.inspect(|cell| {
            if Some(cell.timestamp) > timestamp {
                timestamp = Some(cell.timestamp);
                expiring = expiring_of(cell);
            }
        });
        let value = fragment.column_value(column, cells, NowInSeconds(0))?;
        Ok(CellChange {
            column: position,
            element: Element::Whole,
            value: self.masked(column, value)?,
            timestamp: timestamp.unwrap_or_default(),
            expiring,
        })
    }

    /// Returns the columns of a live row in `SELECT *` order.
    fn current(
        &self,
        fragment: &Fragment<'_>,
        key: &Values,
        clustering: Option<&[Option<Bytes>]>,
        now: NowInSeconds,
    ) -> Result<Values, RequestError> {
        let columns = self.table.columns();
        let mut values = key.clone();
        self.respell(self.table.partition_key(), &mut values, &fragment.spellings)?;
        values.extend_from_slice(clustering.unwrap_or_default());
        let key_len = values.len();
        values.resize(columns.len(), None);
        let is_own = |position: usize, column: &Column| {
            position >= key_len && column.is_static() == clustering.is_none()
        };
        let mut cells = fragment.view.cells().peekable();
        while let Some(id) = cells.peek().map(|cell| cell.column) {
            let run = from_fn(|| cells.next_if(|cell| cell.column == id));
            if let Some(&(position, column)) = self.columns.get(&id)
                && is_own(position, column)
                && let Some(value) = values.get_mut(position)
            {
                *value = fragment.column_value(column, run, now)?;
            } else {
                run.for_each(drop);
            }
        }
        if self.hides_values {
            for (position, (column, value)) in columns.iter().zip(&mut values).enumerate() {
                if is_own(position, column) {
                    *value = self.masked(column, value.take())?;
                }
            }
        }
        Ok(values)
    }
}

const fn expiring_of(cell: &CellRef<'_>) -> Option<Expiring> {
    match cell.state {
        CellStateRef::Expiring(_, expiring) => Some(expiring),
        CellStateRef::Live(_) | CellStateRef::Tombstone { .. } => None,
    }
}

impl<'a> Fragment<'a> {
    fn parse(bytes: &'a Bytes) -> Result<Self, RequestError> {
        let view = FragmentView::parse(bytes).map_err(corrupt)?;
        let spellings = view
            .cells()
            .filter(|cell| cell.column == spelling::COLUMN)
            .collect();
        Ok(Self {
            bytes,
            view,
            spellings,
        })
    }

    /// Returns the value of a column at `now`, given all its cells.
    fn column_value(
        &self,
        column: &Column,
        cells: impl Iterator<Item = CellRef<'a>>,
        now: NowInSeconds,
    ) -> Result<Option<Bytes>, RequestError> {
        let mut whole = None;
        let mut fields = Values::new();
        let mut collection: Vec<u8> = Vec::new();
        let mut count: u32 = 0;
        for cell in cells.filter(|cell| cell.state.live_value(now).is_some()) {
            let CellChange { element, value, .. } = self.decode_cell(0, column, &cell)?;
            let key = match (element, &column.cql_type) {
                (Element::Whole, _) => {
                    whole = value;
                    continue;
                }
                (Element::Field(index), CqlType::UserType(user_type)) => {
                    fields.resize(user_type.fields.len(), None);
                    if let Some(field) = fields.get_mut(index) {
                        *field = value;
                    }
                    continue;
                }
                (Element::Key(key), CqlType::Map(..)) => Some(key),
                _ => None,
            };
            if count == 0 {
                collection.extend_from_slice(&count.to_be_bytes());
            }
            count += 1;
            for part in key.iter().chain(&value) {
                collection.extend_from_slice(&(part.len() as u32).to_be_bytes());
                collection.extend_from_slice(part);
            }
        }
        Ok(if let Some(prefix) = collection.first_chunk_mut() {
            *prefix = count.to_be_bytes();
            Some(collection.into())
        } else if fields.is_empty() {
            whole
        } else {
            Some(encode_parts(&column.cql_type, &fields))
        })
    }

    fn decode_cell(
        &self,
        position: usize,
        column: &Column,
        cell: &CellRef<'a>,
    ) -> Result<CellChange, RequestError> {
        let mut value = match cell.state {
            CellStateRef::Live(value) | CellStateRef::Expiring(value, _) => {
                Some(self.bytes.slice_ref(value))
            }
            CellStateRef::Tombstone { .. } => None,
        };
        let key_of = |key_type: &CqlType, mut path: &[u8]| -> Result<Bytes, RequestError> {
            if let Some(written) = spelling::of_element(&self.spellings, cell) {
                return Ok(self.bytes.slice_ref(written));
            }
            let mut key = Vec::new();
            append_decoded(key_type, false, &mut path, &mut key).map_err(corrupt)?;
            Ok(key.into())
        };
        let element = match (cell.path, &column.cql_type) {
            (None, _) => Element::Whole,
            (Some(path), CqlType::Map(key_type, _)) => Element::Key(key_of(key_type, path)?),
            (Some(path), CqlType::Set(element_type)) => {
                // The cell's value is the element as it was written, if the path normalizes it.
                let element = match &value {
                    Some(written) if !written.is_empty() => written.clone(),
                    _ => key_of(element_type, path)?,
                };
                value = value.and(Some(element.clone()));
                Element::Key(element)
            }
            (Some(path), CqlType::UserType(user_type)) => {
                let index = field_of_path(path).filter(|index| *index < user_type.fields.len());
                Element::Field(index.ok_or_else(|| {
                    let name = &user_type.name;
                    RequestError::Overloaded(format!("type {name} is being altered; retry"))
                })?)
            }
            (Some(path), CqlType::List(_)) => Element::Position(self.bytes.slice_ref(path)),
            (Some(_), _) => return Err(corrupt("a simple column has an element")),
        };
        Ok(CellChange {
            column: position,
            element,
            value,
            timestamp: cell.timestamp,
            expiring: expiring_of(cell),
        })
    }
}
