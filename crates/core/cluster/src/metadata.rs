//! The cluster's state after an epoch, with the look-ups that requests need.
//!
//! # Invariants
//!
//! * **MD1** Derived data (ring, placements, tables by ID) always matches the nodes and keyspaces: code that
//!   changes those calls [`Metadata::rebuilt`].
//! * **MD2** A request looks up tables and replicas without allocating, except for a table with a quorum policy
//!   during a range movement.
//! * **MD3** Columns and fields use the current definitions of their keyspace's user types.

mod placements;
pub(crate) mod protection;
mod topology;

pub use placements::Placements;
pub use protection::{PositionKey, Protection, Secret};
pub use topology::Topology;
pub(crate) use topology::topology_of;

use crate::{
    BackupState, ClusterSettings, History, Keyspace, Keyspaces, LayoutEpochs, Level,
    MetadataReplicas, Missing, Movement, Node, Nodes, Objects, Participants, ReplicaSet, Roles,
    Routines, TableSchema, Truncations,
};
use quorate_types::{ClusterId, Epoch, TableId, Token, TokenRange, murmur3_h1};
use std::sync::Arc;
use uuid::Uuid;

/// The cluster's state after an epoch: immutable, shared as `Arc<Metadata>` by requests.
///
/// Its own methods are the dispatch of entries, the encoding, the rules that span parts, and the most common look-ups.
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
    pub metadata_replicas: MetadataReplicas,
    /// The roles and their permissions, by name.
    pub roles: Roles,
    /// The identities of certificates and tokens, and the CIDR groups.
    pub logins: crate::LoginDirectory,
    /// The range movement in progress.
    pub movement: Option<Movement>,
    /// The epochs of the last placement changes, used to detect stale request plans.
    pub layout: LayoutEpochs,
    /// The format level that the nodes write.
    pub level: Level,
    /// The users' functions and aggregates.
    pub routines: Routines,
    /// The service levels, and the roles to which they are attached.
    pub service_levels: crate::ServiceLevels,
    /// The tables that refuse writes because a truncation is prepared, with the epoch at which it was.
    pub truncating: Truncations,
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
    /// The records that let masks, grants and auditing follow the data.
    pub protection: Protection,
    /// The ring and its replicas, which follow from the other fields (**MD1**).
    pub placements: Arc<Placements>,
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
            && self.logins == other.logins
            && self.movement == other.movement
            && self.layout == other.layout
            && self.level == other.level
            && self.routines == other.routines
            && self.service_levels == other.service_levels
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
            && self.protection == other.protection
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
            metadata_replicas: MetadataReplicas::default(),
            roles: Roles::default(),
            logins: crate::LoginDirectory::default(),
            movement: None,
            layout: LayoutEpochs::default(),
            level: Level::FIRST,
            routines: Routines::default(),
            service_levels: crate::ServiceLevels::default(),
            truncating: Truncations::default(),
            backups: BackupState::default(),
            settings: ClusterSettings::default(),
            history: History::default(),
            lineage: crate::Lineage::default(),
            transactions: crate::TransactionMetadata::default(),
            feeds: crate::FeedMetadata::default(),
            queue: crate::MovementQueue::default(),
            catch_up: crate::CatchUp::default(),
            absences: crate::Absences::default(),
            protection: Protection::default(),
            placements: Arc::default(),
        }
    }

    /// Returns the replicas of `token` for a table, or `None` if the table does not exist.
    pub fn replicas_in(&self, table: TableId, token: Token) -> Option<ReplicaSet> {
        self.topology().replicas_in(table, token)
    }

    /// Returns the state with its derived data recomputed (**MD1**).
    #[must_use]
    pub(crate) fn rebuilt(mut self) -> Self {
        self.keyspaces.update_directory(self.level);
        let placements =
            self.placements
                .updated(&self.nodes, &self.keyspaces, self.movement.as_ref());
        self.placements = Arc::new(placements);
        self
    }

    /// Returns the parts that determine the replicas of a table.
    #[inline]
    pub fn topology(&self) -> Topology<'_> {
        topology_of!(self)
    }

    /// Returns the parts that determine which nodes the current movement needs.
    #[inline]
    pub fn participants(&self) -> Participants<'_> {
        Participants {
            topology: self.topology(),
            transactions: &self.transactions,
            catch_up: &self.catch_up,
        }
    }

    /// Returns the parts that hold the objects on which permissions are granted.
    pub fn objects(&self) -> Objects<'_> {
        self.roles.objects(&self.keyspaces, &self.routines)
    }

    /// Returns the replicas of `token` in `keyspace`, without the quorum policy of any table.
    #[inline]
    pub fn replicas(&self, keyspace: &Keyspace, token: Token) -> ReplicaSet {
        self.placements.replicas(&self.nodes, keyspace, token)
    }

    /// See [`Topology::table_replicas`].
    #[inline]
    pub fn table_replicas(
        &self,
        keyspace: &Keyspace,
        table: &TableSchema,
        token: Token,
    ) -> ReplicaSet {
        self.topology().table_replicas(keyspace, table, token)
    }

    /// See [`Placements::ranges`].
    pub fn ranges(&self) -> Vec<TokenRange> {
        self.placements.ranges()
    }

    /// See [`Topology::ranges_of`].
    pub fn ranges_of(&self, table: &TableSchema) -> Vec<(TokenRange, ReplicaSet)> {
        self.topology().ranges_of(table)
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
        self.keyspaces.table_by_id(id)
    }

    /// Returns whether the table was truncated after `epoch`, which invalidates requests planned at that epoch.
    pub fn is_outdated(&self, table: TableId, epoch: Epoch) -> bool {
        let table = (epoch < self.epoch).then(|| self.table_by_id(table));
        table.flatten().is_some_and(|table| epoch < table.truncated)
    }

    /// Returns all nodes that have not left, including those that are joining or leaving.
    pub fn present_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.present_nodes()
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

#[cfg(test)]
mod tests;
