//! Formats the quantities and shell words in findings.

use crate::Partition;
use crate::logs::escape;

/// Returns a name as one shell word on one line.
pub(super) fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.:-".contains(c);
    if !name.is_empty() && name.chars().all(is_plain) {
        name.to_owned()
    } else {
        format!("'{}'", escape(name).replace('\'', r"'\''"))
    }
}

pub(super) fn size(bytes: u64) -> String {
    if bytes < 1 << 30 {
        format!("{} MiB", bytes >> 20)
    } else {
        format!("{:.1} GiB", (bytes >> 20) as f64 / 1024.0)
    }
}

pub(super) fn period(secs: u64) -> String {
    match secs {
        0..120 => format!("{secs} s"),
        120..7_200 => format!("{} minutes", secs / 60),
        7_200..172_800 => format!("{} hours", secs / 3_600),
        _ => format!("{} days", secs / 86_400),
    }
}

pub(super) fn latency(micros: u64) -> String {
    match micros {
        0..10_000 => format!("{:.1} ms", micros as f64 / 1e3),
        10_000..1_000_000 => format!("{} ms", micros / 1_000),
        1_000_000..120_000_000 => format!("{:.1} s", micros as f64 / 1e6),
        _ => period(micros / 1_000_000),
    }
}

/// Returns the first 200 bytes of a text.
pub(super) fn shortened(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(200)) {
        (all, "") => all.to_owned(),
        (start, _) => format!("{start}..."),
    }
}

/// Lists the first three items, and counts the rest.
pub(super) fn listed(items: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = items.iter().take(3).map(AsRef::as_ref).collect();
    match items.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Names a partition and its table, with its key if the report has it.
pub(super) fn partition_name(partition: &Partition) -> String {
    let table = format!("{}.{}", partition.keyspace, partition.table);
    match &partition.key {
        _ if partition.table.is_empty() => "a partition of a dropped table".to_owned(),
        Some(key) => format!("the partition {} of {table}", shortened(key)),
        None => format!("a partition of {table}"),
    }
}

/// Returns the subject of a sentence about a client.
pub(super) fn sender(role: Option<&str>, client: Option<&str>) -> String {
    match (role, client) {
        (Some(role), Some(client)) => format!("Role {} at {client}", shortened(role)),
        (Some(role), None) => format!("Role {}", shortened(role)),
        (None, Some(client)) => format!("The client at {client}"),
        (None, None) => "A client".to_owned(),
    }
}
