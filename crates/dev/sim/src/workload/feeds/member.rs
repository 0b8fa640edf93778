//! A member of a named consumer, which syncs with random nodes, hangs, and is replaced by another process.

use crate::cluster::Cluster;
use crate::history::feeds::FeedTable;
use crate::plan::{FeedPlan, NodeIndex};
use crate::rng::Rng;
use quorate_feed::{Assignment, Cursor, FeedError, MemberSync, Start};
use quorate_request::{
    ConsumerAction, ConsumerReply, ConsumerRequest, Frontend, Options, Subscription,
};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const TABLE: FeedTable = FeedTable::Plain;
const CONSUMER: &str = "search";
const LEASE_SECS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of syncs, a second apart, within which a lone member must have all streams if there are no faults.
const TAKEOVER_SYNCS: u32 = 30;

pub(super) struct Member {
    cluster: Cluster,
    plan: FeedPlan,
    number: u64,
    joins: u64,
    /// The next sync, with the position that has been processed.
    sync: MemberSync,
}

impl Member {
    pub(super) fn new(cluster: &Cluster, plan: FeedPlan, number: u64) -> Self {
        let mut member = Self {
            cluster: cluster.clone(),
            plan,
            number,
            joins: 0,
            sync: MemberSync::default(),
        };
        member.join_again();
        member
    }

    fn join_again(&mut self) {
        self.joins += 1;
        self.sync = MemberSync {
            member: format!("{}-{}", self.number, self.joins),
            lease_secs: LEASE_SECS,
            ..MemberSync::default()
        };
    }

    pub(super) async fn work(mut self, mut rng: Rng, stopped: Arc<Mutex<bool>>) {
        loop {
            let hangs = rng.chance(0.03);
            let pause_millis = if hangs {
                7_000
            } else {
                rng.between(200, 1_000)
            };
            self.cluster
                .executor()
                .sleep(Duration::from_millis(pause_millis))
                .await;
            if *lock(&stopped) {
                return;
            }
            if rng.chance(0.03) {
                self.join_again();
            }
            let nodes = self.cluster.plan().nodes;
            if self.sync_with(rng.index(nodes)).await {
                self.process_page(rng.index(nodes)).await;
            }
        }
    }

    /// Waits until the leases of all other members have ended, and this one has their streams.
    pub(super) async fn take_over(mut self, node: NodeIndex) -> Result<(), String> {
        for _ in 0..TAKEOVER_SYNCS {
            self.sync_with(node).await;
            let streams = self
                .sync
                .acknowledged
                .as_ref()
                .map_or(0, |cursor| cursor.streams.len());
            if streams == usize::from(self.plan.streams) {
                return Ok(());
            }
            self.cluster.executor().sleep(Duration::from_secs(1)).await;
        }
        Err(format!(
            "without faults, the only member did not get all streams from node {node}"
        ))
    }

    /// Returns whether the sync has succeeded.
    async fn sync_with(&mut self, index: NodeIndex) -> bool {
        let request = ConsumerRequest {
            keyspace: "ks".to_owned(),
            table: TABLE.name().to_owned(),
            consumer: CONSUMER.to_owned(),
            action: ConsumerAction::Sync {
                sync: Box::new(self.sync.clone()),
                start: Start::Oldest,
            },
            options: Options::default(),
        };
        let sent_at = self.cluster.executor().now_micros();
        let reply = self
            .cluster
            .request(index, TIMEOUT, |node| async move {
                node.consumers(request).await
            })
            .await;
        match reply {
            Ok(Ok(ConsumerReply::Assigned(assignment, _))) => {
                self.accept(*assignment, sent_at);
                return true;
            }
            Ok(Err(FeedError::LeaseLost(_))) => self.join_again(),
            // A driver would give up. Only a node that does not know the feed yet has a reason.
            Ok(Err(FeedError::Request(RequestError::Invalid(message))))
                if self.sync.fence > 0 && self.plan.enabled_late != Some(TABLE) =>
            {
                let finding = format!(
                    "node {index} refused member {}: {message}",
                    self.sync.member
                );
                lock(self.cluster.history())
                    .feeds
                    .members
                    .findings
                    .push(finding);
            }
            _ => {}
        }
        false
    }

    fn accept(&mut self, assignment: Assignment, sent_at: u64) {
        let now_micros = self.cluster.executor().now_micros();
        let offsets = assignment.cursor.as_ref().map_or_default(offsets_of);
        self.cluster.executor().note(format_args!(
            "member {} has fence {} and {offsets:?}",
            self.sync.member, assignment.fence
        ));
        lock(self.cluster.history()).feeds.members.note_lease(
            &self.sync.member,
            &offsets,
            sent_at + assignment.lease_left_micros,
            now_micros,
        );
        if assignment.fence != self.sync.fence {
            self.sync.fence = assignment.fence;
            self.sync.acknowledged = assignment.cursor;
        }
    }

    async fn process_page(&mut self, index: NodeIndex) {
        let Some(cursor) = self.sync.acknowledged.clone() else {
            return;
        };
        let start = Start::Cursor(Box::new(cursor));
        let mut subscription = Subscription::new("ks".to_owned(), TABLE.name().to_owned(), start);
        subscription.consumer = Some(CONSUMER.to_owned());
        let reply = self.cluster.request(index, TIMEOUT, |node| async move {
            // The first page only confirms the cursor.
            node.next_changes(&mut subscription).await?;
            let page = node.next_changes(&mut subscription).await?;
            Ok::<_, FeedError>(page.cursor)
        });
        if let Ok(Ok(cursor)) = reply.await {
            lock(self.cluster.history())
                .feeds
                .members
                .note_processed(&offsets_of(&cursor));
            self.sync.acknowledged = Some(cursor);
        }
    }
}

fn offsets_of(cursor: &Cursor) -> Vec<(u8, u64)> {
    let places = cursor.streams.iter();
    places
        .map(|(stream, place)| (*stream, place.offset))
        .collect()
}
