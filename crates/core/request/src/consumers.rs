//! The requests about the named consumers of a change feed, and their replies.

use crate::Options;
use quorate_cluster::TableSchema;
use quorate_diagnostics::ConsumerReport;
use quorate_feed::{Assignment, MemberSync, Start};
use std::sync::Arc;

/// A request about the named consumers of one feed.
#[derive(Debug, Clone)]
pub struct ConsumerRequest {
    /// The keyspace of the table.
    pub keyspace: String,
    /// The name of the table.
    pub table: String,
    /// The name of the consumer. [`ConsumerAction::List`] ignores it.
    pub consumer: String,
    /// The operation.
    pub action: ConsumerAction,
    /// Only `login`, `client`, `share` and `traceparent` apply.
    pub options: Options,
}

/// An operation on named consumers.
#[derive(Debug, Clone)]
pub enum ConsumerAction {
    /// Joins, acknowledges, renews or leaves.
    Sync {
        /// The member's request.
        sync: Box<MemberSync>,
        /// The position of the consumer, if this member creates it.
        start: Start,
    },
    /// Describes all consumers of the feed.
    List,
    /// Moves the consumer to another position.
    Reset(Start),
    /// Sets the age in seconds up to which the consumer's unacknowledged changes are kept.
    Retain(u32),
    /// Removes the consumer.
    Drop,
}

/// The reply to a [`ConsumerRequest`].
#[derive(Debug, Clone)]
pub enum ConsumerReply {
    /// The reply to a sync, with the schema under which its cursor must be encoded.
    Assigned(Box<Assignment>, Arc<TableSchema>),
    /// The consumers, by name.
    Listed(Vec<ConsumerReport>),
    /// The consumer has been changed or dropped.
    Done,
}
