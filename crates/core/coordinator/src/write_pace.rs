//! Paces a table's writes to the replicas whose flushes or compactions are behind.
//!
//! A write that one replica refuses may be applied by another or by a hint, so its outcome is unknown. A write that
//! its coordinator refuses has had no effect.

use quorate_types::{HostId, Monotonic, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after a refusal in which a replica is expected to refuse again.
const PAUSE: Duration = Duration::from_millis(100);
/// The time after a refusal for which its writes are paced.
const PACED_TIME: Duration = Duration::from_secs(2);
/// The rate at which RocksDB begins to throttle is 16 MiB per second. Other coordinators need a part of that.
const BYTES_PER_SECOND: f64 = 8e6;
/// The time for which unused bytes are saved, so that small writes may arrive together.
const BURST: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct Pace {
    next_write: Monotonic,
    until: Monotonic,
}

/// The replicas that have recently refused a table's writes.
#[derive(Debug, Default)]
pub struct WritePace(BTreeMap<(TableId, HostId), Pace>);

impl WritePace {
    /// Notes that a replica has refused a write because its flushes or compactions are behind.
    pub fn note_refusal(&mut self, table: TableId, host: HostId, now: Monotonic) {
        let pace = Pace {
            next_write: now.after(PAUSE),
            until: now.after(PACED_TIME),
        };
        self.0.insert((table, host), pace);
    }

    /// Forgets old refusals. Returns whether any remains.
    pub fn expire(&mut self, now: Monotonic) -> bool {
        self.0.retain(|_, pace| now < pace.until);
        !self.0.is_empty()
    }

    /// Returns whether a replica would probably accept a write.
    pub fn has_room(&self, table: TableId, host: HostId, now: Monotonic) -> bool {
        let pace = self.0.get(&(table, host));
        pace.is_none_or(|pace| pace.next_write <= now)
    }

    /// Notes that a write is sent to a replica.
    pub fn note_write(&mut self, table: TableId, host: HostId, bytes: usize, now: Monotonic) {
        if let Some(pace) = self.0.get_mut(&(table, host))
            && pace.next_write <= now
        {
            let lost = now.since(pace.next_write).saturating_sub(BURST);
            let time = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
            pace.next_write = pace.next_write.after(lost + time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const TABLE: TableId = TableId(Uuid::from_u128(1));
    const HOST: HostId = HostId(Uuid::from_u128(1));

    #[test]
    fn refusal_pauses_only_its_table_and_replica() {
        let (mut pace, now) = (WritePace::default(), Monotonic(0));
        pace.note_refusal(TABLE, HOST, now);
        assert!(!pace.has_room(TABLE, HOST, now));
        assert!(pace.has_room(TableId(Uuid::from_u128(2)), HOST, now));
        assert!(pace.has_room(TABLE, HostId(Uuid::from_u128(2)), now));
        assert!(pace.expire(now.after(PAUSE)) && !pace.expire(now.after(PACED_TIME)));
    }

    #[test]
    fn writes_of_any_size_get_the_same_bytes_after_the_pause() {
        for bytes in [1_000, 1_000_000] {
            let (mut pace, mut sent) = (WritePace::default(), 0);
            pace.note_refusal(TABLE, HOST, Monotonic(0));
            for now in (0..1_100).map(|millis| Monotonic(millis * 1_000)) {
                while pace.has_room(TABLE, HOST, now) {
                    pace.note_write(TABLE, HOST, bytes, now);
                    sent += bytes;
                }
            }
            assert!((7_900_000..=8_100_000).contains(&sent), "{sent}");
        }
    }
}
