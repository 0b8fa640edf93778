//! Tests of a coordinator whose replicas cannot keep up.

use crate::NodeConfig;
use crate::testing::{CallFault, Faults, TestCluster, with_config, with_nodes};
use futures_util::future::{join, join_all};
use quorate_coordinator::RequestOutcome;
use quorate_request::{Execute, Frontend, Memory, Options, Share, Statement};
use quorate_types::{ConsistencyLevel, RequestError};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const WRITE: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";

async fn execute(cluster: &TestCluster, share: &Share, text: &str) -> Result<(), RequestError> {
    let request = Execute {
        statement: Statement::Text(text.to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(ConsistencyLevel::All),
            share: Some(share.clone()),
            ..Options::default()
        },
    };
    cluster.node(1).execute(request).await.map(drop)
}

/// Sends `count` writes through one connection, 10 ms apart.
async fn write_steadily(
    cluster: &TestCluster,
    share: &Share,
    count: u32,
) -> Vec<Result<(), RequestError>> {
    let write = |number: u32| async move {
        cluster.sleep(Duration::from_millis(10) * number).await;
        execute(cluster, share, WRITE).await
    };
    join_all((0..count).map(write)).await
}

fn refusals(results: &[Result<(), RequestError>]) -> usize {
    let is_refusal = |result: &&Result<_, _>| matches!(result, Err(RequestError::Overloaded(_)));
    results.iter().filter(is_refusal).count()
}

#[test]
fn three_times_the_capacity_of_a_replica_is_refused_without_effect() {
    const SERVICE_MICROS: u64 = 30_000;
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 60);
        let (node, busy_until) = (cluster.node(1), AtomicU64::new(0));
        cluster.set_call_faults(move |_, _, _| {
            let now = node.now().0;
            let done = busy_until.load(Ordering::Relaxed).max(now) + SERVICE_MICROS;
            busy_until.store(done, Ordering::Relaxed);
            Some(CallFault::Delay(Duration::from_micros(done - now)))
        });
        let share = Memory::new(64 << 20).share();
        let applied_before = cluster.node(1).engine().applied();
        let read_system_table = async {
            cluster.sleep(Duration::from_secs(2)).await;
            execute(cluster, &share, "SELECT key FROM system.local").await
        };
        let (results, read) = join(write_steadily(cluster, &share, 450), read_system_table).await;
        assert_eq!(read, Ok(()));
        let served = results.iter().flatten().count();
        assert!((150..250).contains(&served), "{served}");
        assert_eq!(refusals(&results), 450 - served);
        assert_eq!(cluster.node(1).engine().applied() - applied_before, served);
    });
}

#[test]
fn a_silent_replica_is_not_reported_as_overload() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 60);
        cluster.silence(2, true);
        let results = write_steadily(cluster, &Memory::new(64 << 20).share(), 300).await;
        assert_eq!(refusals(&results), 0);
    });
}

#[test]
fn large_writes_wait_for_room_until_they_could_not_finish() {
    let config = NodeConfig {
        // Each write then takes all room.
        log_queue_bytes: 16 << 10,
        ..NodeConfig::default()
    };
    with_config(2, 0, &config, async |cluster| {
        cluster.create_table(2, 60);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD b text"));
        cluster.set_latency(Duration::from_millis(400));
        let share = Memory::new(64 << 20).share();
        let text = format!("UPDATE ks.t SET b = '{}' WHERE k = 1", "x".repeat(4_000));
        let applied_before = cluster.node(2).engine().applied();
        let results = join_all((0..10).map(|_| execute(cluster, &share, &text))).await;
        assert_eq!(results.iter().flatten().count(), 4);
        assert_eq!(refusals(&results), 6);
        assert_eq!(cluster.node(2).engine().applied() - applied_before, 4);
    });
}

#[test]
fn a_write_that_needs_a_lagging_local_replica_is_refused_before_it_is_sent() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 60);
        cluster.node(1).engine().set_faults(Faults {
            is_behind_on_writes: true,
            ..Faults::default()
        });
        let applied_before = cluster.node(2).engine().applied();
        let refused = cluster.execute(1, WRITE, ConsistencyLevel::All).await;
        assert!(matches!(refused, Err(RequestError::Overloaded(_))));
        assert_eq!(cluster.node(2).engine().applied(), applied_before);
        let written = cluster.execute(1, WRITE, ConsistencyLevel::Quorum).await;
        written.unwrap();
    });
}

#[test]
fn writes_that_need_a_lagging_remote_replica_pause_after_its_refusal() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 60);
        cluster.node(2).engine().set_faults(Faults {
            is_behind_on_writes: true,
            ..Faults::default()
        });
        let write = async |level| cluster.execute(1, WRITE, level).await;
        let first = write(ConsistencyLevel::All).await;
        assert!(matches!(first, Err(RequestError::WriteFailure { .. })));
        cluster.sleep(Duration::from_millis(10)).await;
        let applied_before = cluster.node(3).engine().applied();
        let second = write(ConsistencyLevel::All).await;
        assert!(matches!(second, Err(RequestError::Overloaded(_))));
        assert_eq!(cluster.node(3).engine().applied(), applied_before);
        write(ConsistencyLevel::Quorum).await.unwrap();

        cluster.sleep(Duration::from_millis(10)).await;
        cluster.node(2).engine().set_faults(Faults::default());
        cluster.sleep(Duration::from_millis(100)).await;
        write(ConsistencyLevel::All).await.unwrap();
    });
}

#[test]
fn a_write_that_a_lagging_remote_replica_refuses_names_the_overload() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 60);
        cluster.node(2).engine().set_faults(Faults {
            is_behind_on_writes: true,
            ..Faults::default()
        });
        let request = Execute {
            statement: Statement::Text(WRITE.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(ConsistencyLevel::All),
                ..Options::default()
            },
        };
        let failure = cluster.node(1).execute_reported(request).await.unwrap_err();
        assert!(matches!(failure.error, RequestError::WriteFailure { .. }));
        assert_eq!(failure.outcome, Some(RequestOutcome::Indeterminate));
        assert!(failure.message().contains("OVERLOADED from /"));
    });
}
