//! Tests of the budgets and the memory for the rows that LWTs, transactions and snapshots read.

use super::*;
use quorate_query::BoundValue;
use quorate_request::Memory;

const MIB: usize = 1 << 20;

/// Creates `ks.a` in a transactional mode, and writes a row of 1 MiB for each pair of keys.
async fn fill(cluster: &TestCluster, mode: &str, keys: impl Iterator<Item = (u32, u32)>) {
    cluster.finalize();
    cluster.create_table(cluster.nodes().len() as u32, DAY);
    cluster.publish(&cluster.changed(&format!(
        "CREATE TABLE ks.a (k int, c int, v int, b blob, PRIMARY KEY (k, c)) \
         WITH transactional_mode = '{mode}'"
    )));
    for (k, c) in keys {
        let insert = format!("INSERT INTO ks.a (k, c, v, b) VALUES ({k}, {c}, 7, ?)");
        let request = Execute {
            statement: quorate_request::Statement::Text(insert),
            values: vec![BoundValue::Wire(vec![0; MIB].into())],
            names: None,
            options: Options {
                consistency: Some(All),
                ..Options::default()
            },
        };
        cluster.node(1).execute(request).await.unwrap();
    }
}

/// Returns a transaction that reads the first row of each of `partitions` through `count` different slices.
fn transaction(partitions: u32, count: u32, ending: &str) -> String {
    let mut lets = Vec::new();
    for k in 0..partitions {
        for n in 0..count {
            lets.push(format!(
                "LET r{k}_{n} = (SELECT v, b FROM ks.a WHERE k = {k} AND c >= -{} LIMIT 1);",
                n + 1
            ));
        }
    }
    format!(
        "BEGIN TRANSACTION {} SELECT r0_0.v; {ending} COMMIT TRANSACTION",
        lets.concat()
    )
}

/// Checks that a statement is refused for its reads, and that no node has read more than `bytes_max` for it.
async fn assert_over_budget(cluster: &TestCluster, text: &str, bytes_max: usize) {
    for node in cluster.nodes() {
        node.engine().take_read_bytes();
    }
    let error = ask(cluster, 1, text, Quorum).await.err().unwrap();
    assert!(
        matches!(&error, RequestError::Invalid(why) if why.contains("may read at most")),
        "{error}"
    );
    for node in cluster.nodes() {
        let bytes = node.engine().take_read_bytes();
        assert!(bytes <= bytes_max, "{bytes}");
    }
}

/// Selects from the first 20 partitions for a client of a node with little memory.
async fn select_twenty(
    cluster: &TestCluster,
    level: ConsistencyLevel,
) -> Result<Response, RequestError> {
    let keys: Vec<String> = (0..20).map(|key: u32| key.to_string()).collect();
    let select = format!("SELECT v FROM ks.a WHERE k IN ({})", keys.join(", "));
    let request = Execute {
        statement: quorate_request::Statement::Text(select),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(level),
            share: Some(Memory::new(16 * MIB).share()),
            ..Options::default()
        },
    };
    cluster.node(1).execute(request).await
}

#[test]
fn reads_of_one_partition_share_a_budget() {
    with_nodes(3, async |cluster| {
        fill(cluster, "full", [(0, 0)].into_iter()).await;
        assert_eq!(result_of(cluster, 1, &transaction(1, 3, "")).await, "7");
        assert_over_budget(cluster, &transaction(1, 100, ""), 12 * MIB).await;
    });
}

#[test]
fn reads_of_many_partitions_share_a_budget() {
    with_nodes(1, async |cluster| {
        fill(cluster, "full", (0..12).map(|k| (k, 0))).await;
        for ending in ["", "UPDATE ks.a SET v = 1 WHERE k = 0 AND c = 5;"] {
            assert_over_budget(cluster, &transaction(12, 10, ending), 24 * MIB).await;
        }
    });
}

#[test]
fn one_partition_may_take_more_than_its_share_of_the_budget() {
    with_nodes(1, async |cluster| {
        fill(cluster, "full", [(0, 0)].into_iter()).await;
        for ending in ["", "UPDATE ks.a SET v = 1 WHERE k = 1 AND c = 5;"] {
            let text = transaction(12, 3, ending);
            assert_eq!(result_of(cluster, 1, &text).await, "7");
        }
    });
}

#[test]
fn lwt_is_refused_instead_of_testing_a_part_of_its_rows() {
    with_nodes(1, async |cluster| {
        fill(cluster, "off", (0..40).map(|c| (0, c))).await;
        let updates: Vec<String> = (0..40)
            .map(|c| format!("UPDATE ks.a SET v = 1 WHERE k = 0 AND c = {c} IF b != null;"))
            .collect();
        let batch = format!("BEGIN BATCH {} APPLY BATCH", updates.concat());
        assert_over_budget(cluster, &batch, 34 * MIB).await;
    });
}

#[test]
fn leader_without_memory_for_rows_is_overloaded_only_for_large_reads() {
    with_nodes(1, async |cluster| {
        fill(cluster, "full", [(0, 0)].into_iter()).await;
        let node = cluster.node(1);
        let others = node.lwt().row_memory.charge(1 << 30).unwrap();
        let large = "SELECT v FROM ks.a WHERE k = 0";
        let error = ask(cluster, 1, large, Quorum).await.err().unwrap();
        assert!(matches!(error, RequestError::Overloaded(_)), "{error}");
        let small = "SELECT v FROM ks.a WHERE k = 1";
        assert_eq!(result_of(cluster, 1, small).await, "");
        drop(others);
        assert_eq!(result_of(cluster, 1, large).await, "7");
    });
}

#[test]
fn snapshot_beyond_the_memory_of_a_request_is_divided_or_refused() {
    with_nodes(1, async |cluster| {
        fill(cluster, "full", (0..20).map(|k| (k, 0))).await;
        let response = select_twenty(cluster, Quorum).await.unwrap();
        assert_eq!(shown(&response), ["7"; 20].join(" / "));
        assert!(response.warnings.concat().contains("several snapshots"));
        let error = select_twenty(cluster, Serial).await.err().unwrap();
        assert!(
            matches!(&error, RequestError::Invalid(why) if why.contains("as one snapshot")),
            "{error}"
        );
    });
}

#[test]
fn plain_select_reads_fewer_partitions_at_once_if_their_replies_do_not_fit() {
    with_nodes(1, async |cluster| {
        fill(cluster, "off", (0..20).map(|k| (k, 0))).await;
        let response = select_twenty(cluster, Quorum).await.unwrap();
        assert_eq!(shown(&response), ["7"; 20].join(" / "));
    });
}
