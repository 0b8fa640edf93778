//! Scenarios for change feeds. Their result is the number of violations that the feed checker finds. This module has
//! their common steps, and those that run the random workload.

mod consumers;
mod drains;
mod named_consumers;
mod outboxes;
mod proposals;

pub(super) use named_consumers::ConsumerScript;

use super::{MOMENT, Scenario, ScenarioRunner};
use crate::cluster::convergence::until;
use crate::cluster::{Cluster, index_of};
use crate::history::feeds::{FeedTable, FeedWrite, WriteKind};
use crate::history::transactions::TransactionOutcome;
use crate::plan::{FeedPlan, NodeIndex, Plan};
use crate::workload::feeds::{self, Consumer, FeedWriter};
use futures_util::future::join;
use quorate_data::field::Field;
use quorate_feed::log::stream_key;
use quorate_feed::{Request, Start};
use quorate_internode::PeerRequest;
use quorate_types::ConsistencyLevel::{self, LocalQuorum, One, Quorum};
use quorate_types::sync::lock;
use quorate_types::{TableId, Token};
use std::sync::Arc;
use std::time::Duration;

/// Long enough for a change to be published and released.
const PASSES: Duration = Duration::from_millis(700);
const TRUNCATE: &str = "TRUNCATE ks.feed_plain";

impl Scenario {
    /// Adapts the common plan to a scenario of this module.
    pub(super) fn with_feeds(self, plan: Plan) -> Plan {
        let (nodes, datacenters, replication_factor) = match self {
            Self::FeedHasFiveReplicas => (5, 1, 5),
            Self::FeedSpansDatacenters => (4, 3, 4),
            Self::OutboxOutlastsRange | Self::TruncateFollowsMovement => (3, 2, 3),
            Self::OutboxOutlastsNode
            | Self::HandoverIsCutShort
            | Self::HandoverIsConfirmedLate
            | Self::HandoverFollowsLoss
            | Self::BatchOutlastsLoss
            | Self::TruncatePrecedesHandover
            | Self::HintOutlastsLoss
            | Self::ChangeArrivesLate
            | Self::WritesPrecedeFeed => (4, 1, 3),
            _ => (3, 1, 3),
        };
        let is_enabled_late = self == Self::WritesPrecedeFeed;
        let has_short_ttl = matches!(self, Self::ChangeIdsExpire | Self::ConsumerIsStopped);
        let feeds = FeedPlan {
            clients: 2,
            think_time: Duration::from_millis(120),
            partitions: 3,
            streams: match self {
                Self::ScanIsInterrupted => 2,
                Self::MembersShareStreams => 8,
                _ => 1,
            },
            ttl_secs: if has_short_ttl { 60 } else { 86_400 },
            large_share: 0.05,
            truncated: None,
            enabled_late: is_enabled_late.then_some(FeedTable::Plain),
            has_close_clocks: true,
            has_images: false,
            members: 0,
        };
        let plan = self.with_default_timing(plan);
        Plan {
            nodes,
            datacenters,
            replication_factor,
            late: Some(0),
            hang_up_share: 0.0,
            write_levels: vec![Quorum, Quorum, LocalQuorum, One],
            hint_window: if is_enabled_late
                || matches!(self, Self::HintOutlastsLoss | Self::BatchOutlastsLoss)
            {
                plan.hint_window
            } else {
                Duration::ZERO
            },
            // This is also the interval of the surveys for the ID watermark.
            sweep_interval: if has_short_ttl {
                Duration::from_mins(2)
            } else {
                plan.sweep_interval
            },
            gc_grace: Duration::from_hours(240),
            barrier_interval: Duration::from_secs(30),
            feeds: Some(feeds),
            ..plan
        }
    }
}

const fn is_write(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_) | PeerRequest::Forward(_)
    )
}

const fn is_pass(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Feed(_))
}

fn pulls_outboxes(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Feed(bytes) if Request::parse(bytes).is_some_and(|request| !request.pulls.is_empty()))
}

const fn is_metadata(request: &PeerRequest) -> bool {
    matches!(
        request,
        PeerRequest::Metadata(_) | PeerRequest::MetadataSnapshot
    )
}

/// A cluster that has the tables of the feed workload. The scripts use the plain table.
pub(super) struct FeedScript {
    runner: ScenarioRunner,
    cluster: Cluster,
    plan: FeedPlan,
}

impl ScenarioRunner {
    pub(super) async fn feeds(self) -> Result<FeedScript, String> {
        let cluster = self.0.clone();
        let plan = cluster.plan().feeds.ok_or("the plan has no feeds")?;
        cluster
            .indices()
            .for_each(|node| cluster.start(node, false));
        self.start(0).await?;
        self.query(
            0,
            format!("CREATE KEYSPACE ks WITH {}", cluster.plan().replication()),
            One,
        )
        .await?;
        feeds::create(&cluster, plan).await?;
        self.sleep(MOMENT).await;
        Ok(FeedScript {
            runner: self,
            cluster,
            plan,
        })
    }
}

impl FeedScript {
    /// Two nodes that cannot reach each other both act as the sequencer, while the table is truncated. Then one resumes
    /// from a pause with an outdated head.
    pub(super) async fn sequencers_compete(&self) -> Result<usize, String> {
        let [first, second, third] = self.log_replicas()?;
        let network = self.cluster.network();
        self.check_under_load(async {
            self.runner.sleep(PASSES).await;
            network.cut(first, second);
            network.cut(second, first);
            for _ in 0..2 {
                self.runner.sleep(MOMENT).await;
                self.execute(third, TRUNCATE).await?;
            }
            network.heal();
            self.runner.sleep(MOMENT).await;
            self.cluster.pause(first);
            self.runner.sleep(MOMENT).await;
            self.write(third, Quorum).await?;
            self.runner.sleep(MOMENT).await;
            self.cluster.resume(first);
            self.write(third, Quorum).await
        })
        .await
    }

    /// Each datacenter is cut off in turn, and keeps taking writes. The first has half of the replicas, so its absence
    /// stalls the feed.
    pub(super) async fn feed_spans_datacenters(&self) -> Result<usize, String> {
        let (plan, network) = (self.cluster.plan(), self.cluster.network());
        self.check_under_load(async {
            for node in 0..plan.datacenters {
                let is_inside =
                    |other: &NodeIndex| plan.datacenter_of(*other) == plan.datacenter_of(node);
                for inside in self.cluster.indices().filter(is_inside) {
                    for outside in self.cluster.indices().filter(|other| !is_inside(other)) {
                        network.cut(inside, outside);
                        network.cut(outside, inside);
                    }
                }
                for _ in 0..3 {
                    self.write(node, LocalQuorum).await?;
                    self.runner.sleep(MOMENT).await;
                }
                self.heal().await?;
            }
            Ok(())
        })
        .await
    }

    /// The sequencer of an idle feed reaches only its successor, which must take over although it sees the sequencer as up.
    /// Then pairs of the five replicas crash. A proposal then needs all three others, and a second message to be decided.
    pub(super) async fn feed_has_five_replicas(&self) -> Result<usize, String> {
        let [first, second, third, fourth, fifth] = self.log_replicas()?;
        let consumer = self.consumer(Start::Oldest, false);
        for node in [third, fourth, fifth] {
            self.cluster.network().cut(first, node);
            self.cluster.network().cut(node, first);
        }
        self.runner.sleep(10 * MOMENT).await;
        consumer.catch_up(fifth).await?;
        self.heal().await?;
        self.check_under_load(async {
            for pair in [[first, second], [third, fourth]] {
                for node in pair {
                    self.runner.sleep(PASSES).await;
                    self.cluster.crash(node);
                }
                self.runner.sleep(MOMENT).await;
                consumer.catch_up(fifth).await?;
                self.heal().await?;
            }
            Ok(())
        })
        .await
    }

    async fn check_under_load(
        &self,
        script: impl Future<Output = Result<(), String>>,
    ) -> Result<usize, String> {
        let stopped = Arc::default();
        let load = feeds::work(&self.cluster, self.plan, &stopped);
        let script = async {
            let result = script.await;
            *lock(&stopped) = true;
            result
        };
        let (consumers, result) = join(load, script).await;
        result?;
        self.check(consumers).await
    }

    /// Ends all faults, and returns the number of violations. A feed that cannot be read to its end is one.
    async fn check(&self, consumers: Vec<Consumer>) -> Result<usize, String> {
        self.heal().await?;
        match feeds::finish(&self.cluster, self.plan, consumers).await {
            Ok(violations) => violations
                .iter()
                .for_each(|violation| self.cluster.record_failure(violation.to_string())),
            Err(failure) => self.cluster.record_failure(failure),
        }
        Ok(self.failures())
    }

    fn failures(&self) -> usize {
        lock(self.cluster.history()).failures.len()
    }

    fn require(&self, holds: bool, failure: &str) {
        if !holds {
            self.cluster.record_failure(failure.to_owned());
        }
    }

    async fn heal(&self) -> Result<(), String> {
        self.cluster.network().heal();
        self.cluster.network().drop_if(|_, _, _| false);
        let members = self.cluster.members();
        for node in &members {
            self.cluster.start(*node, false);
        }
        self.runner
            .start(*members.first().ok_or("no member")?)
            .await
    }

    async fn wait_until(&self, failure: &str, holds: impl Fn() -> bool) -> Result<(), String> {
        until(&self.cluster, Duration::from_mins(2), failure, |_| {
            holds().then_some(()).ok_or_else(String::new)
        })
        .await
    }

    async fn execute(&self, node: NodeIndex, text: &str) -> Result<usize, String> {
        self.runner.query(node, text.to_owned(), Quorum).await
    }

    fn consumer(&self, start: Start, has_rows: bool) -> Consumer {
        Consumer::new(&self.cluster, "ks", FeedTable::Plain, start, has_rows)
    }

    async fn attempt(&self, write: FeedWrite, coordinators: &[NodeIndex]) -> TransactionOutcome {
        let number = self.cluster.executor().now_micros();
        FeedWriter::new(&self.cluster, number, Arc::default())
            .send(write, coordinators, false)
            .await
    }

    /// Sends a write that must be acknowledged.
    async fn send(&self, write: FeedWrite, coordinators: &[NodeIndex]) -> Result<(), String> {
        match self.attempt(write.clone(), coordinators).await {
            TransactionOutcome::Acknowledged(_) => Ok(()),
            outcome => Err(format!("{write:?} ended as {outcome:?}")),
        }
    }

    /// Inserts a row into partition 0.
    async fn write(&self, node: NodeIndex, level: ConsistencyLevel) -> Result<(), String> {
        self.send(FeedWrite::new(WriteKind::Unlogged, 0, level), &[node])
            .await
    }

    /// Returns the replicas of a key, beginning with its LWT leader.
    fn replicas(&self, key: &[u8]) -> Vec<NodeIndex> {
        let replicas = self.cluster.newest_metadata().and_then(|metadata| {
            let replicas = metadata.replicas(metadata.keyspace("ks").ok()?, Token::of_key(key));
            Some(
                replicas
                    .natural
                    .iter()
                    .map(|replica| index_of(replica.host_id))
                    .collect(),
            )
        });
        replicas.unwrap_or_default()
    }

    /// Returns a partition whose replicas satisfy a condition.
    fn partition(&self, accepts: impl Fn(&[NodeIndex]) -> bool) -> Result<i64, String> {
        let found = (0..1_000_i32).find(|k| accepts(&self.replicas(&k.to_be_bytes())));
        Ok(found.ok_or("no partition has such replicas")?.into())
    }

    fn log_table(&self) -> Result<TableId, String> {
        let metadata = self.cluster.newest_metadata().ok_or("no node is running")?;
        let table = metadata
            .table("ks", FeedTable::Plain.name())
            .map_err(|error| error.to_string())?;
        Ok(metadata
            .feed_of(table.id)
            .ok_or("the table has no feed")?
            .log)
    }

    /// Returns the replicas of the first stream, beginning with its sequencer.
    fn log_replicas<const N: usize>(&self) -> Result<[NodeIndex; N], String> {
        let replicas = self.replicas(&stream_key(self.log_table()?, 0));
        replicas
            .try_into()
            .map_err(|replicas| format!("the log has the replicas {replicas:?}"))
    }
}
