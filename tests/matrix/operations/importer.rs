//! Runs `quorate import cassandra` with each of its options. A Quorate node serves as the source.

use super::procedure::Evidence::{Counts, File, Mentions, Returns};
use super::procedure::Move::{Cql, Source};
use super::procedure::{Action, DISTURBED, Evidence, HEALTHY, Move, OUTAGE, Procedure, profile};
use crate::operation::{Levels, Schedule};

/// Returns the command line of an import of the cell's keyspace.
macro_rules! line {
    ($flags:literal) => {
        concat!(
            "import cassandra --from $source --from-username ada --from-password canary-of-the-superuser \
             --from-tls-ca $authority --keyspace $o ",
            $flags
        )
    };
}

const SOURCE: &[Move] = &[
    Source(
        "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    ),
    Source(
        "CREATE TABLE IF NOT EXISTS $o.t (k int PRIMARY KEY, l list<int>, b text) WITH speculative_retry = '1000ms'",
    ),
    Source("INSERT INTO $o.t (k, l, b) VALUES (0, [1], '$secret') USING TIMESTAMP 7"),
];
const COUNTERS: &[Move] = &[
    Source(
        "CREATE TABLE IF NOT EXISTS $o.c (k int PRIMARY KEY, v counter) WITH speculative_retry = '1000ms'",
    ),
    Source("UPDATE $o.c SET v = v + 1 WHERE k = 0"),
];
/// The target has the table, with a row that the source lacks.
const DIFFERENT: &[Move] = &[
    Move::Run(1, line!("--replication `$r` --schema-only")),
    Cql("INSERT INTO $o.t (k, l) VALUES (1, [2]) USING TIMESTAMP 7"),
];
/// A write after the cut-over.
const NEWER: &[Move] = &[Cql("INSERT INTO $o.t (k, l) VALUES (2, [3])")];
const ROW: Evidence = Returns(
    "SELECT to_json(l), maxwritetime(l) FROM $o.t WHERE k = 0",
    "[1] 7",
);
// A fix sends each row to its own coordinator, so each of its effects can be on a different majority.
const COPIED: Evidence = Returns("SELECT k FROM $o.t WHERE k = 0", "0");
const DELETED: Evidence = Returns("SELECT count(*) FROM $o.t WHERE k = 1", "0");
const COUNTER: Evidence = Counts("SELECT v FROM $o.c WHERE k = 0");
const TABLES: &str = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = '$o'";

const IMPORT: Procedure = Procedure {
    set_up: &[SOURCE],
    effects: &[ROW],
    profile: profile(Schedule::Metadata, Levels::Quorum),
    conditions: OUTAGE,
    ..Procedure::COMMAND
};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure {
        name: "copy",
        set_up: &[SOURCE, COUNTERS],
        action: Action::Run(line!(
            "--replication `$r` --consistency QUORUM --checkpoint progress --retry-for 3 --max-rejected 0"
        )),
        effects: &[ROW, COUNTER, File("progress", "$o")],
        conditions: DISTURBED,
        ..IMPORT
    },
    Procedure {
        name: "unverified_restart",
        set_up: &[
            SOURCE,
            COUNTERS,
            &[Move::Run(1, line!("--replication `$r` --schema-only"))],
        ],
        action: Action::Run(line!(
            "--consistency QUORUM --restart --no-verify --retry-for 3"
        )),
        effects: &[ROW, COUNTER],
        conditions: DISTURBED,
        ..IMPORT
    },
    Procedure {
        name: "fix",
        set_up: &[SOURCE, DIFFERENT],
        action: Action::Run(line!(
            "--consistency QUORUM --verify --fix --recheck-delay 1s --retry-for 3"
        )),
        effects: &[COPIED, DELETED],
        conditions: DISTURBED,
        ..IMPORT
    },
    Procedure {
        name: "fix_of_newer_row",
        set_up: &[SOURCE, DIFFERENT, NEWER],
        action: Action::Run(line!(
            "--consistency QUORUM --verify --fix --overwrite-newer --recheck-delay 1s"
        )),
        effects: &[
            COPIED,
            DELETED,
            Returns("SELECT count(*) FROM $o.t WHERE k = 2", "0"),
        ],
        ..IMPORT
    },
    Procedure {
        name: "verify",
        set_up: &[SOURCE, DIFFERENT],
        action: Action::Run(line!(
            "--verify --recheck-delay 1s --max-differences 1 --json"
        )),
        status: 3,
        prints: &[("\"status\":\"different\"", 1)],
        effects: &[],
        keeps: &[Returns("SELECT k FROM $o.t", "1")],
        ..IMPORT
    },
    Procedure {
        name: "source_connection",
        action: Action::Run(line!(
            "--replication 3 --from-consistency ONE --from-timeout 20 --from-no-discovery \
             --from-tls-certificate $certificate --from-tls-key $key --from-tls-server-name $source"
        )),
        ..IMPORT
    },
    Procedure {
        name: "pace",
        action: Action::Run(line!(
            "--replication 3 --rate 1MB --concurrency 1 --page-size 1 --ignore-disk-space --from-tls-skip-name-check"
        )),
        ..IMPORT
    },
    Procedure {
        name: "table",
        set_up: &[SOURCE, COUNTERS],
        action: Action::Run(line!("--replication 3 --table t")),
        effects: &[ROW, Returns(TABLES, "t")],
        ..IMPORT
    },
    Procedure {
        name: "exclude",
        set_up: &[SOURCE, COUNTERS],
        action: Action::Run(line!("--replication 3 --exclude t")),
        effects: &[COUNTER, Returns(TABLES, "c")],
        ..IMPORT
    },
    Procedure {
        name: "check",
        action: Action::Run(line!("--check")),
        effects: &[],
        keeps: &[Returns(TABLES, "")],
        ..IMPORT
    },
    Procedure {
        name: "schema_only",
        set_up: &[&[
            Source(
                "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            ),
            Source("CREATE TABLE IF NOT EXISTS $o.t (k int PRIMARY KEY)"),
            Source("INSERT INTO $o.t (k) VALUES (0)"),
        ]],
        action: Action::Run(line!("--schema-only --rename-datacenter dc1=dc1")),
        effects: &[
            Mentions("DESCRIBE KEYSPACE $o", "'dc1': '1'"),
            Returns("SELECT count(*) FROM $o.t", "0"),
        ],
        // The table has one replica, and so cannot be observed while a node is down.
        conditions: HEALTHY,
        ..IMPORT
    },
    Procedure {
        name: "no_row_markers",
        set_up: &[SOURCE],
        action: Action::Run(line!("--replication 3 --no-row-markers")),
        // Without a marker, the row disappears with its last cell.
        effects: &[
            Evidence::Transient(&ROW),
            Evidence::Eventual(&Returns("SELECT count(*) FROM $o.t", "0")),
        ],
        clean_up: &[Cql("DELETE l, b FROM $o.t WHERE k = 0")],
        ..IMPORT
    },
    Procedure {
        name: "roles",
        set_up: &[
            SOURCE,
            &[
                Source("CREATE ROLE IF NOT EXISTS $o"),
                Source("GRANT SELECT ON KEYSPACE $o TO $o"),
            ],
        ],
        action: Action::Run(line!(
            "--replication 3 --roles --grants stored --restricted-roles no-login"
        )),
        effects: &[ROW, Mentions("LIST ALL PERMISSIONS OF $o", "SELECT")],
        ..IMPORT
    },
    Procedure {
        name: "to_backup",
        set_up: &[SOURCE, &[Move::Repository]],
        action: Action::Run(line!("--to-backup objects --backup-key key")),
        effects: &[Evidence::Prints("admin backup list $o", "restorable")],
        profile: Procedure::COMMAND.profile,
        ..IMPORT
    },
];
