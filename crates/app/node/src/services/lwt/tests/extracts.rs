//! Tests that the cost and the limits of a round's reads follow the request, and not the stored data.

use super::continuations::message_in;
use super::*;
use crate::replica::acceptor::{Prepare, unix_micros};
use quorate_cluster::Setting;
use quorate_data::paxos_state::Message;
use quorate_data::read::{ColumnFilter, ExtractSummary, RoundRead, Selection};
use quorate_data::{DataReply, ReadCommand, ReadTarget};
use quorate_types::Ballot;

const FULL: &str = "WITH transactional_mode = 'full'";

fn create(cluster: &TestCluster, replicas: u32, definition: &str) {
    cluster.finalize();
    cluster.create_table(replicas, DAY);
    cluster.publish(&cluster.changed(&format!("CREATE TABLE ks.x {definition}")));
}

async fn run(cluster: &TestCluster, text: &str) {
    ask(cluster, 1, text, All).await.unwrap();
}

/// Returns the LWT messages between nodes since the last call.
fn messages(cluster: &TestCluster) -> Vec<Message> {
    let calls = cluster.take_calls();
    calls
        .iter()
        .filter_map(|(.., request)| message_in(request))
        .collect()
}

/// Returns the reads in the last prepare since the last call.
fn prepared_reads(cluster: &TestCluster) -> Vec<RoundRead> {
    let mut all = messages(cluster).into_iter().rev();
    let reads = all.find_map(|message| match message {
        Message::Prepare(prepare) => Some(prepare.reads),
        _ => None,
    });
    let decode = |read| RoundRead::decode(read).unwrap();
    reads.unwrap().into_iter().map(decode).collect()
}

fn instance(cluster: &TestCluster) -> PaxosInstance {
    let metadata = cluster.node(1).current_metadata();
    PaxosInstance {
        table: metadata.table("ks", "x").unwrap().id,
        key: Bytes::copy_from_slice(&1_i32.to_be_bytes()),
        datacenter: None,
    }
}

/// Returns the reply to the first read of a prepare on node 1.
async fn first_reply(cluster: &TestCluster, reads: Vec<RoundRead>) -> DataReply {
    let node = cluster.node(1);
    let prepare = Prepare {
        instance: instance(cluster),
        epoch: node.context().epoch(),
        ballot: Ballot {
            micros: unix_micros(&node.context().clock) + 500_000,
            proposer: host(1),
        },
        knows: Ballot::NONE,
        requests: Vec::new(),
        reads,
    };
    let replica = node.replica();
    let promise = replica.acceptor().prepare(replica, prepare).await.unwrap();
    promise.rows[0].clone()
}

#[test]
fn blind_write_asks_only_for_a_timestamp() {
    with_nodes(2, async |cluster| {
        let columns = "(k int PRIMARY KEY, n int, t text, s set<int>)";
        create(cluster, 2, &format!("{columns} {FULL}"));
        let large = "x".repeat(100_000);
        let update = format!("UPDATE ks.x SET t = '{large}', s = s - {{1, 2}} WHERE k = 1");
        run(cluster, &update).await;
        cluster.take_calls();
        run(cluster, "UPDATE ks.x SET n = 1 WHERE k = 1").await;
        let reads = prepared_reads(cluster);
        assert_eq!(reads[0].command.limits.tombstones, u32::MAX);
        let reply = first_reply(cluster, reads).await;
        assert!(reply.encode().len() < 40);
        assert!(ExtractSummary::of(&reply).unwrap().newest > 0);
    });
}

#[test]
fn blind_write_does_not_read_the_row_from_the_store() {
    with_nodes(1, async |cluster| {
        let columns = "(k int PRIMARY KEY, n int, t text)";
        create(cluster, 1, &format!("{columns} {FULL}"));
        let large = "x".repeat(100_000);
        let update = format!("UPDATE ks.x SET t = '{large}' WHERE k = 1");
        run(cluster, &update).await;
        run(cluster, "UPDATE ks.x SET n = 1 WHERE k = 1").await;
        let node = cluster.node(1);
        node.engine().take_read_bytes();
        run(cluster, "UPDATE ks.x SET n = 2 WHERE k = 1").await;
        let bytes = node.engine().take_read_bytes();
        assert!(bytes < large.len(), "{bytes}");
    });
}

#[test]
fn probe_finds_a_future_timestamp_in_anything_that_could_hide_the_write() {
    for (start, end) in [
        ("UPDATE ks.x", "SET n = 2 WHERE k = 1 AND c = 1"),
        ("UPDATE ks.x", "SET s = 2 WHERE k = 1"),
        ("DELETE FROM ks.x", "WHERE k = 1 AND c = 1"),
        ("DELETE FROM ks.x", "WHERE k = 1 AND c > 0"),
        ("DELETE FROM ks.x", "WHERE k = 1"),
    ] {
        with_nodes(2, async |cluster| {
            let table = "(k int, c int, s int STATIC, n int, PRIMARY KEY (k, c))";
            create(cluster, 2, table);
            cluster.take_calls();
            let update = "UPDATE ks.x SET n = 1 WHERE k = 1 AND c = 1 IF s = null";
            assert_eq!(result_of(cluster, 1, update).await, "true");
            let probe = prepared_reads(cluster).pop().unwrap();
            assert_eq!(probe.selection, Selection::Timestamp);
            let future = unix_micros(&cluster.node(1).context().clock) + 3_600_000_000;
            run(cluster, &format!("{start} USING TIMESTAMP {future} {end}")).await;
            let reply = first_reply(cluster, vec![probe]).await;
            let newest = ExtractSummary::of(&reply).unwrap().newest;
            assert_eq!(newest.unsigned_abs(), future, "{start} {end}");
        });
    }
}

#[test]
fn tombstones_of_a_row_prevent_no_write_that_reads_nothing() {
    let config = NodeConfig {
        live: [(Setting::TombstoneFail, 100)].into(),
        ..NodeConfig::default()
    };
    // At the earlier level, a probe reads whole rows.
    for level in [Level::TRANSACTIONS, Level::NEWEST] {
        with_config(1, 0, &config, async |cluster| {
            let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
            metadata.level = level;
            cluster.publish(&metadata);
            cluster.create_table(1, DAY);
            let table = format!("CREATE TABLE ks.x (k int PRIMARY KEY, n int, s set<int>) {FULL}");
            cluster.publish(&cluster.changed(&table));
            let elements: Vec<String> = (0..200).map(|one: u32| one.to_string()).collect();
            let elements = elements.join(", ");
            let removal = format!("UPDATE ks.x SET s = s - {{{elements}}} WHERE k = 1");
            for text in [
                "UPDATE ks.x SET n = 1 WHERE k = 1",
                "DELETE s FROM ks.x WHERE k = 1",
                "DELETE FROM ks.x WHERE k = 1",
            ] {
                run(cluster, &removal).await;
                run(cluster, text).await;
            }
            assert_eq!(result_of(cluster, 1, "SELECT n FROM ks.x").await, "");
        });
    }
}

#[test]
fn existence_condition_has_no_tombstone_limit() {
    with_nodes(2, async |cluster| {
        create(cluster, 2, "(k int PRIMARY KEY, n int)");
        cluster.take_calls();
        for (text, is_limited) in [
            ("INSERT INTO ks.x (k, n) VALUES (1, 1) IF NOT EXISTS", false),
            ("UPDATE ks.x SET n = 2 WHERE k = 1 IF n = 1", true),
            ("DELETE FROM ks.x WHERE k = 1 IF EXISTS", false),
        ] {
            assert_eq!(result_of(cluster, 1, text).await, "true");
            let limit = prepared_reads(cluster)[0].command.limits.tombstones;
            assert_eq!(limit < u32::MAX, is_limited, "{text}");
        }
    });
}

#[test]
fn lwt_supersedes_a_future_timestamp_in_a_column_that_it_does_not_read() {
    // The row is read as an extract, and then only probed.
    for condition in ["n = 1", "s = null"] {
        with_nodes(3, async |cluster| {
            let table = "(k int, c int, s int STATIC, n int, t text, PRIMARY KEY (k, c))";
            create(cluster, 3, table);
            let future = unix_micros(&cluster.node(1).context().clock) + 3_600_000_000;
            let large = "x".repeat(5_000);
            let row = "WHERE k = 1 AND c = 1";
            let update = format!("UPDATE ks.x USING TIMESTAMP {future} SET t = '{large}' {row}");
            run(cluster, &update).await;
            run(cluster, &format!("UPDATE ks.x SET n = 1 {row}")).await;
            let delete = format!("DELETE n, t FROM ks.x {row} IF {condition}");
            assert_eq!(result_of(cluster, 1, &delete).await, "true");
            assert_eq!(result_of(cluster, 1, "SELECT k FROM ks.x").await, "");
        });
    }
}

#[test]
fn transaction_reads_the_head_of_a_queue_behind_more_than_4_mib_of_tombstones() {
    with_nodes(1, async |cluster| {
        let columns = "(k int, job text, v int, PRIMARY KEY (k, job))";
        create(cluster, 1, &format!("{columns} {FULL}"));
        let padding = "x".repeat(60_000);
        for job in 0..72 {
            let delete = format!("DELETE FROM ks.x WHERE k = 1 AND job = '{job}{padding}'");
            run(cluster, &delete).await;
        }
        run(cluster, "INSERT INTO ks.x (k, job, v) VALUES (1, 'z', 7)").await;
        let head = "BEGIN TRANSACTION LET head = (SELECT v FROM ks.x WHERE k = 1 LIMIT 1); \
                    SELECT head.v; COMMIT TRANSACTION";
        assert_eq!(result_of(cluster, 1, head).await, "7");
    });
}

#[test]
fn extract_of_a_replica_that_missed_a_deletion_is_not_used() {
    for stale in 0..2 {
        with_nodes(2, async |cluster| {
            create(cluster, 2, "(k int PRIMARY KEY, v int, t text)");
            let large = "x".repeat(5_000);
            let insert = format!("INSERT INTO ks.x (k, v, t) VALUES (1, 1, '{large}')");
            run(cluster, &insert).await;
            let order = replicas(cluster, 1);
            let (stale, current) = (cluster.node(order[stale]), order[1 - stale]);
            stale.engine().set_faults(Faults {
                writes_fail: true,
                ..Faults::default()
            });
            // The hint is not stored, so only the round can deliver the deletion.
            cluster.node(current).engine().set_faults(Faults {
                hints_fail: true,
                ..Faults::default()
            });
            let delete = "DELETE v FROM ks.x WHERE k = 1";
            drop(ask(cluster, current, delete, All).await);
            cluster.sleep(Duration::from_millis(10)).await;
            stale.engine().set_faults(Faults::default());

            cluster.take_calls();
            for differs in [true, false] {
                let update = "UPDATE ks.x SET v = 2 WHERE k = 1 IF v = 1";
                assert_eq!(result_of(cluster, current, update).await, "false null");
                let is_page = |message: &Message| matches!(message, Message::Page { .. });
                assert_eq!(messages(cluster).iter().any(is_page), differs);
            }
        });
    }
}

#[test]
fn lwt_sees_that_an_earlier_one_of_its_round_has_emptied_the_row() {
    with_nodes(3, async |cluster| {
        create(cluster, 3, "(k int PRIMARY KEY, t text)");
        let large = "x".repeat(5_000);
        let update = format!("UPDATE ks.x SET t = '{large}' WHERE k = 1");
        run(cluster, &update).await;
        // A round is under way while the deletions are queued.
        cluster.set_latency(Duration::from_millis(1));
        let delete = "DELETE t FROM ks.x WHERE k = 1 IF EXISTS";
        let texts = ["SELECT k FROM ks.x WHERE k = 1", delete, delete, delete];
        let leader = replicas(cluster, 1)[0];
        let requests = texts.map(|text| {
            let level = if text == delete { Quorum } else { Serial };
            ask(cluster, leader, text, level)
        });
        let responses = join_all(requests).await;
        let applied = responses
            .iter()
            .filter(|response| shown(response.as_ref().unwrap()) == "true");
        assert_eq!(applied.count(), 1);
    });
}

#[test]
fn static_lwt_reads_a_row_only_if_its_result_needs_one() {
    with_nodes(2, async |cluster| {
        create(
            cluster,
            2,
            "(k int, c int, s int STATIC, PRIMARY KEY (k, c))",
        );
        run(cluster, "INSERT INTO ks.x (k, c) VALUES (1, 5)").await;
        cluster.take_calls();
        for (text, expected, reads_row) in [
            (
                "UPDATE ks.x SET s = 1 WHERE k = 1 IF s = 9",
                "false null",
                true,
            ),
            (
                "UPDATE ks.x SET s = 1 WHERE k = 1 IF s = null",
                "true",
                false,
            ),
            (
                "UPDATE ks.x SET s = 2 WHERE k = 1 IF s = 9",
                "false 1",
                false,
            ),
            (
                "INSERT INTO ks.x (k, s) VALUES (1, 3) IF NOT EXISTS",
                "false 1 5 1",
                true,
            ),
        ] {
            assert_eq!(result_of(cluster, 1, text).await, expected);
            let slices = &prepared_reads(cluster)[0].command.slices;
            assert_eq!(!slices.is_empty(), reads_row, "{text}");
        }
    });
}

#[test]
fn tombstone_limit_of_a_round_counts_selected_columns_and_is_reported_by_name() {
    with_nodes(1, async |cluster| {
        create(cluster, 1, "(k int PRIMARY KEY, s set<int>)");
        run(cluster, "UPDATE ks.x SET s = s - {1, 2, 3} WHERE k = 1").await;
        let node = cluster.node(1);
        let metadata = node.current_metadata();
        let set = metadata.table("ks", "x").unwrap().column("s").unwrap().id;
        let instance = instance(cluster);
        let target = ReadTarget::Partition(instance.key.clone());
        let now = node.context().clock.now_in_seconds();
        let command =
            ReadCommand::all_of((instance.table, metadata.epoch), target, now, 1_000).for_client(2);
        for (omitted, is_refused) in [(Some(set), false), (None, true)] {
            let read = RoundRead {
                command: command.clone(),
                selection: Selection::Columns(ColumnFilter::omitting(omitted, [])),
            };
            let request = LeaderRequest {
                instance: instance.clone(),
                id: node.lwt().new_request_id(),
                was_sent: false,
                may_redirect: false,
                epoch: metadata.epoch,
                level: One,
                datacenter: Bytes::from_static(b"dc1"),
                timeout_micros: 1_000_000,
                kind: RequestKind::Read(read.encode()),
            };
            match node.lwt().serve_as_leader(request).await {
                Answer::Invalid(message) if is_refused => {
                    assert!(message.contains("tombstone_failure_threshold"), "{message}");
                }
                answer => assert!(!is_refused && matches!(answer, Answer::Rows(..))),
            }
        }
    });
}
