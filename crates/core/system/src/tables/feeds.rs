//! Definitions of the tables that ScyllaDB's CDC libraries read. They exist only while a table has a change feed.

use super::SystemTable;

/// The tables, each with its keyspace.
pub(crate) const FEED_TABLES: [(&str, SystemTable); 3] = [
    (
        "system_distributed",
        SystemTable {
            name: "cdc_generation_timestamps",
            comment: "the time from which change feeds can be read",
            partition_key: "key text",
            clustering: "time timestamp",
            regular_columns: "expired timestamp",
        },
    ),
    (
        "system_distributed",
        SystemTable {
            name: "cdc_streams_descriptions_v2",
            comment: "the stream IDs of change feeds",
            partition_key: "time timestamp",
            clustering: "range_end bigint",
            regular_columns: "streams frozen<set<blob>>",
        },
    ),
    (
        "system_schema",
        SystemTable {
            name: "scylla_keyspaces",
            comment: "always empty, because no keyspace has tablets",
            partition_key: "keyspace_name text",
            clustering: "",
            regular_columns: "initial_tablets int",
        },
    ),
];
