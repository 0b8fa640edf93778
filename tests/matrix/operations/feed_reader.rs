//! Runs `quorate changes` with each of its options, and `admin consumers`. A reader that succeeds must print each
//! change once.

use super::procedure::Action::Run;
use super::procedure::Move::{Cql, Keep, Shared};
use super::procedure::{Evidence, Move, OUTAGE, Procedure, profile};
use crate::operation::{Levels, Needs, Schedule};

/// A feed with two changes of one row. The readers that need no position share it.
const FEED: &[Move] = &[
    Shared(
        "CREATE TABLE IF NOT EXISTS m.reader (k int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 1$f}",
    ),
    Shared("INSERT INTO m.reader (k, v) VALUES (0, 'first $secret')"),
    Shared("INSERT INTO m.reader (k, v) VALUES (0, 'second')"),
];
/// The same two changes, with images.
const IMAGES: &[Move] = &[
    Shared(
        "CREATE TABLE IF NOT EXISTS m.imaged (k int PRIMARY KEY, v text) \
         WITH cdc = {'enabled': true, 'streams': 1, 'preimage': true, 'postimage': true$f}",
    ),
    Shared("INSERT INTO m.imaged (k, v) VALUES (0, 'first $secret')"),
    Shared("INSERT INTO m.imaged (k, v) VALUES (0, 'second')"),
];
const OWN_FEED: &[Move] = &[
    Cql(
        "CREATE TABLE IF NOT EXISTS m.$o (k int PRIMARY KEY, v text) WITH cdc = {'enabled': true, 'streams': 1$f}",
    ),
    Cql("INSERT INTO m.$o (k, v) VALUES (0, 'first $secret')"),
];
const SECOND: &[Move] = &[Cql("INSERT INTO m.$o (k, v) VALUES (0, 'second')")];
const CONSUMER: &[Move] = &[Move::Run(
    1,
    "changes m.$o --stop-at-end --from oldest --consumer search --lease 5",
)];
const CONSUMERS: &str = "admin consumers list m.$o --output json";
const READER: Procedure = Procedure {
    set_up: &[FEED],
    prints: &[("first", 1), ("second", 1)],
    profile: profile(Schedule::Concurrent, Levels::Own),
    ..Procedure::TOOL
}
.needing(Needs::FeedLog);
const CONSUMER_COMMAND: Procedure = Procedure {
    set_up: &[OWN_FEED, CONSUMER],
    prints: &[],
    conditions: OUTAGE,
    ..READER
};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure {
        name: "from_oldest",
        action: Run(
            "changes m.reader --stop-at-end --from oldest --streams 0 --connect-timeout 2 --request-timeout 5 \
             --retry-timeout 3",
        ),
        ..READER
    },
    Procedure {
        name: "from_time",
        set_up: &[
            OWN_FEED,
            &[Keep("changes m.$o --stop-at-end --from oldest", "/time")],
            SECOND,
        ],
        action: Run("changes m.$o --stop-at-end --from $id"),
        prints: &[("second", 1)],
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "initial_scan",
        action: Run("changes m.reader --stop-at-end --initial-scan --retry-timeout 3"),
        // The row precedes the end of the scan. If a replica was missing, a rescan may repeat it.
        prints: &[("}]}\n{\"type\":\"scan_finished", 1), ("scan_finished", 1)],
        ..READER
    },
    Procedure {
        name: "rows",
        action: Run("changes m.reader --stop-at-end --from oldest --rows --retry-timeout 3"),
        prints: &[("\"current\":{\"k\":0,\"v\":\"second\"}", 2)],
        ..READER
    },
    Procedure {
        name: "columns",
        action: Run(
            "changes m.reader --stop-at-end --from oldest --rows --columns k --retry-timeout 3",
        ),
        prints: &[("\"current\":{\"k\":0}", 2), ("second", 0)],
        ..READER
    },
    Procedure {
        name: "images",
        set_up: &[IMAGES],
        action: Run("changes m.imaged --stop-at-end --from oldest --retry-timeout 3"),
        prints: &[
            ("\"before\":{\"k\":0,\"v\":\"first", 1),
            ("\"after\":{\"k\":0,\"v\":\"second\"}", 1),
        ],
        ..READER
    },
    Procedure {
        name: "cursor",
        set_up: &[
            OWN_FEED,
            &[Keep(
                "changes m.$o --stop-at-end --from oldest --print-cursors",
                "/cursor",
            )],
            SECOND,
        ],
        action: Run("changes m.$o --stop-at-end --print-cursors --cursor $id --retry-timeout 3"),
        prints: &[("first", 0), ("second", 1)],
        ..READER
    },
    Procedure {
        name: "cursor_file",
        set_up: &[
            OWN_FEED,
            &[Move::Run(
                1,
                "changes m.$o --stop-at-end --from oldest --cursor-file cursor",
            )],
            SECOND,
        ],
        action: Run("changes m.$o --stop-at-end --cursor-file cursor"),
        prints: &[("first", 0), ("second", 1)],
        effects: &[Evidence::Omits(
            "changes m.$o --stop-at-end --cursor-file cursor",
            "second",
        )],
        // The observation moves the cursor, so it is valid only after a success.
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "resolved",
        action: Run("changes m.reader --stop-at-end --from oldest --resolved 1 --retry-timeout 3"),
        ..READER
    },
    Procedure {
        name: "consumer",
        set_up: &[OWN_FEED, CONSUMER, SECOND],
        action: Run("changes m.$o --stop-at-end --consumer search --lease 5 --retry-timeout 3"),
        prints: &[("first", 0), ("second", 1)],
        effects: &[Evidence::Prints(CONSUMERS, "\"pending\":0")],
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "consumer_images",
        set_up: &[IMAGES],
        action: Run(
            "changes m.imaged --stop-at-end --from oldest --consumer $o --columns v --lease 5 --retry-timeout 3",
        ),
        prints: &[("\"after\":{\"k\":0,\"v\":\"second\"}", 1)],
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "sink",
        action: Run(
            "changes m.reader --stop-at-end --from oldest --to $webhook --metrics-address 127.0.0.1:0 --retry-timeout 3",
        ),
        prints: &[("\"after\":{\"k\":0,\"v\":\"second\"}", 2)],
        ..READER
    },
    Procedure {
        name: "sink_images",
        set_up: &[IMAGES],
        action: Run(
            "changes m.imaged --stop-at-end --from oldest --to $webhook --images --retry-timeout 3",
        ),
        prints: &[
            ("\"op\":\"c\"", 1),
            ("\"op\":\"u\",\"before\":{\"k\":0,\"v\":\"first", 1),
        ],
        ..READER
    },
    Procedure {
        name: "sink_policies",
        set_up: &[&[
            Cql(
                "CREATE TABLE IF NOT EXISTS m.$o (k int, c int, v text, PRIMARY KEY (k, c)) \
                 WITH cdc = {'enabled': true, 'streams': 1$f}",
            ),
            Cql("DELETE FROM m.$o WHERE k = 1"),
            Cql("INSERT INTO m.$o (k, c, v) VALUES (0, 0, '$long')"),
        ]],
        action: Run(
            "changes m.$o --stop-at-end --from oldest --to $webhook --max-record-bytes 1024 --oversized key-only \
             --unlisted-deletions record --retry-timeout 3",
        ),
        prints: &[
            ("\"message\":{\"prefix\":\"deletion\"", 1),
            ("\"oversized\":true", 1),
        ],
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "sink_consumer",
        set_up: &[OWN_FEED, CONSUMER, SECOND],
        action: Run(
            "changes m.$o --stop-at-end --consumer search --lease 5 --to $webhook --retry-timeout 3",
        ),
        prints: &[("\"offset\":0", 0), ("\"offset\":1", 1)],
        effects: &[Evidence::Prints(CONSUMERS, "\"pending\":0")],
        conditions: OUTAGE,
        ..READER
    },
    Procedure {
        name: "consumer_reset",
        action: Run("admin consumers reset m.$o search --to oldest"),
        effects: &[Evidence::Prints(CONSUMERS, "\"pending\":1")],
        ..CONSUMER_COMMAND
    },
    Procedure {
        name: "consumer_retain",
        action: Run("admin consumers retain m.$o search 30d"),
        effects: &[Evidence::Prints(CONSUMERS, "\"retention_secs\":2592000")],
        ..CONSUMER_COMMAND
    },
    Procedure {
        name: "consumer_drop",
        action: Run("admin consumers drop m.$o search"),
        effects: &[Evidence::Omits(CONSUMERS, "search")],
        ..CONSUMER_COMMAND
    },
];
