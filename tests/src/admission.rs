//! Limits how many tests of one program run clusters at the same time.
//!
//! `scripts/run_tests.py` applies the same rules between processes. Plain `cargo test` uses a thread for each test.

use std::thread;
use tokio::sync::{Semaphore, SemaphorePermit};

const CLUSTERS_MAX: u32 = 8;

/// Waits until the test on this thread may run. A test that limits how long something takes runs alone.
pub(crate) async fn admit() -> anyhow::Result<SemaphorePermit<'static>> {
    static PERMITS: Semaphore = Semaphore::const_new(CLUSTERS_MAX as usize);
    let is_timed = thread::current()
        .name()
        .is_some_and(|test| test.contains("real_time::"));
    let floods_nodes = std::env::current_exe()?
        .file_name()
        .is_some_and(|program| program.to_string_lossy().starts_with("untrusted-"));
    let permits = if is_timed || floods_nodes {
        CLUSTERS_MAX
    } else {
        1
    };
    Ok(PERMITS.acquire_many(permits).await?)
}
