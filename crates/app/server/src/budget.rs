//! Divides memory between clients, memtables and the block cache. The `memory_guard` module
//! enforces the limit.
//!
//! Three quarters of the limit are budgeted. The rest is for the kernel's page cache, and for freed
//! memory that the allocator has not yet returned.

use quorate_storage::MemorySettings;

/// Minimum client memory. Less would not hold the largest request.
pub(crate) const CLIENT_BYTES_MIN: usize = 32 << 20;
/// Upper bound of the default client memory. The setting may exceed it.
const CLIENT_BYTES_MAX: usize = 4 << 30;
/// The lowest limit for a row, which admits the largest write.
pub(crate) const ROW_BYTES_MIN: usize = 16 << 20;
/// The highest limit for a row: three quarters of the largest response of either protocol.
const ROW_BYTES_MAX: usize = 192 << 20;
/// Fixed overhead: the program itself, its connections, movements and repair.
const FIXED_BYTES: usize = 192 << 20;
/// Minimum size of the cache and of the memtables.
const PART_BYTES_MIN: usize = 8 << 20;
/// Upper bound of the default size of all memtables, which a stop must flush and a start after a crash must replay.
const WRITE_BUFFER_BYTES_MAX: usize = 8 << 30;
/// If neither a setting nor a control group limits the node's memory, the cache and the memtables each get at most this
/// much or their share of the machine, whichever is more.
const DEFAULT_PART_BYTES_MAX: usize = 64 << 20;
/// Upper bound of each queue: for the commit log, for hint files, and for each peer.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Headroom for requests in flight when load shedding begins, including the kernel's socket
/// buffers.
const IN_FLIGHT_BYTES: usize = 128 << 20;

/// The memory budget, in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Budget {
    /// The limit for the whole process.
    pub(crate) limit: usize,
    pub(crate) clients: usize,
    pub(crate) engine: MemorySettings,
}

impl Budget {
    /// Computes the budget. `given` is the limit from a control group or the operator. `set` has
    /// the configured sizes for clients, memtables and cache, where 0 means automatic.
    pub(crate) fn new(machine: usize, given: Option<usize>, set: [usize; 3]) -> Self {
        let [clients, write_buffers, cache] =
            set.map(|bytes| Some(bytes).filter(|bytes| *bytes > 0));
        let limit = given.map_or(machine, |given| given.min(machine));
        let planned = limit / 4 * 3;
        let part = |bytes: usize, machine_share: usize| {
            let if_shared = machine_share.max(DEFAULT_PART_BYTES_MAX);
            bytes.clamp(PART_BYTES_MIN, given.map_or(if_shared, |_| usize::MAX))
        };
        let clients = clients.unwrap_or((limit / 8).clamp(CLIENT_BYTES_MIN, CLIENT_BYTES_MAX));
        let write_buffer_bytes =
            write_buffers.unwrap_or(part(planned / 8, machine / 16).min(WRITE_BUFFER_BYTES_MAX));
        let rest = [clients, write_buffer_bytes, FIXED_BYTES]
            .into_iter()
            .fold(planned, usize::saturating_sub);
        let engine = MemorySettings {
            block_cache_bytes: cache.unwrap_or(part(rest, machine / 8)),
            write_buffer_bytes,
            queue_bytes: (limit / 16).min(QUEUE_BYTES_MAX),
            reply_bytes: (limit / 8).clamp(CLIENT_BYTES_MIN, CLIENT_BYTES_MAX),
        };
        Self {
            limit,
            clients,
            engine,
        }
    }

    /// Returns the default limit for a row. RocksDB holds about five copies of a row to compact it, and a read of the
    /// same row may hold as many.
    pub(crate) fn row_bytes_max(&self) -> usize {
        (self.limit / 16).clamp(ROW_BYTES_MIN, self.readable_row_bytes())
    }

    /// Returns the highest limit for a row. A row can exceed its limit by a quarter, and must still fit in a result,
    /// which may take half of the clients' memory.
    pub(crate) fn readable_row_bytes(&self) -> usize {
        (self.clients / 8 * 3).clamp(ROW_BYTES_MIN, ROW_BYTES_MAX)
    }

    /// Returns a warning if the memtables cannot work as configured. Unlike the cache, they do not shrink on demand.
    pub(crate) fn warning(&self) -> Option<String> {
        let bytes = self.engine.write_buffer_bytes;
        if bytes.saturating_add(FIXED_BYTES) > self.limit && bytes > self.limit / 4 {
            Some(format!(
                "write_buffer_bytes is {} MiB, which does not fit into the memory limit of {} MiB; lower it, or the node may reject writes",
                bytes >> 20,
                self.limit >> 20
            ))
        } else {
            (bytes < 1 << 20).then(|| {
                format!("write_buffer_bytes is only {bytes} bytes, so the node will flush constantly; add a unit, as in \"64MiB\"")
            })
        }
    }

    /// Returns the next capacity of a cache with capacity `size` and usage `holds`, when the
    /// process uses `taken` bytes. Changes are small, because freed memory shows only a second
    /// later.
    pub(crate) fn next_cache_bytes(&self, size: usize, holds: usize, taken: usize) -> usize {
        let next = if taken > self.low_memory_threshold() - self.limit / 10 {
            (size.min(holds) / 64 * 63).max(PART_BYTES_MIN)
        } else {
            size.saturating_add(self.limit / 1_024)
        };
        next.min(self.engine.block_cache_bytes)
    }

    /// Returns the memory use above which only small requests are accepted: 85 % of a large limit, 75
    /// % of a small one.
    pub(crate) fn low_memory_threshold(&self) -> usize {
        self.limit - IN_FLIGHT_BYTES.clamp(self.limit / 100 * 15, self.limit / 4)
    }

    /// Returns the memory use above which small writes are rejected too. A few large values can pass the lower
    /// threshold, and must not stop the other clients.
    pub(crate) fn critical_memory_threshold(&self) -> usize {
        self.low_memory_threshold().midpoint(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_beyond_its_limit_fits_in_a_result() {
        for (limit, clients) in [(512, 0), (4_096, 0), (65_536, 0), (65_536, 64)] {
            let budget = Budget::new(limit << 20, None, [clients << 20, 0, 0]);
            let share = quorate_request::Memory::new(budget.clients).share();
            assert!(budget.row_bytes_max() <= budget.readable_row_bytes());
            assert!(budget.readable_row_bytes() / 4 * 5 < share.result_bytes_max());
        }
    }

    /// Returns the budgets of clients, memtables and cache. All values are in MiB.
    fn budget_mib(machine: usize, given: Option<usize>, set: [usize; 3]) -> [usize; 3] {
        let budget = Budget::new(
            machine << 20,
            given.map(|given| given << 20),
            set.map(|set| set << 20),
        );
        let engine = budget.engine;
        [
            budget.clients,
            engine.write_buffer_bytes,
            engine.block_cache_bytes,
        ]
        .map(|bytes| bytes >> 20)
    }

    #[test]
    fn budget_uses_given_limit_or_a_share_of_the_machine() {
        assert_eq!(budget_mib(16_384, Some(512), [0; 3]), [64, 48, 80]);
        assert_eq!(budget_mib(16_384, Some(4_096), [0; 3]), [512, 384, 1_984]);
        assert_eq!(budget_mib(16_384, None, [0; 3]), [2_048, 1_024, 2_048]);
        assert_eq!(
            budget_mib(65_536, Some(65_536), [0; 3]),
            [4_096, 6_144, 38_720]
        );
        assert_eq!(budget_mib(262_144, None, [0; 3]), [4_096, 8_192, 32_768]);
        assert_eq!(budget_mib(2_048, None, [0; 3]), [256, 128, 256]);
        assert_eq!(budget_mib(256, Some(4_096), [0; 3]), [32, 24, 8]);
        assert_eq!(budget_mib(16_384, Some(512), [0, 8, 0]), [64, 8, 120]);
    }

    #[test]
    fn memtables_that_are_too_large_or_tiny_get_a_warning() {
        let warns = |bytes| {
            Budget::new(usize::MAX, Some(512 << 20), [0, bytes, 0])
                .warning()
                .is_some()
        };
        assert_eq!(
            [0, 64, 256 << 20, 4 << 30].map(warns),
            [false, true, false, true]
        );
    }

    #[test]
    fn cache_shrinks_before_load_shedding_and_grows_back() {
        let budget = Budget::new(usize::MAX, Some(512 << 20), [0; 3]);
        let after = |size, taken| {
            (0..1_000).fold(size, |size, _| budget.next_cache_bytes(size, size, taken))
        };
        assert_eq!(after(80 << 20, 350 << 20), PART_BYTES_MIN);
        assert_eq!(budget.low_memory_threshold(), 384 << 20);
        assert_eq!(after(PART_BYTES_MIN, 300 << 20), 80 << 20);
    }
}
