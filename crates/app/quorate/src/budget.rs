//! How memory is dealt out, and what is done when the process comes near its limit even so.
//!
//! Three quarters of the limit are planned; the rest is for the kernel, which keeps the files' pages there, and for what was freed
//! and not yet given back.

use crate::limits::own_bytes;
use crate::monitor::Monitor;
use quorate_request::Memory;
use quorate_storage::MemorySettings;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;
use std::time::Instant;

/// Less would not hold the largest request.
pub(crate) const CLIENT_BYTES_MIN: usize = 32 << 20;
/// More is taken only when it is asked for.
const CLIENT_BYTES_MAX: usize = 4 << 30;
/// The program itself, its connections, movements and repair.
const FIXED_BYTES: usize = 192 << 20;
/// Of cache or memtables.
const PART_BYTES_MIN: usize = 8 << 20;
/// The commit log has tables flushed before they hold more.
const WRITE_BUFFER_BYTES_MAX: usize = 256 << 20;
/// Of cache or memtables, on a machine of which nobody has said how much is this node's.
const MODEST_BYTES: usize = 64 << 20;
/// What may wait for the log, for the files of hints, and for each other node.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// What is on its way when refusing begins, with what the kernel holds of sockets.
const IN_FLIGHT_BYTES: usize = 128 << 20;
/// Between two looks at what the process takes.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// The same when that is more than half of its limit.
const CLOSE_LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// How often the log says that memory is short.
const SAID_EVERY: Duration = Duration::from_secs(10);

/// Who gets how many bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Budget {
    /// What the process must stay under.
    pub(crate) limit: usize,
    pub(crate) clients: usize,
    pub(crate) engine: MemorySettings,
}

impl Budget {
    /// `given`: what a control group or the operator has given this node of the `machine`. What is `set`, for clients, memtables and
    /// cache, wins unless it is 0.
    pub(crate) fn new(machine: usize, given: Option<usize>, set: [usize; 3]) -> Self {
        let [clients, write_buffers, cache] =
            set.map(|bytes| Some(bytes).filter(|bytes| *bytes > 0));
        let limit = given.map_or(machine, |given| given.min(machine));
        let planned = limit / 4 * 3;
        let part =
            |bytes: usize| bytes.clamp(PART_BYTES_MIN, given.map_or(MODEST_BYTES, |_| usize::MAX));
        let clients = clients.unwrap_or((limit / 8).clamp(CLIENT_BYTES_MIN, CLIENT_BYTES_MAX));
        let write_buffer_bytes =
            write_buffers.unwrap_or(part(planned / 8).min(WRITE_BUFFER_BYTES_MAX));
        let rest = [clients, write_buffer_bytes, FIXED_BYTES]
            .into_iter()
            .fold(planned, usize::saturating_sub);
        let engine = MemorySettings {
            block_cache_bytes: cache.unwrap_or(part(rest)),
            write_buffer_bytes,
            queue_bytes: (limit / 16).min(QUEUE_BYTES_MAX),
        };
        Self {
            limit,
            clients,
            engine,
        }
    }

    /// The next size of a cache that `holds` something of its `size`, when the process has `taken` so much. By small steps: what is
    /// freed shows a second later.
    fn next_cache_bytes(&self, size: usize, holds: usize, taken: usize) -> usize {
        let next = if taken > self.short_from() - self.limit / 10 {
            (size.min(holds) / 64 * 63).max(PART_BYTES_MIN)
        } else {
            size.saturating_add(self.limit / 1_024)
        };
        next.min(self.engine.block_cache_bytes)
    }

    /// Over this only small reads are taken: 85 % of a large limit, 75 % of a small one.
    fn short_from(&self) -> usize {
        self.limit - IN_FLIGHT_BYTES.clamp(self.limit / 100 * 15, self.limit / 4)
    }

    /// Keeps the process under its limit as long as the node is open. On a thread of its own: it is needed when the others have no time.
    pub(crate) fn guard(self, monitor: Arc<Monitor>, memory: Arc<Memory>) -> io::Result<()> {
        let mut cache_bytes = self.engine.block_cache_bytes;
        let (mut had_enough, mut said) = (Instant::now(), None::<Instant>);
        let mut look = move || {
            let (node, taken) = (monitor.node().ok()?, own_bytes().unwrap_or(0));
            cache_bytes = self.next_cache_bytes(cache_bytes, node.engine().cache_bytes(), taken);
            let is_short = taken > self.short_from();
            node.engine().fit_memory(cache_bytes, is_short);
            if !is_short {
                had_enough = Instant::now();
            } else if said.is_none_or(|said| said.elapsed() >= SAID_EVERY) {
                said = Some(Instant::now());
                tracing::warn!(
                    used_mib = taken >> 20,
                    limit_mib = self.limit >> 20,
                    "memory is low: rejecting writes and large reads until usage drops"
                );
            }
            monitor
                .short_for
                .store(had_enough.elapsed().as_secs(), Relaxed);
            memory.set_short(is_short);
            Some(if taken > self.limit / 2 {
                CLOSE_LOOK_INTERVAL
            } else {
                LOOK_INTERVAL
            })
        };
        let guard = thread::Builder::new()
            .name("memory".to_owned())
            .spawn(move || {
                while let Some(pause) = look() {
                    thread::sleep(pause);
                }
            });
        guard.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients, memtables and cache, all in MiB.
    fn dealt(machine: usize, given: Option<usize>, set: [usize; 3]) -> [usize; 3] {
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
    fn what_was_given_is_used_and_of_a_whole_machine_little() {
        assert_eq!(dealt(16_384, Some(512), [0; 3]), [64, 48, 80]);
        assert_eq!(dealt(16_384, Some(4_096), [0; 3]), [512, 256, 2_112]);
        assert_eq!(dealt(16_384, None, [0; 3]), [2_048, 64, 64]);
        assert_eq!(dealt(256, Some(4_096), [0; 3]), [32, 24, 8]);
        assert_eq!(dealt(16_384, Some(512), [0, 8, 0]), [64, 8, 120]);
    }

    #[test]
    fn the_cache_gives_way_before_requests_do_and_comes_back() {
        let budget = Budget::new(usize::MAX, Some(512 << 20), [0; 3]);
        let after = |size, taken| {
            (0..1_000).fold(size, |size, _| budget.next_cache_bytes(size, size, taken))
        };
        assert_eq!(after(80 << 20, 350 << 20), PART_BYTES_MIN);
        assert_eq!(budget.short_from(), 384 << 20);
        assert_eq!(after(PART_BYTES_MIN, 300 << 20), 80 << 20);
    }
}
