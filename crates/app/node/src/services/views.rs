//! Materialized views: writing their pointers. `views/read.rs` follows them, `views/build.rs` gives old rows theirs, and
//! `views/clean.rs` deletes those that are stale. What a pointer is says [`quorate_query::view`].
//!
//! ```text
//!   a client's write          row + pointers in one logged batch
//!   a conditional one         pointers at a quorum, then the row is proposed
//!   planned before the view   refused as stale, planned again; if it comes late (hint, replay), its replica writes the pointers first
//!   there before the view     the build
//! ```
//!
//! # Invariants
//!
//! * **VN1** Whichever way a row comes to a replica of the base, its pointers are written, or stand in a batch log, or the build will see it.
//! * **VN2** A write is acknowledged when its pointers are, at its level.

mod build;
mod clean;
mod read;
mod repair;

pub(crate) use clean::CLEANERS_MAX;

use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::Reader;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use quorate_cluster::Metadata;
use quorate_cluster::TableSchema;
use quorate_types::ConsistencyLevel;
use quorate_types::Token;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The level that waits for every replica there is: ALL waits for as many as the keyspace wishes for.
fn every_replica(metadata: &Metadata, table: &TableSchema) -> ConsistencyLevel {
    let keyspace = metadata.keyspace(&table.keyspace);
    let lacking = keyspace.ok().and_then(|keyspace| {
        let count = metadata.replicas(keyspace, Token::MAX).natural.len();
        (count < keyspace.replication.total_factor() as usize).then_some(count)
    });
    match lacking {
        Some(1) => ConsistencyLevel::One,
        Some(2) => ConsistencyLevel::Two,
        Some(3) => ConsistencyLevel::Three,
        Some(_) | None => ConsistencyLevel::All,
    }
}

/// Reads, builds, cleans and repairs materialized views.
#[derive(Clone)]
pub(crate) struct ViewService<W: World>(Arc<ViewServiceInner<W>>);

struct ViewServiceInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    replica: LocalReplica<W>,
    writer: Writer<W>,
    reader: Reader<W>,
    /// One permit for each task that deletes the stale view entries found by a read.
    cleaners: Semaphore,
}

impl<W: World> Deref for ViewService<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> ViewService<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        replica: &LocalReplica<W>,
        writer: &Writer<W>,
        reader: &Reader<W>,
    ) -> Self {
        Self(Arc::new(ViewServiceInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            cleaners: Semaphore::new(CLEANERS_MAX),
        }))
    }

    fn inner(&self) -> &ViewServiceInner<W> {
        &self.0
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn writer(&self) -> &Writer<W> {
        &self.0.writer
    }

    fn reader(&self) -> &Reader<W> {
        &self.0.reader
    }
}

#[cfg(test)]
mod tests;
