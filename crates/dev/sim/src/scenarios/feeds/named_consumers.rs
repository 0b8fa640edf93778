//! Feed scenarios about named consumers: the sharing of streams, and the changes that are kept for a stopped consumer.

use super::FeedScript;
use crate::history::feeds::{FeedTable, FeedWrite, WriteKind};
use crate::plan::NodeIndex;
use crate::scenarios::MOMENT;
use crate::workload::feeds::{LARGE_BYTES, wait_until_published};
use futures_util::future::{join, join_all};
use quorate_feed::{Assignment, ChangeId, Cursor, FeedError, MemberSync, Start};
use quorate_request::{
    ChangeEvent, ConsumerAction, ConsumerReply, ConsumerRequest, Frontend, Options, Subscription,
};
use quorate_types::ConsistencyLevel::Quorum;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

const NAME: &str = "search";
const LEASE_SECS: u32 = 8;
const TIMEOUT: Duration = Duration::from_secs(3);

/// The observations of all members.
#[derive(Default)]
struct Ledger {
    /// The streams that each member believes it holds, and the end of its lease.
    leases: BTreeMap<String, (Vec<u8>, u64)>,
    processed: BTreeSet<ChangeId>,
    /// The members that have processed a change.
    workers: BTreeSet<String>,
    truncations: usize,
    is_stopped: bool,
}

fn no_answer() -> FeedError {
    RequestError::Overloaded("the node did not answer".to_owned()).into()
}

/// The scripts of this module.
pub(in crate::scenarios) struct ConsumerScript(pub(in crate::scenarios) FeedScript);

impl ConsumerScript {
    /// Three members read while nodes crash, and while members hang or are replaced. Then the table is truncated.
    pub(in crate::scenarios) async fn members_share_streams(&self) -> Result<usize, String> {
        let ledger = Mutex::new(Ledger::default());
        let members = join_all((0..3).map(|number| self.run_member(number, &ledger)));
        let script = async {
            let result = self.disturb_members(&ledger).await;
            lock(&ledger).is_stopped = true;
            result
        };
        join(members, script).await.1?;
        self.0.require(
            lock(&ledger).workers.len() >= 3,
            "the streams were not shared",
        );
        Ok(self.0.failures())
    }

    async fn disturb_members(&self, ledger: &Mutex<Ledger>) -> Result<(), String> {
        for victim in self.0.cluster.indices() {
            let coordinator = (victim + 1) % self.0.cluster.plan().nodes;
            for partition in 0..60 {
                if partition == 30 {
                    self.0.cluster.crash(victim);
                }
                let write = FeedWrite::new(WriteKind::Unlogged, partition, Quorum);
                self.0.attempt(write, &[coordinator]).await;
                self.0.runner.sleep(Duration::from_millis(400)).await;
            }
            self.0.heal().await?;
        }
        wait_until_published(&self.0.cluster).await?;
        let published = self.0.published_ids(0).await?;
        self.0
            .require(published.len() > 100, "too few changes were published");
        self.0
            .wait_until("the members have missed a change", || {
                let ledger = lock(ledger);
                published.iter().all(|id| ledger.processed.contains(id))
            })
            .await?;
        self.0.execute(0, super::TRUNCATE).await?;
        self.0
            .wait_until("no member reports the TRUNCATE", || {
                lock(ledger).truncations > 0
            })
            .await
    }

    async fn run_member(&self, number: usize, ledger: &Mutex<Ledger>) {
        let executor = self.0.cluster.executor();
        let new_member = |turn: usize| MemberSync {
            member: format!("{number}-{turn}"),
            lease_secs: LEASE_SECS,
            ..MemberSync::default()
        };
        let mut sync = new_member(0);
        for turn in 1_usize.. {
            self.0.runner.sleep(MOMENT / 4).await;
            if lock(ledger).is_stopped {
                return;
            }
            // The member hangs for longer than its lease, or another process replaces it without a last acknowledgement.
            match (turn + 13 * number) % 60 {
                25 => self.0.runner.sleep(Duration::from_secs(12)).await,
                55 => sync = new_member(turn),
                _ => {}
            }
            let node = (turn + number) % self.0.cluster.plan().nodes;
            let sent_at = executor.now_micros();
            let assignment = match self.sync(node, &sync).await {
                Ok(assignment) => assignment,
                Err(FeedError::LeaseLost(_)) => {
                    sync = new_member(turn);
                    continue;
                }
                Err(error) => {
                    let is_transient = matches!(&error, FeedError::Request(error) if !matches!(error, RequestError::Invalid(_)));
                    self.0
                        .require(is_transient, &format!("a sync was refused: {error}"));
                    continue;
                }
            };
            let lease_end = sent_at + assignment.lease_left_micros;
            self.check_lease(ledger, &sync.member, &assignment, lease_end);
            if assignment.fence != sync.fence {
                sync.fence = assignment.fence;
                sync.acknowledged = assignment.cursor;
            }
            if let Some(cursor) = sync.acknowledged.clone()
                && let Ok((events, next)) = self.read_as_member(node, cursor, false).await
                && executor.now_micros() < lease_end
            {
                let mut ledger = lock(ledger);
                for event in events {
                    match event {
                        ChangeEvent::Change(change) => {
                            ledger.processed.insert(change.id);
                            ledger.workers.insert(sync.member.clone());
                        }
                        ChangeEvent::Truncate => {
                            let has_all = next.streams.len() == usize::from(self.0.plan.streams);
                            self.0
                                .require(has_all, "only some streams have passed a TRUNCATE");
                            ledger.truncations += 1;
                        }
                        _ => {}
                    }
                }
                sync.acknowledged = Some(next);
            }
        }
    }

    /// Records a lease, and checks that no other member believes that it holds one of its streams (**CF8**).
    fn check_lease(&self, ledger: &Mutex<Ledger>, member: &str, assignment: &Assignment, end: u64) {
        let now_micros = self.0.cluster.executor().now_micros();
        let places = assignment.cursor.iter().flat_map(|cursor| &cursor.streams);
        let streams: Vec<u8> = places.map(|(stream, _)| *stream).collect();
        let leases = &mut lock(ledger).leases;
        leases.retain(|other, (_, other_end)| other != member && *other_end > now_micros);
        if end > now_micros {
            let mut others = leases.values().flat_map(|(held, _)| held);
            let is_shared = others.any(|stream| streams.contains(stream));
            self.0.require(!is_shared, "two members hold one stream");
            leases.insert(member.to_owned(), (streams, end));
        }
    }

    /// A consumer stops for five times the `ttl`, in which the ID watermark is surveyed twice and the nodes restart in
    /// turn. Then it stops for longer than its retention period.
    pub(in crate::scenarios) async fn consumer_is_stopped(&self) -> Result<usize, String> {
        let describe = |error: FeedError| error.to_string();
        let mut sync = MemberSync {
            member: "first".to_owned(),
            ..MemberSync::default()
        };
        let assignment = self.sync(0, &sync).await.map_err(describe)?;
        let start = assignment.cursor.ok_or("the member has no streams")?;
        for node in self.0.cluster.indices() {
            for filler_bytes in [0, LARGE_BYTES] {
                let write = FeedWrite {
                    filler_bytes,
                    ..FeedWrite::new(WriteKind::Unlogged, 0, Quorum)
                };
                self.0.send(write, &[node]).await?;
                self.0.runner.sleep(MOMENT).await;
            }
        }
        wait_until_published(&self.0.cluster).await?;
        let published = self.0.published_ids(0).await?;
        for node in self.0.cluster.indices() {
            self.0.cluster.crash(node);
            self.0.runner.sleep(Duration::from_secs(5)).await;
            self.0.heal().await?;
        }
        self.0.runner.sleep(Duration::from_secs(270)).await;
        let (events, end) = self
            .read_as_member(1, start, true)
            .await
            .map_err(describe)?;
        let delivered: Vec<ChangeId> = events
            .iter()
            .filter_map(|event| match event {
                ChangeEvent::Change(change) => Some(change.id),
                _ => None,
            })
            .collect();
        self.0.require(
            delivered.len() == 6 && delivered == published,
            "a stopped consumer has missed changes",
        );

        sync.fence = assignment.fence;
        sync.acknowledged = Some(end.clone());
        self.sync(2, &sync).await.map_err(describe)?;
        self.0.write(0, Quorum).await?;
        self.0.runner.sleep(Duration::from_mins(8)).await;
        self.0.require(
            matches!(
                self.read_as_member(1, end, true).await,
                Err(FeedError::Expired { .. })
            ),
            "a change is kept beyond the retention period",
        );
        let listed = self.ask(2, ConsumerAction::List).await.map_err(describe)?;
        self.0.require(
            matches!(&listed, ConsumerReply::Listed(reports) if reports.iter().any(|report| report.expired)),
            "the list does not show that the consumer has expired",
        );
        Ok(self.0.failures())
    }

    async fn ask(
        &self,
        index: NodeIndex,
        action: ConsumerAction,
    ) -> Result<ConsumerReply, FeedError> {
        let request = ConsumerRequest {
            keyspace: "ks".to_owned(),
            table: FeedTable::Plain.name().to_owned(),
            consumer: NAME.to_owned(),
            action,
            options: Options::default(),
        };
        let reply = self.0.cluster.request(index, TIMEOUT, |node| async move {
            node.consumers(request).await
        });
        reply.await.unwrap_or_else(|_| Err(no_answer()))
    }

    async fn sync(&self, node: NodeIndex, sync: &MemberSync) -> Result<Assignment, FeedError> {
        let action = ConsumerAction::Sync {
            sync: Box::new(sync.clone()),
            start: Start::Oldest,
        };
        match self.ask(node, action).await? {
            ConsumerReply::Assigned(assignment, _) => Ok(*assignment),
            other => Err(RequestError::Invalid(format!("the reply is {other:?}")).into()),
        }
    }

    /// Reads one page after the first, or to the end. Returns the events and the cursor after them.
    async fn read_as_member(
        &self,
        index: NodeIndex,
        cursor: Cursor,
        stops_at_end: bool,
    ) -> Result<(Vec<ChangeEvent>, Cursor), FeedError> {
        let table = FeedTable::Plain.name().to_owned();
        let mut subscription =
            Subscription::new("ks".to_owned(), table, Start::Cursor(Box::new(cursor)));
        subscription.consumer = Some(NAME.to_owned());
        subscription.stops_at_end = stops_at_end;
        let timeout = if stops_at_end { 10 * TIMEOUT } else { TIMEOUT };
        let reply = self.0.cluster.request(index, timeout, |node| async move {
            let mut events = Vec::new();
            let mut is_first = true;
            loop {
                let page = node.next_changes(&mut subscription).await?;
                events.extend(page.decode()?);
                if page.is_last || !stops_at_end && !is_first {
                    return Ok((events, page.cursor));
                }
                is_first = false;
            }
        });
        reply.await.unwrap_or_else(|_| Err(no_answer()))
    }
}
