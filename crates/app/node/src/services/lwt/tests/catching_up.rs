//! Tests of passing the last decided change to a replica that lacks it.

use super::continuations::message_in;
use super::*;
use quorate_data::paxos_state::Message;
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_engine::prelude::*;
use quorate_internode::PeerRequest;
use quorate_query::BoundValue;

const ROWS: u32 = 4;
const VALUE_BYTES: usize = 1 << 20;

/// Gives each row of a partition a large value, with plain writes.
async fn write_values(cluster: &TestCluster, node: u32) {
    for c in 0..ROWS {
        let update = format!("UPDATE ks.x SET b = ? WHERE k = 1 AND c = {c}");
        let request = Execute {
            statement: quorate_request::Statement::Text(update),
            values: vec![BoundValue::Wire(vec![0; VALUE_BYTES].into())],
            names: None,
            options: Options {
                consistency: Some(Quorum),
                ..Options::default()
            },
        };
        cluster.node(node).execute(request).await.unwrap();
    }
    cluster.sleep(Duration::from_millis(10)).await;
}

/// Lets the replica at position `laggard` miss a small change to all rows, and then makes it part of the only majority.
/// Returns the calls of the next LWT.
async fn catch_up(
    cluster: &TestCluster,
    laggard: usize,
    has_header: bool,
    are_values_later: bool,
) -> Vec<PeerRequest> {
    cluster.finalize();
    cluster.create_table(3, DAY);
    let create =
        "CREATE TABLE ks.x (k int, c int, s int STATIC, v int, b blob, PRIMARY KEY (k, c))";
    cluster.publish(&cluster.changed(create));
    let mut others = replicas(cluster, 1);
    let laggard = others.remove(laggard);
    if has_header {
        let delete = "DELETE FROM ks.x WHERE k = 1";
        ask(cluster, 1, delete, All).await.unwrap();
        cluster.sleep(Duration::from_millis(10)).await;
    }
    if !are_values_later {
        write_values(cluster, others[0]).await;
    }
    cluster.set_up(laggard, false);
    let updates: Vec<String> = (0..ROWS)
        .map(|c| format!("UPDATE ks.x SET v = 7 WHERE k = 1 AND c = {c} IF s = null;"))
        .collect();
    let batch = format!("BEGIN BATCH {} APPLY BATCH", updates.concat());
    assert_eq!(result_of(cluster, others[0], &batch).await, "true");
    cluster.sleep(Duration::from_millis(10)).await;
    if are_values_later {
        write_values(cluster, others[0]).await;
    }
    cluster.set_up(laggard, true);
    cluster.set_up(others[1], false);
    cluster.take_calls();
    let update = "UPDATE ks.x SET s = 1 WHERE k = 1 IF s = null";
    assert_eq!(result_of(cluster, laggard, update).await, "true");
    let calls = cluster.take_calls();

    let node = cluster.node(laggard);
    let table = node.current_metadata().table("ks", "x").unwrap().id;
    let everything = ReadTarget::Range(quorate_types::TokenRange::FULL);
    let command = ReadCommand::all_of((table, Epoch::NONE), everything, NowInSeconds(0), u32::MAX);
    let stored = node.engine().read(command).await.unwrap();
    let live = quorate_data::read::live_rows(&stored.partitions[0], NowInSeconds(0)).unwrap();
    let cells: Vec<usize> = live.rows.iter().map(|(_, row)| row.cells.len()).collect();
    assert_eq!(cells, [2; ROWS as usize]);
    calls.into_iter().map(|(.., request)| request).collect()
}

#[test]
fn replica_that_lacks_a_small_change_is_not_sent_the_older_cells_of_its_rows() {
    for (laggard, has_header) in [(0, false), (0, true), (1, false), (1, true)] {
        with_nodes(3, async |cluster| {
            let calls = catch_up(cluster, laggard, has_header, false).await;
            for request in &calls {
                if let PeerRequest::Lwt(bytes) | PeerRequest::Mutate(bytes) = request {
                    assert!(bytes.len() < 2_000, "{}", bytes.len());
                }
            }
            let is_fetch = |request: &PeerRequest| {
                matches!(message_in(request), Some(Message::Decided { .. }))
            };
            assert_eq!(calls.iter().any(is_fetch), laggard == 0);
        });
    }
}

#[test]
fn rows_that_exceed_the_memory_of_a_leader_are_passed_on_in_parts() {
    let config = NodeConfig {
        mutation_bytes_max: 2 * VALUE_BYTES,
        leader_memory_bytes: VALUE_BYTES,
        ..NodeConfig::default()
    };
    for (laggard, has_header) in [(0, false), (1, true)] {
        with_config(3, 0, &config, async |cluster| {
            let calls = catch_up(cluster, laggard, has_header, true).await;
            let has_state = |request: &PeerRequest| match request {
                PeerRequest::Mutate(bytes) => {
                    Some(Mutation::decode(bytes.clone()).unwrap().has_paxos_state())
                }
                _ => None,
            };
            // A leader that lacks the change writes it to its own store.
            let pieces: Vec<bool> = calls.iter().filter_map(has_state).collect();
            let state_at = pieces.iter().position(|has_state| *has_state);
            assert!(laggard == 0 || state_at >= Some(2), "RE1: {pieces:?}");
        });
    }
}
