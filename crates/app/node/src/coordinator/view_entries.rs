//! Derives the materialized view entries of a base table write, and writes them.
//!
//! The invariants are in `services/views.rs`.

use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::write_path::Writer;
use quorate_cluster::Metadata;
use quorate_data::Mutation;
use quorate_data::paxos_state::PaxosInstance;
use quorate_lwt::accept::cleanup_level;
use quorate_query::view;
use quorate_query::view::{ViewEntry, ViewMapping};
use quorate_types::{ConsistencyLevel, Epoch, FailureReason, RequestError};
use std::sync::Arc;

/// The number of view entries written concurrently when their number is not determined by a client's request.
pub(crate) const ENTRIES_AT_ONCE: usize = 128;

impl<W: World> Writer<W> {
    /// Adds the view entries that a request's mutations need. Returns whether there are any.
    #[inline]
    pub(crate) fn add_view_entries(
        &self,
        metadata: &Metadata,
        mutations: &mut Vec<Mutation>,
    ) -> Result<bool, RequestError> {
        if !metadata.keyspaces.directory().has_views() {
            return Ok(false);
        }
        let view_entries = self.view_entries_of(metadata, mutations)?;
        let has_some = !view_entries.is_empty();
        mutations.extend(view::mutations(metadata, view_entries));
        Ok(has_some)
    }

    /// Returns the view entries that a client's mutations need, or the error that rejects the mutations.
    pub(crate) fn view_entries_of(
        &self,
        metadata: &Metadata,
        mutations: &[Mutation],
    ) -> Result<Vec<ViewEntry>, RequestError> {
        let (mut view_entries, mut bytes) = (Vec::new(), 0);
        let bytes_max = self.context.config.mutation_bytes_max;
        for mutation in mutations {
            for view_entry in self.view_entries_since(metadata, mutation, Epoch::NONE) {
                let view_entry = view_entry?;
                // Each entry repeats keys that occur only once in the mutation.
                bytes += view_entry.bytes();
                if bytes > bytes_max {
                    return Err(RequestError::Invalid(format!(
                        "Rejected an oversized mutation: its materialized view updates exceed {bytes_max} bytes"
                    )));
                }
                view_entries.push(view_entry);
            }
        }
        Ok(view_entries)
    }

    /// Returns the entries of a mutation in the views that were created after `epoch`.
    fn view_entries_since<'a>(
        &'a self,
        metadata: &'a Metadata,
        mutation: &'a Mutation,
        epoch: Epoch,
    ) -> impl Iterator<Item = Result<ViewEntry, RequestError>> + 'a {
        let views = metadata
            .keyspaces
            .directory()
            .views_since(mutation.table, epoch);
        let views = views.filter_map(|table| ViewMapping::of(metadata, table.id));
        views.flat_map(|view| {
            view.view_entries(mutation, self.context.clock.next_timestamp().micros())
        })
    }

    /// Returns whether a mutation was planned before one of its table's views was created.
    pub(crate) fn lacks_view_entries(&self, mutation: &Mutation) -> bool {
        let metadata = self.context.peek();
        let mut later = metadata
            .keyspaces
            .directory()
            .views_since(mutation.table, mutation.epoch);
        later.next().is_some()
    }

    /// Writes the view entries that a late mutation lacks. This precedes applying it, because the view build
    /// may have passed its rows.
    pub(crate) async fn write_entries_for_late(
        self: &Arc<Self>,
        metadata: &Arc<Metadata>,
        late: &Mutation,
    ) -> Result<(), PeerFailure> {
        let write = |level| self.write_entries_for(metadata, late, late.epoch, level);
        let written = match write(ConsistencyLevel::Quorum).await {
            // No client waits for a plain hint, and it must not hold up later ones while a datacenter is down.
            Err(RequestError::Unavailable { .. }) if !late.has_paxos_state() => {
                write(ConsistencyLevel::One).await
            }
            written => written,
        };
        let failed = |error: RequestError| {
            let message =
                format!("failed to write the materialized view entries for the mutation: {error}");
            PeerFailure::new(FailureReason::Unknown, &message)
        };
        written.map_err(failed)
    }

    /// Writes the view entries for rows that an LWT round is about to propose, because from then on any round
    /// may find them decided. Returns whether the entries also reached `level`, which the round's clients
    /// wait for.
    pub(crate) async fn write_entries_for_proposal(
        self: &Arc<Self>,
        metadata: &Arc<Metadata>,
        instance: &PaxosInstance,
        rows: &Mutation,
        level: ConsistencyLevel,
    ) -> Result<bool, RequestError> {
        use ConsistencyLevel::{Any, One};
        let is_transactional = metadata
            .table_by_id(instance.table)
            .is_some_and(|table| table.is_transactional());
        let quorum = match instance.datacenter {
            Some(_) => ConsistencyLevel::LocalQuorum,
            // Any round may repeat a Finish, and the partition stays locked until that succeeds.
            None if is_transactional => cleanup_level(metadata, instance.table),
            None => ConsistencyLevel::Quorum,
        };
        self.write_entries_for(metadata, rows, Epoch::NONE, quorum)
            .await?;
        if [Any, One, quorum].contains(&level) {
            return Ok(true);
        }
        let written = self
            .write_entries_for(metadata, rows, Epoch::NONE, level)
            .await;
        Ok(written.is_ok())
    }

    /// Writes the entries for rows that can no longer be rejected, in the views created after `epoch`. A
    /// value that is too long for a key gets no entry.
    async fn write_entries_for(
        self: &Arc<Self>,
        metadata: &Arc<Metadata>,
        rows: &Mutation,
        epoch: Epoch,
        level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        let mut view_entries = self.view_entries_since(metadata, rows, epoch).flatten();
        loop {
            let some: Vec<ViewEntry> = view_entries.by_ref().take(ENTRIES_AT_ONCE).collect();
            if some.is_empty() {
                return Ok(());
            }
            self.write_view_entries(metadata, some, level).await?;
        }
    }

    pub(crate) async fn write_view_entries(
        self: &Arc<Self>,
        metadata: &Arc<Metadata>,
        view_entries: Vec<ViewEntry>,
        level: ConsistencyLevel,
    ) -> Result<(), RequestError> {
        let mutations = view::mutations(metadata, view_entries).into_iter();
        let pieces = mutations
            .flat_map(|one| self.context.split_mutation(one))
            .collect();
        let request = self.internal_write_request(metadata, level);
        self.write(&request, pieces).await.map(drop)
    }

    /// Returns whether a write failed because a view in its plan was dropped. That must not fail the write to
    /// the base table.
    pub(crate) async fn has_lost_view(&self, planned: &Metadata, error: &RequestError) -> bool {
        let RequestError::WriteFailure { failures, .. } = error else {
            return false;
        };
        let mut reasons = failures.iter().map(|(_, reason)| *reason);
        if !planned.keyspaces.directory().has_views()
            || !reasons.any(|one| one == FailureReason::IncompatibleSchema)
        {
            return false;
        }
        self.metadata_service.catch_up().await;
        let (now, mut views) = (
            self.context.current_metadata(),
            planned.keyspaces.directory().views(),
        );
        views.any(|(table, _)| now.table_by_id(table.id).is_none())
    }
}

/// Returns whether a mutation belongs to a view.
pub(crate) fn is_view_entry(metadata: &Metadata, mutation: &Mutation) -> bool {
    let table = metadata.table_by_id(mutation.table);
    table.is_some_and(|table| table.view.is_some())
}
