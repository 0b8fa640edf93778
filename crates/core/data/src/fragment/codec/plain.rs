//! Decodes the most common cells and rows, which need few checks.
//!
//! A *plain cell* is a value below 16 KiB, with the fragment's base timestamp, no path and a column number below 128. A
//! *plain row* has a liveness marker and only plain cells with the marker's TTL, as one INSERT writes it.

use super::{
    HAS_LIVENESS, InColumn, Items, KIND_EXPIRING, KIND_LIVE, LIVENESS_EXPIRES, VERSION,
    read_expiring,
};
use crate::fragment::reader::ByteReader;
use crate::{ColumnId, Liveness};

/// The number of columns that can have plain cells.
pub(crate) const PLAIN_COLUMNS: usize = 0x80;

/// Visits the leading plain cells of one kind, whose columns ascend from `lowest` on. Returns the lowest column that
/// could follow, and the remaining bytes.
#[inline]
fn visit_cells<'a>(
    mut bytes: &'a [u8],
    kind: u8,
    mut lowest: u16,
    mut visit: impl FnMut(ColumnId, &'a [u8]),
) -> (u16, &'a [u8]) {
    while let [column @ ..0x80, flags, length, ref rest @ ..] = *bytes
        && flags == kind
        && u16::from(column) >= lowest
    {
        let parts = match (length, rest) {
            (..0x80, _) => rest.split_at_checked(length.into()),
            (_, [high @ 1..0x80, rest @ ..]) => {
                rest.split_at_checked(usize::from(length & 0x7F) | usize::from(*high) << 7)
            }
            _ => None,
        };
        let Some((value, rest)) = parts else { break };
        visit(ColumnId(column.into()), value);
        (lowest, bytes) = (u16::from(column) + 1, rest);
    }
    (lowest, bytes)
}

/// Visits the cells of a plain row, and returns its marker. For any other input, the result is `None`, although some
/// cells may have been visited.
#[inline]
pub(crate) fn plain_row<'a>(
    bytes: &'a [u8],
    visit: impl FnMut(ColumnId, &'a [u8]),
) -> Option<Liveness> {
    const EXPIRES: u8 = HAS_LIVENESS | LIVENESS_EXPIRES;
    let (&[VERSION, flags, timestamp @ ..], rest) = bytes.split_first_chunk::<10>()? else {
        return None;
    };
    let (kind, expiring, cells) = match flags {
        HAS_LIVENESS => (KIND_LIVE, None, rest),
        EXPIRES => {
            let mut input = ByteReader::new(rest);
            (
                KIND_EXPIRING,
                Some(read_expiring(&mut input).ok()?),
                input.rest(),
            )
        }
        _ => return None,
    };
    let (_, rest) = visit_cells(cells, kind, 0, visit);
    rest.is_empty().then_some(Liveness {
        timestamp: i64::from_be_bytes(timestamp),
        expiring,
    })
}

impl<'a> Items<'a> {
    /// Visits the next items while they are plain cells without a TTL, in a row without a tombstone. Returns their
    /// timestamp if there were any.
    #[inline]
    pub(crate) fn visit_plain(&mut self, visit: impl FnMut(ColumnId, &'a [u8])) -> Option<i64> {
        if self.active.row.is_some() {
            return None;
        }
        let first = self
            .previous
            .map_or(0, |(column, _)| column.0.saturating_add(1));
        let (next, rest) = visit_cells(self.input.rest(), KIND_LIVE, first, visit);
        if next == first {
            return None;
        }
        self.input.leave(rest.len());
        self.first_timestamp = None;
        self.previous = Some((ColumnId(next - 1), InColumn::Cell(None)));
        self.context.timestamp
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ItemRef, open};
    use super::*;
    use crate::fragment::samples::{cell, live, value};
    use crate::fragment::tests::near_fragment;
    use crate::{Cell, CellState, CorruptFragment, Expiring, Row};
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    fn row_of(liveness: Liveness, values: &[(ColumnId, &[u8])]) -> Row {
        let cells = values.iter().map(|(column, bytes)| {
            let state = match liveness.expiring {
                Some(expiring) => CellState::Expiring(value(bytes), expiring),
                None => CellState::Live(value(bytes)),
            };
            cell(column.0, liveness.timestamp, state)
        });
        Row {
            liveness: Some(liveness),
            cells: cells.collect(),
            ..Row::default()
        }
    }

    fn any_plain_row() -> impl Strategy<Value = Vec<u8>> {
        let length = prop_oneof![8 => 0..3_usize, 2 => 126..130_usize, 1 => Just(16_383)];
        let ttl = proptest::option::of(1..300_u32);
        (any::<i64>(), ttl, btree_map(0..128_u16, length, 0..5)).prop_map(
            |(timestamp, ttl, lengths)| {
                let zeros = vec![0; 16_383];
                let values: Vec<_> = lengths
                    .into_iter()
                    .map(|(column, length)| (ColumnId(column), &zeros[..length]))
                    .collect();
                let expiring = ttl.map(|ttl| Expiring { ttl, expiry: 500 });
                row_of(
                    Liveness {
                        timestamp,
                        expiring,
                    },
                    &values,
                )
                .encode()
                .to_vec()
            },
        )
    }

    fn any_input() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![0..4_u8, 126..130_u8];
        let changed = (any_plain_row(), 0..32_usize, byte).prop_map(|(mut bytes, at, byte)| {
            let at = at % bytes.len();
            bytes[at] = byte;
            bytes
        });
        prop_oneof![any_plain_row(), changed, near_fragment()]
    }

    /// Decodes the cells, with as many as possible as plain ones.
    fn cells_of(bytes: &[u8]) -> Result<Vec<String>, CorruptFragment> {
        let (mut items, mut cells) = (open(bytes)?.1, Vec::new());
        loop {
            let mut plain = Vec::new();
            let timestamp = items.visit_plain(|column, bytes| plain.push((column.0, bytes)));
            cells.extend(
                plain
                    .iter()
                    .map(|(column, bytes)| shown(&live(*column, timestamp.unwrap(), bytes))),
            );
            match items.next()? {
                Some(ItemRef::Cell(cell)) => cells.push(format!("{cell:?}")),
                Some(ItemRef::ColumnDeletion(..)) => {}
                None => return Ok(cells),
            }
        }
    }

    fn shown(cell: &Cell) -> String {
        format!("{:?}", cell.as_ref())
    }

    proptest! {
        #[test]
        fn plain_rows_are_recognized(bytes in any_plain_row()) {
            assert!(plain_row(&bytes, |_, _| {}).is_some());
        }

        #[test]
        fn plain_decoders_agree_with_the_general_one(bytes in any_input()) {
            let (general, mut values) = (Row::decode(&bytes), Vec::new());
            if let Some(liveness) = plain_row(&bytes, |column, bytes| values.push((column, bytes))) {
                assert_eq!(general, Ok(row_of(liveness, &values)));
            }
            assert_eq!(cells_of(&bytes), general.map(|row| row.cells.iter().map(shown).collect()));
        }
    }
}
