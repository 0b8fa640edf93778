//! Conditions in which nodes are down, hung or joining.

use crate::condition::{Condition, NODES, Scope};
use crate::queries::execute;
use crate::site::{STATE_TIMEOUT, Site};
use anyhow::ensure;
use quorate_tests::{preloading_program, until};
use std::time::Duration;

/// Twice the time after which a movement is aborted that makes quorum writes unavailable.
const ABORT_WAIT: Duration = Duration::from_secs(20);
/// The size of the rows with which the gate holds a movement.
const BALLAST_BYTES: usize = 100_000;

/// A preloaded library that adds two days to the wall clock. That is longer than feeds keep their changes, replicas
/// the outcomes of requests and coordinators their window for hints, but the stored hints are still delivered.
const TWO_DAYS_LATER: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += 2 * 86400;
    return result;
}
";

pub(crate) const ONE_DOWN: Condition = Condition {
    name: "one_down",
    begin: |site| {
        Box::pin(async {
            site.kill(3).await?;
            site.wait_for_live_nodes().await
        })
    },
    ..Condition::HEALTHY
};

pub(crate) const CONDITIONS: &[Condition] = &[
    ONE_DOWN,
    Condition {
        name: "one_hung",
        begin: |site| Box::pin(site.hang(3)),
        ..Condition::HEALTHY
    },
    Condition {
        name: "one_hung_and_noticed",
        // A node is marked down after about 11 seconds of silence, as in the other tests.
        plan: |plan| plan.configure(|setup| setup.set("phi_threshold=20")),
        begin: |site| Box::pin(site.hang_until_noticed(3)),
        ..Condition::HEALTHY
    },
    Condition {
        name: "lost_during_movement",
        plan: |plan| plan.scope = Scope::Movements,
        begin: |site| Box::pin(site.hang(3)),
        after_attempts: |site| Box::pin(lose_hung_node(site)),
        is_pairable: false,
        ..Condition::HEALTHY
    },
    Condition {
        name: "joining_node",
        plan: |plan| {
            plan.holds_movements = true;
            let gate = plan.gate.clone();
            plan.configure(|setup| setup.with_gate(&gate, 1..=NODES));
        },
        begin: |site| Box::pin(begin_join(site)),
        end: |site| {
            Box::pin(async {
                site.set_members((1..=NODES + 1).collect());
                site.cluster()
                    .await
                    .admin(1, &["movement", "resume"])
                    .await
                    .map(drop)
            })
        },
        // Large rows of another condition would not pass the gate.
        is_pairable: false,
        ..Condition::HEALTHY
    },
    Condition {
        name: "only_seed_lost",
        plan: |plan| plan.coordinator = 2,
        begin: |site| Box::pin(restart_without_seed(site)),
        ..Condition::HEALTHY
    },
    Condition {
        name: "returns_after_days",
        plan: |plan| {
            plan.scope = Scope::RowsAtQuorum;
            plan.expires_feeds = true;
        },
        end: |site| Box::pin(let_days_pass(site)),
        is_pairable: false,
        ..ONE_DOWN
    },
];

/// Kills the hung node. If it has held up a change of replication, waits until the others have aborted that.
async fn lose_hung_node(site: &Site) -> anyhow::Result<()> {
    site.kill(3).await?;
    site.wait_for_live_nodes().await?;
    let ended = until("the movement has ended", ABORT_WAIT, async || {
        ensure!(site.movement().await?.keyspaces.is_empty());
        Ok(())
    });
    // A movement may also wait for the node. The cell's observation then reports pending work.
    let _ = ended.await;
    Ok(())
}

/// Adds a node, and pauses its movement while it copies rows.
async fn begin_join(site: &Site) -> anyhow::Result<()> {
    execute(
        site,
        "CREATE TABLE IF NOT EXISTS m.ballast (k int PRIMARY KEY, b text)",
    )
    .await?;
    // The new node takes three quarters of the ranges, so it needs at least one of these rows.
    let value = "x".repeat(BALLAST_BYTES);
    for key in 0..16 {
        execute(
            site,
            &format!("INSERT INTO m.ballast (k, b) VALUES ({key}, '{value}')"),
        )
        .await?;
    }
    site.plan.gate.close(BALLAST_BYTES);
    site.cluster().await.add()?;
    until("the new node copies rows", STATE_TIMEOUT, async || {
        let movement = site.movement().await?;
        ensure!(movement.step == "copying", "{movement:?}");
        Ok(())
    })
    .await?;
    site.cluster()
        .await
        .admin(1, &["movement", "pause"])
        .await
        .map(drop)
}

/// Makes node 1 the only seed of node 2, kills it, and restarts node 2.
async fn restart_without_seed(site: &Site) -> anyhow::Result<()> {
    site.stop(2).await?;
    site.kill(1).await?;
    site.cluster()
        .await
        .set(2, &format!("seeds={}", site.host(1)))?;
    site.revive(2).await?;
    site.wait_for_live_nodes().await
}

/// Stops the live nodes, and sets the clocks of all nodes forward from their next start.
async fn let_days_pass(site: &Site) -> anyhow::Result<()> {
    for node in site.live_nodes() {
        site.stop(node).await?;
    }
    let mut cluster = site.cluster().await;
    let directory = cluster.data_directory(1)?.with_file_name("clock");
    std::fs::create_dir(&directory)?;
    let program = preloading_program(&directory, &directory, TWO_DAYS_LATER)?;
    (1..=NODES).try_for_each(|node| cluster.install(node, Some(program.clone())))
}
