//! Exact counts of the failed and refused requests, by kind of error, statement, table and role.
//!
//! Unlike the statement statistics, these counts are not sampled, and include requests that were never planned. An
//! *episode* is a series of errors of one entry without a pause of [`EPISODE_GAP`]. Its length tells a sustained fault
//! from a burst.

use super::windows::Windows;
use quorate_types::{Monotonic, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The number of entries, apart from one for the overflow of each kind of error.
const ENTRIES_MAX: usize = 128;
const EPISODE_GAP: Duration = Duration::from_mins(1);
/// The time after its last error for which an entry is kept, unless its place is needed.
const RETENTION: Duration = Duration::from_hours(1);
/// The shortest interval between two descriptions of an entry, and between two searches for a place.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const RATE_WINDOW_SECS: u64 = 30;
const TEXT_BYTES_MAX: usize = 512;
const NODES_MAX: usize = 8;
/// The statement of an entry that counts the errors for which there was no place.
const OVERFLOW: &str = "(other statements)";

/// The errors of one kind that one role has received for one statement. No field contains a literal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorStats {
    /// The name of the error, such as `InvalidRequest`.
    pub kind: String,
    /// The redacted text, or a description in parentheses if that is unknown.
    pub statement: String,
    /// The keyspace of `table`.
    pub keyspace: String,
    /// The first table that the statement names, which need not exist, or an empty string.
    pub table: String,
    /// The role, if the client had logged in.
    pub role: Option<String>,
    /// The cause of a recent error. It is empty if the message could contain a value.
    pub cause: String,
    /// The address of a recent client.
    pub client: Option<String>,
    /// Some of the nodes that returned the errors.
    pub nodes: Vec<String>,
    /// Whether the request was refused as wrong before it had a plan, so that a repetition fails too.
    pub unplanned: bool,
    /// The number of errors since the entry was created.
    pub count: u64,
    /// The rate of the last 30 to 60 seconds.
    pub per_second: f64,
    /// The number of errors in the current episode, or zero if there was none in the last minute.
    pub ongoing: u64,
    /// The time from the first of those errors to the last.
    pub ongoing_secs: u64,
    /// The time since the last error.
    pub last_secs_ago: u64,
}

impl ErrorStats {
    /// Merges the entries that several threads or nodes have for the same kind, statement and role.
    pub fn consolidate(errors: &mut Vec<Self>) {
        errors.sort_by(|a, b| a.identity().cmp(&b.identity()));
        errors.dedup_by(|next, first| {
            let is_same = next.identity() == first.identity();
            if is_same {
                first.merge(next);
            }
            is_same
        });
    }

    fn identity(&self) -> (&str, &str, &str, &str, Option<&str>) {
        (
            &self.kind,
            &self.keyspace,
            &self.table,
            &self.statement,
            self.role.as_deref(),
        )
    }

    fn merge(&mut self, other: &Self) {
        if other.last_secs_ago < self.last_secs_ago {
            self.last_secs_ago = other.last_secs_ago;
            self.cause.clone_from(&other.cause);
            self.client.clone_from(&other.client);
            self.unplanned = other.unplanned;
        }
        self.count += other.count;
        self.per_second += other.per_second;
        self.ongoing += other.ongoing;
        self.ongoing_secs = self.ongoing_secs.max(other.ongoing_secs);
        self.nodes.extend_from_slice(&other.nodes);
        self.nodes.sort_unstable();
        self.nodes.dedup();
        self.nodes.truncate(NODES_MAX);
    }
}

/// The identity of an entry of [`ErrorCounts`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorKey {
    /// The name of the error.
    pub kind: &'static str,
    /// The table, if it exists.
    pub table: Option<TableId>,
    /// The role.
    pub role: Option<Arc<str>>,
    /// The redacted text.
    pub statement: Arc<str>,
}

/// The facts about one error that are too costly to compute for each. The fields are those of [`ErrorStats`].
#[derive(Debug, Clone, Default)]
pub struct ErrorDetails {
    /// The keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The cause, without any literal.
    pub cause: String,
    /// The client's address.
    pub client: Option<String>,
    /// Whether the request was refused as wrong before it had a plan.
    pub unplanned: bool,
}

#[derive(Debug, Default)]
struct Entry {
    details: ErrorDetails,
    described_at: Option<Monotonic>,
    count: u64,
    recent: Windows<u64, RATE_WINDOW_SECS>,
    episode_count: u64,
    episode_start: Monotonic,
    last_at: Monotonic,
}

impl Entry {
    fn count(&mut self, now: Monotonic, errors: u64) {
        if self.count == 0 || now.since(self.last_at) >= EPISODE_GAP {
            self.episode_start = now;
            self.episode_count = 0;
        }
        self.count += errors;
        self.episode_count += errors;
        self.last_at = self.last_at.max(now);
        *self.recent.current(now) += errors;
    }
}

/// The errors that one coordinator, or one of its threads, has returned.
#[derive(Debug, Default)]
pub struct ErrorCounts {
    entries: BTreeMap<ErrorKey, Entry>,
    evicted_at: Option<Monotonic>,
}

impl ErrorCounts {
    /// Counts `errors` of one kind. `describe` is called at most once a second for each entry.
    pub fn record(
        &mut self,
        now: Monotonic,
        key: ErrorKey,
        errors: u64,
        describe: impl FnOnce() -> ErrorDetails,
    ) {
        let has_place = self.entries.contains_key(&key) || self.make_place(now);
        let key = if has_place {
            key
        } else {
            ErrorKey {
                kind: key.kind,
                table: None,
                role: None,
                statement: OVERFLOW.into(),
            }
        };
        let entry = self.entries.entry(key).or_default();
        entry.count(now, errors);
        if is_due(entry.described_at, now) {
            entry.described_at = Some(now);
            let details = describe();
            entry.details = ErrorDetails {
                cause: bounded(&details.cause),
                client: details.client,
                ..ErrorDetails::default()
            };
            if has_place {
                entry.details.keyspace = bounded(&details.keyspace);
                entry.details.table = bounded(&details.table);
                entry.details.unplanned = details.unplanned;
            }
        }
    }

    /// Returns whether a new entry fits. Only an episode that has ended gives way, so that a flood of distinct
    /// statements cannot hide a sustained fault.
    fn make_place(&mut self, now: Monotonic) -> bool {
        if self.entries.len() >= ENTRIES_MAX && is_due(self.evicted_at, now) {
            self.evicted_at = Some(now);
            self.entries
                .retain(|_, entry| now.since(entry.last_at) < EPISODE_GAP);
        }
        self.entries.len() < ENTRIES_MAX
    }

    /// Returns the entries, in no particular order. `node` is the address of this node.
    pub fn report(&mut self, now: Monotonic, node: &str) -> Vec<ErrorStats> {
        self.entries
            .retain(|_, entry| now.since(entry.last_at) < RETENTION);
        let entries = self.entries.iter_mut().map(|(key, entry)| {
            let (windows, secs) = entry.recent.recent(now);
            let per_second = windows.sum::<u64>() as f64 / secs;
            let idle = now.since(entry.last_at);
            let mut stats = ErrorStats {
                kind: key.kind.to_owned(),
                statement: String::from(&*key.statement),
                keyspace: entry.details.keyspace.clone(),
                table: entry.details.table.clone(),
                role: key.role.as_deref().map(bounded),
                cause: entry.details.cause.clone(),
                client: entry.details.client.clone(),
                nodes: vec![node.to_owned()],
                unplanned: entry.details.unplanned,
                count: entry.count,
                per_second,
                last_secs_ago: idle.as_secs(),
                ..ErrorStats::default()
            };
            if idle < EPISODE_GAP {
                stats.ongoing = entry.episode_count;
                stats.ongoing_secs = entry.last_at.since(entry.episode_start).as_secs();
            }
            stats
        });
        entries.collect()
    }
}

fn is_due(previous: Option<Monotonic>, now: Monotonic) -> bool {
    previous.is_none_or(|at| now.since(at) >= REFRESH_INTERVAL)
}

/// Copies the start of a text, so that the entry does not keep a large allocation.
fn bounded(text: &str) -> String {
    let (start, _) = text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX));
    start.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Monotonic {
        Monotonic(secs * 1_000_000)
    }

    fn record(counts: &mut ErrorCounts, secs: u64, statement: &str) {
        let key = ErrorKey {
            kind: "InvalidRequest",
            table: None,
            role: Some("app".into()),
            statement: statement.into(),
        };
        counts.record(at(secs), key, 1, || ErrorDetails {
            table: "orders".to_owned(),
            cause: "é".repeat(1_000),
            ..ErrorDetails::default()
        });
    }

    fn entry(counts: &mut ErrorCounts, secs: u64, statement: &str) -> ErrorStats {
        let mut entries = counts.report(at(secs), "a").into_iter();
        entries.find(|stats| stats.statement == statement).unwrap()
    }

    #[test]
    fn episode_ends_after_a_minute_and_its_entry_after_an_hour() {
        let mut counts = ErrorCounts::default();
        for secs in 100..120 {
            record(&mut counts, secs, "a");
        }
        let stats = entry(&mut counts, 120, "a");
        assert_eq!((stats.ongoing, stats.ongoing_secs), (20, 19));
        assert!((stats.per_second - 1.0).abs() < 1e-9, "{stats:?}");
        assert_eq!(stats.cause.len(), TEXT_BYTES_MAX);
        let stats = entry(&mut counts, 179, "a");
        assert_eq!((stats.count, stats.ongoing), (20, 0));
        record(&mut counts, 200, "a");
        let stats = entry(&mut counts, 200, "a");
        assert_eq!((stats.count, stats.ongoing, stats.ongoing_secs), (21, 1, 0));
        assert_eq!(counts.report(at(3_800), "a"), []);
    }

    #[test]
    fn distinct_statements_are_all_counted_in_bounded_space() {
        let mut counts = ErrorCounts::default();
        record(&mut counts, 0, "sustained");
        for number in 0..10_000 {
            record(&mut counts, 1, &number.to_string());
        }
        record(&mut counts, 50, "sustained");
        let entries = counts.report(at(50), "a");
        assert_eq!(entries.len(), ENTRIES_MAX + 1);
        assert_eq!(entries.iter().map(|stats| stats.count).sum::<u64>(), 10_002);
        let overflow = entry(&mut counts, 50, OVERFLOW);
        assert_eq!((overflow.table.as_str(), overflow.role), ("", None));

        record(&mut counts, 70, "new");
        assert_eq!(entry(&mut counts, 70, "new").count, 1);
        assert_eq!(entry(&mut counts, 70, "sustained").count, 2);
    }

    #[test]
    fn merged_entry_has_the_latest_cause() {
        let part = |node: &str, last_secs_ago| ErrorStats {
            cause: node.to_owned(),
            nodes: vec![node.to_owned()],
            count: 2,
            last_secs_ago,
            ..ErrorStats::default()
        };
        let mut sum = part("b", 9);
        sum.merge(&part("a", 1));
        sum.merge(&part("b", 5));
        assert_eq!((sum.count, sum.cause.as_str()), (6, "a"));
        assert_eq!(sum.nodes, ["a", "b"]);
    }
}
