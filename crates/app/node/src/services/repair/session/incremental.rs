//! The steps of a session that use the replicas' change journals to compare only the rows that were written.

use super::RepairSession;
use super::proposals::WatermarkGoal;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::try_join_all;
use quorate_cluster::ReplicaSet;
use quorate_engine::journal::{ChangePage, ChangeSet, Cursor, Visit};
use quorate_internode::{JournalQuery, JournalReply};
use quorate_repair::{Checkpoint, Evidence, RepairGoal};
use quorate_types::{HostId, NowInSeconds, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of partitions whose Paxos state is compared concurrently.
const PAXOS_READS_AT_ONCE: usize = 16;
/// The number of attempts to ask the journals, and the pause between them. Giving up costs a read of all rows.
const JOURNAL_ATTEMPTS: u32 = 3;
const JOURNAL_PAUSE: Duration = Duration::from_millis(500);

/// The cursor of each replica.
pub(crate) type Cursors = BTreeMap<HostId, Cursor>;

/// The checkpoints that a comparison may use.
pub(super) struct Shortcut {
    checkpoints: Vec<Checkpoint>,
    /// The evidence of the checkpoint that was used last.
    used: Option<Evidence>,
}

/// The comparison of a range by all its replicas, which a session continues after another has failed.
pub(crate) struct Pass {
    range: TokenRange,
    begun: NowInSeconds,
    before: Cursors,
    used: Option<Evidence>,
}

impl<W: World> RepairSession<'_, W> {
    /// Like [`Self::repair`], but starts from a checkpoint if `goal` allows it, and leaves a new one.
    /// The consecutive sessions of one range share `pass`.
    pub(crate) async fn repair_for(
        &self,
        goal: RepairGoal,
        set: &ReplicaSet,
        pass: &mut Option<Pass>,
        left: &mut Option<TokenRange>,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        let Some(range) = *left else { return Ok(0) };
        let begun = self.comparer.context.clock.now_in_seconds();
        let Some(before) = self.try_cursors().await? else {
            *pass = None;
            return self.repair_from(None, left, watermark).await;
        };
        let replies = self
            .ask_journals(JournalQuery::Checkpoints(self.table, range))
            .await?;
        let mut known: Vec<_> = replies
            .into_iter()
            .flat_map(|reply| reply.checkpoints)
            .collect();
        known.dedup();
        let replicas: Vec<_> = set.natural.iter().map(|one| one.host_id).collect();
        let earlier = pass.take().filter(|earlier| {
            earlier.range.end() == range.end() && earlier.before.keys().eq(before.keys())
        });
        let current = earlier.unwrap_or(Pass {
            range,
            begun,
            before,
            used: None,
        });
        let level = self.comparer.context.peek().level;
        let mut shortcut = Shortcut {
            checkpoints: goal.select(known, &replicas, level),
            used: current.used,
        };
        let outcome = self.repair_from(Some(&mut shortcut), left, watermark).await;
        let is_complete = watermark.is_some_and(|watermark| !watermark.is_blocked());
        *pass = is_complete.then_some(Pass {
            used: shortcut.used,
            ..current
        });
        let repaired = outcome?;
        // A part of a range must not replace the checkpoint of the whole.
        let ring = self.comparer.context.current_metadata().ranges();
        if let Some(pass) = pass.take()
            && ring.contains(&pass.range)
            && let Some(visits) = self.visits_since(&pass.before).await
        {
            let checkpoint = Checkpoint {
                table: self.table,
                range: pass.range,
                evidence: pass
                    .used
                    .unwrap_or_else(|| Evidence::of_full_pass(level, pass.begun)),
                visits,
            };
            // A replica that misses the message keeps its older checkpoint.
            drop(
                self.ask_journals(JournalQuery::Record(vec![checkpoint]))
                    .await,
            );
        }
        Ok(repaired)
    }

    async fn ask_journals(&self, query: JournalQuery) -> Result<Vec<JournalReply>, PeerFailure> {
        let mut calls = Vec::new();
        for host in &self.hosts {
            calls.push(
                self.comparer
                    .replica()
                    .journals
                    .ask(*host, self.epoch, query.clone()),
            );
        }
        try_join_all(calls).await
    }

    /// Returns the current cursors, or `None` if a replica has no journal or does not answer.
    pub(crate) async fn cursors(&self) -> Option<Cursors> {
        for _ in 1..JOURNAL_ATTEMPTS {
            if let Ok(cursors) = self.try_cursors().await {
                return cursors;
            }
            self.comparer.context.world.sleep(JOURNAL_PAUSE).await;
        }
        self.try_cursors().await.ok()?
    }

    async fn try_cursors(&self) -> Result<Option<Cursors>, PeerFailure> {
        let replies = self
            .ask_journals(JournalQuery::States(vec![self.table]))
            .await?;
        let cursors = self
            .hosts
            .iter()
            .zip(replies)
            .map(|(host, reply)| Some((*host, reply.states.get(&self.table)?.cursor)));
        Ok(cursors.collect())
    }

    /// Ends the visits that began at `before`. Returns `None` if a replica may have lost writes meanwhile.
    pub(crate) async fn visits_since(&self, before: &Cursors) -> Option<BTreeMap<HostId, Visit>> {
        let after = self.cursors().await?;
        let visits = before
            .iter()
            .map(|(host, before)| Some((*host, Visit::uninterrupted(*before, *after.get(host)?)?)));
        visits.collect()
    }

    /// Returns the first page of the changes on any replica, or `None` if a journal cannot list them.
    pub(crate) async fn changes(
        &self,
        range: TokenRange,
        visits: &BTreeMap<HostId, Visit>,
    ) -> Option<ChangePage> {
        for _ in 0..JOURNAL_ATTEMPTS {
            let mut calls = Vec::new();
            for host in &self.hosts {
                let query = JournalQuery::Changes(self.table, range, *visits.get(host)?);
                calls.push(
                    self.comparer
                        .replica()
                        .journals
                        .ask(*host, self.epoch, query),
                );
            }
            if let Ok(replies) = try_join_all(calls).await {
                let mut union = ChangeSet::new(range);
                for reply in replies {
                    union.add_page(
                        reply
                            .changes
                            .filter(|page| page.range.start() == range.start())?,
                    );
                }
                return Some(union.finish());
            }
            self.comparer.context.world.sleep(JOURNAL_PAUSE).await;
        }
        None
    }

    /// Compares the changed rows as far as a checkpoint is valid, and all rows of the rest.
    pub(super) async fn compare_changes(
        &self,
        shortcut: &mut Shortcut,
        left: &mut Option<TokenRange>,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        left.take_if(|_| self.hosts.len() < 2);
        let mut repaired = 0;
        for checkpoint in &shortcut.checkpoints {
            while let Some(range) = *left
                && let Some(page) = self.changes(range, &checkpoint.visits).await
            {
                shortcut.used = Some(checkpoint.evidence);
                repaired += self.repair_changes(&page, watermark).await?;
                *left = TokenRange::new(page.range.end().value(), range.end());
            }
        }
        Ok(repaired + self.compare(left, watermark).await?)
    }

    async fn repair_changes(
        &self,
        page: &ChangePage,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        if page.partitions.is_empty() {
            return Ok(0);
        }
        let mut repaired = self.repair_rows(page.target(), |_| {}).await?;
        let tokens: Vec<Token> = page
            .partitions
            .iter()
            .filter(|(_, change)| change.has_paxos_state)
            .map(|((token, _), _)| *token)
            .collect();
        for group in tokens.chunks(PAXOS_READS_AT_ONCE) {
            let calls: Vec<_> = group
                .iter()
                .map(|token| self.repair_paxos_state_at(*token, watermark))
                .collect();
            repaired += try_join_all(calls).await?.into_iter().sum::<u64>();
        }
        Ok(repaired)
    }

    async fn repair_paxos_state_at(
        &self,
        token: Token,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        let range = TokenRange::only(token);
        let page = self.read_paxos_state(range, None, u32::MAX).await?;
        // Equal replicas can all hold the same open proposal.
        if page.last().is_none()
            && page.repairs(self.table, self.epoch, &self.hosts).is_empty()
            && (watermark.is_none() || page.open_proposals(self.table, self.epoch).is_empty())
        {
            return Ok(0);
        }
        // CM1: the state may refer to rows that were written after the journals were read.
        self.compare(&mut Some(range), watermark).await
    }
}
