//! Stubs, which stand for large changes in pages from format level 6.
//!
//! A page always has its first change, so every replica would send a large one at the same time, for every stream. With
//! stubs, the sequencer fetches one copy when it has the memory for it.

use crate::ChangeId;
use bytes::Bytes;
use quorate_data::outbox::{OutboxPage, OutboxQuery};

/// A stub is the size of its change in this unit, in two bytes. Every change is longer than that.
const UNIT_BYTES: usize = 64 << 10;

/// Replaces the change that makes a page larger than `bytes_max`. Such a change is alone in its page.
pub fn replace_oversized(page: &mut OutboxPage, bytes_max: u32) {
    if let [(_, change)] = page.changes.as_mut_slice()
        && change.len() > bytes_max as usize
    {
        let units = u16::try_from(change.len().div_ceil(UNIT_BYTES)).unwrap_or(u16::MAX);
        *change = Bytes::copy_from_slice(&units.to_be_bytes());
    }
}

/// Returns whether an item of a page is a stub.
pub const fn is_stub(change: &[u8]) -> bool {
    change.len() == size_of::<u16>()
}

/// Returns the size of a change, or an upper bound for that of a stub's change.
pub fn change_bytes(change: &[u8]) -> usize {
    match *change {
        [high, low] => usize::from(u16::from_be_bytes([high, low])) * UNIT_BYTES,
        _ => change.len(),
    }
}

/// Returns the query for a page that begins with the change of a stub.
pub fn fetch_query(id: ChangeId, stub: &[u8]) -> OutboxQuery {
    OutboxQuery {
        horizon: 0,
        future: id.micros,
        bytes_max: change_bytes(stub) as u32,
    }
}

/// Returns whether a query comes from [`fetch_query`].
pub const fn is_fetch(query: OutboxQuery) -> bool {
    query.horizon == 0
}
