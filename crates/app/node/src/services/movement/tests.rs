//! Tests of range movement and cleanup.

use super::guard::{is_harmed_by_links, is_harmed_by_movement};
use super::*;
use crate::context::liveness::DOWN_NODE_TIMEOUT;
use crate::testing::{Faults, TestCluster, host, with_datacenters, with_nodes};
use bytes::Bytes;
use futures_util::FutureExt;
use quorate_cluster::Access;
use quorate_data::paxos_state::write_promise;
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_types::{Ballot, ConsistencyLevel, Token};

const DAY: u32 = 86_400;

fn with_replicas(cluster: &TestCluster, count: u32) -> Metadata {
    cluster.changed(&format!(
        "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}}"
    ))
}

#[test]
fn gained_ranges_are_cleared_before_streaming_and_lost_ranges_afterwards() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, DAY).id;
        for key in 0..20 {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            let all = ConsistencyLevel::All;
            cluster.execute(1, &insert, all).await.unwrap();
        }
        let node = cluster.node(1);
        let count = || node.engine().count(table);
        let lost = TestCluster::moved(with_replicas(cluster, 1));
        cluster.publish(&lost);
        assert_eq!(count(), 20, "for the space only");
        let keyspace = lost.keyspace("ks").unwrap();
        let ranges = lost.topology().replica_ranges(keyspace).into_iter();
        let own: Vec<TokenRange> = ranges
            .filter(|(_, set)| set.is_natural(host(1)))
            .map(|(range, _)| range)
            .collect();
        let keys = (0_i32..20).map(|key| Token::of_key(&key.to_be_bytes()));
        let own = keys.filter(|token| own.iter().any(|range| range.contains(*token)));
        let own = own.count();
        assert!((1..20).contains(&own), "{own}: the rows tell nothing");
        cluster.publish(&with_replicas(cluster, 3));
        assert_eq!(count(), own, "MO1");
        let back = TestCluster::moved(node.current_metadata().as_ref().clone());
        cluster.publish(&back);
        cluster.publish(&TestCluster::moved(with_replicas(cluster, 1)));
        node.movements().clean_up_lost_ranges().await.unwrap();
        assert_eq!(count(), own);
    });
}

#[test]
fn a_write_does_not_count_when_a_movement_begins_while_it_is_made_durable() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(1, DAY).id;
        let node = cluster.node(1);
        let mutation = Mutation::new(table, node.context().epoch(), Bytes::from_static(&[0; 4]));
        let mut applied = pin!(node.replica().apply_planned(Access::Write, mutation.into()));
        assert!(applied.as_mut().now_or_never().is_none());
        cluster.publish(&with_replicas(cluster, 3));
        assert!(applied.await.unwrap_err().is_stale, "MV2");
    });
}

#[test]
fn post_streaming_repair_fails_if_a_replica_loses_power() {
    with_nodes(2, async |cluster| {
        let (table, node) = (cluster.create_table(2, DAY).id, cluster.node(1));
        let session = RepairSession {
            read_only: Vec::new(),
            comparer: node.comparer(),
            table,
            epoch: node.context().epoch(),
            hosts: vec![host(1), host(2)],
            trigger: RepairTrigger::PostStreaming,
        };
        let mut left = Some(TokenRange::FULL);
        let mut compared = Box::pin(session.repair(&mut left, None));
        assert!(compared.as_mut().now_or_never().is_none());
        cluster.sleep(RETRY_PAUSE).await;
        cluster.node(2).engine().lose_power(table);
        compared.await.unwrap_err();
        assert_eq!(left, Some(TokenRange::FULL), "CM2");
    });
}

#[test]
fn rows_are_repaired_before_their_paxos_state() {
    with_nodes(2, async |cluster| {
        let (table, node) = (cluster.create_table(2, DAY).id, cluster.node(1));
        cluster.set_up(2, false);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        let one = ConsistencyLevel::One;
        cluster.execute(1, insert, one).await.unwrap();
        cluster.set_up(2, true);
        let epoch = node.context().epoch();
        let mut promised = Mutation::new(table, epoch, 1_i32.to_be_bytes().to_vec().into());
        let ballot = Ballot {
            micros: 9,
            proposer: host(1),
        };
        write_promise(&mut promised, None, ballot);
        node.replica().apply_here(promised.into()).await.unwrap();
        cluster.node(2).engine().set_faults(Faults {
            paxos_state_fails: true,
            ..Faults::default()
        });
        let session = RepairSession {
            read_only: Vec::new(),
            comparer: node.comparer(),
            table,
            epoch,
            hosts: vec![host(1), host(2)],
            trigger: RepairTrigger::PostStreaming,
        };
        let mut left = Some(TokenRange::FULL);
        session.repair(&mut left, None).await.unwrap_err();
        assert_eq!(cluster.node(2).engine().count(table), 1, "CM1");
    });
}

#[test]
fn paxos_state_is_repaired_when_a_page_ends_between_two_keys_of_one_token() {
    with_nodes(2, async |cluster| {
        let (table, node) = (cluster.create_table(2, DAY).id, cluster.node(1));
        // The keys were found by inverting Murmur3 for a token near the end of the ring.
        let twins: [u128; 2] = [
            0x993b_11cf_0006_be0d_9493_c12c_696d_ef0c,
            0x8f9a_3c3a_8266_2d66_46fc_e3ca_96a2_1be5,
        ];
        let [one, other] = twins.map(|key| Token::of_key(&key.to_be_bytes()));
        assert_eq!(one, other);
        for key in (0..499).chain(twins) {
            let mut promised = Mutation::new(
                table,
                node.context().epoch(),
                key.to_be_bytes().to_vec().into(),
            );
            let ballot = Ballot {
                micros: 9,
                proposer: host(1),
            };
            write_promise(&mut promised, None, ballot);
            node.replica().apply_here(promised.into()).await.unwrap();
        }
        let session = RepairSession {
            read_only: Vec::new(),
            comparer: node.comparer(),
            table,
            epoch: node.context().epoch(),
            hosts: vec![host(1), host(2)],
            trigger: RepairTrigger::PostStreaming,
        };
        session
            .repair(&mut Some(TokenRange::FULL), None)
            .await
            .unwrap();
        assert_eq!(cluster.node(2).engine().count(table), 501);
    });
}

#[test]
fn no_node_takes_over_for_a_node_that_is_up_again() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, DAY);
        let mut metadata = with_replicas(cluster, 3);
        let copying = metadata.movement.clone().unwrap();
        for host in &copying.waits_for {
            let report = Transformation::Movement(MovementChange::Report {
                movement: copying.id,
                step: copying.step,
                host: *host,
            });
            metadata = metadata.apply(&report).unwrap().0;
        }
        cluster.publish(&metadata);
        let (node, settling) = (cluster.node(1), metadata.movement.clone().unwrap());
        assert!(settling.waits_for.contains(&host(2)));
        cluster.set_up(2, false);
        // No repair can finish.
        cluster.silence(3, true);
        let mut part = Box::pin(node.movements().perform_step(
            &metadata,
            &settling,
            Assignment {
                host: host(2),
                yields: true,
            },
        ));
        assert!(part.as_mut().now_or_never().is_none());
        cluster.set_up(2, true);
        cluster.sleep(2 * RETRY_PAUSE).await;
        assert_eq!(part.now_or_never(), Some(Ok(())));
    });
}

fn with_factors(cluster: &TestCluster, factors: &str) -> Metadata {
    cluster.changed(&format!(
        "ALTER KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
    ))
}

#[test]
fn abandoning_a_datacenter_does_not_count_as_harm() {
    with_datacenters(3, 1, async |cluster| {
        cluster.create_table(3, DAY);
        cluster.publish(&TestCluster::moved(with_factors(
            cluster,
            "'dc1': 3, 'dc2': 1",
        )));
        cluster.set_up(3, false);
        assert!(!is_harmed_by_movement(
            &cluster.node(1).movements().context.peers,
            &with_factors(cluster, "'dc1': 3")
        ));
    });
}

#[test]
fn movement_that_needs_a_broken_link_is_harmful_on_every_node() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, DAY);
        let node = cluster.node(1);
        let (context, raised) = (node.context(), with_replicas(cluster, 2));
        assert!(!is_harmed_by_links(&context.peers, &raised));
        let unreached = [host(1), host(2)].into();
        context.links.update(|table| table.set(host(3), unreached));
        assert!(!is_harmed_by_movement(&context.peers, &raised));
        assert!(is_harmed_by_links(&context.peers, &raised));
    });
}

#[test]
fn enabling_a_mode_is_given_up_for_an_absent_node_only_before_level_6() {
    with_datacenters(3, 1, async |cluster| {
        cluster.finalize();
        cluster.create_table(3, DAY);
        cluster.publish(&TestCluster::moved(with_factors(cluster, "'dc1': 3")));
        let mut enabling = cluster.changed("ALTER TABLE ks.t WITH transactional_mode = 'full'");
        let node = cluster.node(1);
        cluster.set_up(4, false);
        assert!(!is_harmed_by_movement(
            &node.movements().context.peers,
            &enabling
        ));
        cluster.sleep(2 * DOWN_NODE_TIMEOUT).await;
        assert!(!is_harmed_by_movement(
            &node.movements().context.peers,
            &enabling
        ));
        enabling.level = quorate_cluster::Level(5);
        assert!(is_harmed_by_movement(
            &node.movements().context.peers,
            &enabling
        ));
    });
}

#[test]
fn truncate_does_not_bypass_a_datacenter() {
    with_datacenters(3, 1, async |cluster| {
        cluster.create_table(3, DAY);
        cluster.publish(&TestCluster::moved(with_factors(
            cluster,
            "'dc1': 3, 'dc2': 1",
        )));
        cluster.set_up(4, false);
        let refused = cluster.execute(1, "TRUNCATE ks.t", ConsistencyLevel::One);
        assert_eq!(refused.await.unwrap_err().name(), "Unavailable");
    });
}

#[test]
fn large_row_is_streamed_in_parts() {
    let config = crate::NodeConfig {
        mutation_bytes_max: 4 << 10,
        ..Default::default()
    };
    crate::testing::with_config(2, 0, &config, async |cluster| {
        cluster.finalize();
        let table = cluster.create_table(2, DAY).id;
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD m map<int, text>"));
        for key in 0..40 {
            let value = "x".repeat(500);
            let update = format!("UPDATE ks.t SET m[{key}] = '{value}' WHERE k = 1");
            let all = ConsistencyLevel::All;
            cluster.execute(1, &update, all).await.unwrap();
        }
        let node = cluster.node(2);
        let range = TokenRange::only(Token::of_key(&1_i32.to_be_bytes()));
        let cleared = node.engine().clear(table, vec![range]);
        cleared.await.unwrap();
        let metadata = node.current_metadata();
        let mut sources = metadata
            .replicas_in(table, range.end())
            .unwrap()
            .natural
            .to_vec();
        sources.retain(|source| source.host_id == host(1));
        let now = node.context().clock.expiry_time();
        let whole = ReadCommand::all_of((table, metadata.epoch), ReadTarget::Copy(range), now, 1);
        let in_parts = ReadCommand {
            cells: crate::context::row_parts::first_part(
                &node.context().cluster,
                &node.context().config,
            ),
            ..whole.clone()
        };
        let lanes = lanes::Lanes::default();
        cluster.take_calls();
        let streamed = node.movements().stream_pages(&lanes, &sources, in_parts);
        streamed.await.unwrap();
        assert_eq!(cluster.take_calls().len(), 8);
        let copy = node.engine().read(whole.clone()).await.unwrap();
        let original = cluster.node(1).engine().read(whole).await.unwrap();
        assert!(copy.bytes() > 20_000 && copy == original);
    });
}

#[test]
fn the_pieces_of_a_large_row_are_queued_one_at_a_time() {
    let config = crate::NodeConfig {
        mutation_bytes_max: 512 << 10,
        ..Default::default()
    };
    crate::testing::with_config(1, 0, &config, async |cluster| {
        cluster.create_table(1, 0);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD m map<int, text>"));
        for key in 0..6 {
            let update = format!(
                "UPDATE ks.t SET m[{key}] = '{}' WHERE k = 1",
                "x".repeat(200_000)
            );
            cluster
                .execute(1, &update, ConsistencyLevel::One)
                .await
                .unwrap();
        }
        let (node, table, range) = (cluster.node(1), cluster.table().id, TokenRange::FULL);
        node.engine().set_faults(Faults {
            writes_stall: true,
            ..Faults::default()
        });
        let metadata = node.current_metadata();
        let replicas = metadata.replicas_in(table, range.end()).unwrap();
        let command = ReadCommand::all_of(
            (table, metadata.epoch),
            ReadTarget::Copy(range),
            node.context().clock.expiry_time(),
            1,
        );
        let lanes = lanes::Lanes::default();
        let streamed = node
            .movements()
            .stream_pages(&lanes, &replicas.natural, command);
        select(pin!(streamed), cluster.sleep(RETRY_PAUSE)).await;
        assert_eq!(node.engine().stalled(), 1);
    });
}
