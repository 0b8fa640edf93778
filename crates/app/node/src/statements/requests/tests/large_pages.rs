//! Tests how large a page may grow when the protocol has no message limit.

use crate::testing::{TestCluster, with_nodes};
use quorate_query::{BoundValue, ResultSet};
use quorate_request::{Execute, Frontend, Memory, Options, Outcome, Share, Statement};
use quorate_types::{ConsistencyLevel, RequestError};

const MIB: usize = 1 << 20;

/// Writes 100 rows of 60 kB.
async fn fill(cluster: &TestCluster) {
    cluster.create_table(1, 86_400);
    cluster.publish(
        &cluster.changed("CREATE TABLE ks.posts (k int, c int, body text, PRIMARY KEY (k, c))"),
    );
    let body = "x".repeat(60_000);
    for c in 0..100 {
        let insert = format!("INSERT INTO ks.posts (k, c, body) VALUES (1, {c}, '{body}')");
        cluster
            .execute(1, &insert, ConsistencyLevel::One)
            .await
            .unwrap();
    }
}

async fn first_page(cluster: &TestCluster, share: Share) -> ResultSet {
    let request = Execute {
        statement: Statement::Text("SELECT * FROM ks.posts WHERE k = 1 LIMIT 100".to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            page_size: Some(5_000),
            share: Some(share),
            ..Options::default()
        },
    };
    match cluster.node(1).execute(request).await.unwrap().outcome {
        Outcome::Rows(page) => page,
        other => panic!("{other:?}"),
    }
}

#[test]
fn page_has_all_requested_rows_beyond_4_mib_when_memory_allows() {
    with_nodes(1, async |cluster| {
        fill(cluster).await;
        let page = first_page(cluster, Memory::new(64 * MIB).share()).await;
        assert_eq!((page.rows.len(), page.paging_state), (100, None));
    });
}

#[test]
fn page_ends_at_4_mib_while_other_clients_hold_most_of_the_memory() {
    with_nodes(1, async |cluster| {
        fill(cluster).await;
        let memory = Memory::new(64 * MIB);
        let _others = memory.share().hold(40 * MIB).unwrap();
        let page = first_page(cluster, memory.share()).await;
        assert_eq!(page.rows.len(), 70);
        assert!(page.paging_state.is_some());
    });
}

/// Writes 100 small rows with clustering keys of 60 kB, and runs a query of them with 16 MiB of client memory.
async fn select_with_long_keys(cluster: &TestCluster, text: &str) -> Result<Outcome, RequestError> {
    cluster.create_table(1, 86_400);
    let create = "CREATE TABLE ks.long (k int, c blob, v int, PRIMARY KEY (k, c))";
    cluster.publish(&cluster.changed(create));
    let request = |text: &str, values: Vec<BoundValue>| Execute {
        statement: Statement::Text(text.to_owned()),
        values,
        names: None,
        options: Options {
            share: Some(Memory::new(16 * MIB).share()),
            ..Options::default()
        },
    };
    let node = cluster.node(1);
    for byte in 1..=100_u8 {
        let key = BoundValue::Wire(vec![byte; 60_000].into());
        let insert = request("INSERT INTO ks.long (k, c, v) VALUES (1, ?, 7)", vec![key]);
        node.execute(insert).await.unwrap();
    }
    Ok(node.execute(request(text, Vec::new())).await?.outcome)
}

#[test]
fn small_page_does_not_keep_all_its_large_replies_in_memory() {
    with_nodes(1, async |cluster| {
        let outcome = select_with_long_keys(cluster, "SELECT v FROM ks.long WHERE k = 1").await;
        let Ok(Outcome::Rows(page)) = outcome else {
            panic!("{outcome:?}")
        };
        let values = page.rows.iter().flatten().flatten();
        let copies = values.filter(|value| value.is_unique()).count();
        assert!(copies >= 60, "{copies}");
    });
}

#[test]
fn sort_keys_count_towards_the_size_of_a_result() {
    with_nodes(1, async |cluster| {
        let select = "SELECT v FROM ks.long WHERE k IN (1, 2) ORDER BY c";
        let error = select_with_long_keys(cluster, select).await.unwrap_err();
        assert!(error.to_string().contains("result needs more"), "{error}");
    });
}
