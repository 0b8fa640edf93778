//! Sets the clocks of nodes back to the day of a fixture, whose automatic snapshots and feed changes expire.

use quorate_tests::{Cluster, preloading_program};
use std::time::UNIX_EPOCH;
use tempfile::TempDir;

/// A time, in seconds since 1970, a few hours after the fixtures of level 4 were written.
pub(super) const LEVEL_4_TIME: i64 = 1_798_617_600;
/// The same for level 5.
pub(super) const LEVEL_5_TIME: i64 = 1_799_049_600;

/// A preloaded library that adds `OFFSET` seconds to the wall clock.
const SHIFTED_CLOCK: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += OFFSET;
    return result;
}
";

/// Makes the first `nodes` nodes start with their clocks at `time`. The result must outlive them.
pub(super) fn set(cluster: &mut Cluster, nodes: u8, time: i64) -> anyhow::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    let offset = time - i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    let code = SHIFTED_CLOCK.replace("OFFSET", &offset.to_string());
    let program = preloading_program(directory.path(), directory.path(), &code)?;
    for number in 1..=nodes {
        cluster.install(number, Some(program.clone()))?;
    }
    Ok(directory)
}
