//! Named guarantees, evaluated from the replicas that answered a request. `docs/reference/receipts.md` defines them.

use quorate_cluster::{Access, Metadata, ReplicaSet, ReplicationStrategy};
use quorate_types::{HostId, ProtocolBug, TableId};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// The replicas among which a quorum is counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All replicas of the partition.
    Cluster,
    /// The replicas in one datacenter.
    Datacenter(Arc<str>),
}

impl Scope {
    /// Returns the kind of scope, as the client protocols name it.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Datacenter(_) => "datacenter",
        }
    }

    /// Returns the name of the datacenter, or `None` for the cluster.
    pub fn datacenter(&self) -> Option<&str> {
        match self {
            Self::Cluster => None,
            Self::Datacenter(name) => Some(name),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Datacenter(name) => write!(f, "datacenter {name}"),
        }
    }
}

/// A property that a successful request is proven to have. A read *includes* a write if it returns that write or
/// one that wins over it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// The request took effect at one instant, in one real-time order with the transactions, LWTs and serial reads of
    /// all transactional tables.
    StrictlySerializable,
    /// The request is in one real-time order with the partition's LWTs and serial reads in this scope.
    Linearizable(Scope),
    /// A write quorum of this scope holds the write.
    QuorumCommitted(Scope),
    /// The read includes every write that was `QuorumCommitted` in this scope before the read began.
    ReadAfterWrite(Scope),
    /// A write quorum holds the result, so every later `ReadAfterWrite` read in this scope includes it.
    MonotonicQuorumReads(Scope),
    /// The read includes every write that was acknowledged at ONE or above more than this long before it began.
    BoundedStaleness(Duration),
    /// The read includes the session's earlier writes.
    ReadYourWrites,
    /// The read includes the results of the session's earlier reads.
    MonotonicReads,
    /// None of the guarantees above holds.
    Eventual,
    /// The write, or a part of it, is stored only as a hint and cannot be read yet.
    Hinted,
    /// Every part of the batch will be applied. Reads may see some parts before the others.
    AtomicBatch,
}

impl Guarantee {
    /// Returns the name in the client protocols.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::StrictlySerializable => "strictly_serializable",
            Self::Linearizable(_) => "linearizable",
            Self::QuorumCommitted(_) => "quorum_committed",
            Self::ReadAfterWrite(_) => "read_after_write",
            Self::MonotonicQuorumReads(_) => "monotonic_quorum_reads",
            Self::BoundedStaleness(_) => "bounded_staleness",
            Self::ReadYourWrites => "read_your_writes",
            Self::MonotonicReads => "monotonic_reads",
            Self::Eventual => "eventual",
            Self::Hinted => "hinted",
            Self::AtomicBatch => "atomic_batch",
        }
    }

    /// Returns the scope, if this guarantee has one.
    pub const fn scope(&self) -> Option<&Scope> {
        match self {
            Self::Linearizable(scope)
            | Self::QuorumCommitted(scope)
            | Self::ReadAfterWrite(scope)
            | Self::MonotonicQuorumReads(scope) => Some(scope),
            _ => None,
        }
    }

    /// Returns the bound of [`Self::BoundedStaleness`].
    pub const fn max_staleness(&self) -> Option<Duration> {
        match self {
            Self::BoundedStaleness(bound) => Some(*bound),
            _ => None,
        }
    }

    /// Returns whether this guarantee takes the place of `Eventual` and `Hinted`.
    const fn exceeds_eventual(&self) -> bool {
        !matches!(self, Self::Eventual | Self::Hinted | Self::AtomicBatch)
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name();
        match (self.scope(), self.max_staleness()) {
            (Some(scope), _) => write!(f, "{name}({scope})"),
            (_, Some(bound)) if bound.is_zero() => write!(f, "{name}(0ms)"),
            (_, Some(bound)) => write!(f, "{name}({bound:?})"),
            (None, None) => f.write_str(name),
        }
    }
}

/// A sorted set of guarantees, with at most one staleness bound.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Guarantees(Vec<Guarantee>);

impl Guarantees {
    /// Returns the set that promises only eventual consistency.
    pub fn eventual() -> Self {
        Self(vec![Guarantee::Eventual])
    }

    /// Evaluates a write that `holders` have acknowledged. `replicas` must carry the table's quorum policy.
    pub fn of_write(
        metadata: &Metadata,
        table: TableId,
        replicas: &ReplicaSet,
        holders: &[HostId],
    ) -> Self {
        let mut guarantees = Self::eventual();
        for scope in scopes(metadata, table) {
            if is_write_quorum(replicas, &scope, Access::Write, holders) {
                guarantees.add(Guarantee::QuorumCommitted(scope));
            }
        }
        guarantees
    }

    /// Evaluates a read whose result includes the data of the replicas in `included`, and is known to be stored on
    /// `holders`. `replicas` must carry the table's quorum policy.
    pub fn of_read(
        metadata: &Metadata,
        table: TableId,
        replicas: &ReplicaSet,
        included: &[HostId],
        holders: &[HostId],
    ) -> Self {
        let mut guarantees = Self::eventual();
        for scope in scopes(metadata, table) {
            if replicas
                .intersects_write_quorums(scope.datacenter(), |host| included.contains(&host))
            {
                guarantees.add(Guarantee::ReadAfterWrite(scope.clone()));
            }
            if is_write_quorum(replicas, &scope, Access::Read, holders) {
                guarantees.add(Guarantee::MonotonicQuorumReads(scope));
            }
        }
        guarantees
    }

    /// Adds a guarantee, and removes those that it replaces.
    pub fn add(&mut self, guarantee: Guarantee) {
        self.0.push(guarantee);
        self.0.sort();
        // Of two staleness bounds, the smaller one sorts first and remains.
        self.0
            .dedup_by(|next, kept| next.name() == kept.name() && next.scope() == kept.scope());
        if self.0.iter().any(Guarantee::exceeds_eventual) {
            self.0
                .retain(|one| !matches!(one, Guarantee::Eventual | Guarantee::Hinted));
        } else if self.0.contains(&Guarantee::Hinted) {
            self.0.retain(|one| *one != Guarantee::Eventual);
        }
    }

    /// Returns the guarantees of a request with two parts: those that both have, with the larger staleness bound.
    pub(super) fn intersection(&self, other: &Self) -> Self {
        let bound = |part: &Self| part.iter().find_map(Guarantee::max_staleness);
        let bounds = bound(self).zip(bound(other));
        let weakest = if self.contains(&Guarantee::Hinted) || other.contains(&Guarantee::Hinted) {
            Guarantee::Hinted
        } else {
            Guarantee::Eventual
        };
        let common = self.iter().filter(|one| other.contains(one)).cloned();
        common
            // The parts are separate snapshots, so the whole has no single place in the order.
            .filter(|one| {
                !matches!(
                    one,
                    Guarantee::StrictlySerializable | Guarantee::Linearizable(_)
                )
            })
            .chain(bounds.map(|(one, other)| Guarantee::BoundedStaleness(one.max(other))))
            .chain([weakest])
            .collect()
    }

    /// Returns a rank by which the parts of one request can be compared. A smaller rank is weaker.
    pub(super) fn strength(&self) -> usize {
        self.iter().filter(|one| one.exceeds_eventual()).count()
    }
}

impl Deref for Guarantees {
    type Target = [Guarantee];

    fn deref(&self) -> &[Guarantee] {
        &self.0
    }
}

impl FromIterator<Guarantee> for Guarantees {
    fn from_iter<I: IntoIterator<Item = Guarantee>>(guarantees: I) -> Self {
        let mut set = Self::default();
        for guarantee in guarantees {
            set.add(guarantee);
        }
        set
    }
}

impl fmt::Display for Guarantees {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.iter().map(ToString::to_string).collect();
        f.write_str(&names.join(", "))
    }
}

/// Returns the scopes in which a table has quorums. `SimpleStrategy` ignores datacenters, so it has only one.
fn scopes(metadata: &Metadata, table: TableId) -> Vec<Scope> {
    let table = metadata.table_by_id(table);
    let keyspace = table.and_then(|table| metadata.keyspace(&table.keyspace).ok());
    let mut scopes = vec![Scope::Cluster];
    if let Some(keyspace) = keyspace
        && let ReplicationStrategy::NetworkTopology { factors } = &keyspace.replication
    {
        scopes.extend(
            factors
                .keys()
                .map(|name| Scope::Datacenter(Arc::from(name.as_str()))),
        );
    }
    scopes
}

fn is_write_quorum(
    replicas: &ReplicaSet,
    scope: &Scope,
    access: Access,
    holders: &[HostId],
) -> bool {
    let has = |host| holders.contains(&host);
    if ProtocolBug::CountAllDatacenters.is_injected()
        && let Scope::Datacenter(name) = scope
    {
        let local = replicas.all().filter(|one| one.datacenter == *name);
        return holders.len() > local.count() / 2;
    }
    if ProtocolBug::IgnoreOneLayout.is_injected() {
        let current = ReplicaSet {
            next: None,
            ..replicas.clone()
        };
        return current.is_write_quorum(scope.datacenter(), access, has);
    }
    replicas.is_write_quorum(scope.datacenter(), access, has)
}

/// Qualifications of a request's guarantees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flags {
    /// A replica may have acknowledged the write before syncing it, so a power failure can lose that copy.
    pub unsynced: bool,
    /// The read is a vector search, which may miss rows.
    pub approximate: bool,
    /// A written cell lost on arrival to a higher timestamp.
    pub superseded: bool,
}

impl Flags {
    /// Returns the names of the flags that are set.
    pub fn names(self) -> Vec<&'static str> {
        let names = [
            self.unsynced.then_some("unsynced"),
            self.approximate.then_some("approximate"),
            self.superseded.then_some("superseded"),
        ];
        names.into_iter().flatten().collect()
    }

    pub(super) const fn union(self, other: Self) -> Self {
        Self {
            unsynced: self.unsynced || other.unsynced,
            approximate: self.approximate || other.approximate,
            superseded: self.superseded || other.superseded,
        }
    }
}
