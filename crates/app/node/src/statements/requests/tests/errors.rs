//! Tests of the error counts, and of the causes that errors name.

use crate::testing::{Faults, TestCluster, with_nodes};
use bytes::Bytes;
use quorate_diagnostics::requests::ErrorStats;
use quorate_query::{LoadCell, LoadElement, LoadRow};
use quorate_request::{Execute, Failure, Frontend, Glimpse, Load, Options, Refusal, Statement};
use quorate_types::ConsistencyLevel::All;
use quorate_types::{FailureCause, RequestError};

const WRITE: &str = "INSERT INTO ks.t (k, v) VALUES (4711, 4711)";
const THIRD: &str = "10.0.0.3:7000";

async fn failure_of(cluster: &TestCluster, statement: Statement) -> Failure {
    let request = Execute {
        statement,
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(All),
            receipt: true,
            ..Options::default()
        },
    };
    let result = cluster.node(1).execute_reported(request).await;
    result.map(drop).unwrap_err()
}

fn text(text: &str) -> Statement {
    Statement::Text(text.to_owned())
}

/// Returns the only entry of a kind, after checking that no entry has a literal.
#[track_caller]
fn entry(cluster: &TestCluster, kind: &str) -> ErrorStats {
    let mut errors = cluster.node(1).request_monitor().errors("a");
    assert!(!format!("{errors:?}").contains("4711"), "{errors:?}");
    errors.retain(|stats| stats.kind == kind);
    assert_eq!(errors.len(), 1, "{errors:?}");
    errors.remove(0)
}

#[test]
fn statement_that_lost_its_column_is_counted_however_it_is_sent() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        let node = cluster.node(1);
        let prepare = || node.prepare(WRITE.to_owned(), Options::default());
        let id = prepare().await.unwrap().id;
        cluster.publish(&cluster.changed("ALTER TABLE ks.t DROP v"));

        for statement in [text(WRITE), Statement::Prepared(id)] {
            assert!(failure_of(cluster, statement).await.is_counted);
        }
        assert!(matches!(prepare().await, Err(RequestError::Invalid(_))));
        let stats = entry(cluster, "InvalidRequest");
        assert_eq!(stats.statement, "INSERT INTO ks.t (k, v) VALUES (?, ?)");
        assert_eq!((stats.count, stats.unplanned), (3, true));
        assert_eq!(stats.cause, "Undefined column name v in table ks.t");
        let statements = node.request_monitor().statements();
        let errors: u64 = statements.iter().map(|stats| stats.errors).sum();
        assert_eq!(errors, 3);
    });
}

#[test]
fn requests_that_were_not_parsed_or_decoded_are_counted() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        failure_of(cluster, text("SELECT 'a FROM x4711")).await;
        assert_eq!(entry(cluster, "SyntaxException").count, 1);

        let node = cluster.node(1);
        let prepared = node.prepare(WRITE.to_owned(), Options::default()).await;
        let id = prepared.unwrap().id;
        let refuse = |error: RequestError, is_batch| {
            let prepared = Some(id);
            node.count_refusal(Refusal {
                error: &error,
                login: None,
                client: Some([10, 0, 0, 9].into()),
                request: Glimpse { prepared, is_batch },
                count: 40,
            });
        };
        refuse(RequestError::Bootstrapping("starting".to_owned()), true);
        let batch = entry(cluster, "IsBootstrappingErrorMessage");
        assert!(
            batch.table == "t" && batch.statement.contains("BATCH"),
            "{batch:?}"
        );
        refuse(
            RequestError::Overloaded("too many requests".to_owned()),
            false,
        );
        let stats = entry(cluster, "OverloadedErrorMessage");
        assert_eq!((stats.table.as_str(), stats.unplanned), ("t", false));
        assert_eq!(stats.count, 40);
        assert_eq!(stats.client.as_deref(), Some("10.0.0.9"));
    });
}

#[test]
fn value_without_quotes_is_not_shown_as_a_name() {
    for statement in [
        "UPDATE ks.t SET v = x4711 WHERE k = 1",
        "UPDATE ks.missing SET v = x4711 WHERE k = 1",
        "UPDATE t SET v = \"4711\" WHERE k = 1",
        "INSERT INTO ks.t (k, v) VALUES (1, {\"4711@example.com\": 1})",
        "SELECT v[\"4711\"] FROM ks.t",
    ] {
        with_nodes(1, async |cluster| {
            cluster.create_table(1, 86_400);
            let failure = failure_of(cluster, text(statement)).await;
            assert_eq!(entry(cluster, failure.error.name()).count, 1);
        });
    }
}

#[test]
fn error_of_a_batch_or_transaction_names_the_table_at_fault() {
    for (begin, end) in [
        ("BATCH", "APPLY BATCH"),
        ("TRANSACTION", "COMMIT TRANSACTION"),
    ] {
        for (table, cause) in [
            ("u", "Undefined column name added in table ks.u"),
            ("missing", "table missing does not exist"),
        ] {
            with_nodes(1, async |cluster| {
                cluster.create_table(1, 86_400);
                let create = "CREATE TABLE ks.u (k int PRIMARY KEY)";
                cluster.publish(&cluster.changed(create));
                let second = format!("INSERT INTO ks.{table} (k, added) VALUES (4711, 4711)");
                let statement = format!("BEGIN {begin} {WRITE}; {second}; {end}");
                let failure = failure_of(cluster, text(&statement)).await;
                let stats = entry(cluster, failure.error.name());
                assert!(stats.statement.contains("(k, added)"), "{stats:?}");
                // The tables are not transactional, which may be found first.
                if begin == "BATCH" {
                    assert_eq!(stats.cause, cause);
                }
                assert!(stats.table == table || stats.cause != cause, "{stats:?}");
                assert_eq!(stats.keyspace, "ks");
            });
        }
    }
}

#[test]
fn timeout_names_the_replica_that_it_waited_for() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        cluster.silence(3, true);
        let waited = format!("The request waited for a reply from {THIRD}.");
        for statement in [WRITE, "SELECT v FROM ks.t WHERE k = 4711"] {
            let failure = failure_of(cluster, text(statement)).await;
            assert!(failure.message().ends_with(&waited), "{failure:?}");
            assert!(
                entry(cluster, failure.error.name())
                    .cause
                    .ends_with(&waited)
            );
        }
    });
}

#[test]
fn write_failure_names_the_overload_of_a_replica() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        cluster.node(3).engine().set_faults(Faults {
            is_behind_on_writes: true,
            ..Faults::default()
        });
        let failure = failure_of(cluster, text(WRITE)).await;
        assert_eq!(failure.cause_of(THIRD), FailureCause::Overloaded);
        let message = failure.message();
        let cause = format!("OVERLOADED from /{THIRD}: the table's compactions are too far behind");
        assert!(message.contains(&cause), "{message}");
        assert!(!message.contains("UNKNOWN"), "{message}");
        assert!(entry(cluster, "WriteFailure").cause.contains(&cause));
        let replicas = failure.receipt.unwrap().replicas;
        assert!(
            replicas
                .iter()
                .any(|replica| replica.answer_text() == "failed: OVERLOADED"),
            "{replicas:?}"
        );

        // After a refusal, the coordinator briefly sends no such write.
        cluster.sleep(std::time::Duration::from_millis(200)).await;
        let row = LoadRow {
            key: vec![Bytes::from_static(&[0; 4])],
            cells: vec![LoadCell {
                column: 0,
                element: LoadElement::Whole,
                value: Some(Bytes::from_static(&[0; 4])),
                timestamp: 1,
                expires_at: None,
            }],
            ..LoadRow::default()
        };
        let load = Load {
            keyspace: "ks".to_owned(),
            table: "t".to_owned(),
            columns: vec!["v".to_owned()],
            rows: vec![row],
            is_dry_run: false,
            options: Options {
                consistency: Some(All),
                ..Options::default()
            },
        };
        let failure = cluster.node(1).load_rows(load).await.map(drop).unwrap_err();
        assert!(failure.message().contains(&cause), "{failure:?}");
    });
}
