//! What a node forgets, and when.

use super::*;
use crate::testing::Town;
use crate::testing::host;
use crate::testing::with_datacenters;
use crate::testing::with_nodes;
use bytes::Bytes;
use futures_util::FutureExt;
use quorate_cluster::Access;
use quorate_data::register::write_promise;
use quorate_types::Ballot;
use quorate_types::ConsistencyLevel;
use quorate_types::Token;

const DAY: u32 = 86_400;

fn with_replicas(town: &Town, count: u32) -> Metadata {
    town.changed(&format!(
        "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}}"
    ))
}

#[test]
fn who_gains_ranges_forgets_first_what_it_has_there_and_who_has_lost_them_forgets_later() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, DAY).id;
        for key in 0..20 {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            let all = ConsistencyLevel::All;
            town.execute(1, &insert, all).await.unwrap();
        }
        let node = town.node(1);
        let count = || node.engine().count(table);
        let lost = Town::moved(with_replicas(town, 1));
        town.tell(&lost);
        assert_eq!(count(), 20, "for the space only");
        let keyspace = lost.keyspace("ks").unwrap();
        let ranges = lost.replica_ranges(keyspace).into_iter();
        let own: Vec<TokenRange> = ranges
            .filter(|(_, set)| set.is_natural(host(1)))
            .map(|(range, _)| range)
            .collect();
        let keys = (0_i32..20).map(|key| Token::of_key(&key.to_be_bytes()));
        let own = keys.filter(|token| own.iter().any(|range| range.contains(*token)));
        let own = own.count();
        assert!((1..20).contains(&own), "{own}: the rows tell nothing");
        town.tell(&with_replicas(town, 3));
        assert_eq!(count(), own, "MO1");
        let back = Town::moved(node.current_metadata().as_ref().clone());
        town.tell(&back);
        town.tell(&Town::moved(with_replicas(town, 1)));
        node.movements().forget_lost_ranges().await.unwrap();
        assert_eq!(count(), own);
    });
}

#[test]
fn a_write_does_not_count_when_a_movement_begins_while_it_is_made_durable() {
    with_nodes(3, async |town| {
        let table = town.create_table(1, DAY).id;
        let node = town.node(1);
        let mutation = Mutation::new(table, node.context().epoch(), Bytes::from_static(&[0; 4]));
        let mut applied = pin!(node.replica().apply_planned(Access::Write, mutation.into()));
        assert!(applied.as_mut().now_or_never().is_none());
        town.tell(&with_replicas(town, 3));
        assert!(applied.await.unwrap_err().is_stale, "MV2");
    });
}

#[test]
fn a_range_is_not_settled_with_a_replica_that_lost_power_meanwhile() {
    with_nodes(2, async |town| {
        let (table, node) = (town.create_table(2, DAY).id, town.node(1));
        let comparison = Comparison {
            only_read: Vec::new(),
            node: node.comparer(),
            table,
            epoch: node.context().epoch(),
            hosts: vec![host(1), host(2)],
            occasion: Occasion::Settling,
        };
        let mut left = Some(TokenRange::FULL);
        let mut compared = Box::pin(comparison.repair(&mut left, None));
        assert!(compared.as_mut().now_or_never().is_none());
        town.sleep(RETRY_PAUSE).await;
        town.node(2).engine().lose_power(table);
        compared.await.unwrap_err();
        assert_eq!(left, Some(TokenRange::FULL), "CM2");
    });
}

#[test]
fn registers_are_compared_where_a_page_ends_between_two_keys_of_one_token() {
    with_nodes(2, async |town| {
        let (table, node) = (town.create_table(2, DAY).id, town.node(1));
        // Murmur3 backwards, from a token near the end of the ring.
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
        let comparison = Comparison {
            only_read: Vec::new(),
            node: node.comparer(),
            table,
            epoch: node.context().epoch(),
            hosts: vec![host(1), host(2)],
            occasion: Occasion::Settling,
        };
        comparison
            .repair(&mut Some(TokenRange::FULL), None)
            .await
            .unwrap();
        assert_eq!(town.node(2).engine().count(table), 501);
    });
}

#[test]
fn nobody_stands_in_for_a_node_that_is_back() {
    with_nodes(3, async |town| {
        town.create_table(1, DAY);
        let mut metadata = with_replicas(town, 3);
        let copying = metadata.movement.clone().unwrap();
        for host in &copying.waits_for {
            let report = Transformation::Movement(MovementChange::Report {
                movement: copying.id,
                step: copying.step,
                host: *host,
            });
            metadata = metadata.apply(&report).unwrap().0;
        }
        town.tell(&metadata);
        let (node, settling) = (town.node(1), metadata.movement.clone().unwrap());
        assert!(settling.waits_for.contains(&host(2)));
        town.set_up(2, false);
        // No comparison comes to an end.
        town.silence(3, true);
        let mut part = Box::pin(
            node.movements()
                .take_part(&metadata, &settling, host(2), true),
        );
        assert!(part.as_mut().now_or_never().is_none());
        town.set_up(2, true);
        town.sleep(2 * RETRY_PAUSE).await;
        assert_eq!(part.now_or_never(), Some(Ok(())));
    });
}

fn with_factors(town: &Town, factors: &str) -> Metadata {
    town.changed(&format!(
        "ALTER KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
    ))
}

#[test]
fn giving_up_a_datacenter_is_no_harm() {
    with_datacenters(3, 1, async |town| {
        town.create_table(3, DAY);
        town.tell(&Town::moved(with_factors(town, "'dc1': 3, 'dc2': 1")));
        town.set_up(3, false);
        assert!(
            !town
                .node(1)
                .movements()
                .is_harmed_by_movement(&with_factors(town, "'dc1': 3"))
        );
    });
}

#[test]
fn no_table_is_truncated_behind_the_back_of_a_datacenter() {
    with_datacenters(3, 1, async |town| {
        town.create_table(3, DAY);
        town.tell(&Town::moved(with_factors(town, "'dc1': 3, 'dc2': 1")));
        town.set_up(4, false);
        let refused = town.execute(1, "TRUNCATE ks.t", ConsistencyLevel::One);
        assert_eq!(refused.await.unwrap_err().name(), "Unavailable");
    });
}

#[test]
fn full_replicas_are_spared_if_the_gaining_one_preserves_majorities() {
    with_nodes(3, async |town| {
        let table = town.create_table(2, DAY).id;
        let set = with_replicas(town, 3)
            .replicas_in(table, Token::MAX)
            .unwrap();
        let all: Vec<HostId> = set.all().map(|one| one.host_id).collect();
        let [first, second, gaining] = all[..] else {
            panic!("{all:?}")
        };
        assert_eq!(spared(&set, &all, |host| host == first), [first]);
        assert_eq!(spared(&set, &all, |host| host == gaining), []);
        assert_eq!(spared(&set, &all, |host| host != gaining), [first, second]);
    });
}

#[test]
fn full_replicas_are_not_spared_if_a_quorum_write_could_end_up_on_a_minority() {
    with_nodes(5, async |town| {
        let table = town.create_table(5, DAY).id;
        let set = with_replicas(town, 3)
            .replicas_in(table, Token::MAX)
            .unwrap();
        let all: Vec<HostId> = set.all().map(|one| one.host_id).collect();
        let mut spared_hosts: Vec<HostId> = set.losing().map(|one| one.host_id).collect();
        assert_eq!(spared(&set, &all, |_| true), spared_hosts);

        let staying = all[0];
        spared_hosts = spared(&set, &all, |host| host == staying);
        assert_eq!(spared_hosts, [staying], "the two others are a majority");
        assert_eq!(spared(&set, &all[..2], |host| host == staying), []);
    });
}
