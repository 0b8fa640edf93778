//! Tests of the outcomes, guarantees and flags in receipts.

use crate::NodeConfig;
use crate::testing::{Faults, TestCluster, host, with_config, with_datacenters, with_nodes};
use futures_util::future::join;
use quorate_coordinator::RequestOutcome::{Failed, Indeterminate};
use quorate_coordinator::{Answer, Receipt};
use quorate_request::{Execute, Frontend, Options, Outcome, Statement};
use quorate_types::ConsistencyLevel::{self, All, Any, EachQuorum, LocalQuorum, One, Quorum, Two};
use quorate_types::{ProtocolBug, RequestError, Token};
use std::collections::BTreeSet;
use std::time::Duration;

const WEEK: u32 = 7 * 86_400;
const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
const SELECT: &str = "SELECT v FROM ks.t WHERE k = 1";
const INCREMENT: &str = "UPDATE ks.n SET c = c + 1 WHERE k = 1";
const BATCH: &str =
    "BEGIN BATCH DELETE FROM ks.t WHERE k = 1; DELETE FROM ks.t WHERE k = 2; APPLY BATCH";

fn request(text: &str, level: ConsistencyLevel) -> Execute {
    Execute {
        statement: Statement::Text(text.to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(level),
            receipt: true,
            ..Options::default()
        },
    }
}

async fn success(
    cluster: &TestCluster,
    number: u32,
    text: &str,
    level: ConsistencyLevel,
) -> Receipt {
    let response = cluster.node(number).execute(request(text, level)).await;
    *response.expect(text).receipt.unwrap()
}

/// Returns the guarantees of a statement that node 1 coordinates.
async fn guarantees(cluster: &TestCluster, text: &str, level: ConsistencyLevel) -> String {
    success(cluster, 1, text, level)
        .await
        .guarantees
        .to_string()
}

async fn failure(
    cluster: &TestCluster,
    text: &str,
    level: ConsistencyLevel,
) -> (RequestError, Receipt) {
    let response = cluster.node(1).execute_reported(request(text, level)).await;
    let failure = response.expect_err(text);
    let receipt = *failure.receipt.unwrap();
    assert!(receipt.guarantees.is_empty(), "{receipt:?}");
    (failure.error, receipt)
}

fn create_tables(cluster: &TestCluster) {
    cluster.create_table(3, WEEK);
    cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
}

fn create_in_two_datacenters(cluster: &TestCluster) {
    cluster.publish(&cluster.changed(
        "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 3}",
    ));
    cluster.publish(&cluster.changed("CREATE TABLE ks.t (k int PRIMARY KEY, v int)"));
}

#[test]
fn quorums_are_counted_in_each_scope() {
    with_datacenters(3, 3, async |cluster| {
        create_in_two_datacenters(cluster);
        assert_eq!(
            guarantees(cluster, INSERT, EachQuorum).await,
            "quorum_committed(cluster), quorum_committed(datacenter dc1), quorum_committed(datacenter dc2)"
        );
        for number in [3, 5, 6] {
            cluster.set_up(number, false);
        }
        assert_eq!(
            guarantees(cluster, INSERT, LocalQuorum).await,
            "quorum_committed(datacenter dc1)"
        );
        assert_eq!(
            guarantees(cluster, SELECT, LocalQuorum).await,
            "read_after_write(datacenter dc1), monotonic_quorum_reads(datacenter dc1)"
        );
        // One replica in each datacenter is a quorum of no scope.
        cluster.set_up(2, false);
        assert_eq!(guarantees(cluster, INSERT, Two).await, "eventual");
        ProtocolBug::inject(Some(ProtocolBug::CountAllDatacenters));
        let overclaims = guarantees(cluster, INSERT, Two).await != "eventual";
        ProtocolBug::inject(None);
        assert_eq!(overclaims, cfg!(debug_assertions));
    });
}

#[test]
fn local_serial_read_claims_nothing_about_the_cluster() {
    with_datacenters(3, 3, async |cluster| {
        create_in_two_datacenters(cluster);
        let claimed = guarantees(cluster, SELECT, ConsistencyLevel::LocalSerial).await;
        assert!(
            claimed.starts_with("linearizable(datacenter dc1)") && !claimed.contains("cluster"),
            "{claimed}"
        );
    });
}

#[test]
fn write_during_a_movement_needs_a_quorum_of_both_layouts() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, WEEK);
        let before = success(cluster, 1, INSERT, One).await;
        assert_eq!(before.guarantees.to_string(), "quorum_committed(cluster)");
        let owner = (1..=3)
            .find(|number| before.acknowledged_by() == [host(*number)])
            .unwrap();
        let moving = cluster.changed("ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}");
        assert!(moving.movement.is_some());
        cluster.publish(&moving);
        assert_eq!(
            guarantees(cluster, INSERT, Quorum).await,
            "quorum_committed(cluster)"
        );
        for number in 1..=3 {
            cluster.set_up(number, number == owner);
        }
        let during = success(cluster, owner, INSERT, One).await;
        assert_eq!(during.guarantees.to_string(), "eventual");
        assert_eq!((during.replication_factor, during.replicas.len()), (1, 3));
        ProtocolBug::inject(Some(ProtocolBug::IgnoreOneLayout));
        let overclaims = success(cluster, owner, INSERT, One).await.guarantees != during.guarantees;
        ProtocolBug::inject(None);
        assert_eq!(overclaims, cfg!(debug_assertions));
    });
}

#[test]
fn only_a_logged_batch_is_atomic() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        assert_eq!(
            guarantees(cluster, BATCH, Quorum).await,
            "quorum_committed(cluster), atomic_batch"
        );
        assert_eq!(
            guarantees(cluster, BATCH, One).await,
            "eventual, atomic_batch"
        );
        let unlogged = BATCH.replace("BEGIN", "BEGIN UNLOGGED");
        assert_eq!(guarantees(cluster, &unlogged, One).await, "eventual");
    });
}

#[test]
fn write_at_any_is_hinted_only_if_a_hint_was_stored() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        cluster.set_up(2, false);
        cluster.set_up(3, false);
        let faults = |hints_fail| Faults {
            writes_fail: true,
            hints_fail,
            ..Faults::default()
        };
        cluster.node(1).engine().set_faults(faults(false));
        assert_eq!(guarantees(cluster, INSERT, Any).await, "hinted");
        cluster.node(1).engine().set_faults(faults(true));
        let (_, receipt) = failure(cluster, INSERT, Any).await;
        let hinted = receipt
            .replicas
            .iter()
            .filter(|one| one.answer == Some(Answer::Hinted));
        assert_eq!((hinted.count(), receipt.replicas.len()), (0, 3));
    });
}

#[test]
fn write_to_a_periodic_log_is_unsynced() {
    for log_syncs_before_ack in [true, false] {
        let config = NodeConfig {
            log_syncs_before_ack,
            ..NodeConfig::default()
        };
        with_config(1, 0, &config, async |cluster| {
            cluster.create_table(1, WEEK);
            let receipt = success(cluster, 1, INSERT, One).await;
            assert_eq!(receipt.flags.unsynced, !log_syncs_before_ack);
        });
    }
}

#[test]
fn counter_receipt_lists_all_replicas_whichever_node_leads() {
    with_nodes(4, async |cluster| {
        cluster.finalize();
        create_tables(cluster);
        for number in 1..=4 {
            let receipt = success(cluster, number, INCREMENT, Quorum).await;
            let counts = (
                receipt.answered,
                receipt.acknowledged_by().len(),
                receipt.replicas.len(),
            );
            assert_eq!(counts, (2, 2, 3), "{receipt:?}");
            assert_eq!(receipt.guarantees.to_string(), "quorum_committed(cluster)");
        }
    });
}

#[test]
fn rejected_request_is_failed_and_names_the_replica_that_is_down() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        cluster.set_up(3, false);
        for text in [INSERT, SELECT, BATCH, INCREMENT] {
            let (error, receipt) = failure(cluster, text, All).await;
            assert_eq!(
                (error.name(), receipt.outcome, receipt.block_for),
                ("Unavailable", Failed, 3),
                "{text}"
            );
            let down = receipt.replicas.iter().filter(|one| !one.alive);
            assert!(
                down.map(|one| one.replica.host_id).eq([host(3)]),
                "{text}: {receipt:?}"
            );
        }
        for text in ["SELEC", "DELETE FROM ks.missing WHERE k = 1"] {
            assert_eq!(failure(cluster, text, One).await.1.outcome, Failed);
        }
    });
}

#[test]
fn counter_batch_with_an_unavailable_deletion_increments_nothing() {
    with_nodes(2, async |cluster| {
        cluster.create_table(1, WEEK);
        cluster.publish(&cluster.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
        let metadata = cluster.node(1).current_metadata();
        let table = metadata.table("ks", "n").unwrap().id;
        let [up, down] = [1, 2].map(|number| {
            let is_owned = |key: &i32| {
                let replicas = metadata.replicas_in(table, Token::of_key(&key.to_be_bytes()));
                replicas.unwrap().is_natural(host(number))
            };
            (0..100).find(is_owned).unwrap()
        });
        cluster.set_up(2, false);
        let batch = format!(
            "BEGIN COUNTER BATCH UPDATE ks.n SET c = c + 1 WHERE k = {up}; DELETE FROM ks.n WHERE k = {down}; APPLY BATCH"
        );
        let (error, receipt) = failure(cluster, &batch, One).await;
        assert_eq!((error.name(), receipt.outcome), ("Unavailable", Failed));
        assert_eq!(cluster.node(1).engine().count(table), 0);
    });
}

#[test]
fn timeout_is_indeterminate_for_a_write_and_failed_for_a_read() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        cluster.silence(3, true);
        for (text, outcome) in [(INSERT, Indeterminate), (SELECT, Failed)] {
            let (_, receipt) = failure(cluster, text, All).await;
            assert_eq!(
                (receipt.outcome, receipt.answered, receipt.replicas.len()),
                (outcome, 2, 3),
                "{receipt:?}"
            );
        }
        for text in [BATCH, INCREMENT] {
            assert_eq!(
                failure(cluster, text, All).await.1.outcome,
                Indeterminate,
                "{text}"
            );
        }
    });
}

#[test]
fn batch_log_timeout_names_the_silent_node() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        cluster.silence(3, true);
        let (_, receipt) = failure(cluster, BATCH, Quorum).await;
        let failed = receipt
            .replicas
            .iter()
            .filter(|one| matches!(one.answer, Some(Answer::Failed(_))));
        assert!(
            failed.map(|one| one.replica.host_id).eq([host(3)]),
            "{receipt:?}"
        );
    });
}

#[test]
fn read_that_can_match_no_row_has_a_receipt_without_parts() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        let receipt = success(cluster, 1, "SELECT v FROM ks.t WHERE k IN ()", Quorum).await;
        assert_eq!((receipt.parts, receipt.replicas.len()), (0, 0));
    });
}

/// **OC1**.
#[test]
fn write_rejected_under_its_second_plan_is_indeterminate() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        let emptied = cluster.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            TestCluster::publish_on(&cluster.node(number), &emptied);
        }
        let drop_table = async {
            cluster.sleep(Duration::from_millis(50)).await;
            TestCluster::publish_on(&cluster.node(1), &emptied);
            cluster.publish(&cluster.changed("DROP TABLE ks.t"));
        };
        let ((error, receipt), ()) = join(failure(cluster, INSERT, Quorum), drop_table).await;
        assert_eq!(
            (error.name(), receipt.outcome),
            ("InvalidRequest", Indeterminate),
            "{error}"
        );
    });
}

#[test]
fn lwt_is_failed_or_carries_its_settle_ticket() {
    with_nodes(3, async |cluster| {
        create_tables(cluster);
        cluster.silence(2, true);
        cluster.silence(3, true);
        let mut outcomes = BTreeSet::new();
        // The coordinator knows the outcome only for the partitions that it leads.
        for key in 0..20 {
            let text = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1) IF NOT EXISTS");
            let (error, receipt) = failure(cluster, &text, Quorum).await;
            let expected = match &error {
                RequestError::ConditionalUnknown { ticket, .. } => (Indeterminate, Some(ticket)),
                _ => (Failed, None),
            };
            assert_eq!(
                (receipt.outcome, receipt.settle_ticket.as_ref()),
                expected,
                "{error:?}"
            );
            let was_sent = receipt.replicas.iter().any(|one| one.asked);
            assert!(was_sent || receipt.outcome == Failed, "{receipt:?}");
            outcomes.insert(receipt.outcome.name());
        }
        assert_eq!(outcomes.len(), 2, "{outcomes:?}");
    });
}

#[test]
fn trace_of_a_syntax_error_names_the_error_but_not_the_password() {
    with_nodes(1, async |cluster| {
        let mut execute = request("CREATE ROLE r WITH PASSWORD 'sesame' AND", One);
        (execute.options.receipt, execute.options.trace) = (false, true);
        let failure = cluster.node(1).execute_reported(execute).await.unwrap_err();
        assert!(failure.receipt.is_none());
        let id = failure.tracing_id.unwrap();
        let select =
            format!("SELECT parameters FROM system_traces.sessions WHERE session_id = {id}");
        let Outcome::Rows(rows) = cluster.execute(1, &select, One).await.unwrap().outcome else {
            panic!("no rows");
        };
        let parameters = String::from_utf8_lossy(rows.rows[0][0].as_ref().unwrap());
        assert!(
            parameters.contains("SyntaxException") && !parameters.contains("sesame"),
            "{parameters}"
        );
    });
}
