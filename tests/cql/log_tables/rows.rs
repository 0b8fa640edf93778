//! The rows that each kind of write produces.

use super::{
    FIRST_STREAM, LOG, ONE_STREAM, Row, WITHIN, create_schema, execute, literal, published, select,
    select_paged,
};
use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_tests::{Direct, Setup, fails_with, until, with_cluster};
use serde_json::Value;

/// Statements with their log rows, as [`summary`] shows them.
const CASES: [(&str, &str); 14] = [
    (
        "INSERT INTO ks.t (k, a, b) VALUES (1, 2, 3)",
        "2 a=2 b=3 k=1",
    ),
    (
        "INSERT INTO ks.t (k, a, b, v, s, pair) VALUES (1, 2, 3, null, {5, 4}, (6, 7)) USING TTL 900",
        "2 a=2 b=3 deleted_s=true deleted_v=true k=1 pair=[6,7] s=[4,5] ttl=900",
    ),
    (
        "UPDATE ks.t SET s = s + {6}, s = s - {4}, m[1] = 2, m[3] = null WHERE k = 1 AND a = 2 AND b = 3",
        "1 a=2 b=3 deleted_elements_m=[3] deleted_elements_s=[4] k=1 m={1:2} s=[6]",
    ),
    (
        "UPDATE ks.t SET p.x = 1, p.y = null WHERE k = 1 AND a = 2 AND b = 3",
        "1 a=2 b=3 deleted_elements_p=[1] k=1 p={x:1,y:null}",
    ),
    (
        "DELETE m, v FROM ks.t WHERE k = 1 AND a = 2 AND b = 3",
        "1 a=2 b=3 deleted_m=true deleted_v=true k=1",
    ),
    (
        "UPDATE ks.t SET shared = 8, v = 9 WHERE k = 1 AND a = 2 AND b = 3",
        "1 k=1 shared=8 | 1 a=2 b=3 k=1 v=9",
    ),
    (
        "DELETE FROM ks.t WHERE k = 1 AND a = 2 AND b = 3",
        "3 a=2 b=3 k=1",
    ),
    (
        "DELETE FROM ks.t WHERE k = 1 AND a > 2",
        "6 a=2 k=1 | 7 k=1",
    ),
    (
        "DELETE FROM ks.t WHERE k = 1 AND a = 2",
        "5 a=2 k=1 | 7 a=2 k=1",
    ),
    (
        "DELETE FROM ks.t WHERE k = 1 AND a = 2 AND b >= 3 AND b < 6",
        "5 a=2 b=3 k=1 | 8 a=2 b=6 k=1",
    ),
    ("DELETE FROM ks.t WHERE k = 1", "4 k=1"),
    (
        "BEGIN BATCH INSERT INTO ks.t (k, a, b) VALUES (1, 2, 3)
        UPDATE ks.t USING TTL 900 SET v = 4 WHERE k = 1 AND a = 2 AND b = 3 APPLY BATCH",
        "2 a=2 b=3 k=1 | 1 a=2 b=3 k=1 ttl=900 v=4",
    ),
    (
        "BEGIN BATCH INSERT INTO ks.t (k, a, b) VALUES (4, 2, 3) USING TIMESTAMP 20
        DELETE FROM ks.t USING TIMESTAMP 10 WHERE k = 4 APPLY BATCH",
        "4 k=4 | 2 a=2 b=3 k=4",
    ),
    (
        "INSERT INTO ks.t (k, a, b, v) VALUES (2, 2, 3, 4) IF NOT EXISTS",
        "2 a=2 b=3 k=2 v=4",
    ),
];

/// Returns the operation of a row, and the columns that describe the write.
fn summary(row: &Row) -> String {
    let omitted = [
        "stream_id",
        "time",
        "batch_seq_no",
        "end_of_batch",
        "operation",
    ];
    let mut columns: Vec<_> = row
        .keys()
        .filter(|name| !omitted.contains(&name.as_str()))
        .map(|name| format!("{name}={}", literal(row, name)))
        .collect();
    columns.sort();
    format!("{} {}", literal(row, "operation"), columns.join(" "))
}

#[test]
fn each_kind_of_write_has_its_operation_and_columns() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let schema = format!(
            "CREATE TYPE ks.point (x int, y int);
            CREATE TABLE ks.t (k int, a int, b int, v int, shared int STATIC, s set<int>, m map<int, int>, p point,
                pair tuple<int, int>, PRIMARY KEY (k, a, b)) WITH CLUSTERING ORDER BY (a ASC, b DESC) AND {ONE_STREAM}"
        );
        let node = create_schema(cluster, 1, &schema).await?;
        for (statement, _) in CASES {
            execute(&node, statement).await?;
        }
        let rows = published(&node, CASES.len()).await?;
        let changes = rows.split_inclusive(|row| row.contains_key("end_of_batch"));
        for (change, (statement, expected)) in changes.zip(CASES) {
            let actual = change.iter().map(summary).collect::<Vec<_>>().join(" | ");
            ensure!(actual == expected, "{statement} gave {actual}");
            for (sequence, row) in change.iter().enumerate() {
                ensure!(
                    literal(row, "batch_seq_no") == sequence.to_string(),
                    "{change:?}"
                );
            }
        }
        // The Go library tells a null tuple by its write time.
        let times = select(&node, &format!("writetime(pair) FROM {LOG} BYPASS CACHE")).await?;
        ensure!(
            times
                .iter()
                .map(|row| !row.is_empty())
                .eq(rows.iter().map(|row| row.contains_key("pair"))),
            "{times:?}"
        );

        execute(&node, "ALTER TABLE ks.t DROP v; ALTER TABLE ks.t ADD added int; ALTER TYPE ks.point ADD z int;
            UPDATE ks.t SET added = 5, p.z = 6 WHERE k = 3 AND a = 2 AND b = 3").await?;
        let rows = published(&node, CASES.len() + 1).await?;
        ensure!(rows.iter().all(|row| !row.contains_key("v")), "{rows:?}");
        let last = summary(rows.last().context("no rows")?);
        ensure!(
            last == "1 a=2 added=5 b=3 k=3 p={x:null,y:null,z:6}",
            "{last}"
        );
        Ok(())
    })
}

#[test]
fn list_elements_can_be_replayed_by_their_keys() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let script = "CREATE TABLE ks.t (k int PRIMARY KEY, l list<int>) WITH cdc = true;
            INSERT INTO ks.t (k, l) VALUES (1, [1, 2, 3]);
            UPDATE ks.t SET l = [0] + l, l = l + [4] WHERE k = 1;
            UPDATE ks.t SET l[1] = 9, l[2] = null WHERE k = 1";
        let node = create_schema(cluster, 1, script).await?;
        let assignment = |key: &str, value: &Value| {
            format!("UPDATE ks.t SET l[SCYLLA_TIMEUUID_LIST_INDEX({key})] = {value} WHERE k = 2")
        };
        for row in published(&node, 3).await? {
            for (key, value) in row
                .get("l")
                .and_then(Value::as_object)
                .context("no elements")?
            {
                execute(&node, &assignment(key, value)).await?;
            }
            for key in row
                .get("deleted_elements_l")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
            {
                execute(
                    &node,
                    &assignment(key.as_str().context("no UUID")?, &Value::Null),
                )
                .await?;
            }
        }
        let rows = select(&node, "l FROM ks.t").await?;
        ensure!(
            rows.iter()
                .map(|row| literal(row, "l"))
                .eq(["[0,9,3,4]"; 2]),
            "{rows:?}"
        );
        fails_with(
            execute(&node, &assignment("7", &Value::Null)).await,
            "of type timeuuid",
        )
    })
}

#[test]
fn log_has_the_permissions_and_masks_of_its_base_table() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        let script = "CREATE TABLE ks.t (k int PRIMARY KEY, v text MASKED WITH DEFAULT,
                l list<int> MASKED WITH mask_replace([0]), s set<int> MASKED WITH mask_null()) WITH cdc = true;
            UPDATE ks.t SET v = 'secret', l = l + [7, 8], s = s - {9} WHERE k = 1;
            CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'password of the reader'";
        let admin = create_schema(cluster, 1, script).await?;
        let login = Access::default().credentials("reader", "password of the reader")?;
        let reader = Direct::new(&cluster.client_address(1)?, login)?;
        for (table, count) in [
            ("system_distributed.cdc_generation_timestamps", 1),
            ("system_distributed.cdc_streams_descriptions_v2", 64),
            ("system_schema.scylla_keyspaces", 0),
        ] {
            ensure!(
                select(&reader, &format!("* FROM {table}")).await?.len() == count,
                "{table}"
            );
        }
        let guess = format!("* FROM {LOG} WHERE v = 'secret' ALLOW FILTERING");
        fails_with(
            select(&reader, &guess).await,
            "no SELECT permission on <table ks.t>",
        )?;
        for statement in [
            format!("GRANT SELECT ON {LOG} TO reader"),
            format!("REVOKE SELECT ON {LOG} FROM reader"),
        ] {
            fails_with(execute(&admin, &statement).await, "SELECT on ks.t instead")?;
        }
        execute(&admin, "GRANT SELECT ON ks.t TO reader").await?;
        let rows = published(&reader, 1).await?;
        let masked =
            "1 deleted_l=true deleted_s=true k=1 l={00000000-0000-1000-8000-000000000000:0} v=****";
        ensure!(rows.iter().map(summary).eq([masked]), "{rows:?}");
        ensure!(select(&reader, &guess).await?.is_empty());
        execute(&admin, "GRANT UNMASK ON ks.t TO reader").await?;
        ensure!(select(&reader, &guess).await?.len() == 1);
        Ok(())
    })
}

#[test]
fn rows_in_log_order_give_the_table_and_have_the_timestamps_of_their_writes() -> anyhow::Result<()>
{
    with_cluster(Setup::nodes(1), async |cluster| {
        let script = format!(
            "CREATE TABLE ks.t (k int, c int, v int, w int, PRIMARY KEY (k, c)) WITH {ONE_STREAM};
            UPDATE ks.t USING TIMESTAMP 30 SET v = 3 WHERE k = 1 AND c = 1"
        );
        let node = create_schema(cluster, 1, &script).await?;
        // The other writes are then in later segments.
        published(&node, 1).await?;
        let script = "UPDATE ks.t USING TIMESTAMP 20 SET v = 2 WHERE k = 1 AND c = 1;
            UPDATE ks.t USING TIMESTAMP 10 SET v = 1, w = 1 WHERE k = 1 AND c = 1;
            DELETE FROM ks.t USING TIMESTAMP 15 WHERE k = 1;
            INSERT INTO ks.t (k, c, v) VALUES (1, 2, 4) USING TIMESTAMP 12;
            INSERT INTO ks.t (k, c, v) VALUES (2, 1, 5) USING TIMESTAMP 5";
        execute(&node, script).await?;
        let expected = [
            "1 c=1 k=1 ts=30 v=3",
            "1 c=1 k=1 ts=10 w=1",
            "4 k=1 ts=15",
            "1 c=1 k=1 ts=30 v=3",
            "2 c=1 k=2 ts=5 v=5",
        ];
        let query = format!(
            r#""cdc$operation", k, c, v, w, writetime(k) AS ts FROM {LOG} WHERE {FIRST_STREAM}"#
        );
        let check = async |order: &str, page_size: u32| {
            let mut rows = select_paged(&node, &format!("{query} {order}"), page_size).await?;
            if !order.is_empty() {
                rows.reverse();
            }
            let actual: Vec<String> = rows.iter().map(summary).collect();
            ensure!(actual == expected, "{order} {page_size}: {actual:?}");
            Ok(())
        };
        until("the log has the effects", WITHIN, async || {
            check("", 100).await
        })
        .await?;
        // A restarted node has no summaries of the earlier segments.
        cluster.stop(1).await?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        for order in [r#"ORDER BY "cdc$time" DESC"#, ""] {
            until("small pages agree", WITHIN, async || check(order, 1).await).await?;
        }
        Ok(())
    })
}

#[test]
fn deletions_that_repeat_a_large_partition_are_read_in_bounded_memory() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let script = format!(
            "CREATE TABLE ks.t (k int, c int, v text, PRIMARY KEY (k, c)) WITH {ONE_STREAM}"
        );
        let node = create_schema(cluster, 1, &script).await?;
        let value = "x".repeat(200_000);
        for c in 0..20 {
            let insert = format!("INSERT INTO ks.t (k, c, v) VALUES (0, {c}, '{value}')");
            execute(&node, &insert).await?;
        }
        let status = cluster.process_directory(1)?.join("status");
        let peak_mib = || -> anyhow::Result<u64> {
            let text = std::fs::read_to_string(&status)?;
            let mut words = text.split_whitespace().skip_while(|word| *word != "VmHWM:");
            Ok(words.nth(1).context("no VmHWM")?.parse::<u64>()? >> 10)
        };
        let before = peak_mib()?;
        for timestamp in 1..=300 {
            let delete = format!("DELETE FROM ks.t USING TIMESTAMP {timestamp} WHERE k = 0");
            execute(&node, &delete).await?;
        }
        execute(&node, "INSERT INTO ks.t (k, c) VALUES (1, 99)").await?;
        let check = async |order: &str, expected: &[String]| {
            let query = format!("c FROM {LOG} WHERE {FIRST_STREAM} {order} LIMIT 50");
            let rows = select(&node, &query).await?;
            let actual: Vec<String> = rows.iter().map(|row| literal(row, "c")).collect();
            ensure!(actual == expected, "{order}: {actual:?}");
            Ok(())
        };
        // The partition's rows alternate with deletions, which have no clustering.
        let rows = || (0..20_u8).map(|c| c.to_string());
        let forward = rows().chain([String::new()]).cycle();
        let backward = rows().rev().chain([String::new()]).cycle();
        let forward: Vec<_> = forward.take(50).collect();
        let backward: Vec<_> = std::iter::once("99".to_owned())
            .chain(backward)
            .take(50)
            .collect();
        until("the log ends with the last write", WITHIN, async || {
            check(r#"ORDER BY "cdc$time" DESC"#, &backward).await
        })
        .await?;
        check("", &forward).await?;
        let growth = peak_mib()?.saturating_sub(before);
        ensure!(growth < 128, "the peak memory grew by {growth} MiB");
        Ok(())
    })
}
