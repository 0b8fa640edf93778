//! The output, cursors, signals and errors of `quorate changes`.

use super::mirror::{Mirror, check_once};
use super::{Consumer, NOTES, WITHIN, add_note, printed, quorate, run, shop, succeeded};
use anyhow::{Context, ensure};
use quorate_tests::{Setup, fails_with, with_cluster};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::process::Stdio;
use tokio::io::AsyncBufReadExt;
use tokio::time::timeout;

/// Returns one field of each event that has it.
fn field(events: &[Value], pointer: &str) -> Value {
    events
        .iter()
        .filter_map(|event| event.pointer(pointer))
        .cloned()
        .collect()
}

#[test]
fn json_has_cells_elements_and_deletions_by_name() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let statements = [
            "CREATE TYPE shop.place (city text, zip int)",
            r#"CREATE TABLE shop."All" (k int, c int, s date STATIC, "V""" text, m map<text, int>, l list<int>, u place,
               PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC) AND cdc = {'enabled': true, 'streams': 1}"#,
            r#"INSERT INTO shop."All" (k, c, s, "V""", m) VALUES (1, 2, '2026-05-04', 'a,', {'x': 3}) USING TIMESTAMP 10"#,
            r#"UPDATE shop."All" USING TIMESTAMP 11 SET "V""" = null, m = m - {'x'}, u.zip = 7 WHERE k = 1 AND c = 2"#,
            r#"DELETE FROM shop."All" USING TIMESTAMP 12 WHERE k = 1 AND c = 2"#,
            r#"DELETE FROM shop."All" USING TIMESTAMP 13 WHERE k = 1 AND c > 5"#,
            r#"DELETE FROM shop."All" USING TIMESTAMP 14 WHERE k = 1"#,
            r#"INSERT INTO shop."All" (k, c, l) VALUES (1, 2, [9, 8]) USING TTL 1000"#,
        ];
        shop(cluster, 1, &statements).await?;
        let events = printed(cluster, r#"SHOP."All" --from oldest"#).await?;
        ensure!(
            field(&events, "/type") == json!(vec!["change"; 6]),
            "{events:?}"
        );
        let expected = [
            json!({"rows": [
                {"static": true, "cells": {"s": {"value": "2026-05-04", "timestamp": 10}}},
                {"clustering": {"c": 2}, "inserted_at": 10, "cells": {
                    "V\"": {"value": "a,", "timestamp": 10},
                    "m": {"deleted_at": 9, "elements": [{"key": "x", "value": 3, "timestamp": 10}]},
                }},
            ]}),
            json!({"rows": [{"clustering": {"c": 2}, "cells": {
                "V\"": {"deleted_at": 11},
                "m": {"elements": [{"key": "x", "deleted_at": 11}]},
                "u": {"elements": [{"field": "zip", "value": 7, "timestamp": 11}]},
            }}]}),
            json!({"rows": [{"clustering": {"c": 2}, "deleted_at": 12, "cells": {}}]}),
            json!({"rows": [], "ranges": [
                {"end": {"clustering": {"c": 5}, "inclusive": false}, "descending": ["c"], "deleted_at": 13},
            ]}),
            json!({"rows": [], "deleted_at": 14}),
        ];
        for (offset, (event, mut expected)) in events.iter().zip(expected).enumerate() {
            let common = json!({
                "type": "change", "id": event["id"], "time": event["time"], "stream": 0, "offset": offset, "key": {"k": 1},
            });
            expected
                .as_object_mut()
                .unwrap()
                .extend(common.as_object().unwrap().clone());
            ensure!(*event == expected, "{event} is not {expected}");
        }
        let row = &events[5]["rows"][0];
        let list = row["cells"]["l"]["elements"]
            .as_array()
            .context("no elements")?;
        ensure!(
            field(list, "/value") == json!([9, 8])
                && list[0]["position"].as_str() < list[1]["position"].as_str(),
            "{row}"
        );
        let ttl =
            row["expires_at"].as_i64().unwrap() - row["inserted_at"].as_i64().unwrap() / 1_000_000;
        ensure!(
            (990..1100).contains(&ttl) && list[0]["expires_at"] == row["expires_at"],
            "{row}"
        );

        let time = events[3]["time"].as_str().unwrap();
        ensure!(printed(cluster, &format!(r#"shop."All" --from {time}"#)).await? == events[3..]);
        ensure!(printed(cluster, r#"shop."All""#).await?.is_empty());
        Ok(())
    })
}

#[test]
fn truncate_and_schema_events_precede_the_changes_that_follow_them() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        for k in 0..20 {
            if k == 10 {
                run(&client, &["TRUNCATE shop.notes"]).await?;
            }
            add_note(&client, k, 0, "a").await?;
        }
        let events = printed(cluster, "shop.notes --from oldest --rows").await?;
        let types = field(&events, "/type");
        ensure!(
            types == json!([vec!["change"; 10], vec!["truncate"], vec!["change"; 10]].concat()),
            "{types}"
        );
        ensure!(
            events[..10]
                .iter()
                .all(|event| event["key"]["k"].as_i64() < Some(10))
        );
        Mirror::of(&events).check(cluster, "shop.notes").await?;

        let mut halves = printed(cluster, "shop.notes --from oldest --streams 0-2,7").await?;
        halves.extend(printed(cluster, "shop.notes --from oldest --streams 3-6").await?);
        check_once(&halves)?;
        ensure!(halves.len() == 22, "{halves:?}");

        let mut consumer = Consumer::start(cluster, "shop.notes").await?;
        run(
            &client,
            &[
                "ALTER TABLE shop.notes ADD added int",
                "UPDATE shop.notes SET added = 5 WHERE k = 1 AND c = 1",
            ],
        )
        .await?;
        let mut events = Vec::new();
        while events.len() < 2 {
            events.extend(consumer.page().await?);
        }
        ensure!(
            field(&events, "/type") == json!(["schema", "change"]),
            "{events:?}"
        );
        ensure!(
            events[0]["columns"][2] == json!({"name": "added", "type": "int", "kind": "regular"}),
            "{events:?}"
        );
        ensure!(events[1]["rows"][0]["cells"]["added"]["value"] == 5);
        Ok(())
    })
}

#[test]
fn large_change_arrives_whole_and_many_rows_continue_in_stored_events() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_default_sizes(), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        // Random text hardly compresses, so this change needs two bodies of 1 MiB.
        let large: String = (0..45_000)
            .map(|_| uuid::Uuid::new_v4().to_string())
            .collect();
        add_note(&client, 1, 0, &large).await?;
        for c in 0..16 {
            add_note(&client, 2, c, &large[..50_000]).await?;
        }
        run(
            &client,
            &["DELETE FROM shop.notes USING TIMESTAMP 1 WHERE k = 2"],
        )
        .await?;
        let events = printed(cluster, "shop.notes --from oldest --rows --print-cursors").await?;
        ensure!(
            events
                .iter()
                .any(|event| event["rows"][0]["cells"]["v"]["value"] == large)
        );
        check_once(&events)?;
        Mirror::of(&events).check(cluster, "shop.notes").await?;

        let deletion = events
            .iter()
            .position(|event| event["deleted_at"] == 1)
            .context("no deletion")?;
        ensure!(events[deletion]["more_rows"] == true);
        let cursor = events[deletion + 1]["cursor"]
            .as_str()
            .context("the page continues")?;
        let resumed = printed(cluster, &format!("shop.notes --rows --cursor {cursor}")).await?;
        ensure!(resumed[0]["type"] == "stored");
        ensure!(field(&resumed, "/rows") == field(&events[deletion + 1..], "/rows"));
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn large_row_is_printed_with_each_change_unless_it_is_very_busy() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let large = "x".repeat(100_000);
        for k in [1, 2] {
            add_note(&client, k, 0, &format!("{k}{large}")).await?;
        }
        let touch = |k: i32| format!("INSERT INTO shop.notes (k, c) VALUES ({k}, 0)");
        for k in [1, 2, 1] {
            run(&client, &[&touch(k)]).await?;
        }
        let reader = "shop.notes --from oldest --rows";
        let events = printed(cluster, reader).await?;
        let changes: Vec<&Value> = events.iter().filter(|e| e["type"] == "change").collect();
        ensure!(changes.len() == 5);
        for change in changes {
            let row = &change["rows"][0];
            ensure!(row["current"]["v"] == format!("{}{large}", change["key"]["k"]));
            ensure!(row.get("current_follows").is_none());
        }

        for _ in 0..400 {
            run(&client, &[&touch(1)]).await?;
        }
        let events = printed(cluster, reader).await?;
        let mut omitted = 0;
        for row in events.iter().filter_map(|event| event.pointer("/rows/0")) {
            if let Some(current) = row.get("current") {
                ensure!(current.is_object());
            } else {
                ensure!(row["current_follows"] == true);
                omitted += 1;
            }
        }
        ensure!(omitted > 100, "{omitted}");
        Mirror::of(&events).check(cluster, "shop.notes").await?;
        Ok(())
    })
}

#[test]
fn cursor_file_resumes_after_signals_and_never_passes_unwritten_output() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let directory = tempfile::tempdir()?;
        let arguments = format!(
            "shop.notes --from oldest --cursor-file {}/cursor",
            directory.path().display()
        );
        for (k, signal) in [(1, "INT"), (2, "TERM")] {
            let mut consumer = Consumer::start(cluster, &arguments).await?;
            fails_with(
                printed(cluster, &arguments).await,
                "another process is using it",
            )?;
            add_note(&client, k, 0, "a").await?;
            let mut events = Vec::new();
            while events.is_empty() {
                events = consumer.page().await?;
            }
            ensure!(field(&events, "/key/k") == json!([k]), "{events:?}");
            ensure!(consumer.stop(signal).await? == Some(0));
        }

        // The pipe is closed while the feed is idle.
        let Consumer {
            mut child, lines, ..
        } = Consumer::start(cluster, &arguments).await?;
        drop(lines);
        ensure!(timeout(WITHIN, child.wait()).await??.success());

        // This page does not fit into the pipe.
        add_note(&client, 3, 0, &"a".repeat(1_200_000)).await?;
        let mut blocked = Consumer::start(cluster, &arguments).await?;
        timeout(WITHIN, blocked.lines.get_mut().fill_buf()).await??;
        ensure!(blocked.stop("TERM").await? == Some(1));

        let append_to = async |path| {
            let mut command = quorate(cluster, &format!("changes --stop-at-end {arguments}"))?;
            command
                .stdout(File::options().append(true).open(path)?)
                .stderr(Stdio::piped());
            succeeded(&timeout(WITHIN, command.spawn()?.wait_with_output()).await??)
        };
        let output = directory.path().join("output");
        fails_with(
            append_to(std::path::Path::new("/dev/full")).await,
            "cannot write the output: No space left",
        )?;
        fs::write(&output, "{\"torn")?;
        append_to(&output).await?;
        let text = fs::read_to_string(&output)?;
        let event: Value = serde_json::from_str(
            text.strip_prefix("{\"torn\n")
                .context("the torn line was not ended")?,
        )?;
        ensure!(event["key"]["k"] == 3);
        ensure!(printed(cluster, &arguments).await?.is_empty());
        Ok(())
    })
}

#[test]
fn bad_arguments_and_cursors_get_clear_errors() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        shop(
            cluster,
            1,
            &[
                NOTES,
                &NOTES.replace("notes", "other"),
                "CREATE TABLE shop.plain (k int PRIMARY KEY)",
            ],
        )
        .await?;
        let cursor = Consumer::start(cluster, "shop.notes").await?.cursor;
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join("empty"), "")?;
        fs::write(directory.path().join("saved"), &cursor)?;
        fs::write(directory.path().join("cut"), &cursor[..20])?;
        for (arguments, expected) in [
            ("notes", "expected a keyspace and a table"),
            ("shop.absent", "absent"),
            ("shop.plain", "ALTER TABLE shop.plain WITH cdc = true"),
            (
                "shop.notes --from yesterday",
                "expected now, oldest, or a time",
            ),
            (
                "shop.notes --from 9000-01-01T00:00:00Z",
                "cannot be in the future",
            ),
            (
                "shop.notes --from oldest --initial-scan",
                "cannot be used with",
            ),
            ("shop.notes --streams 3-1", "a range such as 0-3"),
            ("shop.notes --streams 8", "its streams are 0 to 7"),
            ("shop.notes --request-timeout 1", "at least 3 seconds"),
            (
                "shop.notes --streams 1 --cursor CURSOR",
                "the cursor is for the streams",
            ),
            (
                "shop.other --cursor CURSOR",
                "status: 3: error: the cursor belongs to another",
            ),
            (
                "shop.notes --cursor-file DIR/cut",
                "status: 1: error: the cursor is malformed",
            ),
            (
                "shop.other --cursor-file DIR/saved",
                "saved before you start again",
            ),
            ("shop.notes --cursor-file DIR/empty", "it is empty"),
            ("shop.notes --cursor-file DIR", "not a regular file"),
            (
                "shop.notes --cursor-file DIR/absent/cursor",
                "No such file or directory",
            ),
        ] {
            let arguments = arguments
                .replace("DIR", directory.path().to_str().unwrap())
                .replace("CURSOR", &cursor);
            fails_with(printed(cluster, &arguments).await, expected).context(arguments)?;
        }
        Ok(())
    })
}
