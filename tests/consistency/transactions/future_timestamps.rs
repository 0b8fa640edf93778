//! Transactions on rows that got timestamps in the future before their table became transactional.

use super::{TIMEOUT, change_schema, run, select, wait_until_unlocked};
use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Direct, Setup, until, with_cluster};
use std::time::{SystemTime, UNIX_EPOCH};

const HOUR: i64 = 3_600_000_000;

fn now_micros() -> anyhow::Result<i64> {
    Ok(SystemTime::now()
        .duration_since(UNIX_EPOCH)?
        .as_micros()
        .try_into()?)
}

/// Creates `shop.t` with rows of `k`, `c` and a timestamp, all with the value 100, and then makes it transactional.
async fn create(cluster: &mut Cluster, rows: &[(i64, i64, i64)]) -> anyhow::Result<Direct> {
    let table =
        "CREATE TABLE shop.t (k int, c int, s int STATIC, v int, l list<int>, PRIMARY KEY (k, c))";
    change_schema(cluster, &[KEYSPACE, table]).await?;
    let node = cluster.direct(1)?;
    for (k, c, timestamp) in rows {
        run(
            &node,
            &format!(
                "INSERT INTO shop.t (k, c, v) VALUES ({k}, {c}, 100) USING TIMESTAMP {timestamp}"
            ),
        )
        .await?;
    }
    change_schema(
        cluster,
        &["ALTER TABLE shop.t WITH transactional_mode = 'mixed_reads'"],
    )
    .await?;
    // A transaction on the rows themselves would raise their ballots.
    let probe = "BEGIN TRANSACTION SELECT c FROM shop.t WHERE k = -1; COMMIT TRANSACTION";
    until("transactions are enabled", TIMEOUT, async || {
        Ok(run(&node, probe).await?)
    })
    .await?;
    Ok(node)
}

#[test]
fn every_deletion_of_a_range_removes_rows_from_the_future() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let now = now_micros()?;
        let rows: Vec<_> = (0..6)
            .flat_map(|k| [(k, 1, now), (k, 2, now + HOUR), (k, 3, now * 1_000)])
            .collect();
        let node = create(cluster, &rows).await?;
        for deletion in [
            "DELETE FROM shop.t WHERE k = 0",
            "DELETE FROM shop.t WHERE k = 1 AND c > 0",
            "BEGIN TRANSACTION DELETE FROM shop.t WHERE k = 2; DELETE FROM shop.t WHERE k = 3 AND c < 9; COMMIT TRANSACTION",
            "DELETE FROM shop.t WHERE k = 4 IF s = null",
            "BEGIN BATCH DELETE FROM shop.t WHERE k = 5 AND c >= 2; DELETE FROM shop.t WHERE k = 5 AND c = 1 IF EXISTS; APPLY BATCH",
        ] {
            run(&node, deletion).await.context(deletion)?;
        }
        let left = select::<2>(&node, "SELECT k, c FROM shop.t").await?;
        ensure!(left.is_empty(), "{left:?}");

        run(
            &node,
            "UPDATE shop.t SET v = 1 WHERE k IN (0, 1, 2, 3, 4, 5) AND c = 3",
        )
        .await?;
        let written = select::<1>(&node, "SELECT v FROM shop.t").await?;
        ensure!(written == [[1]; 6], "{written:?}");
        Ok(())
    })
}

#[test]
fn partitions_from_the_future_take_part_in_transfers_and_keep_their_timestamps()
-> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        // By token, the partitions are in the order 5, 1, 0, 2, 4, 3. Each kind is thus a primary and a secondary.
        let now = now_micros()?;
        let ordinary = [5, 0, 3];
        let rows = [
            (5, 0, now),
            (1, 0, now * 1_000),
            (0, 0, now),
            (2, 0, now + HOUR),
            (4, 0, now * 1_000),
            (3, 0, now),
        ];
        let node = create(cluster, &rows).await?;
        for payer in 0..6 {
            for payee in (0..6).filter(|payee| *payee != payer) {
                let transfer = format!(
                    "BEGIN TRANSACTION UPDATE shop.t SET v -= {payer} WHERE k = {payer} AND c = 0; \
                     UPDATE shop.t SET v += {payer} WHERE k = {payee} AND c = 0; COMMIT TRANSACTION"
                );
                run(&node, &transfer).await.context(transfer)?;
            }
        }
        wait_until_unlocked(cluster, &[1, 2, 3]).await?;
        let rows = select(&node, "SELECT k, v, writetime(v) FROM shop.t").await?;
        ensure!(rows.len() == 6);
        for [k, v, timestamp] in rows {
            ensure!(v == 100 - 5 * k + (15 - k), "account {k} has {v}");
            ensure!(
                (timestamp < now + HOUR / 2) == ordinary.contains(&k),
                "account {k} has the timestamp {timestamp}"
            );
        }
        Ok(())
    })
}

#[test]
fn lists_keep_their_order_in_and_beside_partitions_from_the_future() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let now = now_micros()?;
        let rows = [
            (5, 0, now),
            (1, 0, now + HOUR),
            (0, 0, now),
            (2, 0, now * 1_000),
        ];
        let node = create(cluster, &rows).await?;
        for element in 1..=3 {
            // The second elements are written together.
            let groups = if element == 2 {
                &["5, 1, 0, 2"][..]
            } else {
                &["5", "1", "0", "2"]
            };
            for keys in groups {
                for change in [format!("l + [{element}]"), format!("[-{element}] + l")] {
                    run(
                        &node,
                        &format!("UPDATE shop.t SET l = {change} WHERE k IN ({keys}) AND c = 0"),
                    )
                    .await?;
                }
            }
        }
        let lists = run(&node, "SELECT to_json(l) FROM shop.t").await?;
        ensure!(lists.len() == rows.len());
        for row in lists {
            ensure!(
                format!("{row:?}").contains("[-3, -2, -1, 1, 2, 3]"),
                "{row:?}"
            );
        }
        Ok(())
    })
}
