//! Restrictions, paging and time windows.

use super::{
    FIRST_STREAM, LOG, ONE_STREAM, create_schema, execute, literal, published, select, select_paged,
};
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency::Quorum;
use quorate_tests::{Setup, fails_with, rows_of, until, with_cluster};
use std::cell::Cell;
use std::time::{Duration, SystemTime};

const COLUMNS: &str = r#""cdc$stream_id", "cdc$time", "cdc$batch_seq_no", k, c"#;

fn now_millis() -> anyhow::Result<u128> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())
}

/// Returns selections and clauses around three ascending times of the first stream.
fn queries([early, middle, late]: [&String; 3]) -> Vec<(&'static str, String)> {
    let streams: Vec<_> = (0..64).map(|stream| format!("0x{stream:031x}1")).collect();
    let all_streams = format!(r#"WHERE "cdc$stream_id" IN ({}, 0x07)"#, streams.join(", "));
    let mut clauses = vec![
        String::new(),
        "LIMIT 50".to_owned(),
        "PER PARTITION LIMIT 4".to_owned(),
        "WHERE c = 1 AND k > 20 ALLOW FILTERING".to_owned(),
        r#"WHERE token("cdc$stream_id") > 0"#.to_owned(),
        format!(r#"WHERE "cdc$time" <= {middle} ALLOW FILTERING"#),
        format!(r#"{all_streams} AND "cdc$time" > {early} BYPASS CACHE"#),
        format!(r#"{all_streams} ORDER BY "cdc$time" DESC LIMIT 7"#),
    ];
    for restriction in [
        format!(r#""cdc$time" > {early} AND "cdc$time" <= {late}"#),
        format!(r#""cdc$time" >= {early} AND "cdc$time" < {late}"#),
        format!(r#""cdc$time" IN ({early}, {middle}, {late})"#),
        format!(r#""cdc$time" IN ({early}, {late}) AND "cdc$batch_seq_no" IN (0, 2)"#),
        format!(r#"("cdc$time", "cdc$batch_seq_no") > ({middle}, 1)"#),
        r#""cdc$time" > minTimeuuid('1900-01-01')"#.to_owned(),
        r#""cdc$time" < minTimeuuid('1900-01-01')"#.to_owned(),
        r#""cdc$time" > minTimeuuid('3000-01-01')"#.to_owned(),
    ] {
        clauses.extend(["ASC", "DESC"].map(|order| {
            format!(r#"WHERE {FIRST_STREAM} AND {restriction} ORDER BY "cdc$time" {order}"#)
        }));
    }
    let mut queries: Vec<_> = clauses
        .into_iter()
        .map(|clause| (COLUMNS, clause))
        .collect();
    queries.extend([
        ("count(*)", String::new()),
        ("count(*), max(k)", all_streams),
        ("count(*)", r#"GROUP BY "cdc$stream_id""#.to_owned()),
        (r#"DISTINCT "cdc$stream_id""#, String::new()),
    ]);
    queries
}

#[test]
fn queries_return_the_same_as_on_a_stored_copy() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let schema = r#"CREATE TABLE ks.t (k int, c int, PRIMARY KEY (k, c), v int) WITH cdc = {'enabled': true, 'streams': 4};
            CREATE TABLE ks.copy ("cdc$stream_id" blob, "cdc$time" timeuuid, "cdc$batch_seq_no" int, k int, c int,
                PRIMARY KEY ("cdc$stream_id", "cdc$time", "cdc$batch_seq_no"))"#;
        let node = create_schema(cluster, 1, schema).await?;
        let mut rows = published(&node, 0).await?;
        // Each round adds a segment with several changes to each stream.
        for round in 1..=4 {
            let keys: Vec<_> = (0..12).map(|key| (round * 12 + key).to_string()).collect();
            execute(
                &node,
                &format!(
                    "UPDATE ks.t SET v = 0 WHERE k IN ({}) AND c IN (0, 1, 2)",
                    keys.join(", ")
                ),
            )
            .await?;
            rows = published(&node, round * 12).await?;
        }
        ensure!(rows.len() == 144, "{} rows", rows.len());
        let mut times = Vec::new();
        for row in &rows {
            let values =
                ["stream_id", "time", "batch_seq_no", "k", "c"].map(|name| literal(row, name));
            execute(
                &node,
                &format!(
                    "INSERT INTO ks.copy ({COLUMNS}) VALUES ({})",
                    values.join(", ")
                ),
            )
            .await?;
            if FIRST_STREAM.ends_with(&literal(row, "stream_id")) {
                times.push(literal(row, "time"));
            }
        }
        times.dedup();
        let time = |index: usize| {
            times
                .get(index)
                .context("the first stream has too few changes")
        };
        for (selection, clause) in queries([time(1)?, time(2)?, time(times.len() - 2)?]) {
            let expected = select(&node, &format!("{selection} FROM ks.copy {clause}")).await?;
            for page_size in [2, 3, 1_000] {
                let actual = select_paged(
                    &node,
                    &format!("{selection} FROM {LOG} {clause}"),
                    page_size,
                )
                .await?;
                ensure!(
                    actual == expected,
                    "{selection} {clause} in pages of {page_size}: {actual:?} instead of {expected:?}"
                );
            }
        }
        Ok(())
    })
}

#[test]
fn large_changes_span_several_replies() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let schema = format!(
            "CREATE TABLE ks.t (k int, c int, v text, PRIMARY KEY (k, c)) WITH {ONE_STREAM}"
        );
        let node = create_schema(cluster, 1, &schema).await?;
        let value = "x".repeat(400_000);
        for rows in ["0", "1, 2, 3, 4", "5"] {
            execute(
                &node,
                &format!("UPDATE ks.t SET v = '{value}' WHERE k = 0 AND c IN ({rows})"),
            )
            .await?;
        }
        ensure!(
            published(&node, 3)
                .await?
                .iter()
                .all(|row| literal(row, "v") == value)
        );
        for (order, expected) in [("ASC", "012345"), ("DESC", "543210")] {
            let rows = select(
                &node,
                &format!(r#"c FROM {LOG} WHERE {FIRST_STREAM} ORDER BY "cdc$time" {order}"#),
            )
            .await?;
            ensure!(
                rows.iter().map(|row| literal(row, "c")).collect::<String>() == expected,
                "{rows:?}"
            );
        }
        Ok(())
    })
}

#[test]
fn consecutive_windows_miss_no_change() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let writer = create_schema(
            cluster,
            3,
            "CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 2}",
        )
        .await?;
        let is_reading = Cell::new(true);
        let write = async {
            let mut count = 0;
            let mut pace = tokio::time::interval(Duration::from_millis(20));
            while is_reading.get() {
                pace.tick().await;
                execute(&writer, &format!("INSERT INTO ks.t (k) VALUES ({count})")).await?;
                count += 1;
            }
            anyhow::Ok(count)
        };
        let after =
            |start: u128| format!(r#"k FROM {LOG} WHERE "cdc$time" > minTimeuuid({start})"#);
        let mut rows = Vec::new();
        let mut start = 0;
        let read = async {
            for number in [1, 2, 3, 1, 2, 3] {
                let end = now_millis()? + 300;
                let query = format!(
                    r#"{} AND "cdc$time" <= minTimeuuid({end}) ALLOW FILTERING"#,
                    after(start)
                );
                rows.extend(select(&cluster.direct(number)?, &query).await?);
                ensure!(now_millis()? >= end, "a window was answered before its end");
                start = end;
            }
            is_reading.set(false);
            Ok(())
        };
        let (count, ()) = tokio::try_join!(write, read)?;
        published(&writer, count).await?;
        rows.extend(select(&writer, &format!("{} ALLOW FILTERING", after(start))).await?);
        let mut keys = rows
            .iter()
            .map(|row| literal(row, "k").parse())
            .collect::<Result<Vec<usize>, _>>()?;
        keys.sort_unstable();
        ensure!(keys.iter().copied().eq(0..count), "{keys:?} of {count}");

        let until_then = |end: u128| {
            format!(r#"* FROM {LOG} WHERE {FIRST_STREAM} AND "cdc$time" < maxTimeuuid({end})"#)
        };
        fails_with(
            select(&writer, &until_then(now_millis()? + 600_000)).await,
            "at most 5 seconds ahead",
        )?;
        fails_with(
            select(&writer, &format!("* FROM {LOG} USING MAX_STALENESS 1s")).await,
            "cannot be used on the log",
        )?;
        fails_with(
            select(&writer, &format!("* FROM {LOG} BYPASS")).await,
            "CACHE",
        )
    })
}

#[test]
#[ignore = "release tier: scylla-cdc"]
fn expired_window_returns_the_remaining_rows_with_a_warning() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let script = "CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'ttl': 60, 'streams': 1};
            INSERT INTO ks.t (k) VALUES (1)";
        let node = create_schema(cluster, 1, script).await?;
        let check = async |clause: &str, rows: usize, warns: bool| {
            let query = format!("SELECT k FROM {LOG} WHERE {FIRST_STREAM} {clause}");
            let response = node.execute(&query, Vec::new(), Quorum).await?;
            let has_warning = response
                .warnings
                .concat()
                .contains("kept them for 60 seconds");
            ensure!(
                has_warning == warns && rows_of(response.clone()).len() == rows,
                "{query}: {response:?}"
            );
            Ok(())
        };
        let first = literal(
            published(&node, 1).await?.first().context("no row")?,
            "time",
        );
        check("", 1, false).await?;
        let metric = r#"quorate_feed_expired_reads_total{keyspace="ks",table="t"}"#;
        ensure!(cluster.metric(1, metric).await? < 1.0);
        until("the change expires", Duration::from_mins(3), async || {
            check("", 0, true).await
        })
        .await?;
        ensure!(cluster.metric(1, metric).await? >= 1.0);
        execute(&node, "INSERT INTO ks.t (k) VALUES (2)").await?;
        published(&node, 1).await?;
        for order in ["", r#"ORDER BY "cdc$time" DESC"#] {
            check(order, 1, true).await?;
            check(&format!(r#"AND "cdc$time" > {first} {order}"#), 1, false).await?;
        }
        Ok(())
    })
}
