//! Chooses the replicas that a range is repaired from.

use super::error::RecoveryError;
use crate::context::NodeContext;
use crate::context::sources::{is_reachable, source_of};
use crate::{Condition, World};
use quorate_cluster::ReplicaSet;
use quorate_coordinator::{Source, sources_cover_quorums, sources_suffice};
use quorate_types::HostId;

/// The other current replicas of a range.
pub(super) struct Sources<'a, W: World> {
    context: &'a NodeContext<W>,
    set: &'a ReplicaSet,
}

impl<'a, W: World> Sources<'a, W> {
    pub(super) const fn of(context: &'a NodeContext<W>, set: &'a ReplicaSet) -> Self {
        Self { context, set }
    }

    /// Returns the replicas to compare with, or the reason to wait. Fenced ones are used only if necessary.
    pub(super) fn choose(&self) -> Result<Vec<HostId>, RecoveryError> {
        let classify = |host| source_of(self.context, host);
        let sources: Vec<(HostId, Source)> =
            self.others().map(|host| (host, classify(host))).collect();
        let having = |wanted: Source| {
            let matching = sources.iter().filter(move |(_, source)| *source == wanted);
            matching.map(|(host, _)| *host)
        };
        let known = |host| {
            sources
                .iter()
                .find(|(other, _)| *other == host)
                .map_or(Source::Unreachable, |(_, source)| *source)
        };
        if self.satisfy(sources_cover_quorums, known) {
            Ok(having(Source::Healthy).collect())
        } else if self.satisfy(sources_suffice, known) {
            let fenced =
                having(Source::Incomplete).filter(|host| is_reachable(self.context, *host));
            Ok(having(Source::Healthy).chain(fenced).collect())
        } else {
            let missing = self
                .context
                .waiting_for_sources(having(Source::Unreachable));
            Err(RecoveryError::SourcesUnreachable(missing))
        }
    }

    pub(super) fn healthy(&self) -> Vec<HostId> {
        let others = self.others();
        others
            .filter(|host| source_of(self.context, *host) == Source::Healthy)
            .collect()
    }

    /// Returns whether replicas that are healthy and have no corrupt file hold every quorum write that has another copy.
    pub(super) fn allow_discarding(&self) -> bool {
        let classify = |host| {
            if self.context.has_condition(host, Condition::CorruptFile) {
                Source::Unreachable
            } else {
                source_of(self.context, host)
            }
        };
        let are_enough = |replicas, quorum, sources: &[Source]| {
            // No other replicas cover a write quorum of one, so waiting for more than all of them would never end.
            sources.iter().all(|source| *source == Source::Healthy)
                || sources_cover_quorums(replicas, quorum, sources)
        };
        self.others().next().is_some() && self.satisfy(are_enough, classify)
    }

    fn others(&self) -> impl Iterator<Item = HostId> {
        let replicas = self.set.natural.iter().map(|replica| replica.host_id);
        replicas.filter(|host| *host != self.context.me())
    }

    /// Applies a rule to all replicas, for QUORUM, and to those of this datacenter, for LOCAL_QUORUM.
    fn satisfy(
        &self,
        rule: impl Fn(usize, usize, &[Source]) -> bool,
        classify: impl Fn(HostId) -> Source,
    ) -> bool {
        [false, true].into_iter().all(|is_local| {
            let here = &self.context.identity().datacenter;
            let replicas = self
                .set
                .natural
                .iter()
                .filter(|replica| !is_local || replica.datacenter == *here);
            let others = replicas.clone().map(|replica| replica.host_id);
            let sources: Vec<Source> = others
                .filter(|host| *host != self.context.me())
                .map(&classify)
                .collect();
            let count = replicas.count();
            rule(
                count,
                self.set.policy.smallest_protected_write(count, is_local),
                &sources,
            )
        })
    }
}
