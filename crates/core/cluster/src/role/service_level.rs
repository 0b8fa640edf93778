//! Service levels: named sets of options that apply to the requests of the roles to which they are attached.
//!
//! Every option is stored as a number. If a role inherits several levels, the smallest value of each option applies, as
//! in ScyllaDB. The workload type is an exception: it belongs to the level whose shares apply.

use crate::Roles;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The largest number of service levels, not counting the default level.
pub const SERVICE_LEVELS_MAX: u8 = 32;

/// The number of a service level, from 0 to [`SERVICE_LEVELS_MAX`]. That of a dropped level is used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceLevelId(pub u8);

impl ServiceLevelId {
    /// The level of the roles that have no other.
    pub const DEFAULT: Self = Self(0);
}

/// An option of a service level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServiceLevelOption {
    /// A [`WorkloadType`].
    WorkloadType,
    /// The timeout of statements on rows, in milliseconds.
    Timeout,
    /// The weight of the level when levels compete.
    Shares,
    /// The connections that each role may have to each node.
    MaxConnections,
    /// The requests that each role may send to each node per second.
    MaxRequestsPerSecond,
}

impl ServiceLevelOption {
    /// All options, in the order of `LIST EFFECTIVE SERVICE LEVEL`.
    pub const ALL: [Self; 5] = [
        Self::WorkloadType,
        Self::Timeout,
        Self::Shares,
        Self::MaxConnections,
        Self::MaxRequestsPerSecond,
    ];

    /// Returns the name in CQL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::WorkloadType => "workload_type",
            Self::Timeout => "timeout",
            Self::Shares => "shares",
            Self::MaxConnections => "max_connections",
            Self::MaxRequestsPerSecond => "max_requests_per_second",
        }
    }

    /// Returns the valid values.
    pub const fn range(self) -> RangeInclusive<u32> {
        match self {
            Self::WorkloadType => 1..=2,
            Self::Timeout => 1..=3_600_000,
            Self::Shares => 1..=1_000,
            Self::MaxConnections | Self::MaxRequestsPerSecond => 1..=1_000_000_000,
        }
    }
}

/// The kind of work that a level's roles do. Its number is the value of the option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkloadType {
    /// Work whose latency does not matter.
    Batch = 1,
    /// Work that may exceed its share in short bursts.
    Interactive = 2,
}

impl WorkloadType {
    /// Both types.
    pub const ALL: [Self; 2] = [Self::Batch, Self::Interactive];

    /// Returns the type with this value.
    pub fn of_value(value: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u32 == value)
    }

    /// Returns the name in CQL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::Interactive => "interactive",
        }
    }
}

/// One service level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceLevel {
    /// The number by which nodes name it in their messages.
    pub id: ServiceLevelId,
    /// Its name.
    pub name: String,
    /// The options that are set.
    pub options: BTreeMap<ServiceLevelOption, u32>,
}

impl ServiceLevel {
    /// The name under which the default level is shown. No other level may have it.
    pub const DEFAULT_NAME: &'static str = "default";
    /// The shares of the default level, and of a level that sets none.
    pub const DEFAULT_SHARES: u32 = 1_000;

    /// Returns the value of an option. Shares always have one.
    pub fn get(&self, option: ServiceLevelOption) -> Option<u32> {
        match self.options.get(&option) {
            None if option == ServiceLevelOption::Shares => Some(Self::DEFAULT_SHARES),
            value => value.copied(),
        }
    }

    /// Returns the level's weight when levels compete.
    pub fn shares(&self) -> u32 {
        self.get(ServiceLevelOption::Shares)
            .unwrap_or(Self::DEFAULT_SHARES)
    }

    /// Returns the workload type, if one is set.
    pub fn workload_type(&self) -> Option<WorkloadType> {
        WorkloadType::of_value(self.get(ServiceLevelOption::WorkloadType)?)
    }
}

/// The service levels of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceLevels {
    /// The levels, by name.
    pub levels: BTreeMap<String, ServiceLevel>,
    /// The name of the level that is attached to each role.
    pub attached: BTreeMap<String, String>,
}

impl ServiceLevels {
    /// Returns whether any level exists.
    #[inline]
    pub fn is_used(&self) -> bool {
        !self.levels.is_empty()
    }

    /// Returns the level with this number. The default level has no record.
    pub fn by_id(&self, id: ServiceLevelId) -> Option<&ServiceLevel> {
        self.levels.values().find(|level| level.id == id)
    }

    /// Returns the levels of a role, including those of the roles that it is a member of.
    pub fn of_role(&self, roles: &Roles, role: &str) -> EffectiveLevel<'_> {
        let inherited = roles.roles_of(role);
        let mut levels: Vec<&ServiceLevel> = inherited
            .iter()
            .filter_map(|role| self.levels.get(self.attached.get(&role.name)?))
            .collect();
        // The order breaks ties between equal values. Among equal shares, `batch` then prevails over `interactive`.
        levels.sort_by_key(|level| {
            let workload_type = level.get(ServiceLevelOption::WorkloadType);
            (workload_type.unwrap_or(u32::MAX), level.id)
        });
        EffectiveLevel(levels)
    }
}

/// The service levels that apply to one role. The default value has none.
#[derive(Debug, Default)]
pub struct EffectiveLevel<'a>(Vec<&'a ServiceLevel>);

impl<'a> EffectiveLevel<'a> {
    /// Returns the level whose value of an option applies, if any level sets it.
    pub fn source_of(&self, option: ServiceLevelOption) -> Option<&'a ServiceLevel> {
        // A request waits in one queue, which has both the shares and the workload type of its level.
        let option = match option {
            ServiceLevelOption::WorkloadType => ServiceLevelOption::Shares,
            other => other,
        };
        self.0
            .iter()
            .copied()
            .filter(|level| level.get(option).is_some())
            .min_by_key(|level| level.get(option))
    }

    /// Returns the value of an option.
    pub fn get(&self, option: ServiceLevelOption) -> Option<u32> {
        self.source_of(option)?.get(option)
    }

    /// Returns the timeout of statements on rows.
    pub fn timeout(&self) -> Option<Duration> {
        let millis = self.get(ServiceLevelOption::Timeout)?;
        Some(Duration::from_millis(millis.into()))
    }

    /// Returns the level in which the role's requests are scheduled and counted: the one with the fewest shares.
    pub fn id(&self) -> ServiceLevelId {
        self.source_of(ServiceLevelOption::Shares)
            .map_or(ServiceLevelId::DEFAULT, |level| level.id)
    }
}

/// A change to the service levels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceLevelChange {
    /// CREATE SERVICE LEVEL.
    Create {
        /// Its name.
        name: String,
        /// The options as written. `None` stands for null.
        options: BTreeMap<ServiceLevelOption, Option<u32>>,
        /// Whether an existing one is no error.
        if_not_exists: bool,
    },
    /// ALTER SERVICE LEVEL.
    Alter {
        /// The level.
        name: String,
        /// The options that change. `None` removes one.
        options: BTreeMap<ServiceLevelOption, Option<u32>>,
    },
    /// DROP SERVICE LEVEL, which also detaches it.
    Drop {
        /// The level.
        name: String,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// ATTACH SERVICE LEVEL, which replaces the role's earlier level.
    Attach {
        /// The level.
        name: String,
        /// The role.
        role: String,
    },
    /// DETACH SERVICE LEVEL.
    Detach {
        /// The role.
        role: String,
    },
}

impl ServiceLevelChange {
    /// Describes the change for a node's log and its event history.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Create { name, .. } => format!("created service level {name}"),
            Self::Alter { name, .. } => format!("altered service level {name}"),
            Self::Drop { name, .. } => format!("dropped service level {name}"),
            Self::Attach { name, role } => format!("attached service level {name} to {role}"),
            Self::Detach { role } => format!("detached the service level of {role}"),
        }
    }
}
