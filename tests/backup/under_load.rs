//! A backup and a bootstrap while a client writes.

use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, admin_field, number};
use anyhow::ensure;
use quorate_client::proto::Consistency::{One, Quorum};
use quorate_tests::{until_count, with_cluster};
use std::cell::Cell;

#[test]
fn a_backup_under_load_outlasts_a_killed_node_and_a_bootstrap() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = shop::setup(3).without_silence_detection();
    with_cluster(setup.set(&repository.setting()), async |cluster| {
        shop::create(cluster, 3).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup archive main --on").await?;
        let (client, acknowledged, is_done) = (cluster.direct(1)?, Cell::new(0), Cell::new(false));
        let write = async {
            while !is_done.get() {
                let insert = format!(
                    "INSERT INTO shop.events (k, n, body) VALUES ({0}, {0}, '{1}')",
                    acknowledged.get(),
                    "x".repeat(2_000)
                );
                let written = client.execute(&insert, Vec::new(), Quorum).await;
                acknowledged.set(acknowledged.get() + i64::from(written.is_ok()));
            }
            anyhow::Ok(())
        };
        let operate = async {
            until_count(
                "there are rows for several files",
                WITHIN,
                500,
                async || Ok(acknowledged.get()),
            )
            .await?;
            let before = acknowledged.get();
            // A node that does not reply holds the backup up until it is killed.
            cluster.pause(3)?;
            let job = admin_field(cluster, "backup run main --detach", "/job").await?;
            admin(cluster, &format!("job pause {job}")).await?;
            cluster.kill(3)?;
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
            cluster.add()?;
            admin(cluster, &format!("job resume {job}")).await?;
            cluster.wait_until_ready().await?;
            admin(cluster, &format!("job wait {job}")).await?;
            is_done.set(true);
            Ok(before)
        };
        let ((), before) = tokio::try_join!(write, operate)?;
        let all = acknowledged.get();
        let on_new_node = cluster.direct(4)?;
        ensure!(on_new_node.pending_hints().await? == 0);
        ensure!(
            std::fs::read_to_string(cluster.data_directory(4)?.join("rocksdb/LOG"))?
                .contains("ingest_finished")
        );
        admin(
            cluster,
            &format!(
                "restore main shop.events --as replayed --at {}",
                next_second().await?
            ),
        )
        .await?;
        admin(cluster, "restore main shop.events --as saved").await?;
        for (table, rows) in [("saved", before), ("replayed", all), ("events", all)] {
            assert_eq!(
                number(
                    cluster,
                    &format!("SELECT count(*) FROM shop.{table} WHERE n < {rows} ALLOW FILTERING")
                )
                .await?,
                rows,
                "{table}"
            );
        }
        ensure!(
            on_new_node
                .read_all_pages("SELECT k FROM shop.replayed", One, 1_000)
                .await?
                .len() as i64
                >= all
        );
        Ok(())
    })
}
