//! A repair session: compares the replicas of a token range and sends each the data that it lacks. It also verifies
//! streaming, because it finds any page that was lost.
//!
//! Every replica returns the digest and end position of a page. If they agree, the next page follows. If not, the page
//! is made smaller. At the minimum size its rows are read, once for each distinct digest, and merged as in any read.
//!
//! # Invariants
//!
//! * **CM1** A replica is sent a register (Paxos state) only when it has all rows to which the register may refer.
//!   Registers are read before the rows of their partitions and written after them.
//! * **CM2** Post-streaming repair of a range succeeds only if the compared data is durable and no replica restarted
//!   meanwhile. The losing replicas then delete the range, and a commit log with periodic sync may have lost streamed
//!   data.

mod corruption;
mod watermarks;

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::replica::LocalReplica;
use crate::services::movement_progress::ProgressTracker;
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_data::read::merge_replies;
use quorate_data::{DataReply, Entry, Mutation, Position, ReadCommand, ReadTarget, RowDigest};
use quorate_internode::{PeerReply, PeerRequest, RangeCommand};
use quorate_types::{Deadline, Epoch, HostId, NowInSeconds, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// The page sizes within a datacenter. They are small, so that no client request waits long for the CPU.
const NEAR: Stride = Stride {
    bytes: 256 << 10,
    registers: 1_000,
};
/// The page sizes between datacenters. They are large, to amortize the round trips.
const FAR: Stride = Stride {
    bytes: 4 << 20,
    registers: 50_000,
};
/// The page size in bytes at which differing replicas are read in full.
const PAGE_BYTES_MIN: u32 = 128 << 10;
/// The initial number of partitions whose registers are read. It is small, because each large partition needs
/// a lookup.
const REGISTERS_MIN: u32 = 500;
/// The number of registers that are written concurrently.
const REGISTERS_AT_ONCE: usize = 256;
/// The timeout for one page from a replica.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum page sizes.
struct Stride {
    /// The bytes of rows to compare.
    bytes: u32,
    /// The number of partitions whose registers are read.
    registers: u32,
}

/// A repair of some replicas of one table.
pub(crate) struct RepairSession<'c, W: World> {
    pub(crate) comparer: &'c RangeComparer<W>,
    pub(crate) table: TableId,
    /// The epoch at which the session was planned.
    pub(crate) epoch: Epoch,
    pub(crate) hosts: Vec<HostId>,
    /// The hosts that are only read. They count as little as a replica that is down, but their data is
    /// preserved.
    pub(crate) only_read: Vec<HostId>,
    pub(crate) trigger: RepairTrigger,
}

/// The reason for a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepairTrigger {
    /// Scheduled background repair, which yields to other work.
    Routine,
    /// A repair that an operator or a recovery waits for.
    Requested,
    /// Post-streaming repair in a range movement.
    Settling,
}

/// Background repair pauses after each page for this multiple of the local time spent on it. The time of
/// other replicas is not used, because they may be distant or may be yielding to their clients.
const THROTTLE_FACTOR: u32 = 9;

/// The digest and end position of a replica's page.
type PageDigest = (RowDigest, Option<Position>);

/// The size and duration of the local read of a page.
#[derive(Default)]
struct OwnPage {
    bytes: usize,
    took: Duration,
}

type Registers = BTreeMap<Bytes, Vec<Option<Entry>>>;

impl<W: World> RepairSession<'_, W> {
    /// Repairs the range in `left`, and returns the number of partitions sent to replicas. After a failure,
    /// `left` holds the part to retry. `gc_grace_secs` is given if the session includes all replicas and none
    /// is pending, in which case the watermark is advanced.
    pub(crate) async fn repair(
        &self,
        left: &mut Option<TokenRange>,
        gc_grace_secs: Option<u32>,
    ) -> Result<u64, PeerFailure> {
        let Some(range) = *left else { return Ok(0) };
        let participants = self.agree(range).await?;
        let is_known = self.trigger == RepairTrigger::Routine && self.is_still_equal(&participants);
        let compared = if is_known {
            *left = None;
            Ok(0)
        } else {
            self.run(left).await
        };
        if self.trigger == RepairTrigger::Settling
            && let Err(failure) = self.confirm(&participants, range, RangeCommand::Look).await
        {
            // CM2
            *left = Some(range);
            return Err(failure);
        }
        let done = match left {
            None => Some(range),
            Some(left) if left.start() == range.start() => None,
            Some(left) => TokenRange::new(range.start(), Token::new(left.start())),
        };
        if let Some((done, gc_grace_secs)) = done.zip(gc_grace_secs) {
            let proved = self
                .prove(participants, done, gc_grace_secs, !is_known)
                .await;
            if let Err(PeerFailure { message, .. }) = proved {
                tracing::info!(table = %self.table, error = message, "failed to record a completed repair; tombstones are kept until the next one");
            }
        }
        compared
    }

    async fn run(&self, left: &mut Option<TokenRange>) -> Result<u64, PeerFailure> {
        left.take_if(|_| self.hosts.len() < 2);
        let mut repaired = 0;
        let mut count = REGISTERS_MIN;
        let mut after = None;
        while let Some(range) = *left {
            let (begun, read_at) = (self.comparer.now(), self.comparer.expiry_time());
            // CM1
            let (registers, last) = match self.registers(range, after.clone(), count).await {
                Ok(read) => read,
                // The page may have been too large for the timeout.
                Err(_) if count > 1 => {
                    count = (count / 10).max(1);
                    continue;
                }
                Err(failure) => return Err(failure),
            };
            if self.comparer.now().since(begun) < PAGE_TIMEOUT / 20 {
                count = (count * 2).min(self.stride().registers);
            }
            let end = last.as_ref().map_or(range.end(), |last| last.token);
            if let Some(part) = TokenRange::new(range.start(), end) {
                repaired += self.rows(part).await?;
            }
            repaired += self.repair_registers(registers, read_at).await?;
            // Include the last token again, because more keys may have it.
            let rest = TokenRange::new(end.value().saturating_sub(1), range.end());
            *left = rest.filter(|_| last.is_some());
            after = last;
        }
        Ok(repaired)
    }

    fn stride(&self) -> Stride {
        let metadata = self.comparer.current_metadata();
        let datacenter = |host| metadata.nodes.get(&host).map(|node| &node.datacenter);
        let here = datacenter(self.comparer.me());
        if self.hosts.iter().all(|host| datacenter(*host) == here) {
            NEAR
        } else {
            FAR
        }
    }

    pub(crate) fn command(&self, target: ReadTarget) -> ReadCommand {
        let now = self.comparer.expiry_time();
        ReadCommand::all_of((self.table, self.epoch), target, now, self.stride().bytes)
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline(self.comparer.now().after(PAGE_TIMEOUT))
    }

    async fn read_one(
        &self,
        host: HostId,
        command: &ReadCommand,
    ) -> Result<DataReply, PeerFailure> {
        let read = self
            .comparer
            .replica()
            .read_from(host, command, self.deadline())
            .await;
        read.map_err(|failure| self.comparer.name_peer_in(host, failure))
    }

    pub(crate) async fn ask(
        &self,
        host: HostId,
        request: PeerRequest,
    ) -> Result<PeerReply, PeerFailure> {
        let asked = self.comparer.ask_peer(host, request, self.deadline()).await;
        asked.map_err(|failure| self.comparer.name_peer_in(host, failure))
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
        if self.hosts.contains(&self.comparer.me()) {
            known.push(read(self.comparer.me()).await?);
        }
        let mut replies = Vec::new();
        for (host, (told, _)) in self.hosts.iter().zip(digests) {
            if let Some((_, same)) = known.iter().find(|(digest, _)| digest == told) {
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
    ) -> Result<(Vec<PageDigest>, OwnPage), PeerFailure> {
        let asked = self.hosts.iter().map(async |host| {
            if *host == self.comparer.me() {
                let begun = self.comparer.now();
                let reply = self.read_one(*host, command).await?;
                let (bytes, digest) = (reply.bytes(), reply.digest(command));
                let took = self.comparer.now().since(begun);
                return Ok((Some(OwnPage { bytes, took }), (digest, reply.stopped_at)));
            }
            match self
                .ask(*host, PeerRequest::Compare(command.encode()))
                .await?
            {
                PeerReply::Compared(digest, stopped_at) => {
                    let stopped_at = stopped_at.map(Position::decode).transpose();
                    Ok((None, (digest, stopped_at.map_err(PeerFailure::damaged)?)))
                }
                _ => Err(PeerFailure::damaged("the replica did not return a digest")),
            }
        });
        let (own, digests): (Vec<_>, _) = try_join_all(asked).await?.into_iter().unzip();
        Ok((
            digests,
            own.into_iter().flatten().next().unwrap_or_default(),
        ))
    }

    async fn rows(&self, range: TokenRange) -> Result<u64, PeerFailure> {
        let mut command = self.command(ReadTarget::Range(range));
        let mut repaired = 0;
        loop {
            command.now = self.comparer.expiry_time();
            let (digests, own) = self.digests(&command).await?;
            let told = self.comparer.now();
            let is_equal = digests
                .windows(2)
                .all(|pair| matches!(pair, [a, b] if a == b));
            let bytes = command.limits.reply_bytes;
            let stopped_at = if is_equal {
                command.limits.reply_bytes = (bytes * 2).min(self.stride().bytes);
                digests
                    .into_iter()
                    .next()
                    .and_then(|(_, stopped_at)| stopped_at)
            } else if bytes > PAGE_BYTES_MIN {
                command.limits.reply_bytes = (bytes / 8).max(PAGE_BYTES_MIN);
                continue;
            } else {
                let (lacking, stopped_at) = self.repair_page(&command, &digests).await?;
                repaired += lacking;
                stopped_at
            };
            match self.trigger {
                RepairTrigger::Routine => {
                    let pause = (own.took + self.comparer.now().since(told)) * THROTTLE_FACTOR;
                    self.comparer.world().sleep(pause).await;
                }
                RepairTrigger::Requested => {}
                RepairTrigger::Settling => {
                    let page = [&command.after, &stopped_at];
                    self.comparer
                        .progress_tracker()
                        .note_page(self.table, range, page, own.bytes);
                    self.comparer.wait_while_paused().await;
                }
            }
            if stopped_at.is_none() {
                return Ok(repaired);
            }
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
        let replies = self.read_unknown(command, digests).await?;
        let merged = merge_replies(command, &replies).map_err(PeerFailure::damaged)?;
        let repairs = self.hosts.iter().zip(merged.repairs);
        let repairs = repairs.flat_map(|(host, lacking)| {
            lacking
                .into_iter()
                .map(|(key, entries)| (*host, key, entries))
        });
        let sent = repairs.map(|(host, key, entries)| self.give(host, (key, entries), command.now));
        let sent = join_all(sent).await;
        let repaired = sent.len() as u64;
        sent.into_iter().collect::<Result<(), _>>()?;
        Ok((repaired, merged.reply.stopped_at))
    }

    async fn give(
        &self,
        host: HostId,
        (key, entries): (Bytes, Vec<Entry>),
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        if self.only_read.contains(&host) {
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
            .map_err(|failure| self.comparer.name_peer_in(host, failure))
    }

    /// Reads the next registers of a range from all replicas. Also returns the last partition covered, or
    /// `None` at the end of the range.
    async fn registers(
        &self,
        range: TokenRange,
        after: Option<Position>,
        count: u32,
    ) -> Result<(Registers, Option<Position>), PeerFailure> {
        let mut command = self.command(ReadTarget::PaxosStates(range));
        command.after = after;
        command.limits.rows = count;
        let replies = self.read(&command).await?;
        let stops = replies.iter().filter_map(|reply| reply.stopped_at.as_ref());
        let last = stops.min_by_key(|stop| (stop.token, &stop.key)).cloned();
        let mut registers = Registers::new();
        for (index, reply) in replies.into_iter().enumerate() {
            for partition in reply.partitions {
                let place = (Token::of_key(&partition.key), &partition.key);
                if last
                    .as_ref()
                    .is_some_and(|last| place > (last.token, &last.key))
                {
                    break;
                }
                let known = registers.entry(partition.key);
                let known = known.or_insert_with(|| vec![None; self.hosts.len()]);
                if let Some(known) = known.get_mut(index) {
                    *known = partition.entries.into_iter().next();
                }
            }
        }
        Ok((registers, last))
    }

    async fn repair_registers(
        &self,
        registers: Registers,
        read_at: NowInSeconds,
    ) -> Result<u64, PeerFailure> {
        let mut gifts = Vec::new();
        for (key, of_hosts) in registers {
            let empty = Mutation::new(self.table, self.epoch, key.clone());
            let each = of_hosts.iter().flatten().map(|entry| Mutation {
                entries: vec![entry.clone()],
                ..empty.clone()
            });
            let merged = each.fold(empty.clone(), Mutation::merge).entries;
            let lacking = self.hosts.iter().zip(&of_hosts);
            let lacking = lacking.filter(|(_, entry)| *entry != &merged.first().cloned());
            gifts.extend(lacking.map(|(host, _)| (*host, (key.clone(), merged.clone()))));
        }
        let repaired = gifts.len() as u64;
        let sent = stream::iter(gifts).map(|(host, register)| self.give(host, register, read_at));
        sent.buffer_unordered(REGISTERS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(repaired)
    }
}

/// The services that a repair session calls.
#[derive(Clone)]
pub(crate) struct RangeComparer<W: World>(Arc<RangeComparerInner<W>>);

struct RangeComparerInner<W: World> {
    context: NodeContext<W>,
    replica: LocalReplica<W>,
    progress_tracker: ProgressTracker<W>,
}

impl<W: World> Deref for RangeComparer<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> RangeComparer<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        replica: &LocalReplica<W>,
        progress_tracker: &ProgressTracker<W>,
    ) -> Self {
        Self(Arc::new(RangeComparerInner {
            context: context.clone(),
            replica: replica.clone(),
            progress_tracker: progress_tracker.clone(),
        }))
    }

    pub(crate) fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn progress_tracker(&self) -> &ProgressTracker<W> {
        &self.0.progress_tracker
    }
}
