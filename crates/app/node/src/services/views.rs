//! Materialized views. A view stores entries that hold only the keys of base rows; see
//! [`quorate_query::view`].
//!
//! `coordinator/view_entries.rs` writes the entries, `views/read.rs` looks up their rows, `views/build.rs` creates them
//! for existing rows, and `views/clean.rs` deletes stale ones.
//!
//! ```text
//!   ordinary write            the row and its entries are in one logged batch
//!   LWT                       the entries are written at a quorum, then the row is proposed
//!   planned before the view   rejected as stale and planned again; for a late write (hint, replay),
//!                             the replica writes the entries first
//!   stored before the view    the build writes the entries; a replica that it left out does so itself
//! ```
//!
//! # Invariants
//!
//! * **VN1** However a row reaches a base replica, its entries are written, are in a batch log, or will be written by
//!   the build, by that replica's catch-up, or by the node that hands the row over.
//! * **VN2** A write is acknowledged only when its entries are acknowledged at its consistency level.
//! * **VN3** A view is read only at levels that the base table can meet without the replicas that the build left out,
//!   and without the former replicas that owe a handover.

mod backfill;
mod build;
mod catch_up;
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
use quorate_cluster::{Metadata, TableSchema};
use quorate_pace::Window;
use quorate_types::{ConsistencyLevel, Token};
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// Returns the level that waits for every existing replica. `ALL` would wait for the replication factor,
/// which may be larger.
pub(super) fn every_replica(metadata: &Metadata, table: &TableSchema) -> ConsistencyLevel {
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
pub(crate) struct ViewService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    replica: Arc<LocalReplica<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
    /// One permit for each task that deletes the stale view entries found by a read.
    cleaners: Semaphore,
    /// The bytes of the pages that scans read.
    page_window: Mutex<Window>,
}

impl<W: World> ViewService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        writer: &Arc<Writer<W>>,
        reader: &Arc<Reader<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            cleaners: Semaphore::new(CLEANERS_MAX),
            page_window: Mutex::new(Window::for_pages(
                backfill::PAGE_BYTES.into(),
                context.config.range_timeout,
            )),
        })
    }
}

#[cfg(test)]
mod tests;
