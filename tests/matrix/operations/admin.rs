//! The admin commands that change something, and that can share a cluster.

use super::procedure::Action::Run;
use super::procedure::Evidence::{Local, Mentions, Omits, Prints, Returns, Transient};
use super::procedure::{Evidence, HEALTHY, Move, Procedure, profile};
use crate::operation::{Levels, Needs, Schedule};

/// A table with one row, in which a second application of a restore or a repair would show.
pub(super) const TABLE: &[Move] = &[
    Move::Cql(
        "CREATE TABLE IF NOT EXISTS m.$o (k int PRIMARY KEY, l list<int>, b text) WITH speculative_retry = '1000ms'",
    ),
    Move::Cql("INSERT INTO m.$o (k, l, b) VALUES (0, [1], '$secret')"),
];
pub(super) const ROW: Evidence = Returns("SELECT to_json(l) FROM m.$o WHERE k = 0", "[1]");
pub(super) const REPOSITORY: &[Move] = &[Move::Repository, Move::Run(1, "admin backup init $o")];
const BACKUP: &[Move] = &[Move::Keep(
    "admin backup run $o m.$o --output json",
    "/backup",
)];

const SNAPSHOT: &[Move] = &[Move::Run(1, "admin snapshot create $o m.$o")];
const FLUSH: &[Move] = &[
    Move::Cql("INSERT INTO m.$o (k, l) VALUES (0, [1])"),
    Move::Run(1, "admin flush m.$o"),
    Move::Run(2, "admin flush m.$o"),
    Move::Run(3, "admin flush m.$o"),
];
/// A node that joins later makes the others rewrite their files.
const ONE_FILE: Evidence = Transient(&Prints(
    "admin tablestats m.$o --output json",
    "\"files\":1,",
));
const COPY: Evidence = Returns("SELECT to_json(l) FROM m.$o_copy", "[1]");
const BACKED_UP: Evidence = Prints("admin backup list $o", "restorable");
const SCHEDULE: &str = "admin backup schedule $o --output json";
const COMMAND: Procedure = Procedure::COMMAND;
const LOCAL: Procedure = COMMAND.needing(Needs::Coordinator);
const READS_ALL_ROWS: Procedure = COMMAND.needing(Needs::EachDatacenter);
/// A cluster runs one movement and one restore at a time.
const ALONE: Procedure = Procedure {
    profile: profile(Schedule::Alone, Levels::None),
    ..COMMAND
};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure {
        name: "settings_set",
        action: Run("admin settings set tombstone_warn_threshold 987654"),
        effects: &[Prints("admin settings", "987654")],
        ..COMMAND
    },
    Procedure {
        name: "settings_reset",
        set_up: &[&[Move::Run(
            1,
            "admin settings set hint_bytes_per_second 16777001",
        )]],
        action: Run("admin settings reset hint_bytes_per_second"),
        effects: &[Omits("admin settings", "16777001")],
        ..COMMAND
    },
    Procedure {
        name: "log_level",
        action: Run("admin log-level info,$o=debug"),
        effects: &[Local(&Prints("admin log-level", "$o=debug"))],
        ..LOCAL
    },
    Procedure {
        name: "flush",
        set_up: &[TABLE],
        action: Run("admin flush m.$o"),
        effects: &[ONE_FILE],
        ..LOCAL
    },
    Procedure {
        name: "compact",
        set_up: &[TABLE, FLUSH, FLUSH],
        action: Run("admin compact m.$o"),
        effects: &[ONE_FILE],
        ..LOCAL
    },
    Procedure {
        name: "snapshot_create",
        set_up: &[TABLE],
        action: Run("admin snapshot create $o_name m.$o"),
        effects: &[Prints("admin snapshot list", "$o_name")],
        ..COMMAND
    },
    Procedure {
        name: "snapshot_drop",
        set_up: &[TABLE, SNAPSHOT],
        action: Run("admin snapshot drop $o"),
        effects: &[Omits(
            "admin snapshot list --output json",
            "\"name\":\"$o\"",
        )],
        ..COMMAND
    },
    Procedure {
        name: "backup_init",
        set_up: &[&[Move::Repository]],
        action: Run("admin backup init $o"),
        effects: &[Evidence::Succeeds("admin backup list $o")],
        ..COMMAND
    },
    Procedure {
        name: "backup_run",
        set_up: &[TABLE, REPOSITORY],
        action: Run("admin backup run $o m.$o"),
        effects: &[BACKED_UP],
        ..READS_ALL_ROWS
    },
    Procedure {
        name: "backup_detached",
        set_up: &[TABLE, REPOSITORY],
        action: Run("admin backup run $o m.$o --full --detach"),
        effects: &[BACKED_UP],
        is_deferred: true,
        ..READS_ALL_ROWS
    },
    Procedure {
        name: "backup_verify",
        set_up: &[TABLE, REPOSITORY, BACKUP],
        action: Run("admin backup verify $o"),
        effects: &[Prints(
            "admin job list --output json",
            "of m.$o: all objects are present",
        )],
        ..COMMAND
    },
    Procedure {
        name: "backup_prune",
        set_up: &[
            TABLE,
            REPOSITORY,
            BACKUP,
            &[Move::Run(1, "admin backup run $o m.$o")],
        ],
        action: Run("admin backup prune $o --keep 1"),
        effects: &[Omits("admin backup list $o", "$id")],
        ..COMMAND
    },
    Procedure {
        name: "backup_delete",
        set_up: &[TABLE, REPOSITORY, BACKUP],
        action: Run("admin backup delete $o/$id"),
        effects: &[Omits("admin backup list $o", "$id")],
        ..COMMAND
    },
    Procedure {
        name: "backup_schedule",
        set_up: &[TABLE, REPOSITORY],
        action: Run("admin backup schedule $o m.$o --every 24h"),
        effects: &[Prints(SCHEDULE, "\"every_secs\":86400")],
        ..COMMAND
    },
    Procedure {
        name: "finalize",
        // A new cluster has the newest format level. The tests of compatibility finalize older ones.
        action: Run("admin finalize"),
        keeps: &[Omits("admin status", "admin finalize")],
        ..COMMAND.needing(Needs::EveryNode)
    },
    Procedure {
        name: "apply_join",
        action: Run("admin apply join"),
        profile: crate::operation::Profile {
            is_refused: true,
            ..COMMAND.profile
        },
        conditions: HEALTHY,
        ..COMMAND
    },
    Procedure {
        name: "apply_replication",
        set_up: &[&[Move::Cql(
            "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        )]],
        action: Run("admin apply replication $o dc1=2"),
        effects: &[Mentions("DESCRIBE KEYSPACE $o", "'dc1': '2'")],
        // Each node is the only replica of some ranges.
        ..ALONE.needing(Needs::EveryLink)
    },
    Procedure {
        name: "undrop",
        set_up: &[TABLE, &[Move::Cql("DROP TABLE IF EXISTS m.$o")]],
        action: Run("admin undrop m.$o"),
        effects: &[ROW],
        ..ALONE
    },
    Procedure {
        name: "restore_snapshot",
        set_up: &[TABLE, SNAPSHOT],
        action: Run("admin restore --snapshot $o m.$o --as $o_copy"),
        effects: &[COPY],
        ..ALONE
    },
    Procedure {
        name: "restore_replace",
        set_up: &[
            TABLE,
            REPOSITORY,
            BACKUP,
            &[Move::Cql("UPDATE m.$o SET l = [2] WHERE k = 0")],
        ],
        action: Run("admin restore $o m.$o --replace"),
        effects: &[ROW],
        ..ALONE
    },
    // The restore that is not awaited comes last, because it would make the others fail.
    Procedure {
        name: "restore_detached",
        set_up: &[TABLE, REPOSITORY, BACKUP],
        action: Run("admin restore $o m.$o --as $o_copy --detach"),
        effects: &[COPY],
        is_deferred: true,
        ..ALONE
    },
];
