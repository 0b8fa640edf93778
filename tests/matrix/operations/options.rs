//! Changes each table option with `ALTER TABLE`.

use super::schema::{Change, Effect, operations_of};
use crate::operation::{Needs, Operation, Schedule};
use quorate_cluster::TableOptions;
use std::rc::Rc;

/// Returns a change for each option, and fails to compile if a field of [`TableOptions`] has none.
///
/// Each value is written as `DESCRIBE` prints it, or is followed by a part of that output. The options that need a
/// range movement get a table of their own, and a query that works once the movement has ended.
macro_rules! changes {
    (shared: [$($option:ident = $value:literal $(=> $shown:literal)?,)+]
     moving: [$($moving:ident = $moving_value:literal => $moving_shown:literal, $result:literal,)+]) => {{
        // The datacenter and the images of a feed are parts of `cdc`.
        let TableOptions { cdc_datacenter: _, cdc_images: _, $($option: _,)+ $($moving: _,)+ } = TableOptions::default();
        [
            $(Change {
                name: concat!("set_", stringify!($option)),
                set_up: &["CREATE TABLE IF NOT EXISTS m.options_$s (k int PRIMARY KEY)"],
                cql: concat!("ALTER TABLE m.options_$s WITH ", stringify!($option), " = ", $value),
                effect: Effect::Appears(
                    "DESCRIBE TABLE m.options_$s",
                    [$($shown,)? concat!(stringify!($option), " = ", $value)][0],
                ),
                result: None,
                schedule: Schedule::Metadata,
                needs: Needs::Level,
            },)+
            $(Change {
                name: concat!("set_", stringify!($moving)),
                set_up: &["CREATE TABLE IF NOT EXISTS m.$o (k int PRIMARY KEY)", "INSERT INTO m.$o (k) VALUES (0)"],
                cql: concat!("ALTER TABLE m.$o WITH ", stringify!($moving), " = ", $moving_value),
                effect: Effect::Appears("DESCRIBE TABLE m.$o", $moving_shown),
                result: Some($result),
                schedule: Schedule::Alone,
                needs: Needs::EachDatacenter,
            },)+
        ]
    }};
}

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    operations_of(&changes! {
        shared: [
            additional_write_policy = "'NEVER'",
            allow_auto_snapshot = "false",
            bloom_filter_fp_chance = "0.25",
            caching = "{'keys': 'NONE', 'rows_per_partition': 'NONE'}",
            cdc = "{'enabled': true, 'streams': 1}" => "'streams'",
            comment = "'altered'",
            compaction = "{'class': 'LeveledCompactionStrategy'}" => "LeveledCompactionStrategy",
            compression = "{'enabled': 'false'}",
            memtable = "'trie'",
            crc_check_chance = "0.5",
            default_time_to_live = "86400",
            extensions = "{'note': 0x01}" => "'note'",
            gc_grace_seconds = "777777",
            incremental_backups = "false",
            max_index_interval = "4096",
            memtable_flush_period_in_ms = "3600000",
            min_index_interval = "64",
            per_partition_rate_limit = "{'max_writes_per_second': 1000}" => "max_writes_per_second",
            read_repair = "'NONE'",
            speculative_retry = "'NEVER'",
        ]
        moving: [
            consistency = "{'min_write_level': 'QUORUM'}" => "min_write_level",
                "SELECT k FROM m.$o WHERE k = 0",
            transactional_mode = "'full'" => "transactional_mode = 'full'",
                "BEGIN TRANSACTION SELECT k FROM m.$o WHERE k = 0; COMMIT TRANSACTION",
        ]
    })
}
