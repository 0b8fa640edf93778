//! Chooses the replicas that a range is repaired from.

use super::error::RecoveryError;
use crate::World;
use crate::context::NodeContext;
use crate::context::conditions::sources::MissingSources;
use crate::context::fence::Cause;
use quorate_cluster::{Metadata, ReplicaSet};
use quorate_coordinator::{Source, sources_cover_quorums, sources_suffice};
use quorate_types::{HostId, TableId, TokenRange};

/// The other current replicas of a range.
pub(super) struct Sources<'a, W: World> {
    context: &'a NodeContext<W>,
    set: &'a ReplicaSet,
    table: TableId,
}

impl<'a, W: World> Sources<'a, W> {
    pub(super) const fn of(
        context: &'a NodeContext<W>,
        table: TableId,
        set: &'a ReplicaSet,
    ) -> Self {
        Self {
            context,
            set,
            table,
        }
    }

    fn classify(&self, host: HostId) -> Source {
        match self.context.health.source_of(host) {
            Source::Healthy if self.context.peers.is_rebuilding(host, self.table) => {
                Source::Incomplete
            }
            source => source,
        }
    }

    /// Returns the replicas to compare with, or the reason to wait. Fenced ones are used only if necessary.
    pub(super) fn choose(&self) -> Result<Vec<HostId>, RecoveryError> {
        let sources: Vec<(HostId, Source)> = self
            .others()
            .map(|host| (host, self.classify(host)))
            .collect();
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
                having(Source::Incomplete).filter(|host| self.context.health.is_reachable(*host));
            Ok(having(Source::Healthy).chain(fenced).collect())
        } else {
            let missing = MissingSources::new(&self.context.cluster, having(Source::Unreachable));
            Err(RecoveryError::SourcesUnreachable(missing))
        }
    }

    /// Records for `quorate admin verify` which writes a repair of `range` from these replicas may not restore.
    pub(super) fn record_loss(&self, metadata: &Metadata, range: TokenRange) {
        let context = self.context;
        // Repair skips the rows that a source cannot read. Only an ordinary rebuild has handed those over before.
        let may_skip_last_copy =
            context.fence.is_raised() || context.fence.accepts_loss_in(self.table);
        let classify = |host| {
            if may_skip_last_copy && context.fencing.is_corrupt(host, self.table) {
                Source::Incomplete
            } else {
                self.classify(host)
            }
        };
        let losses = &context.loss_store;
        if self.satisfy(sources_cover_quorums, classify) {
            losses.record_replica_loss(metadata, self.table, self.set);
        } else {
            losses.record(metadata, self.table, range, context.me());
        }
    }

    /// Returns the table's ceiling if this node must lower its unseen data before a repair with `hosts` (**RC6**).
    ///
    /// This node may have the only original of a commit unless every majority includes an intact one of the `hosts`.
    pub(super) fn ceiling(&self, metadata: &Metadata, hosts: &[HostId]) -> Option<i64> {
        let ceiling = metadata
            .absences
            .ceiling_of(&metadata.keyspaces, self.table)?;
        let context = self.context;
        let is_intact = |host: HostId| {
            hosts.contains(&host)
                && self.classify(host) == Source::Healthy
                && !metadata.catch_up.is_behind(self.table, host)
                && !context.fencing.is_corrupt(host, self.table)
        };
        let has_lost_writes = matches!(context.fence.cause(), Some((Cause::LostWrites(_), _)));
        (has_lost_writes && !self.set.has_current_majority(|host| !is_intact(host)))
            .then_some(ceiling)
    }

    pub(super) fn healthy(&self) -> Vec<HostId> {
        let others = self.others();
        others
            .filter(|host| self.classify(*host) == Source::Healthy)
            .collect()
    }

    /// Returns whether replicas that are healthy and whose table is intact hold every quorum write that has another copy.
    pub(super) fn allow_discarding(&self) -> bool {
        let classify = |host| {
            if self.context.fencing.is_corrupt(host, self.table) {
                Source::Unreachable
            } else {
                self.classify(host)
            }
        };
        let are_enough = |replicas, quorum, sources: &[Source]| {
            // No other replicas cover a write quorum of one, so waiting for more than all of them would never end.
            sources.iter().all(|source| *source == Source::Healthy)
                || sources_cover_quorums(replicas, quorum, sources)
        };
        self.others().next().is_some() && self.satisfy(are_enough, classify)
    }

    /// Returns the other replicas if all of them can take this node's readable rows now.
    pub(super) fn recipients(&self) -> Option<Vec<HostId>> {
        let context = self.context;
        let is_recovering = context.fence.is_recovering(self.table, TokenRange::FULL);
        let mut recipients = Vec::new();
        for host in self.others() {
            match self.classify(host) {
                Source::Healthy => {}
                // Fenced nodes cannot wait for each other to heal.
                Source::Incomplete if is_recovering => {}
                // The operator has given up the writes that only this replica has.
                Source::Incomplete
                    if context.fence.accepts_loss_of(host)
                        && !context.health.is_reachable(host) => {}
                Source::Incomplete | Source::Unreachable => return None,
            }
            if !context.health.is_reachable(host) {
                continue;
            }
            // Two replicas that gave their rows to each other must not both discard them, so the lower id goes first.
            // A peer that is not fenced waits for this recovery.
            let goes_first = host < context.me()
                && context.fencing.is_corrupt(host, self.table)
                && (!is_recovering || self.classify(host) == Source::Incomplete);
            if goes_first || context.health.is_full(host) {
                return None;
            }
            recipients.push(host);
        }
        (!recipients.is_empty()).then_some(recipients)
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
