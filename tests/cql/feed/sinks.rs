//! The records and the policies of `quorate changes --to`, with a webhook. `tests/kafka` has the tests with a broker.

use super::{NOTES, WITHIN, add_note, printed, quorate, run, shop};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, Post, Setup, Webhook, fails_with, http, until, with_cluster};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::timeout;

const IMAGES: &str = "ALTER TABLE shop.notes WITH cdc = {'preimage': true, 'postimage': true}";

/// Returns the records of the requests that were accepted.
fn records_of(posts: &[Post]) -> anyhow::Result<Vec<Value>> {
    let mut records = Vec::new();
    for post in posts.iter().filter(|post| post.status == 200) {
        let body: Value = serde_json::from_str(&post.body)?;
        records.extend(
            body["records"]
                .as_array()
                .context("no records")?
                .iter()
                .cloned(),
        );
    }
    Ok(records)
}

/// Delivers a feed to its end, and returns the records.
async fn delivered(cluster: &Cluster, arguments: &str) -> anyhow::Result<Vec<Value>> {
    let webhook = Webhook::start().await?;
    printed(cluster, &format!("{arguments} --to {}", webhook.url())).await?;
    records_of(&webhook.posts())
}

/// Returns the rows that remain after upserts and deletions by key.
fn compacted(records: &[Value]) -> Value {
    let mut rows = BTreeMap::new();
    for record in records {
        rows.insert(record["key"].to_string(), record["value"]["after"].clone());
    }
    rows.into_values().filter(|row| !row.is_null()).collect()
}

fn field(records: &[Value], pointer: &str) -> Value {
    let values = records
        .iter()
        .map(|record| record.pointer(pointer).cloned());
    values.map(Option::unwrap_or_default).collect()
}

#[test]
fn records_have_the_whole_key_and_the_images_in_debeziums_envelope() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let statements = [
            NOTES,
            IMAGES,
            "INSERT INTO shop.notes (k, c, v) VALUES (1, 1, 'a')",
            "UPDATE shop.notes SET v = 'b' WHERE k = 1 AND c = 1",
            "INSERT INTO shop.notes (k, c, v) VALUES (1, 2, 'c') USING TTL 3600",
            "DELETE FROM shop.notes WHERE k = 1 AND c < 2",
        ];
        shop(cluster, 1, &statements).await?;
        let row = |c: i32, v: &str| json!({"k": 1, "c": c, "v": v});
        let records = delivered(
            cluster,
            "shop.notes --from oldest --images --consumer search",
        )
        .await?;
        ensure!(
            field(&records, "/value/op") == json!(["c", "u", "c", "d"]),
            "{records:?}"
        );
        ensure!(field(&records, "/value/before") == json!([null, row(1, "a"), null, row(1, "b")]));
        ensure!(
            field(&records, "/value/after") == json!([row(1, "a"), row(1, "b"), row(2, "c"), null])
        );
        ensure!(field(&records, "/value/source/offset") == json!([0, 1, 2, 3]));
        ensure!(records[3]["key"] == json!({"k": 1, "c": 1}));
        ensure!(records[2]["value"]["source"]["expiry"]["row"].is_u64());
        ensure!(
            delivered(cluster, "shop.notes --consumer search")
                .await?
                .is_empty()
        );

        let current = delivered(cluster, "shop.notes --from oldest").await?;
        ensure!(compacted(&current) == json!([row(2, "c")]), "{current:?}");
        let scanned = delivered(
            cluster,
            "shop.notes --initial-scan --columns k --consumer scan",
        )
        .await?;
        ensure!(scanned[0]["value"]["op"] == "r", "{scanned:?}");
        ensure!(
            compacted(&scanned) == json!([{"k": 1, "c": 2}]),
            "{scanned:?}"
        );
        Ok(())
    })
}

#[test]
fn static_row_and_deleted_single_row_partition_have_records() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let statements = [
            "CREATE TABLE shop.lists (k int, c int, s text STATIC, PRIMARY KEY (k, c)) WITH cdc = true",
            "INSERT INTO shop.lists (k, c, s) VALUES (1, 2, 'a')",
            "CREATE TABLE shop.users (k int PRIMARY KEY, v text) WITH cdc = true",
            "DELETE FROM shop.users WHERE k = 7",
        ];
        shop(cluster, 1, &statements).await?;
        let lists = delivered(cluster, "shop.lists --from oldest").await?;
        ensure!(
            field(&lists, "/key") == json!([{"k": 1, "c": null}, {"k": 1, "c": 2}]),
            "{lists:?}"
        );
        ensure!(field(&lists, "/value/after/s") == json!(["a", null]));
        let users = delivered(cluster, "shop.users --from oldest").await?;
        ensure!(field(&users, "/value/op") == json!(["d"]), "{users:?}");
        ensure!(users[0]["value"]["before"] == json!({"k": 7}));
        Ok(())
    })
}

#[test]
fn deletion_without_rows_follows_the_policy() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let statements = [NOTES, "DELETE FROM shop.notes WHERE k = 1 AND c > 5"];
        let client = shop(cluster, 1, &statements).await?;
        let read = async |flags: &str| {
            delivered(cluster, &format!("shop.notes --from oldest {flags}")).await
        };
        fails_with(read("").await, "deletes rows without listing them")?;
        fails_with(read("--images").await, "'postimage': true")?;
        run(&client, &["TRUNCATE shop.notes"]).await?;
        ensure!(read("--unlisted-deletions skip").await?.is_empty());
        let records = read("--unlisted-deletions record").await?;
        ensure!(
            field(&records, "/value/op") == json!(["m", "t"]),
            "{records:?}"
        );
        let range = &records[0]["value"]["message"]["ranges"][0];
        ensure!(
            range["start"] == json!({"clustering": {"c": 5}, "inclusive": false}),
            "{range}"
        );

        // The earlier change has no images.
        run(&client, &[IMAGES]).await?;
        fails_with(read("--images").await, "add --rows")?;
        ensure!(
            read("--images --rows --unlisted-deletions record")
                .await?
                .len()
                == 2
        );
        Ok(())
    })
}

#[test]
fn oversized_record_stops_the_sink_or_has_only_its_key() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        for c in 0..10 {
            let text = if c == 9 {
                "x".repeat(2_000)
            } else {
                "a".to_owned()
            };
            add_note(&client, 1, c, &text).await?;
        }
        let read = "shop.notes --from oldest --max-record-bytes 1024";
        fails_with(delivered(cluster, read).await, "offset 9 of stream")?;

        let webhook = Webhook::start().await?;
        printed(
            cluster,
            &format!("{read} --oversized key-only --to {}", webhook.url()),
        )
        .await?;
        let posts = webhook.posts();
        ensure!(posts.len() > 1 && posts.iter().all(|post| post.body.len() <= 1_024));
        let records = records_of(&posts)?;
        ensure!(records.len() == 10, "{records:?}");
        ensure!(records[9]["value"]["after"] == json!({"k": 1, "c": 9}));
        ensure!(records[9]["value"]["source"]["oversized"] == true);
        Ok(())
    })
}

#[test]
fn rate_limited_webhook_gets_each_request_of_a_page_once() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        for c in 0..10 {
            add_note(&client, 1, c, "a").await?;
        }
        let read = "shop.notes --from oldest --max-record-bytes 1024";
        // Once all changes are published, they are in one page.
        delivered(cluster, read).await?;
        let webhook = Webhook::start().await?;
        webhook.answer_in_turn(&[200, 429]);
        printed(cluster, &format!("{read} --to {}", webhook.url())).await?;
        let records = records_of(&webhook.posts())?;
        ensure!(
            field(&records, "/key/c") == json!([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]),
            "{records:?}"
        );
        Ok(())
    })
}

#[test]
fn changes_that_are_delivered_again_have_a_new_idempotency_key() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES, IMAGES]).await?;
        add_note(&client, 1, 1, "a").await?;
        let webhook = Webhook::start().await?;
        let read = format!("shop.notes --from oldest --images --to {}", webhook.url());
        for _ in 0..2 {
            printed(cluster, &read).await?;
        }
        let posts = webhook.posts();
        ensure!(
            posts.len() == 2 && posts[0].body == posts[1].body,
            "{posts:?}"
        );
        ensure!(posts[0].headers["idempotency-key"] != posts[1].headers["idempotency-key"]);
        Ok(())
    })
}

#[test]
fn position_moves_only_after_the_webhook_has_accepted_a_page() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("cursor");
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        add_note(&client, 1, 1, "a").await?;
        let webhook = Webhook::start().await?;
        let url = webhook.url();
        let read = format!(
            "shop.notes --from oldest --cursor-file {} --to {url}",
            file.display()
        );
        webhook.answer_with(401);
        fails_with(printed(cluster, &read).await, "answered 401")?;
        ensure!(webhook.posts().len() == 1);
        webhook.answer_with(503);
        let result = printed(cluster, &format!("{read} --retry-timeout 2")).await;
        fails_with(result, "the sink has been unavailable")?;

        webhook.answer_with(200);
        for _ in 0..2 {
            printed(cluster, &read).await?;
            ensure!(records_of(&webhook.posts())?.len() == 1);
        }

        let mut endless = quorate(cluster, &format!("changes shop.notes --to {url}"))?;
        fails_with(
            super::lines_of(&mut endless).await,
            "needs --consumer or --cursor-file",
        )
    })
}

#[test]
fn member_keeps_its_lease_and_its_idempotency_key_while_the_webhook_is_down() -> anyhow::Result<()>
{
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        add_note(&client, 1, 1, "a").await?;
        let webhook = Webhook::start().await?;
        webhook.answer_with(503);
        let arguments = format!(
            "changes shop.notes --from oldest --consumer search --lease 5 --metrics-address 127.0.0.1:0 --to {}",
            webhook.url()
        );
        let mut sink = quorate(cluster, &arguments)?
            .env("QUORATE_WEBHOOK_AUTHORIZATION", "Bearer token")
            .stderr(Stdio::piped())
            .spawn()?;
        let mut notes = BufReader::new(sink.stderr.take().context("no pipe")?).lines();
        let first = timeout(WITHIN, notes.next_line())
            .await??
            .context("no output")?;
        let address = first
            .strip_prefix("serving metrics on ")
            .context("no address")?;
        let metric = async |name: &str| {
            let page = http::get(address, "/metrics", &[]).await?.body;
            let prefix = format!("quorate_sink_{name} ");
            let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
            anyhow::Ok(value.context("no such metric")?.parse::<f64>()?)
        };
        // Together, these attempts take longer than the lease.
        until("the sink has retried", WITHIN, async || {
            ensure!(metric("failures_total").await? >= 7.0);
            Ok(())
        })
        .await?;
        ensure!(metric("lag_seconds").await? > 5.0);
        ensure!(metric("records_total").await? < 1.0);

        webhook.answer_with(200);
        until("the record is delivered", WITHIN, async || {
            ensure!(metric("records_total").await? > 0.0);
            Ok(())
        })
        .await?;
        ensure!(metric("abandoned_pages_total").await? < 1.0);
        let posts = webhook.posts();
        for name in ["idempotency-key", "quorate-fence", "authorization"] {
            let value = posts[0].headers.get(name).context(name)?;
            ensure!(
                posts
                    .iter()
                    .all(|post| post.headers.get(name) == Some(value)),
                "{posts:?}"
            );
        }
        quorate_tests::signal(sink.id().context("it has ended")?, "TERM")?;
        ensure!(timeout(WITHIN, sink.wait()).await??.success());
        Ok(())
    })
}

#[test]
fn member_that_loses_its_lease_abandons_its_page() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        add_note(&client, 1, 1, "a").await?;
        let webhook = Webhook::start().await?;
        webhook.answer_with(503);
        let arguments = format!(
            "changes shop.notes --from oldest --consumer search --resolved 1 --to {}",
            webhook.url()
        );
        let _sink = quorate(cluster, &arguments)?
            .stderr(Stdio::null())
            .spawn()?;
        let wait_for_fence = async |above: u64| {
            until("a request has a new fence", WITHIN, async || {
                let post = webhook.posts().pop().context("no request")?;
                let fence: u64 = post
                    .headers
                    .get("quorate-fence")
                    .context("no fence")?
                    .parse()?;
                ensure!(fence > above);
                Ok(fence)
            })
            .await
        };
        let fence = wait_for_fence(0).await?;
        let reset = [
            "consumers",
            "reset",
            "shop.notes",
            "search",
            "--to",
            "oldest",
        ];
        cluster.admin(1, &reset).await?;
        wait_for_fence(fence).await?;

        webhook.answer_with(200);
        until(
            "the row and a resolved time are delivered",
            WITHIN,
            async || {
                let records = records_of(&webhook.posts())?;
                let rows = records.iter().filter(|record| record["value"]["op"] == "u");
                ensure!(rows.count() == 1, "{records:?}");
                let message = &records.last().context("no record")?["value"]["message"];
                ensure!(message["prefix"] == "resolved" && message["time"].is_string());
                Ok(())
            },
        )
        .await
    })
}
