//! The cluster's metadata state: schema, ring, replication strategies, roles, transformations, epochs.
//!
//! This crate defines the cluster after each entry of the metadata log: its nodes and their tokens, its keyspaces
//! and tables, the replicas of each token, and the permissions of each role. The state is a fold:
//! [`Metadata::apply`] takes one [`Transformation`] and returns the next immutable [`Metadata`], or the reason for
//! refusing it ([`Refused`]). The same transformations produce the same bytes on every node. Consensus, storage,
//! transport, rows and failure detection are handled elsewhere; the crate uses no clock or randomness.
//! The [`Planner`] turns an operator's request into the transformation that starts a range movement.
//!
//! [`Metadata`] consists of parts, such as [`Nodes`], [`Keyspaces`], [`Roles`] and [`BackupState`]. A part has its own
//! queries and applies its own entries, and takes read-only references to the other parts that it needs. The README
//! lists them.
//!
//! Start with [`Metadata`], then [`Transformation`], then [`TableSchema`] and [`ReplicaSet`].

mod allocation;
mod apply;
mod authorization;
mod backup;
mod backup_source;
mod catalog;
mod catch_up;
mod codec;
mod constraint;
mod describe;
mod dropped_columns;
mod entry_description;
mod error;
mod feed;
mod history;
mod index;
mod legacy;
mod level;
mod majority_loss;
mod map_part;
mod metadata;
mod movement;
mod node;
mod options;
mod placement;
mod policy_change;
mod purge;
mod quorum;
mod ring;
mod role;
mod routine;
mod schema;
mod schema_diff;
mod settings;
mod snapshot_copy;
mod staging;
mod system_tables;
#[cfg(test)]
mod testing;
mod timeline;
mod transactions;
mod transformation;
mod user_types;
mod view;
mod warnings;

pub use allocation::{allocate_tokens, rebalanced};
pub use authorization::Denied;
pub use backup::{
    Archive, BackupChange, BackupState, FinishedJob, Job, JobOutcome, LogReplay, RepositoryState,
    RestorePlan, RestoreReport, RestoreSource, RestoreState, RestoreStep, SavedTable, Schedule,
    Selection, Snapshot, SnapshotCause, StagingTable, Task,
};
pub use backup_source::{BackupSource, LostRange};
pub use catalog::RestoreOptions;
pub use catch_up::{Behind, BehindReason, CatchUp, LatePart};
pub use codec::CorruptMetadata;
pub use constraint::{Comparison, Constraint, Subject};
pub use describe::{
    create_index_cql, create_keyspace_cql, create_table_cql, create_type_cql, create_view_cql,
    quoted_text, view_where_cql,
};
pub use dropped_columns::DroppedColumns;
pub use entry_description::{describe_entry, event_kind};
pub use error::Refused;
pub use feed::{ChosenColumns, EarlierTtl, Feed, FeedChange, FeedMetadata, Retention, log_table};
pub use history::{Ancestry, History, HistoryMark, PeerClaim, PeerHistories, RESTART_HOLD};
pub use index::{IndexDefinition, IndexSchema, IndexTarget};
pub use legacy::{LegacyEntry, is_legacy_cluster};
pub use level::Level;
pub use majority_loss::MajorityLoss;
pub use metadata::{Metadata, Placements, PositionKey, Protection, Secret, Topology};
pub use movement::{
    AbsenceWatch, Absences, Access, Assignment, LayoutChange, LayoutEpochs, LivenessView,
    MissedRanges, MissingParticipants, Movement, MovementPlan, MovementQueue, MovementStep,
    NodePlan, NodePosition, Participants, PlanError, PlannedChange, Planner, PolicyShortfall,
    QueueBackoff, QueuedChange, SILENCE, Takeovers,
};
pub use node::{MetadataReplicas, Node, NodeState, Nodes, PendingJoin};
pub use options::{
    FeedImages, FeedOptions, Preimage, Property, RateLimit, ReadRepair, SpeculativeRetry,
    SpeculativeRetryPolicy, TableConsistency, TableOptions, TransactionalMode,
    check_staleness_bound, staleness_bound,
};
pub use policy_change::{PolicyChange, consistency_warnings};
pub use quorate_ring::ReplicationStrategy;
pub use quorum::QuorumPolicy;
pub use ring::{PendingReplicas, Replica, ReplicaSet, TokenRing};
pub use role::login::{
    Cidr, CidrGroups, LoginDirectory, LoginPlace, LoginRefusal, PasswordPolicy,
    TOKEN_IDENTITY_PREFIX,
};
pub use role::service_level::{
    EffectiveLevel, SERVICE_LEVELS_MAX, ServiceLevel, ServiceLevelChange, ServiceLevelId,
    ServiceLevelOption, ServiceLevels, WorkloadType,
};
pub use role::{
    Credential, Login, LoginRules, Objects, Resource, Role, Roles, SaltedHash, ShaCrypt,
};
pub use routine::{Routine, RoutineBody, RoutineKind, RoutineName, Routines};
pub use schema::{
    Column, ColumnKind, DroppedColumn, Keyspace, Keyspaces, Mask, Missing, SYSTEM_KEYSPACES,
    TableDirectory, TableSchema, Truncations, is_replicated_system_keyspace, is_system_keyspace,
};
pub use schema_diff::changed_tables;
pub use settings::{
    ClusterSettings, ClusterValue, Guardrail, Setting, Violation, level_bit, units,
};
pub use snapshot_copy::SnapshotCopy;
pub use staging::LostPart;
pub use system_tables::{
    BATCHES_VALUE, MARKERS_VALUE, batches_table, batches_table_id, markers_table, markers_table_id,
    system_tables,
};
pub use timeline::{Lineage, Timeline, TimelineCause, TimelineId};
pub use transactions::{Drain, DrainChange, DrainStep, Period, TransactionMetadata};
pub use transformation::login::{LoginChange, LoginRulesUpdate, Rotation};
pub use transformation::{
    Change, ColumnDefinition, KeyspaceProperties, MovementChange, NodeChange, RoleChange,
    SchemaChange, TableChange, TableDefinition, Transformation, TypeChange, Undated,
    keyspace_properties,
};
pub use user_types::UserTypes;
pub use view::{View, ViewChange, ViewCondition, ViewDefinition, ViewTest};
