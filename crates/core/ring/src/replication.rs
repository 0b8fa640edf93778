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
/// The replication factor of a new keyspace, or of each of its datacenters, when the map specifies none.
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
    /// the strategy that an ALTER replaces, whose factors are kept if the map has none.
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
            "SimpleStrategy" => parse_simple(keyspace, &options, previous),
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

    /// Like [`Self::parse`], but by the rules of the format levels before 6. A map without a factor keeps the previous
    /// one only in a change from `SimpleStrategy` to `NetworkTopologyStrategy`, and a factor of 0 needs its datacenter.
    pub fn parse_before_level_6(
        keyspace: &str,
        written: &BTreeMap<String, String>,
        datacenters: &BTreeSet<String>,
        previous: Option<&Self>,
    ) -> Result<Self, InvalidReplication> {
        let strategy = Self::parse(keyspace, written, datacenters, previous)?;
        let mut names = written.keys().filter(|name| *name != "class").peekable();
        match (previous, &strategy) {
            (Some(Self::Simple { .. }), Self::NetworkTopology { .. }) => {}
            _ if names.peek().is_none() => {
                return Self::parse(keyspace, written, datacenters, None);
            }
            _ => {}
        }
        match names.find(|name| *name != REPLICATION_FACTOR && !datacenters.contains(*name)) {
            Some(name) => unknown_datacenter(name, keyspace, datacenters),
            None => Ok(strategy),
        }
    }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, InvalidReplication> {
    Err(InvalidReplication(message.into()))
}

fn parse_simple(
    keyspace: &str,
    options: &BTreeMap<String, String>,
    previous: Option<&ReplicationStrategy>,
) -> Result<ReplicationStrategy, InvalidReplication> {
    let factor = match options.get(REPLICATION_FACTOR) {
        Some(factor) => parse_factor(factor)?,
        None => previous.map_or(DEFAULT_KEYSPACE_FACTOR, ReplicationStrategy::total_factor),
    };
    match options.keys().find(|name| *name != REPLICATION_FACTOR) {
        Some(name) => invalid(unrecognized(name, "SimpleStrategy", keyspace)),
        None => Ok(ReplicationStrategy::Simple { factor }),
    }
}

/// Parses the options of `NetworkTopologyStrategy`. `replication_factor` applies to every datacenter that is not
/// named, except that an ALTER keeps existing factors. Without any factor, the others get the default.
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
        // A script that retires a datacenter must still work when the datacenter is gone.
        if factor > 0 && !datacenters.contains(datacenter) {
            return unknown_datacenter(datacenter, keyspace, datacenters);
        }
        factors.insert(datacenter.clone(), factor);
    }
    if expanded.is_none() && factors.is_empty() {
        expanded = Some(match previous {
            Some(ReplicationStrategy::Simple { factor }) => *factor,
            _ => DEFAULT_KEYSPACE_FACTOR,
        });
    }
    if expanded.is_some()
        && let Some(ReplicationStrategy::NetworkTopology { factors: kept }) = previous
    {
        for (datacenter, factor) in kept {
            factors.entry(datacenter.clone()).or_insert(*factor);
        }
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

fn unknown_datacenter<T>(
    name: &str,
    keyspace: &str,
    datacenters: &BTreeSet<String>,
) -> Result<T, InvalidReplication> {
    let message = unrecognized(name, "NetworkTopologyStrategy", keyspace);
    let names: Vec<&str> = datacenters.iter().map(String::as_str).collect();
    invalid(format!(
        "{message}; the cluster's datacenters are: {}",
        names.join(", ")
    ))
}

fn unrecognized(option: &str, class: &str, keyspace: &str) -> String {
    format!("Unrecognized strategy option {{{option}}} passed to {class} for keyspace {keyspace}")
}

#[cfg(test)]
mod tests;
