//! The cluster's state after an epoch, with the look-ups that requests need.
//!
//! # Invariants
//!
//! * **MD1** Derived data (ring, placements, tables by ID) always matches the nodes and keyspaces: code that
//!   changes those calls [`Metadata::rebuilt`].
//! * **MD2** A request looks up tables and replicas without allocating, except for a table with a quorum policy
//!   during a range movement.
//! * **MD3** Columns and fields use the current definitions of their keyspace's user types.

mod table_directory;

use crate::placement::{Placement, RingMembers};
use crate::{
    BackupState, ClusterSettings, History, Keyspace, Keyspaces, LayoutEpochs, Level, Movement,
    MovementStep, Node, NodeState, Nodes, PendingJoin, Replica, ReplicaSet, ReplicationStrategy,
    Roles, Routines, TableSchema, TokenRing, View,
};
use quorate_types::{ClusterId, Epoch, HostId, TableId, Token, TokenRange, murmur3_h1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use table_directory::TableDirectory;
use uuid::Uuid;

/// The cluster's state after an epoch: immutable, shared as `Arc<Metadata>` by requests.
#[derive(Debug, Clone)]
pub struct Metadata {
    /// The index of the last applied log entry.
    pub epoch: Epoch,
    /// The epoch of the last schema change, from which the schema version for drivers is derived.
    pub schema_epoch: Epoch,
    /// Which cluster this is the state of; [`ClusterId::NONE`] before the first entry.
    pub cluster_id: ClusterId,
    /// The cluster's name.
    pub cluster_name: String,
    /// Every node, those that left included.
    pub nodes: Nodes,
    /// The users' keyspaces.
    pub keyspaces: Keyspaces,
    /// The nodes that decide the next entry of the metadata log.
    pub metadata_replicas: BTreeSet<HostId>,
    /// The roles and their permissions, by name.
    pub roles: Roles,
    /// The range movement in progress.
    pub movement: Option<Movement>,
    /// The nodes that will join with the next movement.
    pub waiting: BTreeMap<HostId, PendingJoin>,
    /// The epochs of the last placement changes, used to detect stale request plans.
    pub layout: LayoutEpochs,
    /// The format level that the nodes write.
    pub level: Level,
    /// The users' functions and aggregates.
    pub routines: Routines,
    /// The tables that refuse writes because a truncation is prepared, with the epoch at which it was.
    pub truncating: BTreeMap<TableId, Epoch>,
    /// The snapshots, jobs and backup schedules.
    pub backups: BackupState,
    /// The live settings that override the configuration of every node.
    pub settings: ClusterSettings,
    /// The hash chain over the log entries that led to this state.
    pub history: History,
    /// The timelines, which tell the cluster from its copies in a backup repository.
    pub lineage: crate::Lineage,
    /// The transactional tables and their drains.
    pub transactions: crate::TransactionMetadata,
    /// The change feeds.
    pub feeds: crate::FeedMetadata,
    /// The schema changes that wait for a range movement.
    pub queue: crate::MovementQueue,
    /// The replicas that are behind on a table.
    pub catch_up: crate::CatchUp,
    /// The nodes that range movements have gone on without.
    pub absences: crate::Absences,
    derived: Arc<Derived>,
}

/// Lookup structures derived from the nodes and keyspaces (**MD1**).
#[derive(Debug, Default)]
struct Derived {
    ring: TokenRing,
    /// The nodes on the ring, with their datacenters and racks.
    members: Vec<Arc<Replica>>,
    placements: BTreeMap<ReplicationStrategy, Arc<Placement>>,
    /// Keyspaces in which each row has at most one replica.
    single: BTreeSet<String>,
    moving: Option<MovementPlacements>,
    tables: Arc<TableDirectory>,
}

/// The current and pending replicas during a range movement.
#[derive(Debug)]
struct MovementPlacements {
    /// The tokens of the current and pending rings. Replicas are constant between two adjacent tokens.
    bounds: TokenRing,
    /// By keyspace.
    placements: BTreeMap<String, Arc<Placement>>,
}

/// A keyspace or table that a statement names does not exist (CQL 0x2200).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Missing {
    /// No keyspace has this name.
    #[error("keyspace {0} does not exist")]
    Keyspace(String),
    /// The keyspace has no table of this name.
    #[error("table {0} does not exist")]
    Table(String),
}

/// Returns the ring of the nodes that own ranges.
fn ring_of(nodes: &BTreeMap<HostId, Node>) -> TokenRing {
    let nodes = nodes.values().filter(|node| node.state.owns_ranges());
    let entries = nodes.flat_map(|node| node.tokens.iter().map(|token| (*token, node.host_id)));
    TokenRing::new(entries.collect())
}

/// Compares all fields except the derived data, which follows from the others.
impl PartialEq for Metadata {
    fn eq(&self, other: &Self) -> bool {
        self.epoch == other.epoch
            && self.schema_epoch == other.schema_epoch
            && self.cluster_id == other.cluster_id
            && self.cluster_name == other.cluster_name
            && self.nodes == other.nodes
            && self.keyspaces == other.keyspaces
            && self.metadata_replicas == other.metadata_replicas
            && self.roles == other.roles
            && self.movement == other.movement
            && self.waiting == other.waiting
            && self.layout == other.layout
            && self.level == other.level
            && self.routines == other.routines
            && self.truncating == other.truncating
            && self.backups == other.backups
            && self.settings == other.settings
            && self.history == other.history
            && self.lineage == other.lineage
            && self.transactions == other.transactions
            && self.feeds == other.feeds
            && self.queue == other.queue
            && self.catch_up == other.catch_up
            && self.absences == other.absences
    }
}

impl Metadata {
    /// Before the first entry: no nodes, no schema.
    pub fn empty(cluster_name: impl Into<String>) -> Self {
        Self {
            epoch: Epoch::NONE,
            schema_epoch: Epoch::NONE,
            cluster_id: ClusterId::NONE,
            cluster_name: cluster_name.into(),
            nodes: Nodes::default(),
            keyspaces: Keyspaces::default(),
            metadata_replicas: BTreeSet::new(),
            roles: Roles::default(),
            movement: None,
            waiting: BTreeMap::new(),
            layout: LayoutEpochs::default(),
            level: Level::FIRST,
            routines: Routines::default(),
            truncating: BTreeMap::new(),
            backups: BackupState::default(),
            settings: ClusterSettings::default(),
            history: History::default(),
            lineage: crate::Lineage::default(),
            transactions: crate::TransactionMetadata::default(),
            feeds: crate::FeedMetadata::default(),
            queue: crate::MovementQueue::default(),
            catch_up: crate::CatchUp::default(),
            absences: crate::Absences::default(),
            derived: Arc::default(),
        }
    }

    /// Returns the state with its derived data recomputed (**MD1**).
    #[must_use]
    pub(crate) fn rebuilt(mut self) -> Self {
        let ring = ring_of(&self.nodes);
        let members = RingMembers::new(&self.nodes, &ring);
        let known = &self.derived;
        let same_ring = known.ring == ring && known.members == members.replicas;
        let mut placements = BTreeMap::new();
        for keyspace in self.keyspaces.values() {
            let strategy = &keyspace.replication;
            if placements.contains_key(strategy) {
                continue;
            }
            let known = self.derived.placements.get(strategy).filter(|_| same_ring);
            let placement = known
                .cloned()
                .unwrap_or_else(|| Arc::new(Placement::new(strategy, &members)));
            placements.insert(strategy.clone(), placement);
        }
        let tables = self.derived.tables.updated(&self.keyspaces, self.level);
        let is_single = |keyspace: &&Arc<Keyspace>| {
            let placement = placements.get(&keyspace.replication);
            placement.is_some_and(|placement| placement.replica_count_max() <= 1)
        };
        let single = self.keyspaces.values().filter(is_single);
        let single = single.map(|keyspace| keyspace.name.clone()).collect();
        let moving = self.movement.as_ref();
        let moving = moving.map(|movement| self.moving(movement, &ring, &placements));
        self.derived = Arc::new(Derived {
            ring,
            members: members.replicas,
            placements,
            single,
            moving,
            tables,
        });
        self
    }

    fn moving(
        &self,
        movement: &Movement,
        ring: &TokenRing,
        placements: &BTreeMap<ReplicationStrategy, Arc<Placement>>,
    ) -> MovementPlacements {
        let next_nodes = self.pending_nodes();
        let next_ring = ring_of(&next_nodes);
        let next_members = RingMembers::new(&next_nodes, &next_ring);
        let tokens = ring.entries().iter().chain(next_ring.entries());
        let bounds = TokenRing::new(tokens.copied().collect());
        let is_settling = movement.step == MovementStep::Settling;
        let mut shared = BTreeMap::new();
        let of_keyspace = |keyspace: &Arc<Keyspace>| {
            let strategy = &keyspace.replication;
            let next_strategy = movement.replication.get(&keyspace.name);
            let next_strategy = next_strategy.unwrap_or(strategy);
            let now = placements.get(strategy)?;
            let placement = shared
                .entry((strategy.clone(), next_strategy.clone()))
                .or_insert_with(|| {
                    let next = Placement::new(next_strategy, &next_members);
                    let now = (ring, &**now, strategy);
                    let next = (&next_ring, &next, next_strategy);
                    Arc::new(Placement::moving(&bounds, now, next, is_settling))
                });
            Some((keyspace.name.clone(), Arc::clone(placement)))
        };
        MovementPlacements {
            placements: self.keyspaces.values().filter_map(of_keyspace).collect(),
            bounds,
        }
    }

    /// The ring of the nodes that own ranges.
    pub fn ring(&self) -> &TokenRing {
        &self.derived.ring
    }

    /// Returns the replicas of `token` in `keyspace`. For a keyspace of this state, this costs a binary search and
    /// up to two reference count updates; otherwise the replicas may have to be computed. Requests are planned
    /// with [`Self::table_replicas`], which adds the quorum policy.
    #[inline]
    pub fn replicas(&self, keyspace: &Keyspace, token: Token) -> ReplicaSet {
        if let Some(moving) = &self.derived.moving
            && let Some(placement) = moving.placements.get(&keyspace.name)
        {
            let set = placement.at(moving.bounds.index_of(token));
            return set.cloned().unwrap_or_else(ReplicaSet::empty);
        }
        let index = self.derived.ring.index_of(token);
        match self.derived.placements.get(&keyspace.replication) {
            Some(placement) => placement
                .at(index)
                .cloned()
                .unwrap_or_else(ReplicaSet::empty),
            None => self.replicas_by_strategy(&keyspace.replication, token),
        }
    }

    /// Returns the replicas of `token` for a table, or `None` if the table does not exist.
    pub fn replicas_in(&self, table: TableId, token: Token) -> Option<ReplicaSet> {
        let table = self.table_by_id(table)?;
        let keyspace = self.keyspaces.get(&table.keyspace)?;
        Some(self.table_replicas(keyspace, table, token))
    }

    /// Returns whether each row of the keyspace has at most one replica. False for an unknown keyspace.
    pub(crate) fn has_single_replicas(&self, keyspace: &str) -> bool {
        self.derived.single.contains(keyspace)
    }

    /// Computes the replicas of `token` under `strategy` by walking the ring.
    pub fn replicas_by_strategy(&self, strategy: &ReplicationStrategy, token: Token) -> ReplicaSet {
        self.replica_lookup(strategy)(token)
    }

    /// Like [`Self::replicas_by_strategy`] for many tokens. It numbers the members of the ring only once.
    pub fn replica_lookup(&self, strategy: &ReplicationStrategy) -> impl Fn(Token) -> ReplicaSet {
        let ring = &self.derived.ring;
        let members = RingMembers::new(&self.nodes, ring);
        move |token| members.replica_set(strategy, ring.index_of(token))
    }

    /// Returns the tokens at which the current or pending replicas can change.
    fn bounds(&self) -> &TokenRing {
        let moving = self.derived.moving.as_ref();
        moving.map_or(&self.derived.ring, |moving| &moving.bounds)
    }

    /// The whole ring in ranges that do not wrap, in order, each with the same replicas throughout.
    pub fn ranges(&self) -> Vec<TokenRange> {
        self.bounds().ranges()
    }

    /// Returns the one of [`Self::ranges`] that contains `token`, by a binary search.
    pub fn range_at(&self, token: Token) -> TokenRange {
        self.bounds().range_at(token)
    }

    /// Returns the parts into which [`Self::ranges`] divide `range`, in order. Each costs a binary search.
    pub fn parts_of(&self, range: TokenRange) -> impl Iterator<Item = TokenRange> {
        let after = move |start: i64| {
            self.range_at(Token::new(start.checked_add(1)?))
                .intersection(TokenRange::new(start, range.end())?)
        };
        std::iter::successors(after(range.start()), move |part| after(part.end().value()))
    }

    /// [`Self::ranges`] with the replicas of each.
    pub fn replica_ranges(&self, keyspace: &Keyspace) -> Vec<(TokenRange, ReplicaSet)> {
        self.ranges()
            .into_iter()
            .map(|range| (range, self.replicas(keyspace, range.end())))
            .collect()
    }

    /// [`Self::replica_ranges`] with a table's quorum policy; none when its keyspace is gone.
    pub fn ranges_of(&self, table: &TableSchema) -> Vec<(TokenRange, ReplicaSet)> {
        let Some(keyspace) = self.keyspaces.get(&table.keyspace) else {
            return Vec::new();
        };
        // The caller's schema may be from another epoch.
        let table = self
            .table_by_id(table.id)
            .map_or(table, |current| &**current);
        self.ranges()
            .into_iter()
            .map(|range| (range, self.table_replicas(keyspace, table, range.end())))
            .collect()
    }

    /// The keyspace with this name.
    #[inline]
    pub fn keyspace(&self, name: &str) -> Result<&Arc<Keyspace>, Missing> {
        self.keyspaces.keyspace(name)
    }

    /// The table with this name.
    pub fn table(&self, keyspace: &str, name: &str) -> Result<&Arc<TableSchema>, Missing> {
        self.keyspaces.table(keyspace, name)
    }

    /// The table with this id; `None` when it was dropped or is not known yet.
    #[inline]
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<TableSchema>> {
        self.derived.tables.by_id.get(&id)
    }

    /// Whether there is any materialized view.
    #[inline]
    pub fn has_views(&self) -> bool {
        !self.derived.tables.views.is_empty()
    }

    /// Returns every materialized view with its definition, by keyspace and name.
    pub fn views(&self) -> impl Iterator<Item = (&Arc<TableSchema>, &View)> {
        let views = self.derived.tables.views.iter();
        views.filter_map(|table| Some((table, table.view.as_deref()?)))
    }

    /// The materialized views of a table, by name.
    pub fn views_of(&self, base: TableId) -> &[Arc<TableSchema>] {
        self.derived
            .tables
            .views_by_base
            .get(&base)
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the epoch of the last TRUNCATE of any existing table.
    pub fn truncated(&self) -> Epoch {
        self.derived.tables.truncated.unwrap_or(Epoch::NONE)
    }

    /// Returns whether the table was truncated after `epoch`, which invalidates requests planned at that epoch.
    pub fn is_outdated(&self, table: TableId, epoch: Epoch) -> bool {
        let table = (epoch < self.epoch).then(|| self.table_by_id(table));
        table.flatten().is_some_and(|table| epoch < table.truncated)
    }

    /// How many tables there are, those of the system aside.
    pub fn table_count(&self) -> usize {
        self.derived.tables.by_id.len()
    }

    /// Returns the sum of [`TableSchema::encoded_len`], even before [`Self::rebuilt`] has been called.
    pub(crate) fn encoded_len_of_tables(&self) -> usize {
        self.derived
            .tables
            .updated(&self.keyspaces, self.level)
            .encoded_len
    }

    /// Returns all nodes that have not left, including those that are joining or leaving.
    pub fn present_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.present_nodes()
    }

    /// The datacenters of the present nodes.
    pub fn datacenters(&self) -> BTreeSet<String> {
        self.present_nodes()
            .map(|node| node.datacenter.clone())
            .collect()
    }

    /// Returns each owning node's share of the ring, from 0 to 1: of the primary ranges or, given a `keyspace`, of
    /// all ranges that the node replicates.
    pub fn ownership(&self, keyspace: Option<&Keyspace>) -> BTreeMap<HostId, f64> {
        let mut shares: BTreeMap<HostId, f64> = self
            .nodes
            .values()
            .filter(|node| node.state.owns_ranges())
            .map(|node| (node.host_id, 0.0))
            .collect();
        let mut add = |host_id: HostId, range: TokenRange| {
            *shares.entry(host_id).or_default() += range.fraction();
        };
        for range in self.ranges() {
            match keyspace {
                None => self
                    .derived
                    .ring
                    .owner(range.end())
                    .into_iter()
                    .for_each(|owner| add(owner, range)),
                Some(keyspace) => {
                    for replica in self.replicas(keyspace, range.end()).natural.iter() {
                        add(replica.host_id, range);
                    }
                }
            }
        }
        shares
    }

    /// Returns the schema version that drivers compare to check for schema agreement. It is equal on all nodes that
    /// have applied the same last schema change, and changes with the next one.
    pub fn schema_version(&self) -> Uuid {
        if self.schema_epoch == Epoch::NONE {
            // The version that drivers know as the empty schema.
            return Uuid::from_u128(0x59ad_b24e_f3cd_3e02_97f0_5b39_5827_453f);
        }
        let hashed = |half: u8| {
            let mut bytes = vec![half];
            bytes.extend(self.schema_epoch.0.to_be_bytes());
            bytes.extend(self.cluster_name.as_bytes());
            if let Some(hash) = self.history.hash_at(self.schema_epoch) {
                bytes.extend(hash.to_be_bytes());
            }
            murmur3_h1(&bytes).to_be_bytes()
        };
        let mut bytes = [0; 16];
        for (byte, hashed) in bytes.iter_mut().zip(hashed(0).into_iter().chain(hashed(1))) {
            *byte = hashed;
        }
        uuid::Builder::from_md5_bytes(bytes).into_uuid()
    }
}

impl Keyspaces {
    /// The keyspace with this name.
    #[inline]
    pub fn keyspace(&self, name: &str) -> Result<&Arc<Keyspace>, Missing> {
        self.get(name)
            .ok_or_else(|| Missing::Keyspace(name.to_owned()))
    }

    /// The table with this name.
    pub fn table(&self, keyspace: &str, name: &str) -> Result<&Arc<TableSchema>, Missing> {
        self.keyspace(keyspace)?
            .tables
            .get(name)
            .ok_or_else(|| Missing::Table(name.to_owned()))
    }
}

impl Nodes {
    /// Returns all nodes that have not left, including those that are joining or leaving.
    pub fn present_nodes(&self) -> impl Iterator<Item = &Node> {
        self.values().filter(|node| node.state != NodeState::Left)
    }
}

#[cfg(test)]
mod tests;
