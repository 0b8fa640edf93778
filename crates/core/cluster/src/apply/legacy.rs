//! Applies legacy log entries by the rules of the release that proposed them (**LG1**).
//!
//! The rules differ from today's in four ways: a node joins at once, a new replication strategy takes
//! effect at once, a role has no creation epoch, and there are no limits on the size of the schema.

use super::invalid;
use super::schema_rules::schema_rules_of;
use crate::{
    Change, Keyspaces, LegacyEntry, Level, Metadata, Node, NodeChange, Nodes, Refused,
    ReplicationStrategy, SchemaChange, Transformation, is_legacy_cluster,
};
use quorate_types::Epoch;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Metadata {
    /// Returns the state after a legacy entry, and what the entry changed.
    ///
    /// The entry was validated against this state when it was proposed. It is refused if the state cannot
    /// be a legacy one.
    pub fn apply_legacy(&self, entry: &LegacyEntry) -> Result<(Self, Change), Refused> {
        let is_legacy = is_legacy_cluster(self.cluster_id, &self.cluster_name)
            && self.level == Level::FIRST
            && self.movement.is_none();
        if self.epoch != Epoch::NONE && !is_legacy {
            return invalid("a legacy entry cannot follow entries of a later format");
        }
        let mut next = self.clone();
        next.epoch = self.epoch.next();
        let change = next.change_legacy(&entry.0)?;
        match change {
            Change::None => return Ok((self.clone(), change)),
            Change::Nodes => {}
            Change::Roles => {
                let new_roles = next.roles.values_mut();
                for role in new_roles.filter(|role| role.created == next.epoch) {
                    Arc::make_mut(role).created = Epoch::NONE;
                }
            }
            _ => next.schema_epoch = next.epoch,
        }
        Ok((next.rebuilt(), change))
    }

    fn change_legacy(&mut self, transformation: &Transformation) -> Result<Change, Refused> {
        match transformation {
            Transformation::Nodes(NodeChange::Join { node, num_tokens }) => {
                self.nodes
                    .join_at_once(self.level, &self.cluster_name, node, *num_tokens)?;
                self.metadata_replicas
                    .choose(&self.nodes, self.movement.as_ref());
                Ok(Change::Nodes)
            }
            Transformation::Schema(SchemaChange::AlterKeyspace {
                name,
                replication,
                durable_writes,
                ..
            }) => self.keyspaces.alter_keyspace_at_once(
                &self.nodes,
                name,
                replication.as_ref(),
                *durable_writes,
            ),
            Transformation::Schema(SchemaChange::CreateTable { definition, .. }) => {
                if self.table(&definition.keyspace, &definition.name).is_ok() {
                    return invalid(format!("Table '{}' already exists", definition.name));
                }
                self.keyspaces.add_table(schema_rules_of!(self), definition)
            }
            Transformation::Authored { author, asked } => {
                let change = self.change_legacy(asked)?;
                self.roles
                    .grant_to_author(self.level, author, asked, change)
            }
            unchanged => self.change(unchanged),
        }
    }
}

impl Nodes {
    fn join_at_once(
        &mut self,
        level: Level,
        cluster_name: &str,
        node: &Node,
        num_tokens: u32,
    ) -> Result<(), Refused> {
        if self.is_empty() || self.contains_key(&node.host_id) {
            return Err(Refused::Node(format!(
                "node {} cannot join: the cluster is empty, or the node is already a member",
                node.host_id
            )));
        }
        self.check_new(level, node, num_tokens)?;
        self.add_normal(cluster_name, node, num_tokens);
        Ok(())
    }
}

impl Keyspaces {
    fn alter_keyspace_at_once(
        &mut self,
        nodes: &Nodes,
        name: &str,
        replication: Option<&BTreeMap<String, String>>,
        durable_writes: Option<bool>,
    ) -> Result<Change, Refused> {
        let datacenters = nodes.datacenters();
        let Some(keyspace) = self.get_mut(name).map(Arc::make_mut) else {
            return invalid(format!("Keyspace '{name}' doesn't exist"));
        };
        if let Some(options) = replication {
            let previous = Some(&keyspace.replication);
            keyspace.replication =
                ReplicationStrategy::parse_before_level_6(name, options, &datacenters, previous)?;
        }
        keyspace.durable_writes = durable_writes.unwrap_or(keyspace.durable_writes);
        Ok(Change::KeyspaceAltered(name.to_owned()))
    }
}
