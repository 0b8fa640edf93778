//! Reads CPU time and memory usage from `/proc`.

use anyhow::{Context, ensure};
use std::fs;
use std::time::{Duration, Instant};

/// The unit of `/proc/<pid>/stat`: the kernel's interface fixes 100 per second on every common
/// architecture.
const TICK: Duration = Duration::from_millis(10);
/// The index of `utime` in `/proc/<pid>/stat`, counted from the field after the process name.
const USER_FIELD: usize = 11;
/// The index of `cutime`, the user time of the children that the process has waited for.
const CHILDREN_FIELD: usize = 13;
/// The default limit of background work. It leaves time for the compactions after a bulk load.
const BUSY_MAX: Duration = Duration::from_mins(30);

/// Returns the user and system time of this process, including ended threads, in steps of 10 ms.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn of_this_process() -> anyhow::Result<Duration> {
    of_stat("/proc/self/stat", USER_FIELD)
}

/// Returns the user and system time of the descendants of this process that have exited and been waited for.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn of_exited_children() -> anyhow::Result<Duration> {
    of_stat("/proc/self/stat", CHILDREN_FIELD)
}

/// Returns the user and system time of a process, including ended threads, in steps of 10 ms.
///
/// # Errors
/// When there is no such process.
pub fn of_process(pid: u32) -> anyhow::Result<Duration> {
    of_stat(&format!("/proc/{pid}/stat"), USER_FIELD)
}

/// Returns the CPU time of this thread. The kernel updates it at each tick (1 to 10 ms).
///
/// # Errors
/// When `/proc` cannot be read.
pub fn of_this_thread() -> anyhow::Result<Duration> {
    let path = "/proc/thread-self/schedstat";
    let text = fs::read_to_string(path).with_context(|| format!("{path} cannot be read"))?;
    let nanos = text.split_whitespace().next();
    let nanos = nanos.and_then(|nanos| nanos.parse().ok());
    Ok(Duration::from_nanos(
        nanos.with_context(|| format!("{path} has no time"))?,
    ))
}

/// Returns the resident set size of a process.
///
/// # Errors
/// When there is no such process.
pub fn resident_bytes(pid: u32) -> anyhow::Result<u64> {
    let path = format!("/proc/{pid}/status");
    let text = fs::read_to_string(&path).with_context(|| format!("{path} cannot be read"))?;
    parse_resident(&text).with_context(|| format!("{path} has no VmRSS"))
}

/// Waits for a second in which the CPU time that `cpu` reads grows by at most 200 ms.
///
/// # Errors
/// When `cpu` fails, or there is no such second in 30 minutes.
pub fn wait_until_idle(cpu: impl Fn() -> anyhow::Result<Duration>) -> anyhow::Result<()> {
    wait_until_idle_within(BUSY_MAX, cpu)
}

/// Waits as [`wait_until_idle`] does, but for at most `timeout`.
///
/// # Errors
/// When `cpu` fails, or the timeout passes.
pub fn wait_until_idle_within(
    timeout: Duration,
    cpu: impl Fn() -> anyhow::Result<Duration>,
) -> anyhow::Result<()> {
    let started_at = Instant::now();
    loop {
        let before = cpu()?;
        std::thread::sleep(Duration::from_secs(1));
        if cpu()?.saturating_sub(before) <= Duration::from_millis(200) {
            return Ok(());
        }
        ensure!(
            started_at.elapsed() < timeout,
            "the servers are still busy after {timeout:?} without requests"
        );
    }
}

fn of_stat(path: &str, field: usize) -> anyhow::Result<Duration> {
    let text = fs::read_to_string(path).with_context(|| format!("{path} cannot be read"))?;
    parse_stat(&text, field).with_context(|| format!("{path} has no times"))
}

/// Parses the CPU time. The process name may contain anything, so fields are counted from its closing
/// parenthesis.
fn parse_stat(text: &str, field: usize) -> Option<Duration> {
    let (_, fields) = text.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(field);
    let user: u32 = fields.next()?.parse().ok()?;
    let system: u32 = fields.next()?.parse().ok()?;
    Some(TICK * (user + system))
}

fn parse_resident(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_parser_sums_cpu_times_for_any_process_name() {
        let stat = "12 (a ) name) S 1 12 12 0 -1 0 10 0 0 0 250 50 7 7 20 0 9 0 99 0 0";
        assert_eq!(parse_stat(stat, USER_FIELD), Some(Duration::from_secs(3)));
        assert_eq!(parse_stat(stat, CHILDREN_FIELD), Some(TICK * 14));
    }

    #[test]
    fn resident_memory_is_parsed_as_bytes() {
        let status = "Name:\tx\nVmRSS:\t    2048 kB\nThreads:\t9\n";
        assert_eq!(parse_resident(status), Some(2 << 20));
    }

    #[test]
    fn wait_for_a_server_that_stays_busy_ends_with_an_error() {
        let started_at = Instant::now();
        let error =
            wait_until_idle_within(Duration::ZERO, || Ok(started_at.elapsed())).unwrap_err();
        assert!(error.to_string().contains("still busy"), "{error}");
    }

    #[test]
    fn busy_loop_increases_cpu_time() {
        let (process, thread) = (of_this_process().unwrap(), of_this_thread().unwrap());
        let mut hash = 0_u64;
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(100) {
            hash = std::hint::black_box(hash.wrapping_mul(31).wrapping_add(1));
        }
        assert!(of_this_process().unwrap() > process);
        assert!(of_this_thread().unwrap() > thread);
    }
}
