//! The rows with pre-images and post-images.

use super::{FIRST_STREAM, LOG, Row, create_schema, execute, literal, published, select_paged};
use anyhow::ensure;
use quorate_tests::{Setup, with_cluster};

/// Shows the operation and the values of a row.
fn summary(row: &Row) -> String {
    let columns = ["c", "s", "v", "w", "deleted_v", "deleted_w"];
    let values = columns
        .into_iter()
        .filter(|name| row.contains_key(*name))
        .map(|name| format!("{name}={}", literal(row, name)));
    let words: Vec<String> = [literal(row, "operation")]
        .into_iter()
        .chain(values)
        .collect();
    words.join(" ")
}

#[test]
fn images_surround_the_rows_of_their_change() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let script =
            "CREATE TABLE ks.t (k int, c int, s int STATIC, v int, w int, PRIMARY KEY (k, c))
                WITH cdc = {'enabled': true, 'streams': 1, 'preimage': true, 'postimage': true};
            INSERT INTO ks.t (k, c, s, v) VALUES (1, 1, 9, 2);
            UPDATE ks.t SET w = 3 WHERE k = 1 AND c = 1;
            UPDATE ks.t SET v = 4 WHERE k = 1 AND c = 1 IF w = 3;
            DELETE FROM ks.t WHERE k = 1 AND c = 1;
            DELETE FROM ks.t WHERE k = 1";
        let node = create_schema(cluster, 1, script).await?;
        let rows = published(&node, 5).await?;
        let changes: Vec<String> = rows
            .split_inclusive(|row| row.contains_key("end_of_batch"))
            .map(|change| change.iter().map(summary).collect::<Vec<_>>().join(" | "))
            .collect();
        let expected = [
            "1 s=9 | 2 c=1 v=2 | 9 s=9 | 9 c=1 v=2",
            "0 c=1 deleted_w=true | 1 c=1 w=3 | 9 c=1 v=2 w=3",
            "0 c=1 v=2 | 1 c=1 v=4 | 9 c=1 v=4 w=3",
            "0 c=1 v=4 w=3 | 3 c=1",
            "4",
        ];
        ensure!(changes == expected, "{changes:#?}");

        let query = format!(r#"* FROM {LOG} WHERE {FIRST_STREAM} ORDER BY "cdc$time" DESC"#);
        let mut reversed = select_paged(&node, &query, 2).await?;
        reversed.reverse();
        ensure!(reversed == rows, "{reversed:#?}");
        Ok(())
    })
}

#[test]
fn full_preimage_has_all_columns_and_the_keys_of_list_elements() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let schema = "CREATE TABLE ks.t (k int PRIMARY KEY, l list<int>, v int, w int)
            WITH cdc = {'enabled': true, 'streams': 1, 'preimage': 'full'}";
        let node = create_schema(cluster, 1, schema).await?;
        let script =
            "INSERT INTO ks.t (k, l, v) VALUES (1, [7, 8], 2); UPDATE ks.t SET v = 3 WHERE k = 1";
        execute(&node, script).await?;
        let rows = published(&node, 2).await?;
        let summaries: Vec<String> = rows.iter().map(summary).collect();
        ensure!(
            summaries == ["2 v=2", "0 v=2 deleted_w=true", "1 v=3"],
            "{rows:#?}"
        );
        ensure!(rows[0]["l"] == rows[1]["l"], "{rows:#?}");
        Ok(())
    })
}
