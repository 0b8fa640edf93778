//! Tests of bounded, adaptive and session reads on in-process nodes. Node 3 misses writes while it is marked down.

use crate::testing::{CallFault, TestCluster, host, with_nodes};
use bytes::Bytes;
use quorate_cluster::{Transformation, ViewChange};
use quorate_coordinator::{Guarantee, Receipt};
use quorate_data::paxos_state::Message;
use quorate_internode::PeerRequest;
use quorate_request::{Execute, Failure, Frontend, Options, Outcome, Response, Statement};
use quorate_types::session::{SessionToken, Tag};
use quorate_types::{ConsistencyLevel, RequestError, Token};
use std::time::Duration;

const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 7)";
const SELECT: &str = "SELECT v FROM ks.t WHERE k = 1";
const BOUND: Duration = Duration::from_millis(200);

/// A client that uses ONE and asks for receipts.
struct Client<'a> {
    cluster: &'a TestCluster,
    options: Options,
}

impl<'a> Client<'a> {
    fn new(cluster: &'a TestCluster) -> Self {
        let options = Options {
            consistency: Some(ConsistencyLevel::One),
            receipt: true,
            ..Options::default()
        };
        Self { cluster, options }
    }

    fn bounded(cluster: &'a TestCluster, bound: Duration) -> Self {
        let mut client = Self::new(cluster);
        client.options.max_staleness = Some(bound);
        client
    }

    fn in_session(cluster: &'a TestCluster, token: Bytes) -> Self {
        let mut client = Self::new(cluster);
        client.options.session_token = Some(token);
        client
    }

    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    async fn send(&mut self, node: u32, text: &str) -> Result<Response, Failure> {
        let request = Execute {
            statement: Statement::Text(text.to_owned()),
            values: Vec::new(),
            names: None,
            options: self.options.clone(),
        };
        let mut response = self.cluster.node(node).execute_reported(request).await?;
        self.options.session_token = response.session_token.take();
        Ok(response)
    }

    /// Returns the number of rows and the receipt.
    async fn read(&mut self, node: u32, text: &str) -> (usize, Receipt) {
        let response = self.send(node, text).await.expect(text);
        let Outcome::Rows(rows) = response.outcome else {
            panic!("{text} returned no rows")
        };
        (rows.rows.len(), *response.receipt.unwrap())
    }

    async fn assert_invalid(mut self, text: &str, cause: &str) {
        let error = self.send(1, text).await.unwrap_err().error;
        assert!(
            matches!(&error, RequestError::Invalid(message) if message.contains(cause)),
            "{error:?}"
        );
    }

    fn entries(&self) -> usize {
        let token = self.options.session_token.as_ref().unwrap();
        SessionToken::decode(token).unwrap().entries.len()
    }
}

async fn prepare(cluster: &TestCluster, schema: &[&str]) {
    cluster.finalize();
    cluster.barriers().await;
    cluster.create_table(3, 86_400);
    for statement in schema {
        cluster.publish(&TestCluster::moved(cluster.changed(statement)));
    }
    cluster.sleep(Duration::from_secs(1)).await;
    cluster.barriers().await;
}

fn staleness(receipt: &Receipt) -> Option<Duration> {
    receipt.guarantees.iter().find_map(Guarantee::max_staleness)
}

#[test]
fn bounded_read_uses_one_replica_while_its_lag_is_within_the_bound() {
    with_nodes(3, async |cluster| {
        prepare(cluster, &[]).await;
        let text = format!("{SELECT} USING MAX_STALENESS 200ms");
        for replicas in [1, 3] {
            cluster.sleep(Duration::from_millis(150)).await;
            let (_, receipt) = Client::new(cluster).read(3, &text).await;
            assert_eq!(receipt.answered, replicas, "{receipt:?}");
            assert!(staleness(&receipt).unwrap() <= BOUND);
        }
    });
}

#[test]
fn every_kind_of_select_honours_a_bound_and_a_session() {
    let schema = [
        "ALTER TABLE ks.t ADD (w int, e vector<float, 2>)",
        "CREATE INDEX ON ks.t (w)",
        "CREATE INDEX ON ks.t (e) USING 'sai'",
    ];
    let clauses = [
        "WHERE k = 1",
        "WHERE k IN (1, 2)",
        "",
        "WHERE v = 7 ALLOW FILTERING",
        "WHERE w = 7",
        "ORDER BY e ANN OF [1, 0] LIMIT 1",
    ];
    for (clause, uses_session) in clauses.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        with_nodes(3, async |cluster| {
            prepare(cluster, &schema).await;
            cluster.set_up(3, false);
            let mut client = if uses_session {
                Client::in_session(cluster, Bytes::new())
            } else {
                Client::bounded(cluster, BOUND)
            };
            client
                .send(1, "INSERT INTO ks.t (k, v, w, e) VALUES (1, 7, 7, [1, 0])")
                .await
                .unwrap();
            cluster.sleep(2 * BOUND).await;
            let text = format!("SELECT v FROM ks.t {clause}");
            assert_eq!(Client::new(cluster).read(3, &text).await.0, 0, "{text}");
            let (rows, receipt) = client.read(3, &text).await;
            assert_eq!(rows, 1, "{text}: {receipt:?}");
            let is_claimed = staleness(&receipt).is_some()
                || receipt.guarantees.contains(&Guarantee::ReadYourWrites);
            assert_eq!(is_claimed, !clause.contains("ANN"), "{text}: {receipt:?}");
        });
    }
}

#[test]
fn vector_search_is_eventual_and_approximate_even_at_all() {
    with_nodes(3, async |cluster| {
        prepare(
            cluster,
            &[
                "ALTER TABLE ks.t ADD e vector<float, 2>",
                "CREATE INDEX ON ks.t (e) USING 'sai'",
            ],
        )
        .await;
        let mut client = Client::new(cluster);
        client.options.consistency = Some(ConsistencyLevel::All);
        for expected in [0, 1] {
            let (rows, receipt) = client
                .read(1, "SELECT k FROM ks.t ORDER BY e ANN OF [1, 0] LIMIT 1")
                .await;
            assert_eq!((rows, receipt.flags.approximate), (expected, true));
            assert_eq!(*receipt.guarantees, [Guarantee::Eventual]);
            client
                .send(1, "INSERT INTO ks.t (k, e) VALUES (1, [1, 0])")
                .await
                .unwrap();
        }
    });
}

#[test]
fn bounded_read_survives_a_lost_replica_only_with_a_minimum_write_level() {
    with_nodes(3, async |cluster| {
        let safe = "CREATE TABLE ks.safe (k int PRIMARY KEY) WITH consistency = {'min_write_level': 'QUORUM'}";
        prepare(cluster, &[safe]).await;
        cluster.set_up(3, false);
        cluster.silence(3, true);
        cluster.sleep(2 * BOUND).await;
        cluster.barriers().await;
        let mut client = Client::bounded(cluster, BOUND);
        let failure = client.send(1, SELECT).await.unwrap_err();
        assert!(
            matches!(failure.error, RequestError::Unavailable { alive: 2, .. }),
            "{failure:?}"
        );
        assert_eq!(
            failure.receipt.unwrap().lag_held_back_by.unwrap().host_id,
            host(3)
        );
        let (_, receipt) = client.read(1, "SELECT k FROM ks.safe WHERE k = 1").await;
        assert_eq!(
            (receipt.answered, staleness(&receipt)),
            (2, Some(Duration::ZERO))
        );
    });
}

#[test]
fn adaptive_reads_wait_once_the_error_budget_is_spent() {
    with_nodes(3, async |cluster| {
        let adaptive = "ALTER TABLE ks.t WITH consistency = {'max_staleness': '200ms', 'target_latency': '5ms', 'staleness_slo': '90%'}";
        prepare(cluster, &[adaptive]).await;
        cluster.sleep(2 * BOUND).await;
        cluster.set_latency(Duration::from_millis(50));
        let mut misses = Vec::new();
        for number in 0..30 {
            let started = cluster.node(1).now();
            let (_, receipt) = Client::new(cluster).read(1, SELECT).await;
            if staleness(&receipt).is_none() {
                misses.push((number, cluster.node(1).now().since(started).as_millis()));
            }
        }
        assert_eq!(misses, [(10, 5), (20, 5)]);
        let (_, receipt) = Client::bounded(cluster, BOUND).read(1, SELECT).await;
        assert!(
            staleness(&receipt).is_some(),
            "an explicit bound is never waived"
        );
    });
}

#[test]
fn session_reads_are_monotonic_with_one_replica() {
    with_nodes(3, async |cluster| {
        prepare(cluster, &[]).await;
        cluster.set_up(3, false);
        cluster
            .execute(1, INSERT, ConsistencyLevel::Two)
            .await
            .unwrap();
        let mut client = Client::in_session(cluster, Bytes::new());
        for node in [1, 3, 2] {
            let (rows, receipt) = client.read(node, SELECT).await;
            assert_eq!(
                (rows, receipt.answered, client.entries()),
                (1, 1, 1),
                "{receipt:?}"
            );
        }
    });
}

#[test]
fn session_includes_batches_counters_and_lwts() {
    let counters = "CREATE TABLE ks.c (k int PRIMARY KEY, n counter)";
    let batch = format!("BEGIN BATCH {INSERT}; INSERT INTO ks.t (k) VALUES (2); APPLY BATCH");
    let lwt = format!("{INSERT} IF NOT EXISTS");
    let increment = "UPDATE ks.c SET n = n + 1 WHERE k = 1";
    for (write, read) in [
        (batch.as_str(), SELECT),
        (lwt.as_str(), SELECT),
        (increment, "SELECT n FROM ks.c WHERE k = 1"),
    ] {
        with_nodes(3, async |cluster| {
            prepare(cluster, &[counters]).await;
            cluster.set_up(3, false);
            let mut client = Client::in_session(cluster, Bytes::new());
            client.send(1, write).await.expect(write);
            assert_eq!(Client::new(cluster).read(3, read).await.0, 0, "{write}");
            assert_eq!(client.read(3, read).await.0, 1, "{write}");
        });
    }
}

/// Node 3 accepts the rounds of the transaction before a node that has the row which they read.
#[test]
fn session_includes_the_rows_that_a_writing_transaction_has_read() {
    let table = "CREATE TABLE ks.m (k int, c int, v int, PRIMARY KEY (k, c)) WITH transactional_mode = 'mixed_reads'";
    with_nodes(3, async |cluster| {
        prepare(cluster, &[table]).await;
        for key in 0..12 {
            cluster.set_up(3, false);
            let insert = format!("INSERT INTO ks.m (k, c, v) VALUES ({key}, 0, 7)");
            Client::new(cluster).send(1, &insert).await.unwrap();
            cluster.sleep(BOUND).await;
            cluster.set_up(3, true);
            cluster.set_call_faults(|_, to, request| match request {
                PeerRequest::Lwt(message) => match Message::decode(message).unwrap() {
                    Message::Prepare(_) if to == host(3) => Some(CallFault::QueueFull),
                    Message::Propose(_) if to != host(3) => {
                        Some(CallFault::Delay(Duration::from_millis(5)))
                    }
                    _ => None,
                },
                _ => None,
            });
            let select = format!("SELECT v FROM ks.m WHERE k = {key} AND c = 0");
            let transaction = format!(
                "BEGIN TRANSACTION {select}; UPDATE ks.m SET v = 1 WHERE k = 0 AND c = 1; COMMIT TRANSACTION"
            );
            let mut client = Client::in_session(cluster, Bytes::new());
            assert_eq!(client.read(1, &transaction).await.0, 1);
            assert_eq!(client.read(3, &select).await.0, 1, "{key}");
        }
    });
}

#[test]
fn session_reads_a_majority_after_a_transaction_despite_a_small_read_quorum() {
    let table = "CREATE TABLE ks.m (k int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads' AND consistency = {'read_quorum': 1}";
    let transaction = "BEGIN TRANSACTION UPDATE ks.m SET v = 1 WHERE k = 1; UPDATE ks.m SET v = 1 WHERE k = 2; COMMIT TRANSACTION";
    with_nodes(3, async |cluster| {
        prepare(cluster, &[table]).await;
        let mut client = Client::in_session(cluster, Bytes::new());
        client.send(1, transaction).await.unwrap();
        cluster.set_up(3, false);
        // Key 1 has the lower token, so it was locked.
        let (rows, receipt) = client.read(1, "SELECT v FROM ks.m WHERE k = 1").await;
        assert_eq!((rows, receipt.answered), (1, 2));
        assert_eq!(client.read(1, "SELECT v FROM ks.m").await.0, 2);
    });
}

#[test]
fn session_reads_a_majority_of_a_view_after_a_transaction() {
    let table = "CREATE TABLE ks.m (k int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads' AND consistency = {'read_quorum': 1}";
    let view = "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.m WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)";
    let transaction = "BEGIN TRANSACTION UPDATE ks.m SET v = 1 WHERE k = 1; COMMIT TRANSACTION";
    with_nodes(3, async |cluster| {
        prepare(cluster, &[table, view]).await;
        let metadata = cluster.node(1).current_metadata();
        let (view, of) = metadata.keyspaces.directory().views().next().unwrap();
        let built = Transformation::View(ViewChange::Built {
            view: view.id,
            created: of.created,
            through: Token::MAX,
        });
        cluster.publish(&metadata.apply(&built).unwrap().0);
        let mut client = Client::in_session(cluster, Bytes::new());
        client.send(1, transaction).await.unwrap();
        cluster.set_up(3, false);
        assert_eq!(
            client.read(1, "SELECT k FROM ks.by_v WHERE v = 1").await.0,
            1
        );
        // Without a base row to look up, the receipt describes only the read of the view.
        let (rows, receipt) = client.read(1, "SELECT k FROM ks.by_v WHERE v = 2").await;
        assert_eq!((rows, receipt.answered), (0, 2));
    });
}

#[test]
fn token_hides_the_masked_keys_that_a_view_has_read_and_needs_only_a_quorum() {
    let table = "CREATE TABLE ks.m (k int MASKED WITH DEFAULT PRIMARY KEY, v int)";
    let view = "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.m WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)";
    with_nodes(3, async |cluster| {
        prepare(cluster, &[table, view]).await;
        let metadata = cluster.node(1).current_metadata();
        let (view, of) = metadata.keyspaces.directory().views().next().unwrap();
        let built = Transformation::View(ViewChange::Built {
            view: view.id,
            created: of.created,
            through: Token::MAX,
        });
        cluster.publish(&metadata.apply(&built).unwrap().0);
        let insert = "INSERT INTO ks.m (k, v) VALUES (1, 7)";
        cluster
            .execute(1, insert, ConsistencyLevel::All)
            .await
            .unwrap();
        cluster.set_up(3, false);
        for (text, is_named) in [
            ("SELECT v FROM ks.by_v WHERE v = 7", false),
            ("SELECT v FROM ks.m WHERE k = 1", true),
        ] {
            let mut client = Client::in_session(cluster, Bytes::new());
            for node in [1, 2] {
                assert_eq!(client.read(node, text).await.0, 1, "{text}");
            }
            let token = client.options.session_token.as_ref().unwrap();
            let token = SessionToken::decode(token).unwrap();
            let base = Tag::of_id(of.base.0);
            let mut entries = token.entries.iter();
            assert_eq!(
                entries.any(|entry| entry.table == base && entry.partition.is_some()),
                is_named,
                "{text}"
            );
        }
    });
}

#[test]
fn session_survives_the_loss_of_any_replica_after_a_failed_condition() {
    for lost in 1..=3 {
        with_nodes(3, async |cluster| {
            prepare(cluster, &[]).await;
            cluster
                .execute(1, INSERT, ConsistencyLevel::All)
                .await
                .unwrap();
            let mut client = Client::in_session(cluster, Bytes::new());
            let (_, receipt) = client.read(1, &format!("{INSERT} IF NOT EXISTS")).await;
            assert_eq!(client.entries(), 1, "{receipt:?}");
            cluster.set_up(lost, false);
            assert_eq!(client.read(lost % 3 + 1, SELECT).await.0, 1);
        });
    }
}

#[test]
fn full_token_uses_quorums_until_its_entries_expire() {
    with_nodes(3, async |cluster| {
        prepare(cluster, &[]).await;
        let mut client = Client::in_session(cluster, Bytes::new());
        for key in 0..100 {
            client
                .send(1, &format!("INSERT INTO ks.t (k) VALUES ({key})"))
                .await
                .unwrap();
        }
        assert_eq!(client.entries(), 65);
        assert_eq!(client.read(2, SELECT).await.1.answered, 2);
        for _ in 0..3 {
            cluster.sleep(BOUND).await;
            cluster.barriers().await;
        }
        assert_eq!(client.read(2, SELECT).await.1.answered, 1);
        assert_eq!(client.entries(), 1);
    });
}

#[test]
fn impossible_bounds_and_bad_tokens_get_clear_errors() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        Client::bounded(cluster, BOUND)
            .assert_invalid(SELECT, "admin finalize")
            .await;
        Client::in_session(cluster, Bytes::new())
            .assert_invalid(SELECT, "admin finalize")
            .await;
        cluster.finalize();
        for bound in [Duration::ZERO, Duration::MAX] {
            Client::bounded(cluster, bound)
                .assert_invalid(SELECT, "max_staleness")
                .await;
        }
        let mut serial = Client::bounded(cluster, BOUND);
        serial.options.consistency = Some(ConsistencyLevel::Serial);
        serial
            .assert_invalid(SELECT, "cannot be used at SERIAL")
            .await;
        let system = "SELECT key FROM system.local USING MAX_STALENESS 1s";
        Client::new(cluster)
            .assert_invalid(system, "system table")
            .await;
        let foreign = SessionToken {
            cluster: Tag::of_name("other"),
            ..SessionToken::default()
        };
        for (token, cause) in [
            (Bytes::from_static(b"nonsense"), "malformed"),
            (Bytes::from(vec![0; 40_000]), "at most 32768"),
            (foreign.encode(), "another cluster"),
        ] {
            Client::in_session(cluster, token)
                .assert_invalid(INSERT, cause)
                .await;
        }
        assert_eq!(Client::new(cluster).read(1, SELECT).await.0, 0);
    });
}
