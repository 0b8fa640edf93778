//! An idempotency key alone keeps a counter update from being counted twice. A marked first attempt needs no
//! more replicas than its level.

use anyhow::ensure;
use quorate_client::proto::{Consistency, Options};
use quorate_tests::{Setup, integer, rows_of, until, with_cluster};
use std::time::Duration;
use uuid::Uuid;

const WITHIN: Duration = Duration::from_mins(1);
const COUNTERS: usize = 20;

fn with_new_key(level: Consistency) -> Options {
    Options {
        consistency: level.into(),
        operation: Uuid::now_v1(&[1; 6]).as_bytes().to_vec().into(),
        ..Options::default()
    }
}

#[test]
fn unmarked_retry_after_a_crash_is_counted_once() -> anyhow::Result<()> {
    let setup = Setup::nodes(3)
        .set("hinted_handoff=false")
        .set("repair_interval_ms=0");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE shop.n (k int PRIMARY KEY, c counter)",
        ] {
            client.execute(statement, ()).await?;
        }
        let add = |key: usize| format!("UPDATE shop.n SET c = c + 1 WHERE k = {key}");
        let node = cluster.direct(2)?;
        let sees_up = async |count: usize| {
            until("node 2 knows the live nodes", WITHIN, async || {
                let status = node.status().await?;
                ensure!(status.nodes.iter().filter(|peer| peer.up).count() == count);
                Ok(())
            })
            .await
        };
        let attempts = [Consistency::Quorum; COUNTERS].map(with_new_key);
        let send_all = async || {
            for (key, options) in attempts.iter().enumerate() {
                node.execute_with(&add(key), Vec::new(), options.clone())
                    .await?;
            }
            anyhow::Ok(())
        };
        cluster.stop(3).await?;
        sees_up(2).await?;
        send_all().await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        cluster.kill(1)?;
        sees_up(2).await?;
        send_all().await?;
        let counts = rows_of(
            node.execute("SELECT c FROM shop.n", Vec::new(), Consistency::Quorum)
                .await?,
        );
        ensure!(counts == vec![vec![integer(1)]; COUNTERS], "{counts:?}");

        // The first attempt of this update went to the node that has crashed.
        let retry = Options {
            operation_repeated: true,
            ..with_new_key(Consistency::Quorum)
        };
        node.execute_with(&add(0), Vec::new(), retry).await?;
        cluster.pause(3)?;
        let first = Options {
            operation_first: true,
            ..with_new_key(Consistency::One)
        };
        node.execute_with(&add(0), Vec::new(), first).await?;
        cluster.resume(3)
    })
}
