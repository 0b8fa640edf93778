//! Quorum policies: the minimum levels and quorum sizes of a table, and the sets of replicas that they accept.
//!
//! A [`ReplicaSet`] that is looked up for a table carries the table's policy. While the policy changes, the pending
//! replicas are the current ones with the new policy, so the rules of a range movement cover the change.
//!
//! Sizes here are computed from the replicas that exist, as in post-streaming repair. A consistency level counts from
//! the replication factor, and so never requires fewer.
//!
//! # Invariants
//!
//! * **QP1** In each scope, every read quorum intersects every write quorum.
//! * **QP2** Every acknowledged write is on replicas that satisfy the table's current `min_write_level`, even if it is
//!   older than that setting, unless a node still owes a handover of its range.

use crate::{
    Access, Keyspace, PendingReplicas, Replica, ReplicaSet, TableConsistency, TableSchema, Topology,
};
use quorate_types::{ConsistencyLevel, HostId, ProtocolBug, Token};
use std::iter::once;
use std::sync::Arc;

/// The minimum levels and quorum sizes of a table under one replication strategy.
///
/// The methods take the number of `replicas` in a scope: one datacenter if `is_local`, otherwise the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuorumPolicy {
    /// The minimum level of writes.
    pub min_write_level: Option<ConsistencyLevel>,
    /// The minimum level of reads.
    pub min_read_level: Option<ConsistencyLevel>,
    /// The size of a read quorum, or `None` for majorities.
    pub read_quorum: Option<u8>,
    /// Whether the strategy has factors for several datacenters. A cluster-wide quorum is then always a majority.
    /// It is false if none of the fields above is set.
    pub spans_datacenters: bool,
    /// Whether a write quorum is at least a majority, so that view entries are as durable as the LWT that wrote them.
    pub is_view: bool,
    /// A node that owes a handover of the range, and so may have the only copy of a write (**AB3**). If there are
    /// several, it is one that is not a replica.
    pub debtor: Option<HostId>,
}

const fn majority(replicas: usize) -> usize {
    replicas / 2 + 1
}

impl QuorumPolicy {
    /// Returns the configured size of a read quorum, if it applies to the scope.
    #[inline]
    fn custom_size(self, is_local: bool) -> Option<usize> {
        self.read_quorum
            .filter(|_| is_local || !self.spans_datacenters)
            .map(usize::from)
    }

    /// Returns the size R of a read quorum.
    #[inline]
    pub fn read_size(self, replicas: usize, is_local: bool) -> usize {
        self.custom_size(is_local).unwrap_or(majority(replicas))
    }

    /// Returns the size W of a write quorum (**QP1**).
    #[inline]
    pub fn write_size(self, replicas: usize, is_local: bool) -> usize {
        let Some(read_size) = self.custom_size(is_local) else {
            return majority(replicas);
        };
        let floor = if self.is_view { majority(replicas) } else { 1 };
        (replicas + 1).saturating_sub(read_size).max(floor)
    }

    /// Returns the fewest replicas that may hold a quorum write or an LWT. Paxos always uses majorities.
    #[inline]
    pub fn smallest_quorum(self, replicas: usize, is_local: bool) -> usize {
        if ProtocolBug::MajoritiesForQuorums.is_injected() {
            return majority(replicas);
        }
        self.write_size(replicas, is_local).min(majority(replicas))
    }

    /// Returns the fewest replicas that may hold a write whose copies must be restored after a replica has lost
    /// data: a quorum write, an LWT, or a write at the minimum level (**QP2**).
    pub fn smallest_protected_write(self, replicas: usize, is_local: bool) -> usize {
        let quorum = self.smallest_quorum(replicas, is_local);
        match self.min_write_level {
            Some(ConsistencyLevel::Two) if !is_local => quorum.min(2),
            Some(ConsistencyLevel::Three) if !is_local => quorum.min(3),
            _ => quorum,
        }
    }

    /// Returns the minimum level for a kind of access.
    #[inline]
    pub const fn minimum(self, access: Access) -> Option<ConsistencyLevel> {
        match access {
            Access::Read => self.min_read_level,
            Access::Write => self.min_write_level,
        }
    }

    /// Returns whether the minimum level lets a write succeed on any single replica.
    pub const fn allows_single_copy(self) -> bool {
        matches!(
            self.min_write_level,
            None | Some(ConsistencyLevel::One | ConsistencyLevel::LocalOne)
        )
    }
}

/// The current or the pending replicas of a token, with their policy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Side<'s> {
    pub(crate) replicas: &'s [Arc<Replica>],
    pub(crate) policy: QuorumPolicy,
}

impl<'s> Side<'s> {
    /// Returns the replicas in a datacenter, or all of them for `None`.
    pub(crate) fn within(
        self,
        datacenter: Option<&'s str>,
    ) -> impl Iterator<Item = &'s Arc<Replica>> {
        self.replicas
            .iter()
            .filter(move |one| datacenter.is_none_or(|name| name == &*one.datacenter))
    }

    /// Returns the scope of each replica's datacenter, with repetitions.
    pub(crate) fn datacenters(self) -> impl Iterator<Item = Option<&'s str>> {
        self.replicas.iter().map(|one| Some(&*one.datacenter))
    }

    /// Returns the number of replicas in a scope that satisfy `has`, and the number of all replicas in it.
    pub(crate) fn count(
        self,
        datacenter: Option<&str>,
        has: &impl Fn(HostId) -> bool,
    ) -> (usize, usize) {
        let (mut having, mut all) = (0, 0);
        for one in self.replicas {
            if datacenter.is_none_or(|name| name == &*one.datacenter) {
                having += usize::from(has(one.host_id));
                all += 1;
            }
        }
        (having, all)
    }

    pub(crate) fn is_write_quorum(
        self,
        datacenter: Option<&str>,
        has: &impl Fn(HostId) -> bool,
    ) -> bool {
        let (having, all) = self.count(datacenter, has);
        having >= self.policy.write_size(all, datacenter.is_some())
    }

    fn intersects_write_quorums(
        self,
        datacenter: Option<&str>,
        has: &impl Fn(HostId) -> bool,
    ) -> bool {
        let (having, all) = self.count(datacenter, has);
        having > 0 && all - having < self.policy.write_size(all, datacenter.is_some())
    }

    fn intersects_allowed_writes(self, has: &impl Fn(HostId) -> bool) -> bool {
        use ConsistencyLevel::{All, EachQuorum, LocalQuorum, Quorum, Three, Two};
        let intersects = |datacenter: Option<&str>| self.intersects_write_quorums(datacenter, has);
        let (having, all) = self.count(None, has);
        having > 0
            && match self.policy.min_write_level {
                Some(LocalQuorum) if self.policy.spans_datacenters => {
                    self.datacenters().all(intersects)
                }
                Some(EachQuorum) if self.policy.spans_datacenters => {
                    self.datacenters().any(intersects)
                }
                Some(Quorum | LocalQuorum | EachQuorum) => intersects(None),
                Some(Two) => all - having < 2,
                Some(Three) => all - having < 3,
                Some(All) => true,
                _ => having == all,
            }
    }
}

/// In these predicates, `has` selects replicas, and the scope is a `datacenter`, or the cluster for `None`.
impl ReplicaSet {
    pub(crate) fn current_side(&self) -> Side<'_> {
        Side {
            replicas: &self.natural,
            policy: self.policy,
        }
    }

    /// Returns the pending replicas, if this kind of access must satisfy its level on them.
    pub(crate) fn pending_side(&self, access: Access) -> Option<Side<'_>> {
        let next = self
            .next
            .as_deref()
            .filter(|next| access == Access::Write || next.is_settling)?;
        Some(Side {
            replicas: &next.replicas,
            policy: next.policy,
        })
    }

    pub(crate) fn sides(&self, access: Access) -> impl Iterator<Item = Side<'_>> {
        once(self.current_side()).chain(self.pending_side(access))
    }

    /// Returns whether the replicas that hold a write, or the result of a read, are a write quorum.
    pub fn is_write_quorum(
        &self,
        datacenter: Option<&str>,
        access: Access,
        has: impl Fn(HostId) -> bool,
    ) -> bool {
        self.sides(access)
            .all(|side| side.is_write_quorum(datacenter, &has))
    }

    /// Returns whether a read of the replicas includes every write that a write quorum has acknowledged.
    pub fn intersects_write_quorums(
        &self,
        datacenter: Option<&str>,
        has: impl Fn(HostId) -> bool,
    ) -> bool {
        self.sides(Access::Read)
            .all(|side| side.intersects_write_quorums(datacenter, &has))
    }

    /// Returns whether a read of the replicas includes every write that a majority of all replicas has applied.
    pub fn intersects_majorities(&self, has: impl Fn(HostId) -> bool) -> bool {
        self.sides(Access::Read).all(|side| {
            let (having, all) = side.count(None, &has);
            having > 0 && all - having < side.policy.smallest_quorum(all, false)
        })
    }

    /// Returns whether a read of the replicas includes every write that was acknowledged at ONE or above (**QP2**).
    /// Without a minimum write level, this takes all replicas.
    pub fn intersects_allowed_writes(&self, has: impl Fn(HostId) -> bool) -> bool {
        if let Some(debtor) = self.policy.debtor
            && !(has(debtor) && self.natural.iter().all(|replica| has(replica.host_id)))
        {
            return false; // AB3
        }
        self.sides(Access::Read)
            .all(|side| side.intersects_allowed_writes(&has))
    }

    /// Returns a node that is no longer a replica, but may have the only copy of a write (**AB3**).
    #[inline]
    pub fn outside_debtor(&self) -> Option<HostId> {
        self.policy.debtor.filter(|host| !self.is_natural(*host))
    }

    /// Returns whether the only copy of a write may be on a node that reads do not ask, or will not ask after an abort:
    /// a pending replica, or a former replica before its handover.
    pub fn has_unread_holder(&self) -> bool {
        self.outside_debtor().is_some() || self.gaining().next().is_some()
    }

    /// Returns whether a write that is known only to be on a majority of a scope, as a chosen LWT is, counts as a
    /// quorum write and satisfies the minimum level.
    pub fn majority_satisfies_policy(&self, datacenter: Option<&str>) -> bool {
        use ConsistencyLevel::{EachQuorum, LocalQuorum, Quorum};
        self.sides(Access::Write).all(|side| {
            let (policy, is_whole) = (
                side.policy,
                side.within(datacenter).count() == side.replicas.len(),
            );
            let has_small_quorums = side.datacenters().chain([None]).all(|scope| {
                let all = side.within(scope).count();
                policy.write_size(all, scope.is_some()) <= majority(all)
            });
            has_small_quorums
                && match policy.min_write_level {
                    Some(Quorum) => is_whole,
                    Some(LocalQuorum) => is_whole || policy.spans_datacenters,
                    Some(EachQuorum) => is_whole && !policy.spans_datacenters,
                    _ => policy.allows_single_copy(),
                }
        })
    }

    /// Returns whether the current or the pending policy changes the replicas that a write requires.
    pub fn has_write_policy(&self) -> bool {
        self.sides(Access::Write)
            .any(|side| side.policy.read_quorum.is_some() || !side.policy.allows_single_copy())
    }

    /// Returns the minimum level to report: the pending one if there is one, otherwise the current one.
    pub fn minimum_level(&self, access: Access) -> Option<ConsistencyLevel> {
        let pending = self
            .pending_side(access)
            .and_then(|side| side.policy.minimum(access));
        pending.or(self.policy.minimum(access))
    }

    /// Removes the minimum write level, for a write that must be delivered however few replicas are up.
    #[must_use]
    pub fn without_minimum(mut self) -> Self {
        self.policy.min_write_level = None;
        if let Some(next) = self
            .next
            .as_mut()
            .filter(|next| next.policy.min_write_level.is_some())
        {
            Arc::make_mut(next).policy.min_write_level = None;
        }
        self
    }

    fn attach_policy(
        &mut self,
        keyspace: &Keyspace,
        table: &TableSchema,
        pending: Option<&TableConsistency>,
    ) {
        let current = &table.options.consistency;
        if !current.has_policy() && pending.is_none() {
            return;
        }
        let is_view = table.view.is_some();
        self.policy = QuorumPolicy {
            is_view,
            ..current.policy(&keyspace.replication)
        };
        if pending.is_some() && self.next.is_none() {
            self.next = Some(Arc::new(PendingReplicas {
                strategy: keyspace.replication.clone(),
                replicas: Arc::clone(&self.natural),
                // There is nothing to stream, so the movement starts with its repair.
                is_settling: true,
                policy: self.policy,
            }));
        }
        if let Some(next) = self.next.as_mut().map(Arc::make_mut) {
            next.policy = QuorumPolicy {
                is_view,
                ..pending.unwrap_or(current).policy(&next.strategy)
            };
        }
    }
}

impl<'a> Topology<'a> {
    /// Returns the replicas of `token` with the quorum policy of `table`. The keyspace and the table must belong to
    /// this state.
    #[inline]
    pub fn table_replicas(
        &self,
        keyspace: &Keyspace,
        table: &TableSchema,
        token: Token,
    ) -> ReplicaSet {
        let mut set = self.replicas(keyspace, token);
        if table.options.consistency.has_policy() || self.movement.is_some() {
            set.attach_policy(keyspace, table, self.pending_consistency(table));
        }
        if !self.absences.handovers.is_empty() {
            let debtors = self
                .absences
                .debtors(table.id, self.placements.range_at(token));
            set.policy.debtor = debtors.min_by_key(|host| set.is_natural(*host));
        }
        set
    }

    /// Returns the option that the current movement will give a table or view.
    #[inline]
    pub fn pending_consistency(&self, table: &TableSchema) -> Option<&'a TableConsistency> {
        let base = table.view.as_ref().map_or(table.id, |view| view.base);
        self.movement?.consistency.get(&base)
    }

    /// Returns one table for each combination of current and pending quorum policies in a keyspace.
    pub fn tables_by_policy<'k>(&self, keyspace: &'k Keyspace) -> Vec<&'k Arc<TableSchema>> {
        let (mut seen, mut tables) = (Vec::new(), Vec::new());
        for table in keyspace.tables.values() {
            let set = self.table_replicas(keyspace, table, Token::MAX);
            let current = QuorumPolicy {
                debtor: None,
                ..set.policy
            };
            let policies = (current, set.next.map(|next| next.policy));
            if !seen.contains(&policies) {
                seen.push(policies);
                tables.push(table);
            }
        }
        tables
    }
}
