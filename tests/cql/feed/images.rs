//! Images, the expiry of rows, and the choice of columns.

use super::{changes_in, lines_of, printed, quorate, read_to_end, run, shop};
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_client::{ChangeStart, Client, RowImage};
use quorate_tests::{Setup, fails_with, with_cluster};
use serde_json::{Value, json};

const IMAGES: &str = "cdc = {'enabled': true, 'streams': 1, 'preimage': true, 'postimage': true}";

/// Returns the images of each row of an event, as pairs.
fn images_of(event: &Value) -> Value {
    let rows = event.get("rows").and_then(Value::as_array);
    let rows = rows.into_iter().flatten();
    rows.map(|row| {
        json!([
            row.get("before").unwrap_or(&json!("unknown")),
            row.get("after").unwrap_or(&json!("unknown"))
        ])
    })
    .collect()
}

#[test]
fn every_kind_of_write_has_images() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = shop(cluster, 3, &[]).await?;
        for (name, mode) in [("plain", "off"), ("strict", "full")] {
            let table = format!("shop.{name}");
            let statements = [
                format!(
                    "CREATE TABLE {table} (k int, c int, v text, w int, PRIMARY KEY (k, c)) WITH transactional_mode = '{mode}' AND {IMAGES}"
                ),
                format!("INSERT INTO {table} (k, c, v) VALUES (1, 1, 'a')"),
                format!("UPDATE {table} SET w = 2 WHERE k = 1 AND c = 1 IF v = 'a'"),
                format!("UPDATE {table} SET w = 3 WHERE k = 1 AND c = 1 IF v = 'other'"),
                format!(
                    "BEGIN BATCH INSERT INTO {table} (k, c) VALUES (1, 2); INSERT INTO {table} (k, c) VALUES (2, 2); APPLY BATCH"
                ),
                format!("DELETE FROM {table} WHERE k = 1 AND c > 1"),
                format!("DELETE FROM {table} WHERE k = 1"),
            ];
            run(&client, &statements.each_ref().map(String::as_str)).await?;
            let events = printed(cluster, &format!("{table} --from oldest")).await?;
            let of_partition = |k: i32| -> Value {
                let own = events.iter().filter(|event| event["key"]["k"] == k);
                own.map(images_of).collect()
            };
            let row = |k: i32, c: i32, v: Option<&str>, w: Option<i32>| json!({"k": k, "c": c, "v": v, "w": w});
            let inserted = row(1, 1, Some("a"), None);
            let updated = row(1, 1, Some("a"), Some(2));
            let second = row(1, 2, None, None);
            let expected = json!([
                [[null, inserted]],
                [[inserted, updated]],
                [[null, second]],
                [[second, null]],
                [[updated, null]],
            ]);
            ensure!(of_partition(1) == expected, "{name}: {events:?}");
            ensure!(
                of_partition(2) == json!([[[null, row(2, 2, None, None)]]]),
                "{name}: {events:?}"
            );
        }
        Ok(())
    })
}

fn balance(image: Option<&RowImage>) -> anyhow::Result<Option<i32>> {
    let row: Option<(i32, i32)> = image.context("no image")?.row_as()?;
    Ok(row.map(|(_, balance)| balance))
}

async fn add_to_both(client: &Client, times: i32) -> anyhow::Result<()> {
    let transaction = "BEGIN TRANSACTION UPDATE shop.accounts SET balance += 1 WHERE k = 1; \
                       UPDATE shop.accounts SET balance += 1 WHERE k = 2; COMMIT TRANSACTION";
    for _ in 0..times {
        run(client, &[transaction]).await?;
    }
    Ok(())
}

#[test]
fn concurrent_transactions_have_exact_images_on_a_replica_that_missed_writes() -> anyhow::Result<()>
{
    const WRITERS: i32 = 4;
    const TIMES: i32 = 10;
    with_cluster(Setup::nodes(3), async |cluster| {
        let create = format!(
            "CREATE TABLE shop.accounts (k int PRIMARY KEY, balance int) WITH transactional_mode = 'full' AND {IMAGES}"
        );
        let statements = [
            create.as_str(),
            "INSERT INTO shop.accounts (k, balance) VALUES (1, 0)",
            "INSERT INTO shop.accounts (k, balance) VALUES (2, 0)",
        ];
        let client = shop(cluster, 3, &statements).await?;
        cluster.stop(3).await?;
        try_join_all((0..WRITERS).map(|_| add_to_both(&client, TIMES))).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        cluster.stop(2).await?;
        try_join_all((0..WRITERS).map(|_| add_to_both(&client, TIMES))).await?;

        let feed = client
            .changes("shop", "accounts")
            .start(ChangeStart::Oldest);
        let mut steps = Vec::new();
        for change in changes_in(read_to_end(feed).await?.0) {
            let row = &change.partition.rows[0];
            ensure!(!change.partition.images_incomplete);
            steps.push((balance(row.before.as_ref())?, balance(row.after.as_ref())?));
        }
        steps.sort_unstable();
        let expected: Vec<_> = (0..=2 * WRITERS * TIMES)
            .flat_map(|after| [((after > 0).then_some(after - 1), Some(after)); 2])
            .collect();
        ensure!(steps == expected, "{steps:?}");
        Ok(())
    })
}

#[test]
fn row_that_is_too_large_for_an_image_stays_writable() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .set("commit_log_segment_bytes=16777216")
        .set("commit_log_bytes_max=134217728");
    with_cluster(setup, async |cluster| {
        let create =
            format!("CREATE TABLE shop.files (k int PRIMARY KEY, body text, n int) WITH {IMAGES}");
        let client = shop(cluster, 1, &[&create]).await?;
        let body = "x".repeat(2 << 20);
        let insert = client.cql("INSERT INTO shop.files (k, body) VALUES (1, ?)");
        insert.bind((body.as_str(),)).execute().await?;
        let statements = [
            "UPDATE shop.files SET n = 1 WHERE k = 1",
            "UPDATE shop.files SET body = 'small' WHERE k = 1 IF n = 1",
            "UPDATE shop.files SET n = 2 WHERE k = 1",
        ];
        run(&client, &statements).await?;
        let events = printed(cluster, "shop.files --from oldest --columns n").await?;
        let seen: Vec<Value> = events
            .iter()
            .map(|event| json!([event["images_incomplete"], images_of(event)[0]]))
            .collect();
        let expected = [
            json!([null, [null, {"k": 1, "n": null}]]),
            json!([true, ["unknown", "unknown"]]),
            json!([true, ["unknown", "unknown"]]),
            json!([null, [{"k": 1, "n": 1}, {"k": 1, "n": 2}]]),
        ];
        ensure!(seen == expected, "{events:?}");
        Ok(())
    })
}

#[test]
fn rows_have_their_expiry_and_the_chosen_columns() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let create = format!(
            r#"CREATE TABLE shop.carts (k int PRIMARY KEY, "Note" text, n int) WITH {IMAGES}"#
        );
        let statements = [
            create.as_str(),
            r#"INSERT INTO shop.carts (k, "Note") VALUES (1, 'a') USING TTL 1000"#,
            "UPDATE shop.carts USING TTL 2000 SET n = 5 WHERE k = 1",
        ];
        let client = shop(cluster, 1, &statements).await?;
        let events = printed(cluster, "shop.carts --from oldest --rows").await?;
        let [first, second] = [&events[0]["rows"][0], &events[1]["rows"][0]];
        let early = first["expires_at"]
            .as_u64()
            .context("the INSERT has no expiry")?;
        let late = &second["cells"]["n"]["expires_at"];
        let expiry = json!({"first": early, "row": late});
        ensure!(
            second["before_expiry"] == json!({"first": early, "row": early})
                && second["after_expiry"] == expiry
                && first["current_expiry"] == expiry,
            "{events:?}"
        );

        let scan = printed(cluster, "shop.carts --initial-scan --rows --columns N").await?;
        let row = &scan[0]["rows"][0];
        ensure!(
            row["current"] == json!({"k": 1, "n": 5})
                && row["current_expiry"] == json!({"first": late, "row": late})
                && row["cells"].get("Note").is_none(),
            "{scan:?}"
        );
        fails_with(
            printed(cluster, "shop.carts --columns note").await,
            "Undefined column name note",
        )?;
        run(&client, &["ALTER TABLE shop.carts DROP n"]).await?;
        let events = printed(cluster, r#"shop.carts --from oldest --columns n,"Note""#).await?;
        let last = events.last().context("no event")?;
        ensure!(
            last["rows"][0]["after"] == json!({"k": 1, "Note": "a"}),
            "{events:?}"
        );
        Ok(())
    })
}

#[test]
fn images_are_masked() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let create = format!(
            "CREATE TABLE shop.people (k int, c text MASKED WITH mask_replace('key'), v text MASKED WITH mask_replace('hidden'), \
             l list<text> MASKED WITH DEFAULT, n int, PRIMARY KEY (k, c)) WITH {IMAGES}"
        );
        let statements = [
            create.as_str(),
            "CREATE ROLE bob WITH PASSWORD = 'pass' AND LOGIN = true",
            "GRANT SELECT ON shop.people TO bob",
            "INSERT INTO shop.people (k, c, v, l) VALUES (1, 'secret', 'secret', ['secret'])",
            "UPDATE shop.people SET n = 1 WHERE k = 1 AND c = 'secret'",
            "DELETE FROM shop.people WHERE k = 1",
        ];
        shop(cluster, 1, &statements).await?;
        let arguments = "changes shop.people --stop-at-end --from oldest -u bob -p pass";
        let events = lines_of(&mut quorate(cluster, arguments)?).await?;
        let text = json!(events).to_string();
        let deleted = &events.last().context("no event")?["rows"][0];
        ensure!(
            deleted["before"]["v"] == "hidden"
                && deleted["clustering"]["c"] == "key"
                && !text.contains("secret"),
            "{text}"
        );
        Ok(())
    })
}
