//! Purged writes, dropped columns, and streams that cannot advance.

use super::{
    NOTES, WITHIN, add_note, changes_in, next_changes, next_error, printed, read_to_end, run, shop,
};
use anyhow::ensure;
use quorate_client::{ChangeEvent, ChangeStart};
use quorate_tests::proto::Consistency;
use quorate_tests::{Setup, fails_with, until, with_cluster};
use std::time::Duration;

#[test]
fn current_rows_do_not_resurrect_a_write_that_was_purged_with_its_tombstone() -> anyhow::Result<()>
{
    with_cluster(Setup::nodes(1), async |cluster| {
        let statements = [
            NOTES,
            "ALTER TABLE shop.notes WITH gc_grace_seconds = 2",
            "DELETE FROM shop.notes USING TIMESTAMP 20 WHERE k = 1 AND c = 0",
            "INSERT INTO shop.notes (k, c) VALUES (2, 0) USING TTL 4",
        ];
        let client = shop(cluster, 1, &statements).await?;
        let notes = || client.changes("shop", "notes").with_rows();
        let is_empty = async || {
            let (events, _) = read_to_end(notes().start(ChangeStart::InitialScan)).await?;
            let mut rows = events
                .iter()
                .filter_map(ChangeEvent::partition)
                .flat_map(|partition| &partition.rows);
            ensure!(rows.all(|row| row.current.is_none()), "{events:?}");
            Ok(())
        };
        until("the tombstone is purgeable", WITHIN, &is_empty).await?;
        run(
            &client,
            &["INSERT INTO shop.notes (k, c) VALUES (1, 0) USING TIMESTAMP 10"],
        )
        .await?;
        cluster.admin(1, &["compact", "shop"]).await?;
        run(
            &client,
            &["ALTER TABLE shop.notes WITH gc_grace_seconds = 600"],
        )
        .await?;
        let (events, _) = read_to_end(notes().start(ChangeStart::Oldest)).await?;
        ensure!(changes_in(events).len() == 3);
        is_empty().await
    })
}

#[test]
fn schema_event_reveals_a_column_that_was_dropped_and_added_again() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        shop(
            cluster,
            1,
            &[
                NOTES,
                "ALTER TABLE shop.notes DROP v",
                "ALTER TABLE shop.notes ADD v text",
            ],
        )
        .await?;
        let events = printed(cluster, "shop.notes --from oldest").await?;
        ensure!(events[0]["column_dropped_at"].is_i64(), "{events:?}");
        fails_with(
            printed(cluster, "shop.notes_scylla_cdc_log").await,
            "read the feed of shop.notes",
        )?;
        Ok(())
    })
}

#[test]
fn feed_without_enough_nodes_is_reported_as_stalled() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 3, &[NOTES]).await?;
        let insert = "INSERT INTO shop.notes (k, c) VALUES (1, 1)";
        cluster
            .direct(1)?
            .execute(insert, Vec::new(), Consistency::One)
            .await?;
        let notes = || {
            client
                .changes("shop", "notes")
                .retry_timeout(Duration::ZERO)
        };
        for changes in [notes(), notes().stop_at_end()] {
            let error = next_error(&mut changes.open().await?).await?;
            ensure!(error.to_string().contains("is stalled"), "{error}");
        }
        fails_with(
            client.execute("TRUNCATE shop.notes", ()).await,
            "could not be published",
        )?;
        Ok(())
    })
}

#[test]
fn end_is_not_reached_while_all_replicas_of_a_range_are_down() -> anyhow::Result<()> {
    // One of the two nodes has the log.
    for victim in [1, 2] {
        with_cluster(Setup::nodes(2), async |cluster| {
            let table = NOTES.replace("true", "{'enabled': true, 'streams': 1}");
            let client = shop(cluster, 1, &[&table]).await?;
            let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
            add_note(&client, 1, 0, "published").await?;
            next_changes(&mut notes().open().await?, 1).await?;
            cluster.kill(victim)?;
            fails_with(
                read_to_end(notes().retry_timeout(Duration::from_secs(3))).await,
                "has been unavailable",
            )?;
            Ok(())
        })?;
    }
    Ok(())
}
