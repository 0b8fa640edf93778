//! Tests how large a page may grow when the protocol has no message limit.

use crate::testing::{TestCluster, with_nodes};
use quorate_query::ResultSet;
use quorate_request::{Execute, Frontend, Memory, Options, Outcome, Share, Statement};
use quorate_types::ConsistencyLevel;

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
