//! Restores the snapshots in a fixture: a manual one, and the automatic ones of a DROP and a TRUNCATE.

use super::fixture::Fixture;
use super::transcript::TIMEOUT;
use super::upgrade::expect;
use quorate_tests::{preloading_program, until, with_cluster};
use std::time::UNIX_EPOCH;

/// A time, in seconds since 1970, a few hours after the fixtures of level 4 were written.
const LEVEL_4_TIME: i64 = 1_798_617_600;

/// A preloaded library that adds `OFFSET` seconds to the wall clock.
const SHIFTED_CLOCK: &str = r"
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += OFFSET;
    return result;
}
";

/// Queries of the restored tables, with the rows that `workload.cql` had written at the time of each snapshot.
const RESTORED: &[(&str, &[&str])] = &[
    ("SELECT k, v FROM shop.undropped", &["1 | \"before DROP\""]),
    (
        "SELECT k FROM shop.untruncated WHERE k IN (1, 2, 3)",
        &["1", "2"],
    ),
    (
        "SELECT c FROM old.events WHERE p = 'kept'",
        &["3", "4", "5", "6", "7", "8"],
    ),
    (
        "SELECT v FROM old.events WHERE p = 'kept' AND c <= 4",
        &["null", "\"flushed\""],
    ),
    ("SELECT early, late FROM old.altered", &["null | 1"]),
    (
        "SELECT l, a.street FROM old.nested",
        &["[3, 1, 2] | \"High\""],
    ),
    ("SELECT n FROM old.counters", &["5"]),
    ("SELECT v FROM old.conditional", &["1"]),
    (
        "SELECT k FROM old.items_by_name WHERE name = 'pear'",
        &["2"],
    ),
    (
        "SELECT k FROM old.reviews WHERE body LIKE 'brewing'",
        &["1"],
    ),
];

/// The nodes' clocks start at `time`, because automatic snapshots expire after a day.
fn restores_snapshots(fixture: Fixture, time: i64) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let offset = time - i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    let code = SHIFTED_CLOCK.replace("OFFSET", &offset.to_string());
    let program = preloading_program(directory.path(), directory.path(), &code)?;
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        for number in 1..=fixture.nodes {
            cluster.install(number, Some(program.clone()))?;
        }
        fixture.open(cluster).await?;
        for command in [
            "undrop shop.dropped --as undropped",
            "undrop shop.emptied --as untruncated",
            "restore --snapshot manual shop --as old",
        ] {
            cluster
                .admin(1, &command.split(' ').collect::<Vec<_>>())
                .await?;
        }
        // Indexes and views are built in the background.
        for (query, rows) in RESTORED {
            until(query, TIMEOUT, async || expect(cluster, query, rows).await).await?;
        }
        Ok(())
    })
}

#[test]
fn level_4_snapshots_are_restored() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_4, LEVEL_4_TIME)
}

#[test]
fn level_4_snapshots_are_restored_with_a_node_that_missed_the_drop() -> anyhow::Result<()> {
    restores_snapshots(Fixture::LEVEL_4.on_three_nodes(), LEVEL_4_TIME)
}
