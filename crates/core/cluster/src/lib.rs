//! The cluster's metadata state: schema, ring, replication strategies, roles, transformations, epochs.
//!
//! Decides what the cluster looks like after each entry of the metadata log: which nodes exist,
//! which tokens they own, which keyspaces and tables there are, who replicates a token, and which
//! role may do what. The
//! state is a fold: [`Metadata::apply`] takes one [`Transformation`] and gives the next immutable
//! [`Metadata`], or says why not ([`Refused`]). The same transformations give the same bytes on
//! every node. Knows nothing of how entries are agreed on, stored or sent, of rows, or of who is
//! up: there is no clock, randomness or liveness here.
//!
//! Start with [`Metadata`], then [`Transformation`], then [`TableSchema`] and [`ReplicaSet`].

mod allocation;
mod apply;
mod authorize;
mod codec;
mod describe;
mod index;
mod legacy;
mod level;
mod metadata;
mod movement;
mod node;
mod options;
mod placement;
mod proofs;
mod purge;
mod refused;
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

pub use allocation::allocate_tokens;
pub use allocation::rebalanced;
pub use authorize::Denied;
pub use codec::CorruptMetadata;
pub use describe::create_index_cql;
pub use describe::create_keyspace_cql;
pub use describe::create_table_cql;
pub use describe::create_type_cql;
pub use describe::create_view_cql;
pub use describe::quoted_text;
pub use describe::view_where_cql;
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
pub use proofs::Proof;
pub use proofs::Proofs;
pub use refused::Refused;
pub use replication::ReplicationStrategy;
pub use ring::NextReplicas;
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
