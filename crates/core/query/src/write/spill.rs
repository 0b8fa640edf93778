//! Encodes a large collection in chunks, so that only one chunk exists as [`Cell`](quorate_data::Cell)s at a time.
//!
//! A cell takes about twenty times the memory of its encoding.

use crate::budget::Budget;
use crate::error::of_value;
use bytes::Bytes;
use quorate_data::Row;
use quorate_data::reconcile::merge_or_quarantine;
use quorate_types::RequestError;
use quorate_value::{CqlType, encode_parts, iter_parts, part_count};

/// The number of parts in a chunk. It is even, so that a map entry stays whole. No user-defined type has that many.
const CHUNK_PARTS: usize = 16 << 10;

/// The cells of a row that have been encoded already.
#[derive(Debug, Default)]
pub(super) struct Spill {
    fragments: Vec<Bytes>,
    /// The number of cells in the fragments.
    pub(super) cells: usize,
}

impl Spill {
    /// Returns all spilled cells as one fragment, or `None` if there are none.
    #[inline]
    pub(super) fn finish(self, budget: &Budget<'_>) -> Result<Option<Bytes>, RequestError> {
        if self.fragments.is_empty() {
            return Ok(None);
        }
        let bytes: usize = self.fragments.iter().map(Bytes::len).sum();
        // A merge holds its halves, its result and a spare buffer.
        budget.charge(3 * bytes)?;
        let fragments = self.fragments.iter().map(|fragment| &**fragment);
        Ok(Some(merge_or_quarantine(None, fragments).into()))
    }
}

/// Calls `write` to turn a collection into cells, once for each chunk. The last chunk is written to `row`, so that
/// the row shows which kinds of cells it has. Without a spill, the whole collection is one chunk.
pub(super) fn write_in_chunks(
    cql_type: &CqlType,
    wire: &Bytes,
    budget: &Budget<'_>,
    row: &mut Row,
    spill: Option<&mut Spill>,
    mut write: impl FnMut(&Bytes, &mut Row) -> Result<(), RequestError>,
) -> Result<(), RequestError> {
    let spill = match spill {
        Some(spill) if part_count(cql_type, wire) > CHUNK_PARTS => spill,
        _ => return write(wire, row),
    };
    let mut parts = iter_parts(cql_type, wire).map_err(of_value)?.peekable();
    loop {
        let mark = budget.used();
        budget.charge_each(CHUNK_PARTS, size_of::<Bytes>())?;
        let values: Vec<Option<Bytes>> = parts
            .by_ref()
            .take(CHUNK_PARTS)
            .map(|(_, part)| part.map(|part| wire.slice_ref(part)))
            .collect();
        budget.charge(values.iter().flatten().map(Bytes::len).sum())?;
        let chunk = encode_parts(cql_type, &values);
        if parts.peek().is_none() {
            return write(&chunk, row);
        }
        let mut cells = Row::default();
        write(&chunk, &mut cells)?;
        // The copy has no spare capacity.
        let fragment = Bytes::copy_from_slice(&cells.encode());
        budget.keep(mark, fragment.len())?;
        spill.fragments.push(fragment);
        spill.cells += cells.cells.len();
    }
}
