//! The `per_partition_rate_limit` table option.

use crate::{Keyspaces, Level, Property, Refused};
use std::collections::BTreeMap;

const READS: &str = "max_reads_per_second";
const WRITES: &str = "max_writes_per_second";
/// The highest limit. A counter of the rate limiter has 20 bits.
const RATE_MAX: u32 = 1_000_000;

/// The requests per second that one coordinator admits for one partition. `None` means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RateLimit {
    /// The limit on reads.
    pub reads: Option<u32>,
    /// The limit on writes.
    pub writes: Option<u32>,
}

impl RateLimit {
    /// The name of the option.
    pub const NAME: &str = "per_partition_rate_limit";

    /// Returns whether reads or writes are limited.
    pub const fn is_set(&self) -> bool {
        self.reads.is_some() || self.writes.is_some()
    }

    pub(crate) fn from_map(map: &BTreeMap<String, String>) -> Result<Self, String> {
        let mut limit = Self::default();
        for (key, text) in map {
            let field = match key.as_str() {
                READS => &mut limit.reads,
                WRITES => &mut limit.writes,
                _ => {
                    return Err(format!(
                        "Unknown key '{key}' in {}: expected '{READS}' or '{WRITES}'",
                        Self::NAME
                    ));
                }
            };
            let rate = text
                .parse::<u32>()
                .ok()
                .filter(|rate| (1..=RATE_MAX).contains(rate));
            *field = Some(rate.ok_or_else(|| {
                format!("{key} must be an integer from 1 to {RATE_MAX} (got {text})")
            })?);
        }
        Ok(limit)
    }

    pub(crate) fn to_map(self) -> BTreeMap<String, String> {
        [(READS, self.reads), (WRITES, self.writes)]
            .into_iter()
            .filter_map(|(key, rate)| Some((key.to_owned(), rate?.to_string())))
            .collect()
    }
}

impl Keyspaces {
    /// Returns whether any table or view has a rate limit.
    pub fn has_rate_limits(&self) -> bool {
        let mut tables = self.values().flat_map(|keyspace| keyspace.tables.values());
        tables.any(|table| table.options.per_partition_rate_limit.is_set())
    }
}

impl Level {
    /// Rejects the option, even an empty one, while a node may run a build that does not know it.
    pub(crate) fn check_rate_limit(
        self,
        properties: &BTreeMap<String, Property>,
    ) -> Result<(), Refused> {
        if properties.contains_key(RateLimit::NAME) {
            self.require_level(Level::RATE_LIMITS, "The per_partition_rate_limit option")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{alter_table, applied, table, texts, with_tables};
    use crate::{Metadata, TableChange, TableOptions};

    fn limited(level: Level, entries: &[(&str, &str)]) -> Result<Metadata, Refused> {
        let mut metadata = with_tables();
        metadata.level = level;
        let options = [(RateLimit::NAME.to_owned(), Property::Map(texts(entries)))];
        applied(
            &metadata,
            &alter_table("t", TableChange::SetOptions(options.into())),
        )
    }

    #[test]
    fn rate_limit_is_stored_and_described() {
        let metadata = limited(Level::NEWEST, &[(READS, "7")]).unwrap();
        assert_eq!(Metadata::decode(&metadata.encode()).unwrap(), metadata);
        let table = table(&metadata, "t");
        assert_eq!(table.options.per_partition_rate_limit.reads, Some(7));
        let described = table
            .options
            .properties()
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        assert_eq!(
            TableOptions::default().with(&described.collect()).unwrap(),
            table.options
        );
        assert!(
            !limited(Level::NEWEST, &[])
                .unwrap()
                .keyspaces
                .has_rate_limits()
        );
    }

    #[test]
    fn rate_limit_is_refused_if_invalid_or_before_finalize() {
        for entry in [
            (READS, "0"),
            (WRITES, "-1"),
            (WRITES, "1000001"),
            ("reads", "1"),
        ] {
            let refused = limited(Level::NEWEST, &[entry]).unwrap_err();
            assert!(refused.to_string().contains(entry.0), "{refused}");
        }
        let refused = limited(Level(3), &[]).unwrap_err();
        assert!(refused.to_string().contains("admin finalize"), "{refused}");
    }
}
