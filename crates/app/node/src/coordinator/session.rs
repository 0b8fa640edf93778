//! The session of one request: turns the client's token into dependencies for its reads, and adds the request's own
//! reads and writes to the token. Nodes keep no state about a session between requests.
//!
//! `quorate_types::session` defines the token, and `quorate_coordinator::read::Requirement` decides which replicas
//! satisfy a dependency.

mod expiry;

pub(crate) use expiry::Expiry;

use crate::World;
use crate::context::NodeContext;
use bytes::Bytes;
use quorate_cluster::{Access, Level, Metadata, ReplicaSet, ReplicationStrategy};
use quorate_coordinator::read::{Dependencies, Dependency, Read};
use quorate_coordinator::{Answer, Guarantee, Receipt, Scope, Step};
use quorate_types::session::{
    Entry, HOLDERS_MAX, Holders, Prefix, Quorum, SessionToken, Stamp, Tag, TokenError,
};
use quorate_types::sync::lock;
use quorate_types::{
    ConsistencyLevel, HostId, Monotonic, RequestError, TableId, Token, TokenRange,
};
use smallvec::SmallVec;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The number of partition entries beyond which a request uses quorums, which one entry per table can describe.
const PARTITIONS_MAX: usize = 64;
/// The lag that sessions ask replicas to stay within. Entries expire after about half of this time.
const LAG_WANTED: Duration = Duration::from_secs(1);

/// The session of a request. The default is no session.
#[derive(Debug, Clone, Default)]
pub(crate) struct Session(Option<Arc<State>>);

#[derive(Debug)]
struct State {
    started: Monotonic,
    /// This node's run when the request started.
    run: Tag,
    datacenter: Arc<str>,
    /// The unexpired entries of the client's token, with their ages at `started`.
    earlier: SmallVec<(Entry, Duration), 2>,
    /// The partition entries of the client's token, plus the reads and writes that this request has planned.
    partitions: AtomicUsize,
    /// The token for the response.
    token: Mutex<SessionToken>,
}

/// Fails unless the cluster's format level has replica lags.
pub(super) fn check_format_level(metadata: &Metadata, feature: &str) -> Result<(), RequestError> {
    if metadata.level >= Level::CONSISTENCY {
        return Ok(());
    }
    Err(RequestError::Invalid(format!(
        "{feature} need a newer format level: upgrade every node, then run `quorate admin finalize`"
    )))
}

/// Rounds a time up, and adds a millisecond. Two requests in one millisecond may produce equal entries, and an entry
/// that replaces the first must also cover the second.
const fn stamp_at(clock: Tag, now: Monotonic) -> Stamp {
    Stamp {
        clock,
        millis: now.0 / 1_000 + 2,
    }
}

/// Returns whether a Paxos round returned rows without proposing anything. It has then repaired all replicas that it read.
fn is_repaired_read(receipt: &Receipt) -> bool {
    receipt
        .guarantees
        .iter()
        .any(|one| matches!(one, Guarantee::ReadAfterWrite(_)))
        && receipt
            .steps
            .last()
            .is_some_and(|step| step.name == Step::EVALUATE)
}

/// Returns the description of data that is on a majority. A read quorum below a majority can miss such data.
fn majority_of(metadata: &Metadata, table: TableId, partition: Token) -> Quorum {
    let has_small_reads = metadata
        .replicas_in(table, partition)
        .is_some_and(|set| !set.without_minimum().majority_satisfies_policy(None));
    if has_small_reads {
        Quorum::MAJORITY
    } else {
        Quorum::Cluster
    }
}

impl Session {
    /// Validates a client's token and drops its expired entries. An empty token starts a session.
    pub(super) fn open<W: World>(
        context: &NodeContext<W>,
        expiry: &Mutex<Expiry>,
        bytes: &[u8],
        metadata: &Metadata,
        started: Monotonic,
    ) -> Result<Self, RequestError> {
        check_format_level(metadata, "sessions")?;
        let cluster = Tag::of_id(metadata.cluster_id.0);
        let mut token = if bytes.is_empty() {
            SessionToken {
                cluster,
                ..SessionToken::default()
            }
        } else {
            SessionToken::decode(bytes)?
        };
        if token.cluster != cluster {
            return Err(TokenError::Foreign.into());
        }
        let run = Tag::of_number(context.lag.run());
        let mut earlier = SmallVec::new();
        token.entries.retain_mut(|entry| {
            let age = if entry.stamp.clock == run {
                Some(started.since(Monotonic(entry.stamp.millis.saturating_mul(1_000))))
            } else {
                context.runs.age_of(entry.stamp, started)
            };
            // An entry with an unknown clock is older than this request, and ages from now on.
            let age = age.unwrap_or_else(|| {
                entry.stamp = stamp_at(run, started);
                Duration::ZERO
            });
            let stamped = if entry.stamp.clock == run {
                Monotonic(entry.stamp.millis.saturating_mul(1_000))
            } else {
                Monotonic(started.0.saturating_sub(age.as_micros() as u64))
            };
            let is_needed = !lock(expiry).has_expired(context, started, entry, stamped);
            // Entries of other partitions are in a partial token only to be expired.
            if is_needed
                && token
                    .only
                    .zip(entry.partition)
                    .is_none_or(|(only, partition)| only == partition)
            {
                earlier.push((entry.clone(), age));
            }
            is_needed
        });
        let partitions = if token.is_full {
            PARTITIONS_MAX
        } else {
            token
                .entries
                .iter()
                .filter(|entry| entry.partition.is_some())
                .count()
        };
        Ok(Self(Some(Arc::new(State {
            started,
            run,
            datacenter: Arc::clone(&context.identity().datacenter),
            earlier,
            partitions: AtomicUsize::new(partitions),
            token: Mutex::new(token),
        }))))
    }

    /// Returns whether the request belongs to a session.
    pub(crate) const fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the token for the response.
    #[inline]
    pub(crate) fn token(&self) -> Option<Bytes> {
        self.0.as_ref().map(|state| lock(&state.token).encode())
    }

    /// Returns the level with which to plan a write. A write that is only hinted could not be read back.
    #[inline]
    pub(crate) fn write_level(
        &self,
        level: ConsistencyLevel,
        metadata: &Metadata,
        table: TableId,
    ) -> ConsistencyLevel {
        match (&self.0, level) {
            (None, _) => level,
            (Some(state), ConsistencyLevel::Any) => {
                state.level(ConsistencyLevel::One, metadata, table, false)
            }
            (Some(state), _) => state.level(level, metadata, table, false),
        }
    }

    /// Returns the level with which to plan a read of one partition, or of a range.
    pub(super) fn read_level(
        &self,
        level: ConsistencyLevel,
        metadata: &Metadata,
        table: TableId,
        is_range: bool,
    ) -> ConsistencyLevel {
        self.0
            .as_ref()
            .map_or(level, |state| state.level(level, metadata, table, is_range))
    }

    /// Returns the dependencies of a read, or `None` without a session.
    pub(super) fn dependencies(
        &self,
        metadata: &Metadata,
        table: TableId,
        range: TokenRange,
        replicas: &ReplicaSet,
    ) -> Result<Option<Dependencies>, TokenError> {
        let Some(state) = &self.0 else {
            return Ok(None);
        };
        lock(&state.token).check_covers(range)?;
        let table = Tag::of_id(table.0);
        let entries = state
            .earlier
            .iter()
            .filter(|(entry, _)| entry.applies_to(table, range));
        let dependencies = entries.map(|(entry, age)| Dependency {
            // After a change of the layout, a holder may have lost the range and gained it again.
            holders: if metadata.layout.changed <= entry.epoch {
                entry.holders.clone()
            } else {
                Holders::new()
            },
            quorum: match entry.quorum {
                Quorum::Unknown | Quorum::MAJORITY => None,
                Quorum::Cluster => Some(Scope::Cluster),
                Quorum::Datacenter(tag) => replicas
                    .all()
                    .find(|replica| Tag::of_name(&replica.datacenter) == tag)
                    .map(|replica| Scope::Datacenter(Arc::clone(&replica.datacenter))),
            },
            is_on_majority: entry.quorum == Quorum::MAJORITY,
            age: *age,
        });
        Ok(Some(dependencies.collect()))
    }

    /// Records a mutation that `holders` acknowledged. `metadata` is that of its final plan.
    pub(crate) fn wrote<W: World>(
        &self,
        context: &NodeContext<W>,
        metadata: &Metadata,
        table: TableId,
        partition: Token,
        holders: &[HostId],
    ) {
        let Some(state) = &self.0 else {
            return;
        };
        let replicas = metadata.replicas_in(table, partition);
        let entry = Entry {
            partition: Some(Prefix::of(partition)),
            epoch: metadata.epoch,
            quorum: replicas.map_or(Quorum::Unknown, |set| {
                state.quorum(metadata, table, &set, Access::Write, holders)
            }),
            holders: state.runs_of(context, holders),
            ..Entry::default()
        };
        state.add(context, table, entry);
    }

    /// Records an answered read of a partition or, with `None`, of a range.
    pub(super) fn read<W: World>(
        &self,
        context: &NodeContext<W>,
        metadata: &Metadata,
        partition: Option<Token>,
        read: &Read,
    ) {
        let (Some(state), Some(requirement)) = (&self.0, read.requirement()) else {
            return;
        };
        let add = |hosts: &[HostId]| {
            let runs = hosts
                .iter()
                .filter_map(|host| requirement.status(*host).run);
            let entry = Entry {
                partition: partition.map(Prefix::of),
                epoch: read.command().epoch,
                quorum: state.quorum(
                    metadata,
                    read.command().table,
                    &requirement.replicas,
                    Access::Read,
                    hosts,
                ),
                holders: runs.take(HOLDERS_MAX).collect(),
                ..Entry::default()
            };
            state.add(context, read.command().table, entry);
        };
        let holders = read.holders();
        if holders.is_empty() {
            // Each replica may be the only one with a part of the result.
            for host in read
                .included()
                .iter()
                .chain(read.key_sources().unwrap_or_default())
            {
                add(&[*host]);
            }
        } else {
            add(&holders);
        }
    }

    /// Records that the rows of a partition are on a majority whose members are not known.
    pub(crate) fn on_majority<W: World>(
        &self,
        context: &NodeContext<W>,
        table: TableId,
        partition: Token,
        receipt: &Receipt,
    ) {
        let Some(state) = &self.0 else {
            return;
        };
        let metadata = context.current_metadata();
        let entry = || Entry {
            partition: Some(Prefix::of(partition)),
            epoch: receipt.epoch,
            quorum: majority_of(&metadata, table, partition),
            ..Entry::default()
        };
        state.add(context, table, entry());
        for view in metadata.keyspaces.directory().views_of(table) {
            state.add(context, view.id, entry().for_whole_table());
        }
    }

    /// Records an answered LWT or serial read. The entry of a hidden partition covers the whole table.
    pub(crate) fn decided<W: World>(
        &self,
        context: &NodeContext<W>,
        table: TableId,
        partition: Token,
        is_hidden: bool,
        receipt: &Receipt,
    ) {
        let Some(state) = &self.0 else {
            return;
        };
        let quorum_of = |is_wanted: fn(&Guarantee) -> bool| {
            let guarantees = receipt.guarantees.iter().filter(|one| is_wanted(one));
            let scopes = guarantees.filter_map(Guarantee::scope);
            let nearest = scopes.min_by_key(|scope| scope.datacenter() != Some(&*state.datacenter));
            nearest.map_or(Quorum::Unknown, |scope| match scope {
                Scope::Cluster => Quorum::Cluster,
                Scope::Datacenter(name) => Quorum::Datacenter(Tag::of_name(name)),
            })
        };
        let prefix = (!is_hidden).then(|| Prefix::of(partition));
        let entry = |quorum, hosts: &[HostId]| Entry {
            partition: prefix,
            epoch: receipt.epoch,
            quorum,
            holders: state.runs_of(context, hosts),
            ..Entry::default()
        };
        let quorum = quorum_of(|one| matches!(one, Guarantee::QuorumCommitted(_)));
        let sources = receipt
            .replicas
            .iter()
            .filter(|one| one.answer == Some(Answer::Data));
        let sources: Vec<HostId> = sources.map(|one| one.replica.host_id).collect();
        if sources.is_empty() || quorum != Quorum::Unknown {
            state.add(context, table, entry(quorum, &receipt.acknowledged_by()));
        } else if is_repaired_read(receipt) {
            state.add(context, table, entry(quorum, &sources));
        } else {
            // The result was merged from these replicas, and none is known to hold all of it.
            for host in sources {
                state.add(context, table, entry(quorum, &[host]));
            }
        }
        // The leader writes view entries to a quorum before it proposes the row.
        let mut quorum = quorum_of(|one| matches!(one, Guarantee::Linearizable(_)));
        let metadata = context.current_metadata();
        for view in metadata.keyspaces.directory().views_of(table) {
            if quorum == Quorum::Cluster
                && metadata
                    .table_by_id(table)
                    .is_some_and(|table| table.is_transactional())
            {
                // A resolver waits only for a majority.
                quorum = majority_of(&metadata, table, partition);
            }
            state.add(context, view.id, entry(quorum, &[]).for_whole_table());
        }
    }
}

impl State {
    /// Raises ONE to a quorum if the token cannot name the replicas of the request's partitions.
    fn level(
        &self,
        level: ConsistencyLevel,
        metadata: &Metadata,
        table: TableId,
        is_range: bool,
    ) -> ConsistencyLevel {
        let fits = !is_range && self.partitions.fetch_add(1, Ordering::Relaxed) < PARTITIONS_MAX;
        if fits || !matches!(level, ConsistencyLevel::One | ConsistencyLevel::LocalOne) {
            return level;
        }
        if self.has_local_factor(metadata, table) {
            ConsistencyLevel::LocalQuorum
        } else {
            ConsistencyLevel::Quorum
        }
    }

    /// Returns whether the table has a replication factor for this node's datacenter.
    fn has_local_factor(&self, metadata: &Metadata, table: TableId) -> bool {
        let keyspace = metadata
            .table_by_id(table)
            .and_then(|table| metadata.keyspaces.get(&table.keyspace));
        matches!(
            keyspace.map(|keyspace| &keyspace.replication),
            Some(ReplicationStrategy::NetworkTopology { factors })
                if factors.get(&*self.datacenter).is_some_and(|factor| *factor > 0)
        )
    }

    /// Returns the nearest scope in which `holders` are a write quorum.
    fn quorum(
        &self,
        metadata: &Metadata,
        table: TableId,
        replicas: &ReplicaSet,
        access: Access,
        holders: &[HostId],
    ) -> Quorum {
        let holds = |datacenter: Option<&str>| {
            replicas.is_write_quorum(datacenter, access, |host| holders.contains(&host))
        };
        let has_remote = replicas
            .all()
            .any(|replica| replica.datacenter != self.datacenter);
        if has_remote && self.has_local_factor(metadata, table) && holds(Some(&*self.datacenter)) {
            Quorum::Datacenter(Tag::of_name(&self.datacenter))
        } else if holds(None) {
            Quorum::Cluster
        } else {
            Quorum::Unknown
        }
    }

    /// Returns the runs of replicas that replied to this request without naming their run.
    fn runs_of<W: World>(&self, context: &NodeContext<W>, hosts: &[HostId]) -> Holders {
        let runs = hosts.iter().filter_map(|host| {
            if *host == context.me() {
                Some(self.run)
            } else {
                context.runs.begun_before(*host, self.started)
            }
        });
        runs.take(HOLDERS_MAX).collect()
    }

    /// Sets the table and the stamp of an entry, and adds it to the token.
    fn add<W: World>(&self, context: &NodeContext<W>, table: TableId, mut entry: Entry) {
        context.lag.want_bound(table, LAG_WANTED);
        let mut token = lock(&self.token);
        (entry.table, entry.stamp) = (Tag::of_id(table.0), stamp_at(self.run, context.now()));
        let uses_quorums = self.partitions.load(Ordering::Relaxed) > PARTITIONS_MAX;
        if entry.partition.is_none()
            || token.is_full
            || uses_quorums && entry.quorum != Quorum::Unknown
        {
            entry = entry.for_whole_table();
        }
        token.add(entry);
    }
}
