//! Secondary indexes and materialized views follow the writes of transactions.

use super::load::Load;
use super::{TIMEOUT, change_schema, run, select, wait_until_unlocked};
use crate::KEYSPACE;
use anyhow::ensure;
use quorate_tests::{Direct, Random, Setup, until, with_cluster};
use std::collections::BTreeSet;

const SEATS: i64 = 6;
const SCHEMA: [&str; 4] = [
    KEYSPACE,
    "CREATE TABLE shop.seats (seat int PRIMARY KEY, owner int) WITH transactional_mode = 'full'",
    "CREATE INDEX ON shop.seats (owner)",
    "CREATE MATERIALIZED VIEW shop.by_owner AS SELECT * FROM shop.seats \
     WHERE owner IS NOT NULL AND seat IS NOT NULL PRIMARY KEY (owner, seat)",
];

/// Returns a transaction that exchanges the owners of two seats.
fn swap(number: i64) -> String {
    let mut random = Random::stream(Random::seed(), "swap", number as u64);
    let first = random.below(SEATS as u64) as i64;
    let second = (first + 1 + random.below(SEATS as u64 - 1) as i64) % SEATS;
    format!(
        "BEGIN TRANSACTION \
         LET a = (SELECT owner FROM shop.seats WHERE seat = {first}); \
         LET b = (SELECT owner FROM shop.seats WHERE seat = {second}); \
         UPDATE shop.seats SET owner = b.owner WHERE seat = {first}; \
         UPDATE shop.seats SET owner = a.owner WHERE seat = {second}; \
         COMMIT TRANSACTION"
    )
}

/// Checks that the table has `count` different owners, and that the index and the view return exactly its rows.
async fn check(node: &Direct, count: i64) -> anyhow::Result<()> {
    let rows = async |source: &str| {
        let rows = select::<2>(node, &format!("SELECT owner, seat FROM shop.{source}")).await?;
        anyhow::Ok(BTreeSet::from_iter(rows))
    };
    let table = rows("seats").await?;
    let owners: BTreeSet<i64> = table.iter().map(|[owner, _]| *owner).collect();
    ensure!(
        table.len() as i64 == count && owners.len() == table.len(),
        "the table has {table:?}"
    );
    let view = rows("by_owner").await?;
    ensure!(view == table, "the view has {view:?}, the table {table:?}");
    let mut indexed = BTreeSet::new();
    for owner in 0..SEATS {
        indexed.extend(rows(&format!("seats WHERE owner = {owner}")).await?);
    }
    ensure!(
        indexed == table,
        "the index has {indexed:?}, the table {table:?}"
    );
    Ok(())
}

#[test]
fn index_and_view_follow_transactions_and_their_recovery() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        change_schema(cluster, &SCHEMA).await?;
        let node = cluster.direct(1)?;
        let built = async || check(&node, 0).await;
        until("the index and the view are built", TIMEOUT, built).await?;

        let inserts = (0..SEATS)
            .map(|seat| format!("INSERT INTO shop.seats (seat, owner) VALUES ({seat}, {seat});"));
        let inserts = inserts.collect::<Vec<_>>().join(" ");
        let fill = format!("BEGIN TRANSACTION {inserts} COMMIT TRANSACTION");
        run(&node, &fill).await?;
        check(&node, SEATS).await?;

        // Other nodes finish the swaps of the killed coordinator.
        let load = Load::start(cluster, &[1, 3, 3, 3], swap)?;
        load.wait_for_answers(20).await?;
        cluster.kill(3)?;
        load.stop().await;
        wait_until_unlocked(cluster, &[1, 2]).await?;
        check(&node, SEATS).await?;

        for (condition, count) in [("IS NULL", SEATS), ("IS NOT NULL", SEATS - 2)] {
            let delete = format!(
                "BEGIN TRANSACTION LET a = (SELECT owner FROM shop.seats WHERE seat = 0); \
                 IF a {condition} THEN DELETE FROM shop.seats WHERE seat IN (1, 2); END IF \
                 COMMIT TRANSACTION"
            );
            run(&node, &delete).await?;
            check(&node, count).await?;
        }
        Ok(())
    })
}
