//! The trait [`Rows`].

use crate::{EngineError, Ingestion, ReadOrigin};
use quorate_cluster::TableSchema;
use quorate_data::outbox::{OutboxId, OutboxPage, OutboxQuery, OutboxSummary};
use quorate_data::{DataReply, EncodedMutation, ReadCommand};
use quorate_types::{Epoch, TableId, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The rows of the tables, and the outboxes of their change feeds.
pub trait Rows: Send + Sync + 'static {
    /// Makes a mutation visible, and durable as the commit log's sync mode specifies. The work starts with the call,
    /// not with the first poll.
    fn apply(
        &self,
        mutation: EncodedMutation,
    ) -> impl Future<Output = Result<(), EngineError>> + Send + 'static;

    /// Like [`Rows::apply`] for several mutations, of which a crash or a refusal leaves all or none. Only those whose
    /// table is dropped or truncated meanwhile can fail alone. Together they have the size limit of one mutation.
    ///
    /// Each successful result says whether the table may hold newer data for one of the mutation's rows. The commit
    /// log's format for this belongs to level 6.
    fn apply_group(
        &self,
        mutations: Vec<EncodedMutation>,
    ) -> impl Future<Output = Vec<Result<bool, EngineError>>> + Send + 'static;

    /// Executes a read.
    fn read(
        &self,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send + 'static;

    /// Like [`Rows::read`], but takes turns with the reads of other origins if it must wait for a thread.
    fn read_for(
        &self,
        origin: ReadOrigin,
        command: ReadCommand,
    ) -> impl Future<Output = Result<DataReply, EngineError>> + Send;

    /// Sets how long a client's read of one partition, and any other read of a client, may wait for a thread. It then
    /// fails as overloaded instead of starting.
    fn limit_read_waits(&self, partition: Duration, range: Duration);

    /// Returns whether a write to the table would be refused now, because flushes or compactions are behind.
    fn is_behind_on_writes(&self, table: TableId) -> bool;

    /// Describes the outboxes of a table that may have changes. Does not read the disk.
    fn outboxes(&self, table: TableId) -> Vec<OutboxSummary>;

    /// Returns the first page of an outbox. Mutations add and remove its changes ([`quorate_data::change`]).
    fn read_outbox(
        &self,
        table: TableId,
        outbox: OutboxId,
        query: OutboxQuery,
    ) -> impl Future<Output = Result<OutboxPage, EngineError>> + Send;

    /// Applies the schema: empties truncated tables, creates new ones, drops absent ones and applies changed options.
    /// Takes milliseconds of disk I/O per changed table.
    ///
    /// Each TRUNCATE empties its table once, durably: no crash brings the rows back, and mutations planned before it
    /// are rejected from then on.
    ///
    /// # Errors
    /// Fails on a disk error. The changes made until then remain, and the call can be repeated.
    fn set_tables(
        &self,
        tables: Vec<Arc<TableSchema>>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Begins a bulk ingestion into a table without indexes. It fails as stale if the table is truncated after the epoch
    /// in `target`.
    fn ingest(&self, target: (TableId, Epoch)) -> impl Ingestion;

    /// Durably deletes a table's rows in these ranges, so that no crash brings them back. The ranges must not be
    /// written to meanwhile.
    fn clear(
        &self,
        table: TableId,
        ranges: Vec<TokenRange>,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns a time that no timestamp of a table's rows exceeds, apart from those of static rows.
    fn timestamp_bound(&self, table: TableId) -> i64;

    /// Like [`Self::timestamp_bound`], for the row with this storage key.
    fn row_timestamp_bound(&self, table: TableId, storage_key: &[u8]) -> i64;

    /// Returns the time of the table's last TRUNCATE, in milliseconds since 1970, if it was recorded in the
    /// legacy format. Such a TRUNCATE has no epoch, so only this time identifies the hints and logged batches
    /// that it made obsolete.
    fn legacy_truncation_millis(&self, table: TableId) -> Option<u64>;
}
