//! Tests of the limit on the size of a row, and of reads of a part of a large row.

use crate::testing::{TestCluster, with_config, with_nodes};
use crate::{NodeConfig, World};
use bytes::Bytes;
use quorate_request::{Execute, Frontend, Memory, Options, Outcome, Statement};
use quorate_types::ConsistencyLevel::{All, Quorum};
use quorate_types::RequestError;
use std::time::Duration;

/// Creates `ks.t (k, v, m)` with this many replicas.
fn create_table(cluster: &TestCluster, replicas: u32) {
    cluster.finalize();
    cluster.create_table(replicas, 86_400);
    cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD m map<int, text>"));
}

/// Returns a statement that sets an element of 10 kB.
fn put(key: u32) -> String {
    let value = "x".repeat(10_000);
    format!("UPDATE ks.t SET m[{key}] = '{value}' WHERE k = 1")
}

async fn assert_refused(cluster: &TestCluster, node: u32, statement: &str) {
    let result = cluster.execute(node, statement, Quorum).await.map(drop);
    assert!(
        matches!(&result, Err(RequestError::Invalid(error)) if error.contains("row_bytes_max")),
        "{result:?}"
    );
}

#[test]
fn full_row_refuses_growth_but_accepts_overwrites_and_deletions() {
    let config = NodeConfig {
        row_bytes_max: 45_000,
        ..NodeConfig::default()
    };
    with_config(4, 0, &config, async |cluster| {
        create_table(cluster, 3);
        for key in 1..=4 {
            cluster.execute(key, &put(key), All).await.unwrap();
        }
        // One of the coordinators is not a replica.
        for node in 1..=4 {
            assert_refused(cluster, node, &put(5)).await;
        }
        assert_refused(cluster, 1, &format!("{} IF EXISTS", put(5))).await;
        let batch = format!("BEGIN BATCH {} APPLY BATCH", put(5));
        assert_refused(cluster, 2, &batch).await;
        for accepted in [
            put(4),
            "UPDATE ks.t SET v = 1 WHERE k = 1".to_owned(),
            "DELETE m[9] FROM ks.t WHERE k = 1".to_owned(),
            "DELETE m[1] FROM ks.t WHERE k = 1".to_owned(),
            put(5),
            "DELETE FROM ks.t WHERE k = 1".to_owned(),
            put(6),
        ] {
            cluster.execute(1, &accepted, All).await.unwrap();
        }
    });
}

#[test]
fn dropped_column_does_not_fill_a_row() {
    let config = NodeConfig {
        row_bytes_max: 45_000,
        ..NodeConfig::default()
    };
    with_config(3, 0, &config, async |cluster| {
        create_table(cluster, 3);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 7)";
        cluster.execute(1, insert, All).await.unwrap();
        // Each round is measured on another replica, which must have lost the cells of all earlier rounds.
        for (node, condition) in [(1, ""), (2, " IF EXISTS"), (3, "")] {
            for key in 1..=4 {
                let update = put(key) + condition;
                cluster.execute(node, &update, All).await.unwrap();
            }
            assert_refused(cluster, node, &put(5)).await;
            // The next coordinator's clock must pass the timestamps of these cells.
            cluster.sleep(Duration::from_secs(1)).await;
            cluster.publish(&cluster.changed("ALTER TABLE ks.t DROP m"));
            cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD m map<int, text>"));
        }
        let select = "SELECT k FROM ks.t WHERE k = 1 AND v = 7 ALLOW FILTERING";
        assert_eq!(count_rows(cluster, select, 1 << 20).await, 1);
    });
}

#[test]
fn assigning_a_set_frees_the_space_of_its_deleted_elements() {
    let config = NodeConfig {
        row_bytes_max: 45_000,
        ..NodeConfig::default()
    };
    with_config(1, 0, &config, async |cluster| {
        create_table(cluster, 1);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD s set<text>"));
        let update = |operation: &str, number: u32| {
            format!("UPDATE ks.t SET s = {operation} {{'{number:010000}'}} WHERE k = 1")
        };
        for number in 1..=4 {
            for operation in ["s +", "s -"] {
                let statement = update(operation, number);
                cluster.execute(1, &statement, All).await.unwrap();
            }
        }
        let refused = cluster.execute(1, &update("s +", 5), All).await.map(drop);
        let error = refused.unwrap_err().to_string();
        assert!(error.contains("assign the whole collection"), "{error}");
        for statement in [update("", 5), update("s +", 6)] {
            cluster.execute(1, &statement, All).await.unwrap();
        }
    });
}

#[test]
fn transaction_cannot_copy_a_value_into_a_full_row() {
    let config = NodeConfig {
        row_bytes_max: 10_100,
        ..NodeConfig::default()
    };
    with_config(1, 0, &config, async |cluster| {
        create_table(cluster, 1);
        cluster.publish(&cluster.changed(
            "CREATE TABLE ks.c (k int PRIMARY KEY, t text, m map<int, text>) WITH transactional_mode = 'full'",
        ));
        let value = "x".repeat(10_000);
        let fill = format!("UPDATE ks.c SET t = '{value}' WHERE k = 1");
        cluster.execute(1, &fill, Quorum).await.unwrap();
        let copy = |assignment: &str, key: u32| {
            format!(
                "BEGIN TRANSACTION LET r = (SELECT t FROM ks.c WHERE k = 1); \
                 UPDATE ks.c SET {assignment} WHERE k = {key}; COMMIT TRANSACTION"
            )
        };
        assert_refused(cluster, 1, &copy("m[1] = r.t", 1)).await;
        for accepted in [copy("t = r.t", 1), copy("m[1] = r.t", 2)] {
            cluster.execute(1, &accepted, Quorum).await.unwrap();
        }
        assert_refused(cluster, 1, &copy("m[2] = r.t", 2)).await;
    });
}

#[test]
fn refused_write_leaves_no_hint_for_a_replica_that_is_down() {
    let config = NodeConfig {
        row_bytes_max: 15_000,
        ..NodeConfig::default()
    };
    with_config(3, 0, &config, async |cluster| {
        create_table(cluster, 3);
        cluster.execute(1, &put(1), All).await.unwrap();
        cluster.set_up(3, false);
        assert_refused(cluster, 1, &put(2)).await;
        let down = cluster.node(3).me();
        assert_eq!(cluster.node(1).engine().hints_for(down), 0);
    });
}

#[test]
fn columns_and_elements_of_a_large_row_are_read_without_the_rest() {
    with_nodes(2, async |cluster| {
        create_table(cluster, 2);
        for key in 0..20 {
            cluster.execute(1, &put(key), All).await.unwrap();
        }
        // The client's memory is too small for the whole row.
        let select = async |selection: &str| {
            let request = Execute {
                statement: Statement::Text(format!("SELECT {selection} FROM ks.t WHERE k = 1")),
                values: Vec::new(),
                names: None,
                options: Options {
                    consistency: Some(All),
                    share: Some(Memory::new(200_000).share()),
                    ..Options::default()
                },
            };
            let response = cluster.node(1).execute(request).await;
            response.map(|response| match response.outcome {
                Outcome::Rows(page) => {
                    let values = page.rows.iter().flatten();
                    let lengths = values.map(|value| value.as_ref().map(Bytes::len));
                    lengths.collect::<Vec<_>>()
                }
                _ => Vec::new(),
            })
        };
        assert_eq!(select("v").await.unwrap(), [None]);
        assert_eq!(
            select("k, m[3], m[99]").await.unwrap(),
            [Some(4), Some(10_000), None]
        );
        for selection in ["*", "m[3], collection_count(m)"] {
            let error = select(selection).await.unwrap_err();
            assert!(error.to_string().contains("client_memory_bytes"), "{error}");
        }
    });
}

#[test]
fn expired_elements_do_not_fill_a_row() {
    let config = NodeConfig {
        row_bytes_max: 45_000,
        ..NodeConfig::default()
    };
    with_config(1, 0, &config, async |cluster| {
        create_table(cluster, 1);
        let node = cluster.node(1);
        node.world()
            .spawn(node.tombstone_gc().clone().sweep_urgent());
        for key in 0..12 {
            let update = put(key).replace("SET", "USING TTL 1 SET");
            cluster.execute(1, &update, All).await.unwrap();
            cluster.sleep(Duration::from_secs(2)).await;
        }
        assert!(node.table_stats(&cluster.table()).sweeps > 0);
    });
}

/// Returns the number of rows in all pages of a query, for a client with this much memory.
async fn count_rows(cluster: &TestCluster, query: &str, memory_bytes: usize) -> usize {
    let mut count = 0;
    let mut paging_state = None;
    loop {
        let request = Execute {
            statement: Statement::Text(query.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(All),
                share: Some(Memory::new(memory_bytes).share().for_request(0)),
                paging_state,
                ..Options::default()
            },
        };
        let Outcome::Rows(page) = cluster.node(1).execute(request).await.unwrap().outcome else {
            panic!("{query} has returned no rows");
        };
        count += page.rows.len();
        paging_state = page.paging_state;
        if paging_state.is_none() {
            return count;
        }
    }
}

#[test]
fn scans_and_key_lists_read_rows_that_do_not_fit_into_memory_together() {
    with_nodes(2, async |cluster| {
        create_table(cluster, 1);
        let value = "x".repeat(20_000);
        for key in 0..24 {
            let update = format!("UPDATE ks.t SET m[1] = '{value}' WHERE k = {key}");
            cluster.execute(1, &update, All).await.unwrap();
        }
        let listed = "SELECT * FROM ks.t WHERE k IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9)";
        // The rows of the list exceed the size of a result.
        assert_eq!(count_rows(cluster, listed, 300_000).await, 10);
        cluster.limit_reply_memory(1);
        for (query, expected) in [
            ("SELECT * FROM ks.t", 24),
            (listed, 10),
            ("SELECT count(m) FROM ks.t", 1),
        ] {
            assert_eq!(count_rows(cluster, query, 64 << 20).await, expected);
        }
    });
}
