//! Tests of the sampling of requests, and of the collection of samples.

use super::*;
use crate::testing::{TestCluster, host, with_nodes};
use quorate_predict::{NEVER, measure};
use quorate_types::ConsistencyLevel::{One, Quorum};
use quorate_types::ProtocolBug;

const WINDOW: Duration = Duration::from_mins(1);
const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";

/// Lets the writes end, and collects their samples on node 1.
async fn collect(cluster: &TestCluster) -> Result<Collected, RequestError> {
    cluster.sleep(Duration::from_secs(1)).await;
    cluster
        .node(1)
        .consistency()
        .collect(&[cluster.table().id], WINDOW)
        .await
}

#[test]
fn samples_of_all_coordinators_are_collected_until_they_age_out() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 3_600);
        let early = collect(cluster).await.unwrap_err();
        assert!(early.to_string().contains("admin finalize"), "{early}");
        cluster.finalize();
        cluster.set_latency(Duration::from_millis(10));
        for number in 1..=3 {
            cluster.execute(number, INSERT, One).await.unwrap();
        }
        cluster
            .execute(2, "SELECT v FROM ks.t WHERE k = 2", Quorum)
            .await
            .unwrap();
        let samples = &collect(cluster).await.unwrap().tables[&table.id];
        assert_eq!(
            (samples.writes.len(), samples.reads.len()),
            (3, 1),
            "{samples:?}"
        );
        let read = &samples.reads[0];
        assert_eq!(
            (read.coordinator, read.level, read.replies.len()),
            (host(2), Quorum, 2)
        );
        let measured = measure(&cluster.node(1).current_metadata(), &table, samples);
        let median = measured.staleness.quantile(0.5).unwrap();
        assert!((10_000..=20_000).contains(&median), "{samples:?}");
        cluster.sleep(WINDOW).await;
        assert!(collect(cluster).await.unwrap().tables.is_empty());
    });
}

#[test]
fn hinted_replica_is_stale_at_every_delay() {
    let longest_staleness = || {
        with_nodes(3, async |cluster| {
            let table = cluster.create_table(3, 3_600);
            cluster.finalize();
            cluster.set_up(3, false);
            cluster.execute(2, INSERT, Quorum).await.unwrap();
            let collected = collect(cluster).await.unwrap();
            assert_eq!(collected.unreachable, [host(3)]);
            let metadata = cluster.node(1).current_metadata();
            measure(&metadata, &table, &collected.tables[&table.id])
                .staleness
                .quantile(1.0)
        })
    };
    assert_eq!(longest_staleness(), Some(NEVER));
    if cfg!(debug_assertions) {
        ProtocolBug::inject(Some(ProtocolBug::SamplesOmitHinted));
        let with_bug = longest_staleness();
        ProtocolBug::inject(None);
        assert_ne!(with_bug, Some(NEVER));
    }
}
