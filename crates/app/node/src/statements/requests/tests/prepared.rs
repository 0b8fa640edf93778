//! Tests bind markers, and prepared statements across schema changes.

use crate::testing::{TestCluster, with_nodes};
use bytes::Bytes;
use quorate_query::BoundValue;
use quorate_request::{
    Execute, Frontend, Options, Outcome, PreparedStatement, Response, Statement,
};
use quorate_types::RequestError;

const DAY: u32 = 86_400;
const SELECT: &str = "SELECT * FROM ks.t WHERE k = 0";

async fn prepare(cluster: &TestCluster, text: &str) -> PreparedStatement {
    let node = cluster.node(1);
    let prepared = node.prepare(text.to_owned(), Options::default()).await;
    prepared.unwrap()
}

/// Executes a statement as the native protocol does.
async fn execute(
    cluster: &TestCluster,
    statement: &PreparedStatement,
    values: &[i64],
    names: Option<&[&str]>,
) -> Result<Response, RequestError> {
    let request = Execute {
        statement: Statement::Prepared(statement.id),
        values: values.iter().copied().map(BoundValue::Integer).collect(),
        names: names.map(|names| names.iter().copied().map(str::to_owned).collect()),
        options: Options {
            caches_result_metadata: true,
            ..Options::default()
        },
    };
    cluster.node(1).execute(request).await
}

fn is_unprepared(response: &Result<Response, RequestError>) -> bool {
    matches!(response, Err(RequestError::Unprepared(_)))
}

#[test]
fn mixed_named_and_positional_markers_bind_by_position_or_by_name() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let insert = prepare(cluster, "INSERT INTO ks.t (k, v) VALUES (:id, ?)").await;
        let names: Vec<&str> = insert.markers.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["id", "v"]);
        assert_eq!(insert.partition_key_markers, Some(vec![0]));
        execute(cluster, &insert, &[1, 10], None).await.unwrap();
        let by_name = ["v", "id"].as_slice();
        execute(cluster, &insert, &[20, 2], Some(by_name))
            .await
            .unwrap();
        let select = prepare(cluster, "SELECT v FROM ks.t WHERE k = ? LIMIT :n").await;
        for (key, value) in [(1, 10_i32), (2, 20)] {
            let response = execute(cluster, &select, &[key, 5], None).await.unwrap();
            let Outcome::Rows(result) = response.outcome else {
                panic!("SELECT returned no rows");
            };
            let expected = Bytes::copy_from_slice(&value.to_be_bytes());
            assert_eq!(result.rows, [vec![Some(expected)]]);
        }
    });
}

#[test]
fn alter_table_makes_the_client_prepare_again_and_gives_a_new_metadata_id() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let before = prepare(cluster, SELECT).await;
        let unaffected = prepare(cluster, "SELECT v FROM ks.t WHERE k = 0").await;
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD w int"));
        assert!(is_unprepared(&execute(cluster, &before, &[], None).await));
        let after = prepare(cluster, SELECT).await;
        assert_eq!((after.id, after.result_columns.len()), (before.id, 3));
        assert_ne!(after.result_metadata_id, before.result_metadata_id);
        let response = execute(cluster, &after, &[], None).await.unwrap();
        assert_eq!(response.columns.unwrap().id, after.result_metadata_id);
        execute(cluster, &unaffected, &[], None).await.unwrap();
    });
}

#[test]
fn changed_columns_are_reported_when_another_client_prepares_first() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let before = prepare(cluster, SELECT).await;
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD w int"));
        prepare(cluster, SELECT).await;
        let response = execute(cluster, &before, &[], None).await.unwrap();
        assert!(response.columns.unwrap().have_changed);
    });
}

#[test]
fn changed_marker_type_makes_the_client_prepare_again() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let insert = prepare(cluster, "INSERT INTO ks.t (k, v) VALUES (?, ?)").await;
        cluster.publish(&cluster.changed("DROP TABLE ks.t"));
        cluster.publish(&cluster.changed("CREATE TABLE ks.t (k int PRIMARY KEY, v float)"));
        assert!(is_unprepared(
            &execute(cluster, &insert, &[1, 1], None).await
        ));
    });
}

/// Every request in progress holds this future, in about 1 KiB of its protocol server's own state.
#[test]
fn the_future_of_a_request_stays_small() {
    with_nodes(1, async |cluster| {
        let node = cluster.node(1);
        let future = node.execute(Execute {
            statement: Statement::Text(SELECT.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options::default(),
        });
        assert!(size_of_val(&future) < 6_200, "{}", size_of_val(&future));
    });
}
