//! Enforces the memory budget: shrinks the block cache, then sheds load, when the process nears its
//! limit.

use crate::budget::Budget;
use crate::limits::anonymous_rss_bytes;
use crate::monitor::Monitor;
use quorate_request::Memory;
use quorate_types::buffers;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{io, thread};

/// Interval between checks of the process's memory use.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval used while more than half of the limit is in use.
const FAST_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Minimum interval between warnings about low memory.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the thread that keeps the process under its limit while the node is open. It needs
/// its own thread, because it must run when the others are overloaded.
pub(crate) fn spawn(budget: Budget, monitor: Arc<Monitor>, memory: Arc<Memory>) -> io::Result<()> {
    let mut cache_bytes = budget.engine.block_cache_bytes;
    let (mut had_enough, mut warned_at) = (Instant::now(), None::<Instant>);
    let mut check = move || {
        buffers::free_unused();
        let (node, taken) = (monitor.node().ok()?, anonymous_rss_bytes().unwrap_or(0));
        cache_bytes = budget.next_cache_bytes(cache_bytes, node.engine().cache_bytes(), taken);
        let is_short = taken > budget.low_memory_threshold();
        node.engine().set_memory_pressure(cache_bytes, is_short);
        if !is_short {
            had_enough = Instant::now();
        } else if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
            warned_at = Some(Instant::now());
            tracing::warn!(
                used_mib = taken >> 20,
                limit_mib = budget.limit >> 20,
                "memory is low: rejecting large requests until usage drops"
            );
        }
        monitor
            .low_memory_seconds
            .store(had_enough.elapsed().as_secs(), Relaxed);
        memory.set_short(is_short);
        memory.set_critical(taken > budget.critical_memory_threshold());
        Some(if taken > budget.limit / 2 {
            FAST_CHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        })
    };
    let guard = thread::Builder::new()
        .name("memory".to_owned())
        .spawn(move || {
            while let Some(pause) = check() {
                thread::sleep(pause);
            }
        });
    guard.map(drop)
}
