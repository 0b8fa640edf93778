//! A repair session: compares the replicas of a token range and sends each the data that it lacks. It also verifies
//! streaming, because it finds any page that was lost.
//!
//! Every replica returns the digest and end position of a page. If they agree, the next page follows. If not, the page
//! is made smaller. At the minimum size its rows are read, once for each distinct digest, and merged as in any read.
//!
//! # Invariants
//!
//! * **CM1** A replica is sent a partition's Paxos state only when it has all rows to which that state may refer.
//!   Paxos state is read before the rows of its partition and written after them.
//! * **CM2** Post-streaming repair of a range succeeds only if the compared data is durable and no replica restarted
//!   meanwhile. The losing replicas then delete the range, and a commit log with periodic sync may have lost streamed
//!   data.

mod corruption;
pub(crate) mod incremental;
mod merged_page;
mod parts;
pub(crate) mod proposals;
pub(crate) mod unseen;
mod watermarks;

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::context::row_parts::first_part;
use crate::replica::LocalReplica;
use crate::services::movement_progress::ProgressTracker;
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use incremental::Shortcut;
use proposals::WatermarkGoal;
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, Entry, Mutation, Position, ReadBudget, ReadCommand, ReadTarget};
use quorate_internode::{PeerReply, PeerRequest, RangeCommand};
use quorate_pace::Window;
use quorate_repair::stream_window::RepairWindow;
use quorate_repair::{
    PAGE_TIMEOUT, PageAction, PageDigest, PageLimits, PaxosPage, PaxosPager, RowPager,
    repaired_part, throttle_pause,
};
use quorate_types::sync::lock;
use quorate_types::{
    Deadline, Epoch, FailureReason, HostId, NowInSeconds, TableId, Token, TokenRange,
};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The number of partitions whose Paxos state is written concurrently.
const PAXOS_WRITES_AT_ONCE: usize = 256;

/// A repair of some replicas of one table.
pub(crate) struct RepairSession<'c, W: World> {
    pub(crate) comparer: &'c RangeComparer<W>,
    pub(crate) table: TableId,
    /// The epoch at which the session was planned.
    pub(crate) epoch: Epoch,
    pub(crate) hosts: Vec<HostId>,
    /// The hosts that are only read. They count as little as a replica that is down, but their data is
    /// preserved.
    pub(crate) read_only: Vec<HostId>,
    pub(crate) trigger: RepairTrigger,
}

/// The reason for a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepairTrigger {
    /// Scheduled background repair, which yields to other work.
    Background,
    /// A repair that an operator or a recovery waits for.
    Requested,
    /// Post-streaming repair in a range movement.
    PostStreaming,
    /// The repair of a staging table in a restore.
    Restore,
    /// The repair by which this node catches up on a table on which it is behind.
    CatchUp,
    /// The handover of a range by a node that missed a range movement.
    Handover,
}

/// The size and duration of the local read of a page.
#[derive(Default)]
struct LocalPage {
    bytes: usize,
    took: Duration,
}

impl<W: World> RepairSession<'_, W> {
    /// Repairs the range in `left`, and returns the number of partitions sent to replicas. After a failure,
    /// `left` holds the part to retry. `watermark` is given if the session includes all replicas and none
    /// is pending, in which case the watermark is advanced.
    pub(crate) async fn repair(
        &self,
        left: &mut Option<TokenRange>,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        self.repair_from(None, left, watermark).await
    }

    async fn repair_from(
        &self,
        shortcut: Option<&mut Shortcut>,
        left: &mut Option<TokenRange>,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        let Some(range) = *left else { return Ok(0) };
        let me = self.comparer.context.me();
        if self.trigger != RepairTrigger::Requested
            && self.hosts.contains(&me)
            && self.comparer.context.peers.is_rebuilding(me, self.table)
        {
            // Peers refuse in the same way. An emptied table must not count as a copy of the range.
            return Err(PeerFailure::new(
                FailureReason::NodeDown,
                "the table is being rebuilt",
            ));
        }
        if self.hosts.contains(&me) {
            let planned = (self.table, self.epoch);
            match self.trigger {
                RepairTrigger::Requested | RepairTrigger::CatchUp => {}
                RepairTrigger::PostStreaming => {
                    self.comparer.context.fencing.check_for_movement(planned)?;
                }
                RepairTrigger::Background | RepairTrigger::Restore | RepairTrigger::Handover => {
                    self.comparer.context.fencing.check_not_behind(planned)?;
                }
            }
        }
        let baseline = self.exchange_watermarks(range).await?;
        let has_journals = shortcut.is_some();
        let is_unchanged = !has_journals
            && self.trigger == RepairTrigger::Background
            && self.is_unchanged(&baseline);
        let compared = if is_unchanged {
            *left = None;
            Ok(0)
        } else if let Some(shortcut) = shortcut {
            Box::pin(self.compare_changes(shortcut, left, watermark)).await
        } else {
            self.compare(left, watermark).await
        };
        if matches!(
            self.trigger,
            RepairTrigger::PostStreaming
                | RepairTrigger::Restore
                | RepairTrigger::CatchUp
                | RepairTrigger::Handover
        ) && let Err(failure) = self.confirm(&baseline, range, RangeCommand::GetState).await
        {
            // CM2
            *left = Some(range);
            return Err(failure);
        }
        let done = repaired_part(range, *left);
        if let Some((done, watermark)) = done.zip(watermark)
            && !watermark.is_blocked()
        {
            let advanced = self
                .advance_watermark(
                    baseline,
                    done,
                    watermark.grace_secs,
                    !is_unchanged && !has_journals,
                )
                .await;
            if let Err(PeerFailure { message, .. }) = advanced {
                tracing::info!(table = %self.table, error = message, "failed to record a completed repair; tombstones are kept until the next one");
            }
        }
        compared
    }

    async fn compare(
        &self,
        left: &mut Option<TokenRange>,
        watermark: Option<WatermarkGoal<'_>>,
    ) -> Result<u64, PeerFailure> {
        let context = &self.comparer.context;
        left.take_if(|_| self.hosts.len() < 2);
        let mut repaired = 0;
        let mut pager = PaxosPager::default();
        let mut after = None;
        while let Some(range) = *left {
            let (begun, read_at) = (context.now(), context.clock.expiry_time());
            // CM1
            let read = self.read_paxos_state(range, after.clone(), pager.partitions());
            let mut page = match read.await {
                Ok(page) => page,
                Err(failure) => {
                    // A smaller page would reach the same corrupt block.
                    if !failure.is_corruption() && pager.on_failure() {
                        continue;
                    }
                    return Err(failure);
                }
            };
            pager.on_success(context.now().since(begun), self.page_limits());
            Box::pin(self.close_proposals(&mut page, watermark, read_at)).await?;
            if let Some(part) = page.covered(range) {
                // A replica that has no Paxos state covers the whole range with one page, so track the progress by rows.
                let is_in_sync = page.repairs(self.table, self.epoch, &self.hosts).is_empty();
                let on_page = |token: Token| {
                    if is_in_sync {
                        *left = TokenRange::new(token.value() - 1, range.end());
                    }
                };
                repaired += self.repair_rows(ReadTarget::Range(part), on_page).await?;
            }
            repaired += self.repair_paxos_state(&page, read_at).await?;
            *left = page.remaining(range);
            after = page.last().cloned();
        }
        Ok(repaired)
    }

    /// Returns the window that this session shares with the others of a range movement.
    fn window(&self) -> Option<RepairWindow> {
        (self.trigger == RepairTrigger::PostStreaming).then(|| *lock(&self.comparer.window))
    }

    fn page_limits(&self) -> PageLimits {
        if let Some(limits) = self.window().and_then(RepairWindow::limits) {
            return limits;
        }
        let context = &self.comparer.context;
        PageLimits::of(&context.current_metadata(), context.me(), &self.hosts)
    }

    pub(crate) fn command(&self, target: ReadTarget) -> ReadCommand {
        let now = self.comparer.context.clock.expiry_time();
        ReadCommand::all_of(
            (self.table, self.epoch),
            target,
            now,
            self.page_limits().bytes,
        )
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline(self.comparer.context.now().after(PAGE_TIMEOUT))
    }

    async fn read_one(
        &self,
        host: HostId,
        command: &ReadCommand,
    ) -> Result<DataReply, PeerFailure> {
        let context = &self.comparer.context;
        let read = self
            .comparer
            .replica()
            .read_from(host, command, self.deadline())
            .await;
        let mut page = read.map_err(|failure| context.calls.name_peer_in(host, failure))?;
        if host == context.me()
            && matches!(
                self.trigger,
                RepairTrigger::Requested | RepairTrigger::PostStreaming
            )
        {
            // This node may be behind while it recovers from a fence, or while a movement needs it.
            context.fencing.lower_for_recovery(command, &mut page)?;
        }
        Ok(page)
    }

    pub(crate) async fn ask(
        &self,
        host: HostId,
        request: PeerRequest,
    ) -> Result<PeerReply, PeerFailure> {
        let context = &self.comparer.context;
        let asked = context.calls.ask_peer(host, request, self.deadline()).await;
        asked.map_err(|failure| context.calls.name_peer_in(host, failure))
    }

    /// Reads a page from every replica.
    async fn read(&self, command: &ReadCommand) -> Result<Vec<DataReply>, PeerFailure> {
        let reads = self.hosts.iter();
        let reads = reads.map(|host| self.read_one(*host, command));
        try_join_all(reads).await
    }

    /// Like [`Self::read`], but uses the replicas' digests to avoid transferring a page that is already here.
    async fn read_unknown(
        &self,
        command: &ReadCommand,
        digests: &[PageDigest],
    ) -> Result<Vec<DataReply>, PeerFailure> {
        // Use the digest of the rows received, because a replica may have been written since it reported its
        // digest.
        let read = async |host| {
            let reply = self.read_one(host, command).await?;
            Ok::<_, PeerFailure>((reply.digest(command), reply))
        };
        let mut known = Vec::new();
        if self.hosts.contains(&self.comparer.context.me()) {
            known.push(read(self.comparer.context.me()).await?);
        }
        let mut replies = Vec::new();
        for (host, (reported, _)) in self.hosts.iter().zip(digests) {
            if let Some((_, same)) = known.iter().find(|(digest, _)| digest == reported) {
                replies.push(same.clone());
            } else {
                let (digest, reply) = read(*host).await?;
                replies.push(reply.clone());
                known.push((digest, reply));
            }
        }
        Ok(replies)
    }

    /// Returns the digest of each replica's page, and the cost of the local read, if any.
    async fn digests(
        &self,
        command: &ReadCommand,
    ) -> Result<(Vec<PageDigest>, LocalPage), PeerFailure> {
        let asked = self.hosts.iter().map(async |host| {
            if *host == self.comparer.context.me() {
                let begun = self.comparer.context.now();
                let reply = self.read_one(*host, command).await?;
                let (bytes, digest) = (reply.bytes(), reply.digest(command));
                let took = self.comparer.context.now().since(begun);
                return Ok((Some(LocalPage { bytes, took }), (digest, reply.stopped_at)));
            }
            match self
                .ask(*host, PeerRequest::Compare(command.encode()))
                .await?
            {
                PeerReply::Compared(digest, stopped_at) => {
                    let stopped_at = stopped_at.map(Position::decode).transpose();
                    Ok((None, (digest, stopped_at.map_err(PeerFailure::corrupt)?)))
                }
                _ => Err(PeerFailure::corrupt("the replica did not return a digest")),
            }
        });
        let (own, digests): (Vec<_>, _) = try_join_all(asked).await?.into_iter().unzip();
        Ok((
            digests,
            own.into_iter().flatten().next().unwrap_or_default(),
        ))
    }

    /// Calls `on_page` with the first token that is not repaired completely.
    async fn repair_rows(
        &self,
        target: ReadTarget,
        mut on_page: impl FnMut(Token),
    ) -> Result<u64, PeerFailure> {
        let range = target.tokens();
        let mut command = self.command(target);
        let mut pager = RowPager::new(command.limits.reply_bytes.get());
        let mut repaired = 0;
        loop {
            command.now = self.comparer.context.clock.expiry_time();
            let page_window = lock(&self.comparer.page_window).at_most(pager.bytes().into());
            command.limits.reply_bytes = ReadBudget::new(page_window.size() as u32);
            let on_failure = |failure: &PeerFailure| {
                if failure.reason == FailureReason::Timeout {
                    lock(&self.comparer.page_window).on_overload(&page_window);
                }
            };
            let window = self.window();
            let sent_at = self.comparer.context.now();
            let (digests, own) = self.digests(&command).await.inspect_err(on_failure)?;
            let compared_at = self.comparer.context.now();
            if let Some(used) = window {
                let is_full = digests.iter().any(|(_, stopped_at)| stopped_at.is_some());
                let full_bytes = is_full.then_some(command.limits.reply_bytes.get());
                lock(&self.comparer.window).on_page(used, compared_at.since(sent_at), full_bytes);
            }
            let stopped_at = match pager.on_digests(&digests, self.page_limits()) {
                PageAction::Advance(stopped_at) => stopped_at,
                PageAction::Retry => continue,
                PageAction::Merge => {
                    let merged = self.repair_page(&command, &digests).await;
                    let (lacking, stopped_at) = merged.inspect_err(on_failure)?;
                    repaired += lacking;
                    stopped_at
                }
            };
            let took = self.comparer.context.now().since(sent_at);
            let full_bytes = stopped_at.as_ref().map_or(0, |_| page_window.size());
            lock(&self.comparer.page_window).on_reply(&page_window, full_bytes, took);
            match self.trigger {
                RepairTrigger::Background => {
                    let pause =
                        throttle_pause(own.took + self.comparer.context.now().since(compared_at));
                    self.comparer.context.world.sleep(pause).await;
                }
                RepairTrigger::Requested
                | RepairTrigger::Restore
                | RepairTrigger::CatchUp
                | RepairTrigger::Handover => {}
                RepairTrigger::PostStreaming => {
                    let page = [&command.after, &stopped_at];
                    self.comparer
                        .progress_tracker
                        .record_page(self.table, range, page, own.bytes);
                    self.comparer.context.wait_while_paused().await;
                }
            }
            let Some(position) = &stopped_at else {
                return Ok(repaired);
            };
            on_page(position.token);
            command.after = stopped_at;
        }
    }

    /// Sends each replica the data that it lacks in a page. Returns the number of partitions sent, and the
    /// position up to which all replicas are now equal.
    async fn repair_page(
        &self,
        command: &ReadCommand,
        digests: &[PageDigest],
    ) -> Result<(u64, Option<Position>), PeerFailure> {
        let mut command = command.clone();
        command.cells = first_part(
            &self.comparer.context.cluster,
            &self.comparer.context.config,
        );
        let replies = self.read_unknown(&command, digests).await?;
        if replies.iter().any(|reply| reply.is_partial) {
            return Box::pin(self.repair_in_parts(&command, replies)).await;
        }
        self.send_lacking(&command, replies).await
    }

    /// Merges the replies of all replicas, and returns as [`Self::repair_page`] does.
    async fn send_lacking(
        &self,
        command: &ReadCommand,
        replies: Vec<DataReply>,
    ) -> Result<(u64, Option<Position>), PeerFailure> {
        let merged = merge_replies(command, &replies).map_err(PeerFailure::corrupt)?;
        drop(replies);
        let mut by_host = self.hosts.iter().zip(&merged.repairs);
        if by_host.any(|(host, lacking)| *host != self.comparer.context.me() && !lacking.is_empty())
        {
            self.recheck_watermarks(command.target.tokens()).await?;
        }
        let repairs = self.hosts.iter().zip(merged.repairs);
        let repairs = repairs.flat_map(|(host, lacking)| {
            lacking
                .into_iter()
                .map(|(key, entries)| (*host, key, entries))
        });
        let sent =
            repairs.map(|(host, key, entries)| self.send_repair(host, key, entries, command.now));
        let sent = join_all(sent).await;
        let repaired = sent.len() as u64;
        sent.into_iter().collect::<Result<(), _>>()?;
        Ok((repaired, merged.reply.stopped_at))
    }

    async fn send_repair(
        &self,
        host: HostId,
        key: Bytes,
        entries: Vec<Entry>,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        if self.read_only.contains(&host) {
            return Ok(());
        }
        let repair = Mutation {
            entries,
            ..Mutation::new(self.table, self.epoch, key)
        };
        let sent = self
            .comparer
            .replica()
            .send_repair(host, repair, read_at, self.deadline());
        sent.await
            .map_err(|failure| self.comparer.context.calls.name_peer_in(host, failure))
    }

    /// Reads the Paxos state of the next partitions of a range from all replicas.
    pub(crate) async fn read_paxos_state(
        &self,
        range: TokenRange,
        after: Option<Position>,
        partitions: u32,
    ) -> Result<PaxosPage, PeerFailure> {
        let mut command = self.command(ReadTarget::PaxosStates(range));
        command.after = after;
        command.limits.rows = partitions;
        self.read(&command).await.map(PaxosPage::new)
    }

    async fn repair_paxos_state(
        &self,
        page: &PaxosPage,
        read_at: NowInSeconds,
    ) -> Result<u64, PeerFailure> {
        let repairs = page.repairs(self.table, self.epoch, &self.hosts);
        let repaired = repairs.len() as u64;
        let sent = stream::iter(repairs)
            .map(|(host, key, entries)| self.send_repair(host, key, entries, read_at));
        sent.buffer_unordered(PAXOS_WRITES_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(repaired)
    }
}

/// The services that a repair session calls.
pub(crate) struct RangeComparer<W: World> {
    pub(crate) context: Arc<NodeContext<W>>,
    replica: Arc<LocalReplica<W>>,
    progress_tracker: Arc<ProgressTracker<W>>,
    /// The window of the current post-streaming repair.
    pub(crate) window: Mutex<RepairWindow>,
    /// The largest page of rows of any session. It shrinks if pages come close to their timeout.
    page_window: Mutex<Window>,
}

impl<W: World> RangeComparer<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        replica: &Arc<LocalReplica<W>>,
        progress_tracker: &Arc<ProgressTracker<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            replica: replica.clone(),
            progress_tracker: progress_tracker.clone(),
            window: Mutex::default(),
            page_window: Mutex::new(Window::for_pages(u32::MAX.into(), PAGE_TIMEOUT)),
        })
    }

    pub(crate) fn replica(&self) -> &Arc<LocalReplica<W>> {
        &self.replica
    }
}
