//! Tests writes from node 1 to a second datacenter, which consists of the nodes 4 to 6.

use crate::World;
use crate::context::fence::Cause;
use crate::testing::{CallFault, Faults, TestCluster, host, with_datacenters};
use quorate_internode::{ForwardStep, Handler, PeerReply, PeerRequest};
use quorate_types::ConsistencyLevel::{self, All, EachQuorum};
use std::time::Duration;

const REMOTE: [u32; 3] = [4, 5, 6];
const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
/// A delay that exceeds the wait of a claim, and makes a node silent.
const CONGESTION: CallFault = CallFault::Delay(Duration::from_millis(950));

fn create_schema(cluster: &TestCluster) {
    for text in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 3}",
        "CREATE TABLE ks.t (k int PRIMARY KEY, v int)",
        "CREATE TABLE ks.n (k int PRIMARY KEY, c counter)",
    ] {
        cluster.publish(&cluster.changed(text));
    }
}

fn with_forwarding<T>(test: impl AsyncFnOnce(&TestCluster) -> T) -> T {
    with_datacenters(3, 3, async |cluster| {
        create_schema(cluster);
        cluster.finalize();
        test(cluster).await
    })
}

/// Returns the number of mutations that cross between the datacenters for a statement, and its latency.
async fn run(cluster: &TestCluster, text: &str, level: ConsistencyLevel) -> (usize, Duration) {
    cluster.take_calls();
    let started = cluster.node(1).now();
    cluster.execute(1, text, level).await.expect(text);
    let latency = cluster.node(1).now().since(started);
    let calls = cluster.take_calls().into_iter();
    let crossing = calls.filter(|(from, to, _)| (*from > host(3)) != (*to > host(3)));
    let copies = crossing.filter(|(.., request)| has_mutation(request));
    (copies.count(), latency)
}

fn has_mutation(request: &PeerRequest) -> bool {
    match request {
        PeerRequest::Forward(forward) => !forward.mutation.is_empty(),
        PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_) | PeerRequest::Hint { .. } => true,
        _ => false,
    }
}

/// Returns the forwarder of `INSERT` and one of its recipients.
async fn find_route(cluster: &TestCluster) -> [u32; 2] {
    cluster.take_calls();
    cluster.execute(1, INSERT, All).await.unwrap();
    let mut calls = cluster.take_calls().into_iter();
    let copy = calls.find(|(from, _, request)| *from > host(3) && has_mutation(request));
    let (from, to, _) = copy.unwrap();
    [from, to].map(|host| host.0.as_u128() as u32)
}

/// Lets these nodes send probes until they have found the silent ones.
async fn probe_from(cluster: &TestCluster, probers: &[u32]) {
    for number in probers {
        let context = cluster.node(*number).context().clone();
        context.world.spawn(context.prober.clone().run());
    }
    cluster.sleep(Duration::from_secs(2)).await;
}

fn applied(cluster: &TestCluster) -> [usize; 3] {
    REMOTE.map(|number| cluster.node(number).engine().applied())
}

async fn assert_only_hinted(cluster: &TestCluster, faulty: u32, hints: usize) {
    let node = cluster.node(1);
    cluster.sleep(node.config().write_timeout * 2).await;
    for number in REMOTE {
        let expected = if number == faulty { hints } else { 0 };
        assert_eq!(node.engine().hints_for(host(number)), expected, "{number}");
    }
}

#[test]
fn each_mutation_crosses_once_from_the_format_level_that_allows_it() {
    with_datacenters(3, 3, async |cluster| {
        create_schema(cluster);
        assert_eq!(run(cluster, INSERT, All).await.0, 3);
        cluster.finalize();
        let batch =
            "BEGIN BATCH DELETE FROM ks.t WHERE k = 2; DELETE FROM ks.t WHERE k = 3; APPLY BATCH";
        for (text, mutations) in [
            (INSERT, 1),
            (batch, 2),
            ("UPDATE ks.n SET c = c + 1 WHERE k = 1", 1),
        ] {
            let before = applied(cluster);
            assert_eq!(run(cluster, text, All).await.0, mutations, "{text}");
            assert_eq!(
                applied(cluster),
                before.map(|count| count + mutations),
                "{text}"
            );
        }
    });
}

#[test]
fn silent_forwarder_is_bypassed_in_time_and_then_avoided() {
    let mut copies = REMOTE.map(|silent| {
        with_forwarding(async |cluster| {
            cluster.silence(silent, true);
            let (copies, latency) = run(cluster, INSERT, EachQuorum).await;
            assert!(latency <= cluster.node(1).config().write_timeout / 4);
            assert_eq!(run(cluster, INSERT, EachQuorum).await, (1, Duration::ZERO));
            assert_only_hinted(cluster, silent, 2).await;
            copies
        })
    });
    copies.sort_unstable();
    assert_eq!(copies, [1, 1, 2]);
}

#[test]
fn distant_forwarder_that_hangs_is_bypassed_in_time_although_all_are_avoided() {
    with_forwarding(async |cluster| {
        let [forwarder, _] = find_route(cluster).await;
        let node = cluster.node(1);
        for number in REMOTE {
            node.context().forwarding.avoid(host(number), node.now());
        }
        cluster.set_latency(node.config().write_timeout / 6);
        cluster.silence(forwarder, true);
        assert_eq!(run(cluster, INSERT, EachQuorum).await.0, 2);
    });
}

#[test]
fn silent_recipient_does_not_stop_forwarding_to_the_healthy_one() {
    // The coordinator writes to the recipient directly unless it finds it silent too.
    for (probers, copies) in [(&[4, 5, 6][..], 2), (&[1, 4, 5, 6], 1)] {
        with_forwarding(async |cluster| {
            let [_, recipient] = find_route(cluster).await;
            cluster.silence(recipient, true);
            probe_from(cluster, probers).await;
            assert_eq!(
                run(cluster, INSERT, EachQuorum).await,
                (copies, Duration::ZERO)
            );
            assert_only_hinted(cluster, recipient, 1).await;
        });
    }
}

#[test]
fn forwarder_with_a_full_queue_is_replaced_at_once() {
    with_forwarding(async |cluster| {
        let [forwarder, _] = find_route(cluster).await;
        cluster.set_call_faults(move |_, to, _| {
            (to == host(forwarder)).then_some(CallFault::QueueFull)
        });
        for _ in 0..2 {
            assert_eq!(run(cluster, INSERT, EachQuorum).await, (1, Duration::ZERO));
        }
        assert_only_hinted(cluster, forwarder, 2).await;
    });
}

#[test]
fn forwarder_that_replies_as_if_to_a_claim_gets_a_hint() {
    with_forwarding(async |cluster| {
        let [forwarder, _] = find_route(cluster).await;
        cluster.set_call_faults(move |_, to, _| {
            (to == host(forwarder)).then_some(CallFault::NotForwarded)
        });
        cluster.execute(1, INSERT, EachQuorum).await.unwrap();
        assert_only_hinted(cluster, forwarder, 1).await;
    });
}

#[test]
fn copy_that_the_forwarder_cannot_queue_is_sent_directly_at_once() {
    with_forwarding(async |cluster| {
        let link = find_route(cluster).await.map(host);
        cluster.set_call_faults(move |from, to, _| {
            ([from, to] == link).then_some(CallFault::QueueFull)
        });
        for copies in [2, 1] {
            assert_eq!(run(cluster, INSERT, All).await, (copies, Duration::ZERO));
        }
    });
}

#[test]
fn forwarding_continues_when_congestion_makes_every_replica_silent() {
    with_forwarding(async |cluster| {
        cluster
            .set_call_faults(|from, to, _| (from <= host(3) && to > host(3)).then_some(CONGESTION));
        probe_from(cluster, &[1]).await;
        let context = cluster.node(1).context().clone();
        assert_eq!(context.silence.hosts(), REMOTE.map(host));
        assert_eq!(run(cluster, INSERT, All).await.0, 1);
    });
}

#[test]
fn forwarding_continues_when_congestion_delays_every_mutation() {
    with_forwarding(async |cluster| {
        cluster.set_call_faults(|from, to, request| {
            (from <= host(3) && to > host(3) && has_mutation(request)).then_some(CONGESTION)
        });
        let mut copies = Vec::new();
        for key in 0..8 {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            copies.push(run(cluster, &insert, All).await.0);
        }
        // The first delay looks like the fault of one forwarder.
        assert_eq!(copies, [2, 1, 1, 1, 1, 1, 1, 1]);
    });
}

#[test]
fn stalled_replica_delays_no_other_and_stays_pending_for_barriers() {
    for stalled in REMOTE {
        with_forwarding(async |cluster| {
            cluster.node(stalled).engine().set_faults(Faults {
                writes_stall: true,
                ..Faults::default()
            });
            assert_eq!(run(cluster, INSERT, EachQuorum).await, (1, Duration::ZERO));
            for number in REMOTE {
                let pending = cluster
                    .node(1)
                    .context()
                    .requests
                    .writes_pending_for(host(number));
                assert_eq!(pending.len(), usize::from(number == stalled));
            }
        });
    }
}

/// **FN1**, **FW2**.
#[test]
fn fenced_replica_rejects_a_forwarded_write_and_gets_a_hint() {
    for fenced in REMOTE {
        with_forwarding(async |cluster| {
            let node = cluster.node(fenced);
            node.context()
                .fence
                .raise(Cause::LostWrites("test".to_owned()));
            assert_eq!(run(cluster, INSERT, EachQuorum).await.1, Duration::ZERO);
            assert_only_hinted(cluster, fenced, 1).await;
            assert_eq!(node.engine().applied(), 0);
        });
    }
}

#[test]
fn replicas_that_cannot_reach_each_other_are_written_directly_at_once() {
    with_forwarding(async |cluster| {
        for node in REMOTE.map(|number| cluster.node(number)) {
            for peer in REMOTE {
                node.context().liveness.set(host(peer), false, node.now());
            }
        }
        for _ in 0..4 {
            assert_eq!(run(cluster, INSERT, All).await, (3, Duration::ZERO));
        }
        cluster.sleep(Duration::from_secs(10)).await;
        assert_eq!(applied(cluster), [4; 3]);
    });
}

/// **FW1**.
#[test]
fn late_copy_is_not_applied_and_its_claim_is_checked_against_a_truncation() {
    with_forwarding(async |cluster| {
        cluster.take_calls();
        cluster.execute(1, INSERT, All).await.unwrap();
        let header = cluster.node(1).context().calls.message_header();
        let mut replies = Vec::new();
        // In reverse order, the copies precede the claims.
        for (from, to, request) in cluster.take_calls().into_iter().rev() {
            let PeerRequest::Forward(forward) = &request else {
                continue;
            };
            if !matches!(forward.step, ForwardStep::Copy(_)) {
                cluster.publish(&cluster.changed("TRUNCATE ks.t"));
            }
            let node = cluster.node(to.0.as_u128() as u32);
            replies.push(
                node.handle(from, header, Duration::from_secs(1), request)
                    .await,
            );
        }
        assert_eq!(replies[..2], [PeerReply::Done, PeerReply::Done]);
        assert_eq!(
            replies[2..],
            [PeerReply::Stale, PeerReply::Stale, PeerReply::Stale]
        );
        assert_eq!(applied(cluster), [1; 3]);
    });
}
