//! The `consistency` table option: its parsing, validation and text form.

use crate::{QuorumPolicy, ReplicationStrategy};
use quorate_types::ConsistencyLevel;
use quorate_value::Duration as CqlDuration;
use std::collections::BTreeMap;
use std::time::Duration;

const STALENESS_MIN: Duration = Duration::from_millis(1);
const LATENCY_MIN: Duration = Duration::from_micros(1);
const DURATION_MAX: Duration = Duration::from_hours(24);
const PPM_PER_PERCENT: f64 = 10_000.0;

/// The `consistency` option of a table. A view holds a copy of its base table's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableConsistency {
    /// A level that every write satisfies in addition to its own.
    pub min_write_level: Option<ConsistencyLevel>,
    /// A level that every non-serial read satisfies in addition to its own.
    pub min_read_level: Option<ConsistencyLevel>,
    /// The size of a read quorum in each datacenter, from which that of a write quorum follows.
    pub read_quorum: Option<u8>,
    /// The staleness bound of reads that specify none.
    pub max_staleness: Option<Duration>,
    /// The latency after which a read may give up on `max_staleness`. Set together with `staleness_slo_ppm`.
    pub target_latency: Option<Duration>,
    /// The share of reads that must meet `max_staleness`, in parts per million.
    pub staleness_slo_ppm: Option<u32>,
}

impl TableConsistency {
    /// The name of the option in CQL.
    pub const NAME: &str = "consistency";

    /// The keys of the option's map.
    pub(crate) const KEYS: [&str; 6] = [
        "min_write_level",
        "min_read_level",
        "read_quorum",
        "max_staleness",
        "target_latency",
        "staleness_slo",
    ];

    /// Parses the option. Keys that the map lacks are unset.
    pub fn from_map(map: &BTreeMap<String, String>) -> Result<Self, String> {
        let mut parsed = Self::default();
        for (key, text) in map {
            let invalid = |expected: &str| format!("{key} must be {expected} (got '{text}')");
            let level = || {
                minimum_level(text).ok_or_else(|| {
                    invalid("one of ONE, TWO, THREE, QUORUM, ALL, LOCAL_ONE, LOCAL_QUORUM and EACH_QUORUM")
                })
            };
            let duration = |min| {
                let written =
                    CqlDuration::parse(text).map_err(|_| invalid("a duration such as '200ms'"))?;
                duration_within(key, written, min)
            };
            match key.as_str() {
                "min_write_level" => parsed.min_write_level = Some(level()?),
                "min_read_level" => parsed.min_read_level = Some(level()?),
                "read_quorum" => {
                    let size = text.parse::<u8>().ok().filter(|size| *size > 0);
                    let size = size.ok_or_else(|| {
                        invalid("an integer between 1 and the replication factor")
                    })?;
                    parsed.read_quorum = Some(size);
                }
                "max_staleness" => parsed.max_staleness = Some(duration(STALENESS_MIN)?),
                "target_latency" => parsed.target_latency = Some(duration(LATENCY_MIN)?),
                "staleness_slo" => {
                    let share = parts_per_million(text)
                        .ok_or_else(|| invalid("a percentage between '0.0001%' and '100%'"))?;
                    parsed.staleness_slo_ppm = Some(share);
                }
                _ => {
                    return Err(format!(
                        "Unknown consistency option '{key}': the options are min_write_level, min_read_level, \
                         read_quorum, max_staleness, target_latency and staleness_slo"
                    ));
                }
            }
        }
        match (
            parsed.target_latency,
            parsed.staleness_slo_ppm,
            parsed.max_staleness,
        ) {
            (None, None, _) | (Some(_), Some(_), Some(_)) => Ok(parsed),
            _ => Err(
                "target_latency and staleness_slo must be set together, and require max_staleness"
                    .to_owned(),
            ),
        }
    }

    /// Returns the keys that are set, in the form that [`Self::from_map`] reads.
    pub fn to_map(&self) -> BTreeMap<String, String> {
        let level = |level: ConsistencyLevel| level.name().to_owned();
        let duration = |duration| as_cql(duration).to_string();
        let percent = |ppm: u32| format!("{}%", f64::from(ppm) / PPM_PER_PERCENT);
        let entries = [
            ("min_write_level", self.min_write_level.map(level)),
            ("min_read_level", self.min_read_level.map(level)),
            ("read_quorum", self.read_quorum.map(|size| size.to_string())),
            ("max_staleness", self.max_staleness.map(duration)),
            ("target_latency", self.target_latency.map(duration)),
            ("staleness_slo", self.staleness_slo_ppm.map(percent)),
        ];
        entries
            .into_iter()
            .filter_map(|(key, text)| Some((key.to_owned(), text?)))
            .collect()
    }

    /// Returns the warnings for a statement that replaces `old` by this option.
    pub fn warnings(&self, old: &Self, strategy: &ReplicationStrategy) -> Vec<String> {
        let (mut warnings, kept) = (Vec::new(), self.to_map());
        let removed = old
            .to_map()
            .into_iter()
            .filter(|(key, _)| !kept.contains_key(key));
        let removed: Vec<_> = removed
            .map(|(key, value)| format!("'{key}': '{value}'"))
            .collect();
        if !removed.is_empty() && !kept.is_empty() {
            warnings.push(format!(
                "The consistency option is replaced as a whole, so this statement removes {}",
                removed.join(", ")
            ));
        }
        if self != old
            && self.max_staleness.is_some()
            && strategy.total_factor() > 1
            && self.policy(strategy).allows_single_copy()
        {
            warnings.push(
                "With max_staleness, reads at every level fail with Unavailable while one replica is down, \
                 unless the consistency option also has a min_write_level such as 'QUORUM'".to_owned(),
            );
        }
        warnings
    }

    /// Returns whether the option changes the number of replicas that a consistency level requires.
    #[inline]
    pub(crate) const fn has_policy(&self) -> bool {
        self.min_write_level.is_some()
            || self.min_read_level.is_some()
            || self.read_quorum.is_some()
    }

    /// Returns the quorum policy of a base table with this option under `strategy`.
    pub fn policy(&self, strategy: &ReplicationStrategy) -> QuorumPolicy {
        QuorumPolicy {
            min_write_level: self.min_write_level,
            min_read_level: self.min_read_level,
            read_quorum: self.read_quorum,
            spans_datacenters: self.has_policy() && datacenter_factors(strategy).count() > 1,
            is_view: false,
            debtor: None,
        }
    }

    /// Returns the nearest option that `strategy` can satisfy.
    #[must_use]
    pub fn lowered_to(self, strategy: &ReplicationStrategy) -> Self {
        let total = strategy.total_factor();
        let smallest =
            datacenter_factors(strategy).fold(total, |least, (_, factor)| least.min(*factor));
        let lower = |level| match (level, total) {
            (ConsistencyLevel::Two | ConsistencyLevel::Three, 0..=1) => ConsistencyLevel::One,
            (ConsistencyLevel::Three, 2) => ConsistencyLevel::Two,
            _ => level,
        };
        Self {
            min_write_level: self.min_write_level.map(lower),
            min_read_level: self.min_read_level.map(lower),
            // Majorities take its place. A read quorum of all replicas would make one replica a write quorum.
            read_quorum: self.read_quorum.filter(|size| u32::from(*size) <= smallest),
            ..self
        }
    }

    /// Checks that `strategy` has enough replicas for the quorum sizes and minimum levels.
    pub fn check_replication(&self, strategy: &ReplicationStrategy) -> Result<(), String> {
        let (size, total) = (
            self.read_quorum.map_or(0, u32::from),
            strategy.total_factor(),
        );
        if let Some((datacenter, factor)) =
            datacenter_factors(strategy).find(|(_, factor)| **factor < size)
        {
            return Err(format!(
                "read_quorum {size} exceeds the replication factor {factor} in datacenter {datacenter}"
            ));
        }
        if total < size {
            return Err(format!(
                "read_quorum {size} exceeds the replication factor {total}"
            ));
        }
        for (key, level) in [
            ("min_write_level", self.min_write_level),
            ("min_read_level", self.min_read_level),
        ] {
            if let (Some(level @ ConsistencyLevel::Two), 0..=1)
            | (Some(level @ ConsistencyLevel::Three), 0..=2) = (level, total)
            {
                return Err(format!(
                    "{key} {level} exceeds the replication factor {total}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the datacenters in which a `NetworkTopologyStrategy` places replicas, with their factors.
fn datacenter_factors(strategy: &ReplicationStrategy) -> impl Iterator<Item = (&String, &u32)> {
    let factors = match strategy {
        ReplicationStrategy::NetworkTopology { factors } => Some(factors),
        ReplicationStrategy::Simple { .. } | ReplicationStrategy::Local => None,
    };
    factors
        .into_iter()
        .flatten()
        .filter(|(_, factor)| **factor > 0)
}

/// Checks that a staleness bound is between 1 ms and 24 hours.
pub fn check_staleness_bound(bound: Duration) -> Result<Duration, String> {
    if (STALENESS_MIN..=DURATION_MAX).contains(&bound) {
        return Ok(bound);
    }
    staleness_bound(as_cql(bound))
}

/// Converts a CQL duration to a staleness bound, with the limits of [`check_staleness_bound`].
pub fn staleness_bound(written: CqlDuration) -> Result<Duration, String> {
    duration_within("max_staleness", written, STALENESS_MIN)
}

fn duration_within(key: &str, written: CqlDuration, min: Duration) -> Result<Duration, String> {
    written
        .elapsed()
        .filter(|length| (min..=DURATION_MAX).contains(length))
        .ok_or_else(|| {
            let (min, max) = (as_cql(min), as_cql(DURATION_MAX));
            format!("{key} must be between {min} and {max} (got {written})")
        })
}

fn as_cql(duration: Duration) -> CqlDuration {
    CqlDuration {
        nanos: i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX),
        ..CqlDuration::default()
    }
}

fn minimum_level(text: &str) -> Option<ConsistencyLevel> {
    let level: ConsistencyLevel = text.parse().ok()?;
    (level != ConsistencyLevel::Any && !level.is_serial()).then_some(level)
}

fn parts_per_million(text: &str) -> Option<u32> {
    let percent: f64 = text.strip_suffix('%')?.parse().ok()?;
    (0.0001..=100.0)
        .contains(&percent)
        .then(|| (percent * PPM_PER_PERCENT).round() as u32)
}
