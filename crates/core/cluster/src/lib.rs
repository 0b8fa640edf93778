//! The cluster's metadata state: schema, ring, replication strategies, roles, transformations, epochs.
//!
//! This crate defines the cluster after each entry of the metadata log: its nodes and their tokens, its keyspaces
//! and tables, the replicas of each token, and the permissions of each role. The state is a fold:
//! [`Metadata::apply`] takes one [`Transformation`] and returns the next immutable [`Metadata`], or the reason for
//! refusing it ([`Refused`]). The same transformations produce the same bytes on every node. Consensus, storage,
//! transport, rows and liveness are handled elsewhere; the crate uses no clock or randomness.
//!
//! Start with [`Metadata`], then [`Transformation`], then [`TableSchema`] and [`ReplicaSet`].

mod allocation;
mod apply;
mod authorization;
mod codec;
mod describe;
mod error;
mod index;
mod legacy;
mod level;
mod metadata;
mod movement;
mod node;
mod options;
mod placement;
mod purge;
mod replication;
mod ring;
mod role;
mod routine;
mod schema;
mod system_tables;
#[cfg(test)]
mod testing;
mod transformation;
mod user_types;
mod view;
mod warnings;
mod watermarks;

pub use allocation::allocate_tokens;
pub use allocation::rebalanced;
pub use authorization::Denied;
pub use codec::CorruptMetadata;
pub use describe::create_index_cql;
pub use describe::create_keyspace_cql;
pub use describe::create_table_cql;
pub use describe::create_type_cql;
pub use describe::create_view_cql;
pub use describe::quoted_text;
pub use describe::view_where_cql;
pub use error::Refused;
pub use index::IndexDefinition;
pub use index::IndexSchema;
pub use index::IndexTarget;
pub use legacy::LegacyEntry;
pub use legacy::is_legacy_cluster;
pub use level::Level;
pub use metadata::Metadata;
pub use metadata::Missing;
pub use movement::Access;
pub use movement::LayoutEpochs;
pub use movement::Movement;
pub use movement::MovementStep;
pub use movement::Place;
pub use movement::Waiting;
pub use node::Node;
pub use node::NodeState;
pub use options::Property;
pub use options::ReadRepair;
pub use options::SpeculativeRetry;
pub use options::SpeculativeRetryPolicy;
pub use options::TableOptions;
pub use placement::Topology;
pub use replication::ReplicationStrategy;
pub use ring::PendingReplicas;
pub use ring::Replica;
pub use ring::ReplicaSet;
pub use ring::TokenRing;
pub use role::Login;
pub use role::Resource;
pub use role::Role;
pub use role::SaltedHash;
pub use routine::Routine;
pub use routine::RoutineBody;
pub use routine::RoutineKind;
pub use routine::RoutineName;
pub use routine::Routines;
pub use schema::Column;
pub use schema::ColumnKind;
pub use schema::DroppedColumn;
pub use schema::Keyspace;
pub use schema::Mask;
pub use schema::SYSTEM_KEYSPACES;
pub use schema::TableSchema;
pub use schema::is_replicated_system_keyspace;
pub use schema::is_system_keyspace;
pub use system_tables::BATCHES_VALUE;
pub use system_tables::batches_table;
pub use system_tables::batches_table_id;
pub use system_tables::system_tables;
pub use transformation::Change;
pub use transformation::ColumnDefinition;
pub use transformation::KeyspaceProperties;
pub use transformation::MovementChange;
pub use transformation::NodeChange;
pub use transformation::RoleChange;
pub use transformation::SchemaChange;
pub use transformation::TableChange;
pub use transformation::TableDefinition;
pub use transformation::Transformation;
pub use transformation::TypeChange;
pub use transformation::keyspace_properties;
pub use user_types::UserTypes;
pub use view::View;
pub use view::ViewChange;
pub use view::ViewCondition;
pub use view::ViewDefinition;
pub use view::ViewTest;
pub use watermarks::RepairWatermark;
pub use watermarks::RepairWatermarks;
