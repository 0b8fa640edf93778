//! The errors of a consumer.

use quorate_types::RequestError;

/// The reason why a change feed cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    /// Changes after the start or the cursor are no longer kept.
    #[error(
        "changes after this position have expired, because the feed kept them for {ttl_secs} seconds; start again with an initial scan, or from the oldest change"
    )]
    Expired {
        /// The retention period of those changes.
        ttl_secs: u32,
        /// The earliest time from which the feed can be read, in microseconds since 1970.
        oldest_micros: u64,
    },
    /// The start time precedes the feed.
    #[error(
        "the change feed began after this time, so it lacks earlier changes: the table has been created or restored since, or its feed has been enabled since; start again with an initial scan, or from the oldest change"
    )]
    BeforeFeed {
        /// The earliest time from which the feed can be read, in microseconds since 1970.
        oldest_micros: u64,
    },
    /// A rescan may miss deletions, because their tombstones have been purged.
    #[error(
        "this position has expired: rows were read while a replica was down, and deletions that only that replica had may have been purged since (gc_grace_seconds); start again with an initial scan"
    )]
    RescanExpired,
    /// The cursor belongs to another table or feed.
    #[error(
        "the cursor belongs to another change feed: it was made for another table, or this table has been recreated or restored, or its feed has been disabled since; start again with an initial scan"
    )]
    ForeignCursor,
    /// The cursor is not a position in the log.
    #[error(
        "the cursor does not match the change feed's log, which has lost data; start again with an initial scan"
    )]
    Diverged,
    /// The text is not a cursor.
    #[error("the cursor is malformed: it is incomplete, or was not returned by a change feed")]
    MalformedCursor,
    /// The table with this name has no feed.
    #[error("table {0} has no change feed; enable one with: ALTER TABLE {0} WITH cdc = true")]
    Disabled(String),
    /// A member no longer belongs to the named consumer with this name.
    #[error(
        "this member of the consumer {0} has lost its lease, because it did not renew it in time or the consumer was reset; its unacknowledged changes are delivered again"
    )]
    LeaseLost(String),
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}
