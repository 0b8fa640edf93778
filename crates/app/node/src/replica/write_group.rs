//! Applies the mutations of a logged batch as one group of the commit log, of which a crash leaves all or none.

use super::LocalReplica;
use super::admission::AdmittedPlan;
use super::batch_record::batch_record;
use super::write_kind::WriteKind;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::Access;
use quorate_coordinator::check_mode;
use quorate_data::EncodedMutation;
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::TokenRange;
use quorate_verify::Superseded;
use std::sync::Arc;

/// The mutations of a batch, whose only replica is this node. Their writes are therefore not diverted.
pub(crate) struct WriteGroup<W: World> {
    pub(crate) replica: Arc<LocalReplica<W>>,
    pub(crate) mutations: Vec<EncodedMutation>,
    /// The batch's timestamp in microseconds.
    pub(crate) timestamp: i64,
    /// Whether every mutation is checked for being superseded.
    pub(crate) always_check: bool,
}

/// The result of a [`WriteGroup`].
pub(crate) enum GroupOutcome {
    /// Nothing was written.
    Refused,
    /// All mutations are applied. Each has an entry, which is set if it was found to be superseded.
    Applied(Vec<Option<Superseded>>),
    /// The group is applied, but a metadata change has invalidated its plan meanwhile.
    Outdated,
    /// The engine has failed or is late, and may have logged the group.
    Unknown(PeerFailure),
}

impl<W: World> WriteGroup<W> {
    /// Applies the group.
    pub(crate) async fn apply(self) -> GroupOutcome {
        let replica = &self.replica;
        let (admitted, applied) = {
            // BL4, BL6: a search of the batch log and a repair wait for this group.
            let key = self.mutations.first().map_or(&[][..], |one| &one.key[..]);
            let _submission = replica.open_batches.begin_submission(key);
            let admitted: Option<Vec<_>> =
                self.mutations.iter().map(|one| self.admit(one)).collect();
            let Some(admitted) = admitted else {
                return GroupOutcome::Refused;
            };
            let engine = replica.context.engine();
            (admitted, engine.apply_group(self.mutations.clone()))
        };
        let results = applied.await;
        if results.iter().all(Result::is_err) {
            let mut errors = results.into_iter().filter_map(Result::err);
            return match errors.find(|error| !has_no_effect(error)) {
                Some(error) => GroupOutcome::Unknown(error.into()),
                None => GroupOutcome::Refused,
            };
        }
        let is_valid = admitted.into_iter().all(|one| replica.is_still_valid(one));
        if !is_valid || results.iter().any(Result::is_err) {
            self.log_for_replay().await;
            return GroupOutcome::Outdated;
        }
        if !self.always_check && !results.contains(&Ok(true)) {
            return GroupOutcome::Applied(vec![None; results.len()]);
        }
        let mut checks = Vec::with_capacity(results.len());
        for (mutation, result) in self.mutations.iter().zip(results) {
            checks.push(self.find_superseded(mutation, result == Ok(true)));
        }
        GroupOutcome::Applied(join_all(checks).await)
    }

    /// Makes the checks of a client's write. Returns `None` if one fails, or if the write needs more than the engine.
    fn admit(&self, mutation: &EncodedMutation) -> Option<AdmittedPlan> {
        let replica = &self.replica;
        let kind = replica.context.cluster.with_metadata(|metadata| {
            check_mode(metadata, mutation).ok()?;
            Some(WriteKind::of(mutation, metadata))
        });
        let kind = kind.filter(|kind| matches!(kind, WriteKind::Plain))?;
        replica
            .check_disk_space(mutation, &kind, DiskAdmission::Everything)
            .ok()?;
        let range = || TokenRange::only(mutation.token());
        replica.admit_planned(Access::Write, (mutation.table, mutation.epoch), range)
    }

    async fn find_superseded(
        &self,
        mutation: &EncodedMutation,
        is_suspect: bool,
    ) -> Option<Superseded> {
        if !is_suspect && !self.always_check {
            return None;
        }
        let check = &self.replica.superseded_check;
        check.check(mutation.clone(), self.always_check).await
    }

    /// Stores the batch in this node's batch log, because it may lack the entries for a new view or feed.
    async fn log_for_replay(&self) {
        let context = &self.replica.context;
        let key = Bytes::copy_from_slice(&context.world.random().to_be_bytes());
        let encoded = self.mutations.iter().map(EncodedMutation::bytes);
        let record = batch_record(&key, context.clock.write_millis(), self.timestamp, encoded);
        if let Err(error) = self.replica.apply_here(record.into()).await {
            tracing::debug!(%error, "failed to log a batch that was applied under an outdated plan");
        }
    }
}

/// Returns whether an error proves that its mutation was not written.
const fn has_no_effect(error: &EngineError) -> bool {
    error.is_overloaded()
        || matches!(
            error,
            EngineError::UnknownTable(_) | EngineError::Stale(_) | EngineError::TooLarge { .. }
        )
}
