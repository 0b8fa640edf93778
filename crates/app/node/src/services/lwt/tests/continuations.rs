//! Tests of Finish and Forget steps that continue the preceding round.

use super::*;
use crate::testing::CallFault;
use futures_util::future::join;
use quorate_data::paxos_state::{Message, Step};
use quorate_internode::PeerRequest;
use quorate_lwt::accept::cleanup_level;
use quorate_lwt::continuation::LIFETIME;
use quorate_lwt::steps::ends_transactions;

/// Creates two accounts that a node leads, and returns the secondary and the primary. Test nodes have consecutive IDs, so
/// only the last one can continue its rounds.
pub(super) async fn open_accounts(cluster: &TestCluster, nodes: u32, leader: u32) -> [i32; 2] {
    open_accounts_with(cluster, nodes, leader, "").await
}

async fn open_accounts_with(
    cluster: &TestCluster,
    nodes: u32,
    leader: u32,
    policy: &str,
) -> [i32; 2] {
    cluster.finalize();
    cluster.create_table(nodes, DAY);
    cluster.publish(
        &cluster.changed(
            &format!("CREATE TABLE ks.a (k int PRIMARY KEY, v int) WITH transactional_mode = 'full' AND consistency = {{{policy}}}"),
        ),
    );
    let mut led = (0..1_000).filter(|key| replicas(cluster, *key)[0] == leader);
    let mut keys = [(); 2].map(|()| led.next().unwrap());
    keys.sort_by_key(|key| Token::of_key(&key.to_be_bytes()));
    for key in keys {
        ask(
            cluster,
            1,
            &format!("INSERT INTO ks.a (k, v) VALUES ({key}, 0)"),
            All,
        )
        .await
        .unwrap();
    }
    cluster.set_latency(Duration::from_millis(1));
    cluster.take_calls();
    keys
}

pub(super) async fn credit(
    cluster: &TestCluster,
    node: u32,
    keys: &[i32],
    level: ConsistencyLevel,
) {
    let updates: Vec<_> = keys
        .iter()
        .map(|key| format!("UPDATE ks.a SET v += 1 WHERE k = {key};"))
        .collect();
    let text = format!("BEGIN TRANSACTION {} COMMIT TRANSACTION", updates.join(" "));
    ask(cluster, node, &text, level).await.unwrap();
}

pub(super) fn message_in(request: &PeerRequest) -> Option<Message> {
    match request {
        PeerRequest::Lwt(bytes) => Message::decode(bytes).ok(),
        _ => None,
    }
}

/// Returns whether a request is a continuation by the third or fifth node.
pub(super) fn is_continuation(request: &PeerRequest) -> bool {
    matches!(message_in(request), Some(Message::Propose(propose)) if [host(4), host(6)].contains(&propose.ballot.proposer))
}

/// Returns the number of prepare phases since the accounts were opened.
async fn prepare_phases(cluster: &TestCluster) -> usize {
    cluster.sleep(2 * LIFETIME).await;
    let ballots = cluster
        .take_calls()
        .into_iter()
        .filter_map(|(.., request)| match message_in(&request)? {
            Message::Prepare(prepare) => Some(prepare.ballot),
            _ => None,
        });
    ballots.collect::<std::collections::BTreeSet<_>>().len()
}

async fn assert_ended_with(cluster: &TestCluster, keys: [i32; 2], values: [&str; 2]) {
    cluster.sleep(2 * LIFETIME).await;
    for (number, node) in (1..).zip(cluster.nodes()) {
        assert!(node.context().markers.open().is_empty(), "node {number}");
        for (key, value) in keys.into_iter().zip(values) {
            assert_eq!(
                result_of(
                    cluster,
                    number,
                    &format!("SELECT v FROM ks.a WHERE k = {key}")
                )
                .await,
                value
            );
        }
    }
}

#[test]
fn only_lock_and_commit_are_prepared() {
    // A Finish at `ALL` is prepared, and so is every step if the successor of the leader's ballots belongs to a node.
    for (nodes, leader, level, phases) in [
        (2, 2, Quorum, 2),
        (3, 3, Quorum, 2),
        (5, 5, Quorum, 2),
        (3, 3, All, 3),
        (3, 2, Quorum, 4),
    ] {
        with_nodes(nodes, async |cluster| {
            let keys = open_accounts(cluster, nodes, leader).await;
            credit(cluster, 1, &keys, level).await;
            assert_eq!(
                prepare_phases(cluster).await,
                phases,
                "{nodes} nodes, {level}"
            );
            assert_ended_with(cluster, keys, ["1", "1"]).await;
        });
    }
}

/// **TN2**.
#[test]
fn round_that_a_replica_has_missed_is_not_continued() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.set_up(2, false);
        credit(cluster, 1, &keys, Quorum).await;
        assert_eq!(prepare_phases(cluster).await, 4);
    });
}

/// Only the leader and one other replica apply the continuation. They are a majority of three, but not of five.
#[test]
fn continuation_that_reaches_one_peer_takes_effect_once() {
    for (nodes, reached) in [(3, 1), (3, 2), (5, 1), (5, 4)] {
        for delay_millis in [0, 5, 100] {
            with_nodes(nodes, async |cluster| {
                let keys = open_accounts(cluster, nodes, nodes).await;
                cluster.set_call_faults(move |_, to, request| {
                    is_continuation(request).then_some(if to == host(reached) {
                        CallFault::Delay(Duration::from_millis(delay_millis))
                    } else {
                        CallFault::QueueFull
                    })
                });
                for _ in 0..2 {
                    credit(cluster, 1, &keys, Quorum).await;
                }
                assert!(
                    cluster
                        .take_calls()
                        .iter()
                        .any(|(.., request)| is_continuation(request))
                );
                assert_ended_with(cluster, keys, ["2", "2"]).await;
            });
        }
    }
}

#[test]
fn repeated_step_confirms_only_a_majority() {
    for policy in ["", "'read_quorum': 1", "'min_write_level': 'ALL'"] {
        with_nodes(3, async |cluster| {
            let keys = open_accounts_with(cluster, 3, 3, policy).await;
            // The record stays, so that the Commit can be repeated too.
            cluster.set_call_faults(|_, _, request| match message_in(request)? {
                Message::Request(request)
                    if matches!(request.kind.step(), Some(Step::Forget { .. })) =>
                {
                    Some(CallFault::Delay(LIFETIME))
                }
                _ => None,
            });
            credit(cluster, 1, &keys, Quorum).await;
            let writes = cluster
                .take_calls()
                .into_iter()
                .filter_map(|(.., request)| match message_in(&request)? {
                    Message::Request(request)
                        if matches!(
                            request.kind.step(),
                            Some(Step::Commit(_) | Step::Finish { .. })
                        ) =>
                    {
                        Some(request)
                    }
                    _ => None,
                });
            let writes: Vec<_> = writes.collect();
            assert_eq!(writes.len(), 2);
            for write in writes {
                let cleanup =
                    cleanup_level(&cluster.node(3).current_metadata(), write.instance.table);
                let of_resolver = ends_transactions(&write.kind).then_some((cleanup, true));
                for (level, is_confirmed) in [(All, false), (Quorum, policy.is_empty())]
                    .into_iter()
                    .chain(of_resolver)
                {
                    let repeated = LeaderRequest {
                        level,
                        ..write.clone()
                    };
                    let answer = cluster.node(3).lwt().serve_as_leader(repeated).await;
                    assert!(
                        matches!(
                            (is_confirmed, &answer),
                            (false, Answer::AppliedLate(_)) | (true, Answer::Step(..))
                        ),
                        "{policy}, {level}: {answer:?}"
                    );
                }
            }
        });
    }
}

/// A read through another leader finds the lock, and its promises keep the delayed continuation from being chosen.
#[test]
fn preempted_continuation_is_repeated_by_an_ordinary_round() {
    with_nodes(3, async |cluster| {
        let keys @ [secondary, _] = open_accounts(cluster, 3, 3).await;
        cluster.set_call_faults(|_, _, request| {
            is_continuation(request).then_some(CallFault::Delay(Duration::from_millis(15)))
        });
        let read = async {
            while !cluster
                .take_calls()
                .iter()
                .any(|(.., request)| is_continuation(request))
            {
                cluster.sleep(Duration::from_millis(1)).await;
            }
            cluster.set_up(3, false);
            let text = format!("SELECT v FROM ks.a WHERE k = {secondary}");
            let restore = async {
                cluster.sleep(Duration::from_millis(5)).await;
                cluster.set_up(3, true);
            };
            join(result_of(cluster, 1, &text), restore).await.0
        };
        assert_eq!(join(credit(cluster, 3, &keys, Quorum), read).await.1, "1");
        assert_ended_with(cluster, keys, ["1", "1"]).await;
    });
}
