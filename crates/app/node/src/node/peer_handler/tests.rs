//! Tests how long peer requests wait for metadata, and the size of their futures.

use super::*;
use crate::NodeConfig;
use crate::testing::{host, with_config, with_nodes};
use quorate_internode::Handler;

/// A coordinator keeps a client waiting, whose timeout may be much shorter than the node's.
#[test]
fn only_replicas_wait_longer_for_an_epoch_when_timeouts_are_long() {
    for (write_secs, read_secs, replica_secs) in [(1, 1, 1), (60, 8, 4), (60, 60, 30)] {
        let config = NodeConfig {
            write_timeout: Duration::from_secs(write_secs),
            read_timeout: Duration::from_secs(read_secs),
            ..NodeConfig::default()
        };
        with_config(2, 0, &config, async |cluster| {
            cluster.silence(2, true);
            let node = cluster.node(1);
            let unknown = node.context().epoch().next();

            let begun = node.now();
            assert!(!node.metadata_service().catch_up_to(host(2), unknown).await);
            assert_eq!(
                node.now().since(begun),
                Duration::from_secs(1),
                "coordinator"
            );

            let begun = node.now();
            assert!(
                node.metadata_service()
                    .wait_for_plan_epoch(host(2), unknown, None)
                    .await
                    .is_err()
            );
            assert_eq!(
                node.now().since(begun),
                Duration::from_secs(replica_secs),
                "replica"
            );
        });
    }
}

#[test]
fn a_slow_schema_change_delays_only_the_tables_that_it_affects() {
    use crate::testing::Faults;
    use futures_util::FutureExt;
    for (statement, is_served) in [
        ("CREATE TABLE ks.other (k int PRIMARY KEY)", true),
        ("ALTER TABLE ks.t ADD added int", false),
        ("TRUNCATE ks.t", false),
        ("DROP TABLE ks.t", false),
        (
            "CREATE MATERIALIZED VIEW ks.copy AS SELECT * FROM ks.t WHERE k IS NOT NULL PRIMARY KEY (k)",
            false,
        ),
    ] {
        with_nodes(2, async |cluster| {
            cluster.create_table(2, 60);
            let mut upgraded = cluster.changed("CREATE TABLE ks.first (k int PRIMARY KEY)");
            upgraded.level = Level::NEWEST;
            cluster.publish(&upgraded);
            let (node, next) = (cluster.node(1), cluster.changed(statement));
            node.engine().set_faults(Faults {
                schema_stalls: true,
                ..Faults::default()
            });
            let service = node.metadata_service();
            let mut request = pin!(service.wait_for_plan_epoch(
                host(2),
                next.epoch,
                Some((cluster.table().id, Access::Write))
            ));
            assert!((&mut request).now_or_never().is_none());
            assert!(service.publish(next).now_or_never().is_none());
            assert_eq!(request.await.is_ok(), is_served, "{statement}");
        });
    }
}

/// The future is moved for each request, and a larger one makes that copy slow.
#[test]
fn the_future_of_a_peer_request_stays_small() {
    with_nodes(1, async |cluster| {
        let node = cluster.node(1);
        let header = Handler::header(&node);
        let request = PeerRequest::MetadataSnapshot;
        let answer = node.handle(node.me(), header, Duration::ZERO, request);
        assert!(size_of_val(&answer) < 1_500, "{}", size_of_val(&answer));
    });
}
