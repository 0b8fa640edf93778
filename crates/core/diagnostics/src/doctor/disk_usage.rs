//! Explains a full or filling disk by the files that use it, and chooses the remedy for them.

use super::text::{period, size};
use crate::NodeStats;

const LIST_SNAPSHOTS: &str = "quorate admin snapshot list";

/// The end of a finding about disk space.
pub(super) struct Explanation {
    /// Sentences to append to the message, each after a space.
    pub(super) details: String,
    pub(super) advice: &'static str,
    pub(super) command: &'static str,
}

pub(super) fn explain(stats: Option<&NodeStats>) -> Explanation {
    let Some((stats, usage)) = stats.and_then(|stats| Some((stats, stats.storage.usage?))) else {
        return Explanation {
            details: String::new(),
            advice: "Enlarge the disk, add a node, or drop the snapshots that you no longer need. To list them:",
            command: LIST_SNAPSHOTS,
        };
    };
    let process = &stats.process;
    let used = process
        .disk_size_bytes
        .saturating_sub(process.disk_free_bytes);
    let foreign = used.saturating_sub(usage.total_bytes());
    let uses = [
        (
            foreign,
            "other programs' files",
            "Delete or move the other files on that file system, or enlarge it. To find them, run in the data directory:",
            "sudo du -xh --max-depth=3 \"$(stat -c %m .)\" | sort -h | tail",
        ),
        (
            usage.snapshots_bytes,
            "snapshots",
            "Drop the snapshots that you no longer need, or enlarge the disk. To list them:",
            LIST_SNAPSHOTS,
        ),
        (
            usage.hints_bytes,
            "hints",
            "Start or remove the nodes for which the hints wait, or enlarge the disk. To list them:",
            "quorate admin listpendinghints",
        ),
        (
            usage.commit_log_bytes,
            "the commit log",
            "Check that the commit log archive keeps up, or enlarge the disk. To write the memtables to the tables:",
            "quorate admin flush",
        ),
        (
            usage.quarantine_bytes,
            "corrupt files",
            "Delete the files in quarantine. To list them, run in the data directory:",
            "sudo ls -l quarantine",
        ),
        (
            usage.tables_bytes,
            "tables",
            "Enlarge the disk, add a node, or remove data. To list the sizes of the tables:",
            "quorate admin tablestats",
        ),
    ];
    let [first, rest @ ..] = uses;
    let (bytes, name, advice, command) =
        rest.into_iter().fold(
            first,
            |largest, next| {
                if next.0 > largest.0 { next } else { largest }
            },
        );
    Explanation {
        details: format!(
            " The node's files take {} of the {} in use. The largest part is {name}, with {}.{}",
            size(usage.total_bytes()),
            size(used),
            size(bytes),
            trend(stats).unwrap_or_default()
        ),
        advice,
        command,
    }
}

fn trend(stats: &NodeStats) -> Option<String> {
    let per_hour = u64::try_from(stats.storage.growth_bytes_per_hour?).ok()?;
    let writable = stats.storage.writable_bytes?;
    (per_hour >= 1 << 20 && writable > 0).then(|| {
        format!(
            " At the recent growth of {} an hour, the space lasts {}.",
            size(per_hour),
            period(writable.saturating_mul(3_600) / per_hour)
        )
    })
}
