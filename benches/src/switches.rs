//! Reads context switch counts from `/proc`.

use anyhow::Context;
use std::fs;

/// Returns the context switches of all live threads of these processes. Ended threads are not counted.
///
/// # Errors
/// When one of the processes has ended.
pub fn of(processes: &[u32]) -> anyhow::Result<u64> {
    let mut sum = 0;
    for process in processes {
        for thread in fs::read_dir(format!("/proc/{process}/task"))? {
            let path = thread?.path().join("status");
            // The thread may have ended meanwhile.
            let status = fs::read_to_string(&path).unwrap_or_default();
            sum += parse(&status).with_context(|| format!("{} has no switches", path.display()))?;
        }
    }
    Ok(sum)
}

fn parse(status: &str) -> Option<u64> {
    let counts = status
        .lines()
        .filter(|line| line.contains("_ctxt_switches:"));
    let counts = counts.map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    counts.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_of_both_kinds_are_added() {
        let status = "Name:\tx\nvoluntary_ctxt_switches:\t150\nnonvoluntary_ctxt_switches:\t7\n";
        assert_eq!(parse(status), Some(157));
        assert_eq!(parse(""), Some(0));
    }
}
