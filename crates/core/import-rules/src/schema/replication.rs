//! Chooses the replication of the keyspaces that an import creates.

use quorate_cluster::ReplicationStrategy;
use quorate_cql::ast::{PropertyValue, SchemaStatement, Statement};
use quorate_cql::parse_statement;
use std::collections::BTreeMap;

type Options = BTreeMap<String, String>;

/// Changes to the source's replication options.
#[derive(Debug, Clone, Default)]
pub struct Replication {
    /// The options to use instead of the source's.
    pub replacement: Option<Options>,
    /// The target's name for each datacenter that is renamed.
    pub renames: BTreeMap<String, String>,
}

impl Replication {
    /// Parses a replication factor for every datacenter, or a CQL map of replication options.
    pub fn parse(text: &str) -> Result<Options, String> {
        let map = match text.parse::<u16>() {
            Ok(factor @ 1..) => {
                format!("{{'class': 'NetworkTopologyStrategy', 'replication_factor': {factor}}}")
            }
            _ => text.to_owned(),
        };
        if let Ok(Statement::Schema(SchemaStatement::CreateKeyspace(create))) =
            parse_statement(&format!("CREATE KEYSPACE k WITH replication = {map}"))
            && let [(_, PropertyValue::Map(entries))] = create.properties.as_slice()
        {
            return Ok(entries
                .iter()
                .map(|(key, value)| (key.text.clone(), value.text.clone()))
                .collect());
        }
        Err("expected a positive number, or a map such as {'class': 'NetworkTopologyStrategy', 'dc1': 3}".to_owned())
    }

    /// Returns the target's name for a datacenter of the source.
    pub fn renamed(&self, datacenter: &str) -> String {
        self.renames
            .get(datacenter)
            .map_or(datacenter, String::as_str)
            .to_owned()
    }

    /// Returns the options for a keyspace that has these options in the source.
    pub(super) fn translate(&self, source: Options) -> Result<Options, String> {
        if let Some(replacement) = &self.replacement {
            return Ok(replacement.clone());
        }
        let mut options = Options::new();
        for (name, value) in source.into_iter().filter(|(_, factor)| factor != "0") {
            let name = self.renamed(&name);
            if options.insert(name.clone(), value).is_some() {
                return Err(format!("two of its datacenters would be named {name}"));
            }
        }
        Ok(options)
    }
}

/// Returns the datacenters that replication options name.
pub(super) fn datacenters(options: &Options) -> impl Iterator<Item = &String> {
    options
        .keys()
        .filter(|name| !matches!(name.as_str(), "class" | "replication_factor"))
}

/// Checks that there is a node for each replica. `nodes` has the number of nodes in each datacenter.
pub(super) fn check_node_count(
    strategy: &ReplicationStrategy,
    nodes: &BTreeMap<String, u32>,
) -> Result<(), String> {
    let check = |factor: u32, count: u32, place: &str| {
        if factor <= count {
            return Ok(());
        }
        Err(format!(
            "its replication factor is {factor}, but the number of nodes in {place} is {count}"
        ))
    };
    match strategy {
        ReplicationStrategy::NetworkTopology { factors } => {
            factors.iter().try_for_each(|(name, factor)| {
                check(
                    *factor,
                    nodes.get(name).copied().unwrap_or(0),
                    &format!("the target's datacenter {name}"),
                )
            })
        }
        other => check(other.total_factor(), nodes.values().sum(), "the target"),
    }
}
