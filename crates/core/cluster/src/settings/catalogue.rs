//! The catalogue of live settings: their names, types, ranges and defaults.

use super::kind::{Kind, OFF};

const DAY_MS: u64 = 86_400_000;
/// A request must end well within the minute after which a repair watermark takes effect (**LS1**).
const TIMEOUT: Kind = Kind::Millis(10, 30_000);

macro_rules! settings {
    ($($variant:ident $name:literal $kind:expr, $default:expr, $description:literal;)*) => {
        /// A setting that can be changed without a restart. Every value is a `u64`: a count, bytes, milliseconds,
        /// 0 or 1 for a switch, or one bit for each consistency level.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Setting {
            $(#[doc = $description] $variant,)*
        }

        impl Setting {
            /// The number of live settings.
            pub const COUNT: usize = [$($name),*].len();
            /// All live settings, in the order of their discriminants.
            pub const ALL: [Self; Self::COUNT] = [$(Self::$variant),*];

            const fn definition(self) -> Definition {
                match self {
                    $(Self::$variant => Definition {
                        name: $name,
                        kind: $kind,
                        default: $default,
                        description: $description,
                    },)*
                }
            }
        }
    };
}

struct Definition {
    name: &'static str,
    kind: Kind,
    default: u64,
    description: &'static str,
}

settings! {
    ReadTimeout "read_timeout_ms" TIMEOUT, 5_000,
        "The timeout for partition reads.";
    RangeTimeout "range_timeout_ms" TIMEOUT, 10_000,
        "The timeout for range scans.";
    WriteTimeout "write_timeout_ms" TIMEOUT, 2_000,
        "The timeout for writes.";
    HintRate "hint_bytes_per_second" Kind::Size(64 << 10, 1 << 40), 16 << 20,
        "The maximum size of the hints delivered to one node per second.";
    RepairInterval "repair_interval_ms" Kind::MillisOrZero(1_000, 365 * DAY_MS), DAY_MS,
        "The period in which automatic repair covers every range once. 0 disables it.";
    SlowQuery "slow_query_ms" Kind::MillisOrZero(1, 3_600_000), 500,
        "Requests that take longer are recorded in the slow-query log. 0 disables the log.";
    StatementSampleRate "statement_sample_rate" Kind::Count(0, 1_000_000), 31,
        "One request in this many is sampled for statement statistics and hot partitions. 0 disables sampling.";
    BatchSizeWarn "batch_size_warn_threshold" Kind::MaximumSize, 5 << 10,
        "Warns of a multi-partition batch that is larger than this.";
    BatchSizeFail "batch_size_fail_threshold" Kind::Size(1 << 10, 8 << 20), 50 << 10,
        "Rejects a multi-partition batch that is larger than this (1 KiB to 8 MiB).";
    UnloggedBatchWarn "unlogged_batch_across_partitions_warn_threshold" Kind::Maximum, 10,
        "Warns of an unlogged batch with more partitions than this.";
    TombstoneWarn "tombstone_warn_threshold" Kind::Maximum, 1_000,
        "Warns of a SELECT that scans more tombstones than this for a page.";
    TombstoneFail "tombstone_failure_threshold" Kind::Count(100, 10_000_000), 100_000,
        "Aborts a SELECT that scans more tombstones than this on a replica (100 to 10,000,000).";
    PageSizeWarn "page_size_warn_threshold" Kind::Maximum, OFF,
        "Warns of a SELECT that requests pages of more rows than this.";
    PageSizeFail "page_size_fail_threshold" Kind::Maximum, OFF,
        "Rejects a SELECT that requests pages of more rows than this.";
    PartitionKeysWarn "partition_keys_in_select_warn_threshold" Kind::Maximum, OFF,
        "Warns of a SELECT that names more partition keys than this.";
    PartitionKeysFail "partition_keys_in_select_fail_threshold" Kind::Maximum, OFF,
        "Rejects a SELECT that names more partition keys than this.";
    CartesianProductWarn "in_select_cartesian_product_warn_threshold" Kind::Maximum, OFF,
        "Warns of a SELECT whose IN lists combine to more partition keys or clustering keys than this.";
    CartesianProductFail "in_select_cartesian_product_fail_threshold" Kind::Maximum, OFF,
        "Rejects a SELECT whose IN lists combine to more partition keys or clustering keys than this.";
    ColumnValueSizeWarn "column_value_size_warn_threshold" Kind::MaximumSize, OFF,
        "Warns of a write with a column value that is larger than this.";
    ColumnValueSizeFail "column_value_size_fail_threshold" Kind::MaximumSize, OFF,
        "Rejects a write with a column value that is larger than this.";
    TablesWarn "tables_warn_threshold" Kind::Maximum, OFF,
        "Warns of a CREATE statement that results in more tables and views than this.";
    TablesFail "tables_fail_threshold" Kind::Maximum, OFF,
        "Rejects a CREATE statement that results in more tables and views than this.";
    ColumnsWarn "columns_per_table_warn_threshold" Kind::Maximum, OFF,
        "Warns of a statement that gives a table more columns than this.";
    ColumnsFail "columns_per_table_fail_threshold" Kind::Maximum, OFF,
        "Rejects a statement that gives a table more columns than this.";
    ReplicationWarn "minimum_replication_factor_warn_threshold" Kind::Minimum, OFF,
        "Warns of a statement that gives a keyspace a lower replication factor than this.";
    ReplicationFail "minimum_replication_factor_fail_threshold" Kind::Minimum, OFF,
        "Rejects a statement that gives a keyspace a lower replication factor than this.";
    AllowFiltering "allow_filtering_enabled" Kind::Switch, 1,
        "Whether queries that need ALLOW FILTERING are allowed.";
    DropTruncateTable "drop_truncate_table_enabled" Kind::Switch, 1,
        "Whether DROP TABLE and TRUNCATE are allowed.";
    DropKeyspace "drop_keyspace_enabled" Kind::Switch, 1,
        "Whether DROP KEYSPACE is allowed.";
    PasswordLengthMin "password_length_min" Kind::Count(0, 72), 0,
        "Rejects a new password with fewer characters than this.";
    PasswordClassesMin "password_classes_min" Kind::Count(0, 4), 0,
        "Rejects a new password with fewer character classes than this.";
    ReadLevelsWarned "read_consistency_levels_warned" Kind::Levels, 0,
        "Warns of reads at these consistency levels.";
    ReadLevelsDisallowed "read_consistency_levels_disallowed" Kind::Levels, 0,
        "Rejects reads at these consistency levels.";
    WriteLevelsWarned "write_consistency_levels_warned" Kind::Levels, 0,
        "Warns of writes at these consistency levels.";
    WriteLevelsDisallowed "write_consistency_levels_disallowed" Kind::Levels, 0,
        "Rejects writes at these consistency levels.";
}

impl Setting {
    /// Returns the live setting with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|setting| setting.name() == name)
    }

    /// Returns the name, as in the configuration file.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// Returns a short description.
    pub const fn description(self) -> &'static str {
        self.definition().description
    }

    /// Returns the value that applies unless the node or the cluster sets another.
    pub const fn default_value(self) -> u64 {
        self.definition().default
    }

    pub(super) const fn kind(self) -> Kind {
        self.definition().kind
    }

    /// Parses a value and checks its range. The error names the setting and the accepted values.
    pub fn parse(self, text: &str) -> Result<u64, String> {
        let kind = self.kind();
        kind.parse(text.trim())
            .filter(|value| kind.accepts(*value))
            .ok_or_else(|| {
                format!(
                    "{} is '{}', expected {}",
                    self.name(),
                    text.escape_debug().take(64).collect::<String>(),
                    kind.expected()
                )
            })
    }

    /// Formats a value so that [`Self::parse`] reads it back.
    pub fn format(self, value: u64) -> String {
        self.kind().format(value)
    }
}
