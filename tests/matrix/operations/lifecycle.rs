//! The admin commands that change the cluster itself, and the ways to start a node. Each has a cluster of its own.
//!
//! A procedure that needs node 3 for an outage of its own runs under no further condition.

use super::admin::{REPOSITORY, ROW, TABLE};
use super::procedure::Action::{Run, RunOn, Serve};
use super::procedure::Evidence::{
    Logs, Member, Mentions, Omits, On, Prints, Probe, Returns, Stores, Transient,
};
use super::procedure::Move::{
    Await, Cql, File, Hang, Keep, KeepId, Kill, Lose, Rest, Retire, Revive, RollBack, Save, Settle,
    Start,
};
use super::procedure::{Evidence, HEALTHY, Move, Procedure};
use crate::operation::Needs;

const APART: Procedure = Procedure::APART;
const ALONE: Procedure = Procedure {
    conditions: HEALTHY,
    ..APART
};

const FOURTH: &[Move] = &[Start(4, ""), Settle];
const LOST_FOURTH: &[Move] = &[KeepId(4), Kill(4), Settle];
const ROW_ON_2: Evidence = Stores(2, "SELECT to_json(l) FROM m.$o WHERE k = 0", "[1]");
const LEAVE: Procedure = Procedure {
    set_up: &[TABLE, FOURTH],
    effects: &[Member(4, false)],
    keeps: &[ROW],
    clean_up: &[Rest, Retire(4)],
    ..APART
};
/// A node can be declared lost only after the failure detector has noticed its silence.
const DETECTING: &[&str] = &["phi_threshold=12"];
const REMOVE: Procedure = Procedure {
    settings: DETECTING,
    set_up: &[
        TABLE,
        FOURTH,
        LOST_FOURTH,
        &[Move::Run(1, "admin plan remove $id")],
    ],
    effects: &[Member(4, false)],
    keeps: &[ROW],
    ..APART
};

/// A change of replication that waits for the hung node 3.
const HELD_MOVEMENT: &[Move] = &[
    Cql(
        "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    ),
    Cql("CREATE TABLE IF NOT EXISTS $o.t (k int PRIMARY KEY)"),
    Hang(3),
    Cql("ALTER KEYSPACE $o WITH replication = $r"),
    Await(Prints(MOVEMENT, "$o")),
];
const MOVEMENT: &str = "admin movement --output json";
const OLD_REPLICATION: Evidence = Mentions("DESCRIBE KEYSPACE $o", "'dc1': '1'");

/// A restore that waits for the hung node 3, which is the only replica of some ranges.
const HELD_JOB: &[Move] = &[
    Cql(
        "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
    ),
    Cql("CREATE TABLE IF NOT EXISTS $o.t (k int PRIMARY KEY, l list<int>)"),
    Cql("INSERT INTO $o.t (k, l) VALUES (0, [1])"),
    Move::Run(1, "admin backup run $o $o.t"),
    Hang(3),
    Keep(
        "admin restore $o $o.t --as restored --detach --output json",
        "/job",
    ),
];
const JOBS: &str = "admin job list";

/// Node 2 lacks its commit log, and waits for node 3, which is lost.
const FENCED: &[Move] = &[KeepId(3), Kill(3), Kill(2), Lose(2, "commitlog")];

/// Nodes 1 and 3 return from old copies, and change the schema without node 2, which has newer metadata.
const FORK: &[Move] = &[
    Settle,
    KeepId(2),
    Kill(1),
    Kill(3),
    Save(1),
    Save(3),
    Revive(1),
    Revive(3),
    Settle,
    Cql("ALTER TABLE m.$o WITH comment = 'discarded'"),
    Kill(2),
    Kill(1),
    Kill(3),
    RollBack(1),
    RollBack(3),
    Start(1, "--accept-data-loss $id"),
    Start(3, "--accept-data-loss $id"),
    Settle,
    Cql("ALTER TABLE m.$o WITH comment = 'adopted'"),
];

const DEV_SCRIPT: &[Move] = &[File(
    "init.cql",
    "CREATE KEYSPACE d WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1};
     CREATE TABLE d.t (k int PRIMARY KEY, l list<int>);
     UPDATE d.t SET l = l + [7] WHERE k = 0;",
)];

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure {
        name: "leave",
        action: RunOn(4, "admin leave"),
        ..LEAVE
    },
    Procedure {
        name: "apply_leave",
        action: Run("admin apply leave $h4"),
        ..LEAVE
    },
    Procedure {
        name: "remove",
        action: Run("admin remove $id"),
        ..REMOVE
    },
    Procedure {
        name: "apply_remove",
        action: Run("admin apply remove $id"),
        ..REMOVE
    },
    Procedure {
        name: "apply_rack",
        set_up: &[TABLE],
        action: Run("admin apply rack cellar"),
        effects: &[Prints("admin status", "cellar")],
        keeps: &[ROW],
        ..APART
    },
    Procedure {
        name: "apply_rebalance",
        set_up: &[
            &[Cql(
                "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            )],
            TABLE,
            &[
                Start(4, "--set rack=rack1 --set num_tokens=1"),
                Settle,
                Start(5, "--set rack=rack1"),
                Settle,
            ],
            &[
                Move::Run(4, "admin leave"),
                Kill(4),
                Settle,
                Keep("admin ring --output json", ""),
            ],
        ],
        action: Run("admin apply rebalance"),
        effects: &[Evidence::Differs("admin ring --output json")],
        keeps: &[ROW],
        // Each node is the only replica of some ranges.
        ..APART.needing(Needs::EveryNode)
    },
    Procedure {
        name: "movement_pause",
        set_up: &[HELD_MOVEMENT],
        action: Run("admin movement pause"),
        effects: &[Transient(&Prints(MOVEMENT, "\"is_paused\":true"))],
        clean_up: &[Move::Run(1, "admin movement resume")],
        ..ALONE
    },
    Procedure {
        name: "movement_resume",
        set_up: &[HELD_MOVEMENT, &[Move::Run(1, "admin movement pause")]],
        action: Run("admin movement resume"),
        effects: &[Prints(MOVEMENT, "\"is_paused\":false")],
        ..ALONE
    },
    Procedure {
        name: "movement_abort",
        set_up: &[HELD_MOVEMENT],
        action: Run("admin movement abort"),
        effects: &[OLD_REPLICATION],
        ..ALONE
    },
    Procedure {
        name: "tasks_cancel",
        set_up: &[
            HELD_MOVEMENT,
            &[Keep("admin tasks --output json", "/tasks/0/id")],
        ],
        action: Run("admin tasks cancel $id"),
        effects: &[OLD_REPLICATION],
        ..ALONE
    },
    Procedure {
        name: "job_pause",
        set_up: &[REPOSITORY, HELD_JOB],
        action: Run("admin job pause $id"),
        // A node may finish its part before it learns of the pause.
        effects: &[Transient(&Prints(JOBS, "paused"))],
        ..ALONE
    },
    Procedure {
        name: "job_resume",
        set_up: &[REPOSITORY, HELD_JOB, &[Move::Run(1, "admin job pause $id")]],
        action: Run("admin job resume $id"),
        effects: &[Returns("SELECT to_json(l) FROM $o.restored", "[1]")],
        is_deferred: true,
        ..ALONE
    },
    Procedure {
        name: "job_cancel",
        set_up: &[REPOSITORY, HELD_JOB],
        action: Run("admin job cancel $id"),
        effects: &[Prints(JOBS, "cancel")],
        keeps: &[Returns("SELECT k FROM $o.restored", "")],
        ..ALONE
    },
    Procedure {
        name: "backup_archive",
        set_up: &[TABLE, REPOSITORY],
        action: Run("admin backup archive $o --on"),
        effects: &[Prints(
            "admin backup archive $o --output json",
            "\"is_on\":true",
        )],
        ..APART
    },
    Procedure {
        name: "repair",
        set_up: &[&[Kill(2), Settle], TABLE, &[Revive(2), Settle]],
        action: Run("admin repair m.$o"),
        effects: &[ROW_ON_2],
        settings: &["hinted_handoff=false", "repair_interval_ms=0"],
        ..APART
    },
    Procedure {
        name: "drain",
        set_up: &[TABLE],
        action: RunOn(2, "admin drain"),
        effects: &[Transient(&Evidence::Drained(2))],
        clean_up: &[Kill(2), Revive(2)],
        ..APART.needing(Needs::Spare)
    },
    Procedure {
        name: "restart",
        set_up: &[
            TABLE,
            &[
                Move::Run(2, "admin log-level info,$o=debug"),
                // Until a node has been found ready, a peer that restarts makes it wait.
                Await(Probe(2, 200)),
            ],
        ],
        action: RunOn(2, "admin restart"),
        effects: &[On(2, &Omits("admin log-level", "$o"))],
        keeps: &[Probe(2, 200), ROW],
        ..APART.needing(Needs::Spare)
    },
    Procedure {
        name: "recover",
        set_up: &[
            TABLE,
            &[
                KeepId(2),
                KeepId(3),
                Kill(2),
                Kill(3),
                Move::Abandon,
                Settle,
            ],
        ],
        action: Run("admin recover $id"),
        effects: &[Prints(
            "admin describecluster --output json",
            "\"metadata_replicas\":[\"$h1:7000\"]",
        )],
        ..ALONE
    },
    Procedure {
        name: "accept_data_loss",
        set_up: &[
            TABLE,
            FENCED,
            &[Revive(2), Move::Abandon, Await(Logs(2, "waiting for $id"))],
        ],
        action: RunOn(2, "admin accept-data-loss $id"),
        effects: &[Probe(2, 200)],
        is_deferred: true,
        ..ALONE
    },
    Procedure {
        name: "serve_again",
        set_up: &[TABLE, &[File("node.toml", "page_size = 4321"), Kill(2)]],
        action: Serve(
            2,
            "--config $d/node.toml --set tombstone_warn_threshold=987654",
        ),
        keeps: &[ROW_ON_2],
        effects: &[
            Stores(
                2,
                "SELECT value FROM system_views.settings WHERE name = 'page_size'",
                "4321",
            ),
            On(2, &Prints("admin settings", "987654")),
        ],
        ..APART.needing(Needs::Coordinator)
    },
    Procedure {
        name: "serve_join",
        set_up: &[TABLE],
        action: Serve(4, ""),
        effects: &[Member(4, true)],
        keeps: &[ROW],
        ..APART
    },
    Procedure {
        name: "serve_replace",
        settings: DETECTING,
        set_up: &[TABLE, FOURTH, LOST_FOURTH],
        action: Serve(5, "--replace $id --set rack=rack4"),
        effects: &[Member(5, true), Member(4, false)],
        keeps: &[ROW],
        clean_up: &[Await(Member(5, true))],
        ..APART
    },
    Procedure {
        name: "serve_found_cluster",
        action: Serve(
            4,
            "--found-cluster --set cluster_name=$o --set seeds=$h4,$h5",
        ),
        effects: &[Transient(&On(4, &Prints("admin status", "Cluster: $o")))],
        keeps: &[Member(4, false)],
        clean_up: &[Kill(4)],
        ..ALONE
    },
    Procedure {
        name: "serve_renew_metadata",
        set_up: &[TABLE, &[Kill(2), Lose(2, "metadata-log")]],
        action: Serve(2, "--renew-metadata"),
        effects: &[Probe(2, 200)],
        keeps: &[ROW],
        // Of three metadata replicas, only the other two together know what the node has voted for.
        ..APART.needing(Needs::EveryNode)
    },
    Procedure {
        name: "serve_accept_data_loss",
        set_up: &[TABLE, FENCED],
        action: Serve(2, "--accept-data-loss $id"),
        effects: &[ROW_ON_2],
        ..ALONE
    },
    Procedure {
        name: "serve_adopt_metadata",
        set_up: &[TABLE, FORK],
        action: Serve(2, "--adopt-metadata $h1:7000 --accept-data-loss $id"),
        effects: &[On(2, &Mentions("DESCRIBE TABLE m.$o", "adopted"))],
        keeps: &[ROW],
        ..ALONE
    },
    // A development cluster does not depend on the cluster of its cell, and so can share that.
    Procedure {
        name: "dev",
        set_up: &[DEV_SCRIPT],
        action: Run("dev 2 --set listen_address=$h8 --init init.cql -- sh -c \
             `$quorate dev stop 2 && $quorate dev start 2 && $quorate shell -e 'SELECT l FROM d.t'`"),
        prints: &[("[7]", 1)],
        conditions: HEALTHY,
        ..Procedure::COMMAND
    },
];
