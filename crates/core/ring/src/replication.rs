//! Replication strategies and the parsing of their options. The ring walk that picks replicas is in `topology`.

use std::collections::{BTreeMap, BTreeSet};

/// The replication strategy of a keyspace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplicationStrategy {
    /// The next `factor` distinct nodes, whatever their rack or datacenter.
    Simple {
        /// The replication factor.
        factor: u32,
    },
    /// Per datacenter this many, on distinct racks where possible.
    NetworkTopology {
        /// The replication factor of each datacenter. No factor is zero.
        factors: BTreeMap<String, u32>,
    },
    /// Every node for itself (system keyspaces); has no replica set.
    Local,
}

/// The reason why a replication map is invalid, in Cassandra's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidReplication(pub String);

const PACKAGE: &str = "org.apache.cassandra.locator.";
const REPLICATION_FACTOR: &str = "replication_factor";
/// The replication factor of each datacenter when `NetworkTopologyStrategy` specifies none.
const DEFAULT_KEYSPACE_FACTOR: u32 = 1;

impl ReplicationStrategy {
    /// Returns the class name without its package, as DESCRIBE shows it.
    pub const fn class_name(&self) -> &'static str {
        match self {
            Self::Simple { .. } => "SimpleStrategy",
            Self::NetworkTopology { .. } => "NetworkTopologyStrategy",
            Self::Local => "LocalStrategy",
        }
    }

    /// The options without the class.
    pub fn factors(&self) -> BTreeMap<String, String> {
        match self {
            Self::Simple { factor } => {
                BTreeMap::from([(REPLICATION_FACTOR.to_owned(), factor.to_string())])
            }
            Self::NetworkTopology { factors } => factors
                .iter()
                .map(|(datacenter, factor)| (datacenter.clone(), factor.to_string()))
                .collect(),
            Self::Local => BTreeMap::new(),
        }
    }

    /// The map that `system_schema.keyspaces.replication` shows, with the full class name.
    pub fn options(&self) -> BTreeMap<String, String> {
        let mut options = self.factors();
        options.insert(
            "class".to_owned(),
            format!("{PACKAGE}{}", self.class_name()),
        );
        options
    }

    /// How many replicas a datacenter has; with `Simple`, how many there are altogether.
    pub fn factor_in(&self, datacenter: &str) -> u32 {
        match self {
            Self::Simple { factor } => *factor,
            Self::NetworkTopology { factors } => factors.get(datacenter).copied().unwrap_or(0),
            Self::Local => 1,
        }
    }

    /// How many replicas there are altogether.
    pub fn total_factor(&self) -> u32 {
        match self {
            Self::Simple { factor } => *factor,
            Self::NetworkTopology { factors } => factors
                .values()
                .fold(0, |sum, factor| sum.saturating_add(*factor)),
            Self::Local => 1,
        }
    }

    /// Parses a replication map of CREATE or ALTER KEYSPACE. `datacenters` are those of the cluster; `previous` is
    /// the strategy that an ALTER replaces.
    pub fn parse(
        keyspace: &str,
        written: &BTreeMap<String, String>,
        datacenters: &BTreeSet<String>,
        previous: Option<&Self>,
    ) -> Result<Self, InvalidReplication> {
        let Some(class) = written.get("class") else {
            return Err(InvalidReplication(
                "Missing replication strategy class".to_owned(),
            ));
        };
        let mut options = written.clone();
        options.remove("class");
        match class.strip_prefix(PACKAGE).unwrap_or(class) {
            "SimpleStrategy" => parse_simple(keyspace, &options),
            "NetworkTopologyStrategy" => {
                parse_network_topology(keyspace, options, datacenters, previous)
            }
            "LocalStrategy" => invalid(
                "Unable to use given strategy class: LocalStrategy is reserved for internal use.",
            ),
            "OldNetworkTopologyStrategy" => invalid(
                "The support for the OldNetworkTopologyStrategy has been removed in C* version 4.0. The keyspace strategy should be switch to NetworkTopologyStrategy",
            ),
            short => {
                let named = if short.contains('.') {
                    short.to_owned()
                } else {
                    format!("{PACKAGE}{short}")
                };
                invalid(format!(
                    "Unable to find replication strategy class '{named}'"
                ))
            }
        }
    }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, InvalidReplication> {
    Err(InvalidReplication(message.into()))
}

fn parse_simple(
    keyspace: &str,
    options: &BTreeMap<String, String>,
) -> Result<ReplicationStrategy, InvalidReplication> {
    let factor = match options.get(REPLICATION_FACTOR) {
        Some(factor) => parse_factor(factor)?,
        None => 1,
    };
    match options.keys().find(|name| *name != REPLICATION_FACTOR) {
        Some(name) => invalid(unrecognized(name, "SimpleStrategy", keyspace)),
        None => Ok(ReplicationStrategy::Simple { factor }),
    }
}

/// Parses the options of `NetworkTopologyStrategy`. `replication_factor` applies to every datacenter that is not
/// named, except that an ALTER keeps existing factors. Without any factor, every datacenter gets the default.
fn parse_network_topology(
    keyspace: &str,
    mut options: BTreeMap<String, String>,
    datacenters: &BTreeSet<String>,
    previous: Option<&ReplicationStrategy>,
) -> Result<ReplicationStrategy, InvalidReplication> {
    let mut expanded = options
        .remove(REPLICATION_FACTOR)
        .map(|text| parse_factor(&text))
        .transpose()?;
    let mut factors = BTreeMap::new();
    for (datacenter, text) in &options {
        let factor = parse_factor(text)?;
        if !datacenters.contains(datacenter) {
            let message = unrecognized(datacenter, "NetworkTopologyStrategy", keyspace);
            let names: Vec<&str> = datacenters.iter().map(String::as_str).collect();
            return invalid(format!(
                "{message}; the cluster's datacenters are: {}",
                names.join(", ")
            ));
        }
        factors.insert(datacenter.clone(), factor);
    }
    match (expanded, previous) {
        (Some(_), Some(ReplicationStrategy::NetworkTopology { factors: kept })) => {
            for (datacenter, factor) in kept {
                factors.entry(datacenter.clone()).or_insert(*factor);
            }
        }
        (None, Some(ReplicationStrategy::Simple { factor })) if factors.is_empty() => {
            expanded = Some(*factor);
        }
        (None, _) if factors.is_empty() => expanded = Some(DEFAULT_KEYSPACE_FACTOR),
        _ => {}
    }
    if let Some(factor) = expanded {
        for datacenter in datacenters {
            factors.entry(datacenter.clone()).or_insert(factor);
        }
    }
    factors.retain(|_, factor| *factor > 0);
    if factors.is_empty() {
        return invalid("Configuration for at least one datacenter must be present");
    }
    Ok(ReplicationStrategy::NetworkTopology { factors })
}

fn parse_factor(text: &str) -> Result<u32, InvalidReplication> {
    if text.contains('/') {
        return invalid("Transient replication is disabled. Enable in cassandra.yaml to use.");
    }
    match text.parse::<i32>() {
        Err(_) => invalid(format!("Replication factor must be numeric; found {text}")),
        Ok(factor) => u32::try_from(factor).or_else(|_| {
            invalid(format!(
                "Replication factor must be non-negative; found {text}"
            ))
        }),
    }
}

fn unrecognized(option: &str, class: &str, keyspace: &str) -> String {
    format!("Unrecognized strategy option {{{option}}} passed to {class} for keyspace {keyspace}")
}

#[cfg(test)]
mod tests;
