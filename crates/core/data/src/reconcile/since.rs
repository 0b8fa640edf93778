//! Reduces a fragment to its recent writes.

use crate::CorruptFragment;
use crate::fragment::codec::{self, FragmentWriter, ItemRef};
use bytes::Bytes;

/// Returns a copy of a fragment without the timestamps before `oldest`, or `None` if nothing remains. The copy has every
/// tombstone of the fragment that can cover a write from that time on.
pub fn written_since(fragment: &[u8], oldest: i64) -> Result<Option<Bytes>, CorruptFragment> {
    let (mut head, mut items) = codec::open(fragment)?;
    head.liveness.take_if(|marker| marker.timestamp < oldest);
    head.deletion
        .take_if(|tombstone| tombstone.deleted_at < oldest);
    let mut is_empty = head.is_empty();
    let mut out = Vec::new();
    let mut writer = FragmentWriter::new(&head, &mut out);
    while let Some(item) = items.next()? {
        let timestamp = match item {
            ItemRef::ColumnDeletion(_, tombstone) => tombstone.deleted_at,
            ItemRef::Cell(cell) => cell.timestamp,
        };
        if timestamp >= oldest {
            writer.item(&item);
            is_empty = false;
        }
    }
    out.shrink_to_fit();
    Ok((!is_empty).then(|| Bytes::from(out)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cell, CellState, ColumnId, Row, Tombstone};

    #[test]
    fn older_cells_and_tombstones_are_removed() {
        let cell = |column, timestamp| Cell {
            column: ColumnId(column),
            path: None,
            timestamp,
            state: CellState::Live(Bytes::from_static(b"v")),
        };
        let tombstone = |deleted_at| Tombstone {
            deleted_at,
            local_deletion_secs: 1,
        };
        let recent = Row {
            column_deletions: vec![(ColumnId(3), tombstone(20))],
            cells: vec![cell(2, 20)],
            ..Row::default()
        };
        let whole = Row {
            deletion: Some(tombstone(5)),
            cells: vec![cell(1, 19), cell(2, 20)],
            ..recent.clone()
        }
        .encode();
        assert_eq!(written_since(&whole, 5), Ok(Some(whole.clone())));
        assert_eq!(written_since(&whole, 20), Ok(Some(recent.encode())));
        assert_eq!(written_since(&whole, 21), Ok(None));
    }
}
