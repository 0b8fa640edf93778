//! The Rust driver's change stream: typed rows, failover, error kinds and slow consumers.

use super::{
    NOTES, WITHIN, add_note, changes_in, next_changes, next_error, printed, read_to_end, run, shop,
};
use anyhow::{Context, ensure};
use futures_util::FutureExt;
use quorate_client::{Change, ChangeError, ChangeEvent, ChangeStart, ClientError, FromRow};
use quorate_tests::{Setup, fails_with, until, with_cluster};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

#[derive(Debug, PartialEq, FromRow)]
struct Note {
    v: String,
    k: i32,
}

#[test]
fn errors_have_kinds_and_a_restored_table_has_a_new_feed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
        add_note(&client, 1, 2, "old").await?;
        add_note(&client, 1, 2, "new").await?;
        let (events, cursor) = read_to_end(notes().with_rows()).await?;
        let row = &changes_in(events)[0].partition.rows[0];
        ensure!(row.cell("v").unwrap().get::<String>()? == "old");
        ensure!(
            row.current_as()?
                == Some(Note {
                    k: 1,
                    v: "new".to_owned()
                })
        );
        fails_with(row.current_as::<(i32, i32, i32)>(), "column 'v'")?;
        let result = notes().resume(cursor[1..].to_owned()).open().await;
        ensure!(
            matches!(result, Err(ChangeError::MalformedCursor(_))),
            "{result:?}"
        );

        // The snapshot probably has this change in an outbox.
        add_note(&client, 2, 0, "unpublished").await?;
        cluster
            .admin(1, &["snapshot", "create", "nightly", "shop"])
            .await?;
        cluster
            .admin(
                1,
                &["restore", "--snapshot", "nightly", "shop", "--replace"],
            )
            .await?;
        let result = notes().resume(cursor).open().await;
        ensure!(
            matches!(result, Err(ChangeError::ForeignCursor(_))),
            "{result:?}"
        );
        add_note(&client, 3, 0, "restored").await?;
        let (events, cursor) = read_to_end(notes()).await?;
        let changes = changes_in(events);
        ensure!(
            changes.len() == 1 && changes[0].partition.key.get::<i32>("k")? == 3,
            "{changes:?}"
        );
        let (events, _) = read_to_end(notes().start(ChangeStart::InitialScan)).await?;
        ensure!(
            events.len() == 4 && events[3] == ChangeEvent::ScanFinished,
            "{events:?}"
        );

        let mut feed = notes().resume(cursor.clone()).open().await?;
        run(&client, &["ALTER TABLE shop.notes WITH cdc = false"]).await?;
        let error = next_error(&mut feed).await?;
        ensure!(matches!(error, ChangeError::NoFeed(_)), "{error:?}");
        ensure!(feed.try_next().await?.is_none());
        run(&client, &["ALTER TABLE shop.notes WITH cdc = true"]).await?;
        let result = notes().resume(cursor).open().await;
        ensure!(
            matches!(result, Err(ChangeError::ForeignCursor(_))),
            "{result:?}"
        );

        let mut feed = notes().open().await?;
        run(&client, &["DROP TABLE shop.notes"]).await?;
        fails_with(next_changes(&mut feed, 1).await, "notes")?;
        client.close();
        ensure!(notes().open().await.err() == Some(ClientError::Closed.into()));
        Ok(())
    })
}

#[test]
fn stream_leaves_a_silent_node_and_reports_a_lasting_outage() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = shop(cluster, 3, &[NOTES]).await?;
        let consumer = quorate_client::Client::builder()
            .contact_points([cluster.client_address(1)?])
            .rack("rack3")
            .build()
            .await?;
        let retried = Arc::new(Mutex::new(Vec::new()));
        let observed = Arc::clone(&retried);
        let mut feed = consumer
            .changes("shop", "notes")
            .heartbeat_timeout(Duration::from_secs(4))
            .on_retry(move |error| observed.lock().unwrap().push(error.to_string()))
            .open()
            .await?;
        add_note(&client, 1, 0, "before").await?;
        ensure!(next_changes(&mut feed, 1).await?[0].offset == 0);
        // This cancels a pending read.
        while let Some(page) = feed.try_next().now_or_never() {
            ensure!(page?.context("the feed ended")?.events.is_empty());
        }
        cluster.pause(3)?;
        let insert = "INSERT INTO shop.notes (k, c) VALUES (1, 1)";
        let direct = cluster.direct(1)?;
        let (written, changes) = tokio::join!(
            direct.execute(
                insert,
                Vec::new(),
                quorate_tests::proto::Consistency::Quorum
            ),
            next_changes(&mut feed, 1),
        );
        written?;
        ensure!(changes?.iter().map(|change| change.offset).eq([1]));
        let errors = retried.lock().unwrap().join("\n");
        ensure!(
            errors.contains(&format!(
                "{} broke: the node sent no page",
                cluster.client_address(3)?
            )),
            "{errors}"
        );

        // The last node still accepts the cursor, but cannot read the log.
        cluster.kill(3)?;
        let (_, cursor) = read_to_end(client.changes("shop", "notes")).await?;
        cluster.kill(2)?;
        let changes = client
            .changes("shop", "notes")
            .resume(cursor)
            .retry_timeout(Duration::from_secs(5));
        let error = next_error(&mut changes.open().await?).await?;
        ensure!(
            matches!(
                error,
                ChangeError::Stalled {
                    cause: ClientError::Request(_),
                    ..
                }
            ),
            "{error:?}"
        );
        Ok(())
    })
}

#[test]
fn merged_pages_are_bounded_and_have_every_change_under_its_schema() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let value = "x".repeat(100_000);
        for k in 0..120 {
            add_note(&client, k, 0, &value).await?;
        }
        let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
        read_to_end(notes()).await?;
        let mut merged = notes().with_rows_once().merge_pages().open().await?;
        let insert = "INSERT INTO shop.notes (k, c, w) VALUES (-1, 0, 7)";
        run(&client, &["ALTER TABLE shop.notes ADD w int", insert]).await?;
        // Meanwhile, the buffer of the other stream fills.
        let expected = changes_in(read_to_end(notes()).await?.0);

        let (mut changes, mut longest) = (Vec::new(), 0);
        while changes.len() < expected.len() {
            let page = next_changes(&mut merged, 1).await?;
            let rows = page.iter().flat_map(|change| &change.partition.rows);
            let row_ids: Vec<_> = rows.filter_map(|row| row.current_id).collect();
            ensure!(BTreeSet::from_iter(&row_ids).len() == row_ids.len());
            longest = longest.max(page.len());
            changes.extend(page);
        }
        // Without merging, a page has at most four of these changes.
        ensure!((5..50).contains(&longest), "a page has {longest} changes");
        let ids = |changes: &[Change]| changes.iter().map(|change| change.id).collect();
        let (found, wanted): (BTreeSet<_>, BTreeSet<_>) = (ids(&changes), ids(&expected));
        ensure!(found == wanted && changes.len() == 121);
        let mut rows = changes.iter().flat_map(|change| &change.partition.rows);
        ensure!(rows.find_map(|row| row.cell("w")).unwrap().get::<i32>()? == 7);
        Ok(())
    })
}

#[test]
fn truncate_begins_a_merged_page() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let value = "x".repeat(100_000);
        for k in 0..120 {
            add_note(&client, k, 0, &value).await?;
        }
        let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
        read_to_end(notes()).await?;
        let mut merged = notes().merge_pages().open().await?;
        // Meanwhile, the buffer of the other stream fills.
        read_to_end(notes()).await?;
        run(&client, &["TRUNCATE shop.notes"]).await?;
        let reading = async {
            loop {
                let events = merged.try_next().await?.context("the feed ended")?.events;
                let is_truncate = |event| matches!(event, &ChangeEvent::Truncate);
                if let Some(position) = events.iter().position(is_truncate) {
                    ensure!(position == 0, "{position} events precede the TRUNCATE");
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(WITHIN, reading).await?
    })
}

#[test]
#[ignore = "release tier: process"]
fn stalled_consumers_cost_bounded_memory_and_lose_nothing() -> anyhow::Result<()> {
    const CHANGES: usize = 1_500;
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let value = "x".repeat(100_000);
        for k in 0..CHANGES {
            add_note(&client, k as i32, 0, &value).await?;
        }
        let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
        read_to_end(notes()).await?;
        let before = cluster.resident_bytes(1)?;
        let command = super::Consumer::start(cluster, "shop.notes --from oldest").await?;
        let mut stalled = Vec::new();
        for _ in 0..4 {
            stalled.push(notes().open().await?);
        }
        // In this time, each stalled consumer could have been sent all 150 MB too.
        read_to_end(notes()).await?;
        let growth = cluster.resident_bytes(1)?.saturating_sub(before);
        ensure!(growth < 100 << 20, "the node has grown by {growth} bytes");
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", command.child.id().unwrap()))?;
        let kibibytes = status
            .split_whitespace()
            .skip_while(|word| *word != "RssAnon:")
            .nth(1)
            .unwrap();
        ensure!(
            kibibytes.parse::<u64>()? < 60 << 10,
            "the command uses {kibibytes} KiB"
        );

        let changes = next_changes(&mut stalled[0], CHANGES).await?;
        let ids: BTreeSet<_> = changes.iter().map(|change| change.id).collect();
        ensure!(ids.len() == CHANGES && changes.len() == CHANGES);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn cursor_expires_only_with_a_change_that_it_has_not_passed() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(
            cluster,
            1,
            &[NOTES, "ALTER TABLE shop.notes WITH cdc = {'ttl': 60}"],
        )
        .await?;
        let notes = || client.changes("shop", "notes").start(ChangeStart::Oldest);
        let started_at = SystemTime::now();
        let (_, behind) = read_to_end(notes()).await?;
        add_note(&client, 1, 0, "expires").await?;
        let (_, caught_up) = read_to_end(notes()).await?;
        let error = until("the cursor expires", 2 * WITHIN, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            notes()
                .resume(behind.clone())
                .open()
                .await
                .err()
                .context("it still works")
        })
        .await?;
        ensure!(matches!(error, ChangeError::Expired(_)), "{error:?}");
        ensure!(started_at.elapsed()?.as_secs() >= 60);

        add_note(&client, 1, 1, "remains").await?;
        for changes in [notes(), notes().resume(caught_up)] {
            let (events, _) = read_to_end(changes).await?;
            ensure!(
                changes_in(events)
                    .iter()
                    .map(|change| change.offset)
                    .eq([1])
            );
        }
        let result = notes().start(ChangeStart::Time(started_at)).open().await;
        ensure!(matches!(result, Err(ChangeError::Expired(_))), "{result:?}");
        fails_with(
            printed(cluster, &format!("shop.notes --cursor {behind}")).await,
            "status: 3: error: changes after this position have expired",
        )
    })
}
