//! Counts and postpones the expiry times of restored cells.

use quorate_data::{CellState, CorruptFragment, Entry, Row};
use quorate_types::NowInSeconds;

/// Adds `shift_secs` to the expiry times after `as_of_secs`, the time that is restored. Returns the number of cells that
/// were live at that time but have expired at `now`.
pub fn shift_expiry(
    entries: &mut [Entry],
    as_of_secs: u32,
    shift_secs: u32,
    now: NowInSeconds,
) -> Result<u64, CorruptFragment> {
    let shifted = |expiry: u32| expiry.saturating_add(shift_secs).min(u32::MAX - 1);
    let mut expired = 0;
    for entry in entries {
        let mut row = Row::decode_shared(&entry.fragment)?;
        let mut expires = false;
        for cell in &mut row.cells {
            if let CellState::Expiring(_, expiring) = &mut cell.state
                && expiring.expiry > as_of_secs
            {
                (expiring.expiry, expires) = (shifted(expiring.expiry), true);
                expired += u64::from(expiring.expiry <= now.0);
            }
        }
        if let Some(expiring) = row
            .liveness
            .as_mut()
            .and_then(|liveness| liveness.expiring.as_mut())
            && expiring.expiry > as_of_secs
        {
            (expiring.expiry, expires) = (shifted(expiring.expiry), true);
        }
        if expires && shift_secs > 0 {
            entry.fragment = row.encode();
        }
    }
    Ok(expired)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_data::{Cell, ColumnId, Expiring, Liveness, PartitionData};

    fn expiring_at(expiry: u32) -> PartitionData {
        let expiring = Expiring { ttl: 10, expiry };
        let row = Row {
            liveness: Some(Liveness {
                timestamp: 1,
                expiring: Some(expiring),
            }),
            cells: vec![Cell {
                column: ColumnId(1),
                path: None,
                timestamp: 1,
                state: CellState::Expiring(Bytes::new(), expiring),
            }],
            ..Row::default()
        };
        PartitionData {
            key: Bytes::new(),
            entries: vec![Entry {
                suffix: Bytes::new(),
                fragment: row.encode(),
            }],
        }
    }

    #[test]
    fn a_shift_keeps_cells_that_would_have_expired() {
        let mut partition = expiring_at(100);
        assert_eq!(
            shift_expiry(&mut partition.entries, 95, 0, NowInSeconds(100)),
            Ok(1)
        );
        assert_eq!(
            shift_expiry(&mut partition.entries, 95, 5, NowInSeconds(100)),
            Ok(0)
        );
        // A cell that had already expired stays so.
        assert_eq!(
            shift_expiry(&mut partition.entries, 105, 500, NowInSeconds(200)),
            Ok(0)
        );
        assert_eq!(partition, expiring_at(105));
    }
}
