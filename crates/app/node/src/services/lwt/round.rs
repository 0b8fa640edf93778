//! The Paxos rounds of a partition's leader (steps C4 to C8). Each round uses one ballot for a batch of requests.
//!
//! If a round is preempted or gets too few replies, the next round retries its requests with the same ids.

mod evaluate;
mod prepare;

use super::{Electors, LwtService};
use crate::World;
use crate::coordinator::write_path::{Accepting, Running, WriteRequest};
use crate::replica::acceptor::Refusal;
use crate::services::lwt::leader::Waiting;
use bytes::Bytes;
use evaluate::Evaluation;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_cluster::{Metadata, Replica, TableSchema};
use quorate_data::memory::MemoryTable;
use quorate_data::register::{Answer, Message, Place, Proposal, Propose, Reply, RequestId, Wish};
use quorate_data::{CorruptFragment, EncodedMutation, Mutation, ReadCommand};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::Promises;
use quorate_paxos::ProposeReply;
use quorate_paxos::electorate::{Verdict, Votes};
use quorate_query::{Conditional, Context, Plan, TimestampLimits};
use quorate_types::{
    Ballot, ConsistencyLevel, Deadline, HostId, NowInSeconds, RequestError, WriteTimestamp,
    WriteType,
};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The delay before replicas beyond the nearest majority are asked for a promise. A hundredth of the shortest
/// timeout, of the node or of a request, is used if that is longer. The delay is short because every round
/// pays it while a replica is unresponsive, and a request may be queued behind many rounds.
const SPECULATION_DELAY: Duration = Duration::from_millis(20);
/// The maximum backoff between rounds.
const PAUSE_MAX: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A read of more rows than this counts as long.
const SHORT_ROWS_MAX: u32 = 100;
/// The maximum number of long reads in one round, because a replica returns all of them in one message.
const LONG_READS_MAX: usize = 8;
/// The maximum of `Rounds::lead`, in microseconds.
const LEAD_MAX: u64 = 300_000;
/// The largest time that a ballot may have, in microseconds.
const MICROS_MAX: u64 = i64::MAX as u64 - (1 << 32);

/// The reason why a round did not finish.
#[derive(Debug)]
enum RoundError {
    /// Another proposer has a higher ballot.
    Outbid(Ballot),
    /// The partition has timestamps that the ballot does not exceed.
    Newer(u64),
    /// The partition has a timestamp that no ballot can exceed.
    EndOfTime,
    /// The inputs of the round have changed: a client has given up, or replicas have received missing data.
    Changed,
    /// These replicas failed to store the data that they lack.
    Behind(Vec<HostId>),
    /// This replica has newer metadata that invalidates the round's plan.
    Outdated(HostId),
    /// The requested rows cannot be read.
    Unreadable(String),
    Failed(String),
}

impl From<Refusal> for RoundError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Outbid(ballot) => Self::Outbid(ballot),
            Refusal::Stale(host) => Self::Outdated(host),
            Refusal::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<CorruptFragment> for RoundError {
    fn from(damage: CorruptFragment) -> Self {
        Self::Failed(damage.to_string())
    }
}

/// The state that the rounds of one partition share.
pub(super) struct Rounds<W: World> {
    lwt: LwtService<W>,
    place: Place,
    /// The time that the next ballot must exceed.
    seen: u64,
    /// How far, in microseconds, the next ballot is ahead of rows that were written concurrently. Their
    /// writer may continue.
    lead: u64,
    /// Replicas that are asked last.
    behind: BTreeSet<HostId>,
    /// For each replica that this leader has caught up, the ballot of the decided change that it was sent.
    brought: BTreeMap<HostId, Ballot>,
    /// The maximum number of requests in a round. It is lowered if they read or write too much together, and
    /// is zero if even one does not fit beside a carried proposal.
    judged_max: usize,
}

/// A request in a round.
struct Item<'r> {
    waiting: &'r Arc<Waiting>,
    /// The bound statements, if the request writes.
    conditional: Option<Conditional<'r>>,
    /// The indexes of its reads among those of the round.
    reads: Vec<usize>,
}

/// The metadata and replicas of one round.
struct RoundContext {
    metadata: Arc<Metadata>,
    table: Arc<TableSchema>,
    electors: Electors,
    /// The live voters other than this node, nearest first.
    others: Vec<HostId>,
    /// The start of the round in milliseconds since 1970.
    since_millis: u64,
}

/// The reply to a request if the round succeeds.
enum RoundReply {
    Applied,
    Shown(Bytes),
    /// The request is invalid for the current rows.
    Invalid(String),
    /// No reply yet: the request is retried in the next round.
    Nothing,
}

impl<W: World> Rounds<W> {
    pub(super) const fn new(lwt: LwtService<W>, place: Place) -> Self {
        Self {
            lwt,
            place,
            seen: 0,
            lead: 0,
            behind: BTreeSet::new(),
            brought: BTreeMap::new(),
            judged_max: usize::MAX,
        }
    }

    /// Runs rounds until every request is answered.
    pub(super) async fn serve(&mut self, mut requests: Vec<Arc<Waiting>>) {
        let mut pause = PAUSE_MIN;
        loop {
            let begun = self.lwt.now();
            requests.retain(|one| one.is_open(begun));
            if requests.is_empty() {
                return;
            }
            let epoch = self.lwt.epoch();
            match self.round(&requests).await {
                Ok(()) | Err(RoundError::Changed) => continue,
                Err(RoundError::Outdated(host)) => {
                    self.lwt
                        .metadata_service()
                        .follow_to(host, epoch.next())
                        .await;
                    continue;
                }
                Err(RoundError::EndOfTime) => {
                    let message = "the LWT cannot be applied: a row in the partition has the maximum timestamp, so no later write would be visible";
                    for one in &requests {
                        one.refuse(Answer::Invalid(message.to_owned()));
                    }
                }
                Err(RoundError::Newer(micros)) => {
                    self.lead = (2 * self.lead).clamp(1, LEAD_MAX);
                    self.seen = self.seen.max(micros.saturating_add(self.lead));
                    continue;
                }
                Err(RoundError::Unreadable(why)) => {
                    let judged = self.judged_max.min(requests.len());
                    if let ([one, ..], 0..=1) = (&requests[..], judged) {
                        one.refuse(Answer::Failed(why));
                    }
                    self.judged_max = judged.div_ceil(2);
                    continue;
                }
                Err(RoundError::Outbid(ballot)) => {
                    self.seen = self.seen.max(ballot.micros);
                    for one in &requests {
                        one.note(|told| told.contentions += 1);
                    }
                    self.hand_over(&requests, ballot.proposer);
                }
                Err(RoundError::Behind(hosts)) => self.behind.extend(hosts),
                Err(RoundError::Failed(why)) => {
                    tracing::debug!(why, "a Paxos round failed");
                }
            }
            // Randomize the backoff, so that two leaders do not keep preempting each other.
            let took = self.lwt.now().since(begun);
            pause = (pause * 2).max(took).min(PAUSE_MAX);
            let micros = u64::try_from(pause.as_micros()).unwrap_or(1).max(1);
            let pause = Duration::from_micros(self.lwt.world().random() % micros);
            self.lwt.world().sleep(pause).await;
        }
    }

    /// Redirects the requests that are not yet proposed to a competing leader, if it precedes this node in
    /// ring order.
    fn hand_over(&self, requests: &[Arc<Waiting>], other: HostId) {
        let metadata = self.lwt.current_metadata();
        let Ok(electors) = LwtService::<W>::electors(&metadata, &self.place) else {
            return;
        };
        let rank = |host| electors.replicas.iter().position(|one| one.host_id == host);
        let comes_first = rank(other).is_some_and(|other| Some(other) < rank(self.lwt.me()));
        if !comes_first || !self.lwt.is_peer_up(other) || self.lwt.is_impaired(other) {
            return;
        }
        for one in requests {
            if one.ask.may_move && !one.was_proposed() {
                one.answer(|_| Answer::NotLeader(other));
            }
        }
    }

    fn round_context(&self) -> Result<RoundContext, RequestError> {
        let lwt = &self.lwt;
        let metadata = lwt.current_metadata();
        let electors = LwtService::<W>::electors(&metadata, &self.place)?;
        let table = metadata.table_by_id(self.place.table);
        let table =
            table.ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
        let (me, is_up, latencies) = (lwt.me(), lwt.liveness_check(), lwt.latencies());
        let mut others: Vec<&Arc<Replica>> = electors
            .replicas
            .iter()
            .filter(|one| one.host_id != me && is_up(one.host_id))
            .collect();
        let here = &lwt.identity().datacenter;
        others.sort_by_key(|one| {
            let micros = latencies.mean_micros(one.host_id) as u64;
            (
                self.behind.contains(&one.host_id) || lwt.is_impaired(one.host_id),
                one.datacenter != *here,
                micros,
            )
        });
        let others = others.into_iter().map(|one| one.host_id).collect();
        drop(latencies);
        Ok(RoundContext {
            table: Arc::clone(table),
            metadata,
            others,
            electors,
            since_millis: lwt.write_millis(),
        })
    }

    /// Rejects the requests that are not yet proposed, if too few replicas are up.
    fn check_available(
        &self,
        round_context: &RoundContext,
        requests: &[Arc<Waiting>],
    ) -> Result<(), RoundError> {
        let lwt = &self.lwt;
        let is_alive = |host| host == lwt.me() || round_context.others.contains(&host);
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let refuse = |one: &Waiting, level, required, alive| {
            if !one.was_proposed() {
                one.answer(|_| Answer::Unavailable {
                    level,
                    required,
                    alive,
                });
            }
        };
        if !round_context.electors.electorate.is_enough(is_alive) {
            let level = match self.place.datacenter {
                Some(_) => ConsistencyLevel::LocalSerial,
                None => ConsistencyLevel::Serial,
            };
            let (required, alive) = (
                round_context.electors.needed(),
                round_context.others.len() + 1,
            );
            for one in requests {
                refuse(one, level, required, count(alive));
            }
            return Err(RoundError::Failed("too few replicas are up".to_owned()));
        }
        for one in requests {
            if !matches!(one.ask.wish, Wish::Write { .. }) {
                continue;
            }
            let table = &round_context.table;
            let (level, datacenter) = (one.ask.level, &one.ask.datacenter);
            let datacenter = Arc::from(String::from_utf8_lossy(datacenter).as_ref());
            let key = &self.place.key;
            match lwt
                .writer()
                .plan_commit(&round_context.metadata, table, key, level, &datacenter)
            {
                Ok(_) => {}
                Err(RequestError::Unavailable {
                    level,
                    required,
                    alive,
                    ..
                }) => refuse(one, level, required, alive),
                Err(error) => one.refuse(Answer::Invalid(error.to_string())),
            }
        }
        Ok(())
    }

    /// Binds the requests, and collects the reads that they need.
    fn bind<'r>(&self, requests: &'r [Arc<Waiting>]) -> (Vec<Item<'r>>, Vec<ReadCommand>) {
        let (mut items, mut commands) = (Vec::new(), Vec::<ReadCommand>::new());
        let now = self.lwt.now();
        let open = requests.iter().filter(|one| one.is_open(now));
        let mut long_reads = 0;
        for waiting in open.take(self.judged_max) {
            if long_reads == LONG_READS_MAX {
                break;
            }
            let bound = match &waiting.ask.wish {
                Wish::Settle => Ok((None, Vec::new())),
                Wish::Read(command) => match ReadCommand::decode(command.clone()) {
                    Ok(command) => {
                        long_reads += usize::from(command.limits.rows > SHORT_ROWS_MAX);
                        Ok((None, vec![command]))
                    }
                    Err(damage) => Err(RequestError::Protocol(damage.to_string())),
                },
                Wish::Write { .. } => self.bind_one(waiting),
            };
            let (conditional, reads) = match bound {
                Ok(bound) => bound,
                Err(error) => {
                    waiting.refuse(Answer::Invalid(error.to_string()));
                    continue;
                }
            };
            let reads = reads.into_iter().map(|command| {
                let known = commands.iter().position(|known| *known == command);
                known.unwrap_or_else(|| {
                    commands.push(command);
                    commands.len() - 1
                })
            });
            items.push(Item {
                waiting,
                conditional,
                reads: reads.collect(),
            });
        }
        (items, commands)
    }

    fn bind_one<'r>(
        &self,
        waiting: &'r Waiting,
    ) -> Result<(Option<Conditional<'r>>, Vec<ReadCommand>), RequestError> {
        let is_batch = matches!(waiting.ask.wish, Wish::Write { is_batch: true, .. });
        let statements = waiting.statements.iter().map(|(plan, values)| {
            let (Plan::Rows(rows) | Plan::ExplainConsistency(rows)) = &plan.prepared.plan else {
                return Err(RequestError::Invalid(
                    "an LWT must be an INSERT, UPDATE or DELETE statement".to_owned(),
                ));
            };
            Ok((rows, values.as_slice(), None))
        });
        let statements = statements.collect::<Result<Vec<_>, _>>()?;
        self.with_context(waiting, WriteTimestamp::MIN, |context| {
            let conditional = Conditional::bind(&statements, is_batch, context)?;
            let conditional = conditional.of_partition(self.place.key.clone());
            let reads = conditional.reads(context);
            Ok((Some(conditional), reads))
        })
    }

    /// Calls `act` with a binding context that has the coordinator's time for the request, and id generators.
    fn with_context<T>(
        &self,
        waiting: &Waiting,
        timestamp: WriteTimestamp,
        act: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let (now, now_millis) = match waiting.ask.wish {
            Wish::Write {
                now, now_millis, ..
            } => (now, now_millis),
            Wish::Read(_) | Wish::Settle => (NowInSeconds(0), 0),
        };
        let world = self.lwt.world();
        let mut uuids = || {
            let bytes = crate::context::world::random_bytes(world);
            uuid::Builder::from_random_bytes(bytes).into_uuid()
        };
        // These order list elements, and must be later than any from the replicas that promised.
        let mut time_uuids = || self.lwt.time_uuid();
        act(&mut Context {
            values: &[],
            names: None,
            actor: None,
            now,
            timestamp,
            timestamps: TimestampLimits::NONE,
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            now_millis,
            page_bytes_max: usize::MAX,
            result_bytes_max: usize::MAX,
        })
    }

    async fn round(&mut self, requests: &[Arc<Waiting>]) -> Result<(), RoundError> {
        let round_context = match self.round_context() {
            Ok(round_context) => round_context,
            Err(error) => {
                for one in requests {
                    one.refuse(Answer::Invalid(error.to_string()));
                }
                return Ok(());
            }
        };
        if !round_context.electors.electorate.contains(self.lwt.me()) {
            let why = "this node is not a replica of the partition".to_owned();
            for one in requests {
                one.refuse(Answer::Failed(why.clone()));
            }
            return Err(RoundError::Failed(why));
        }
        self.check_available(&round_context, requests)?;
        let (items, mut commands) = self.bind(requests);
        for command in &mut commands {
            command.epoch = round_context.metadata.epoch;
        }
        if items.is_empty() && self.judged_max > 0 {
            return Ok(());
        }
        // Each write gets its own microsecond, up to that of the ballot.
        let clock = u64::try_from(self.lwt.next_timestamp().micros()).unwrap_or(0);
        let named = items.iter().map(|item| item.waiting.ask.id.micros).max();
        let seen = self.seen.saturating_add(1);
        let before = clock.max(seen).max(named.unwrap_or(0)); // CD3
        if before > MICROS_MAX {
            return Err(RoundError::EndOfTime);
        }
        let ballot = Ballot {
            micros: before + items.len().max(1) as u64,
            proposer: self.lwt.me(),
        };
        // C4 Prepare.
        let ids: Vec<RequestId> = items.iter().map(|item| item.waiting.ask.id).collect();
        let promises = self
            .prepare(&round_context, ballot, &ids, &commands, before, requests)
            .await?;
        let asked = u32::from(promises.len() > 1);
        for Item { waiting, .. } in &items {
            waiting.note(|told| {
                told.ballot = Some(ballot);
                told.steps.clear();
                told.round_trips += asked;
                told.hosts = promises.iter().map(|one| one.host).collect();
                told.received = u32::try_from(promises.len()).unwrap_or(u32::MAX);
                told.block_for = round_context.electors.needed();
            });
        }
        self.done_step(&items);
        let merged = self.merge(&round_context, &commands, &promises).await?;
        // C5 Evaluate the conditions.
        let mut round = Evaluation {
            rounds: self,
            round_context: &round_context,
            promises: Promises(&promises),
            merged: &merged,
            commands: &commands,
            table: MemoryTable::default(),
            judged: Vec::new(),
            rows: Mutation::new(
                round_context.table.id,
                round_context.metadata.epoch,
                self.place.key.clone(),
            ),
        };
        let said = round.judge(&items, before)?;
        let (judged, rows) = (round.judged, round.rows);
        self.done_step(&items);
        let (undecided, lacking) = Promises(&promises).open_changes();
        // A change that is reported as applied must be on a majority. Other requests have read, and so
        // repaired, the rows that they need.
        let told_applied = said.iter().any(|said| matches!(said, RoundReply::Applied));
        let takes_along = told_applied || items.is_empty();
        let is_settled = undecided.is_none() && (lacking.is_none() || !takes_along);
        if judged.is_empty() && is_settled {
            answer(&items, said);
            self.judged_max = self.judged_max.max(1).saturating_mul(2);
            return Ok(());
        }
        let (more, carried) = self
            .carried(round_context.metadata.epoch, undecided, lacking, &promises)
            .await?;
        let proposal = Proposal {
            ballot,
            datacenter: self.place.datacenter.clone(),
            judged,
            carried,
            rows: rows.merge(more),
        };
        let (running, is_level_up) = self.decide(&round_context, proposal, &items, &said).await?;
        let mut applied = Vec::new();
        for (item, said) in items.iter().zip(said) {
            match said {
                RoundReply::Applied => applied.push(Arc::clone(item.waiting)),
                other => tell(item.waiting, other),
            }
        }
        let answered = reply_applied(self.lwt.clone(), running.clone(), applied, is_level_up);
        // The next round must find the change applied locally, even if the clients still wait for other
        // replicas.
        let here = pin!(running.done_locally());
        match select(answered.boxed(), here).await {
            Either::Left(((), here)) => here.await,
            Either::Right(((), answered)) => self.lwt.world().spawn(answered),
        }
        self.judged_max = usize::MAX;
        self.lead = 0;
        Ok(())
    }

    /// Records the time at which a step finished.
    fn done_step(&self, items: &[Item<'_>]) {
        let now = self.lwt.now();
        for Item { waiting, .. } in items {
            let micros = now.since(waiting.begun).as_micros();
            waiting.note(|told| told.steps.push(u64::try_from(micros).unwrap_or(u64::MAX)));
        }
    }

    /// Gets a proposal accepted by a majority, and starts its commit on all replicas.
    async fn decide(
        &mut self,
        round_context: &RoundContext,
        proposal: Proposal,
        items: &[Item<'_>],
        said: &[RoundReply],
    ) -> Result<(Arc<Running<W>>, bool), RoundError> {
        let lwt = self.lwt.clone();
        let (me, ballot) = (lwt.me(), proposal.ballot);
        let undecided = EncodedMutation::from(proposal.undecided());
        let decided = EncodedMutation::from(proposal.decided());
        let bytes = undecided.bytes().len().max(decided.bytes().len());
        // A proposal that is only carried was accepted before, so its size is not checked.
        if bytes > lwt.config().mutation_bytes_max && !items.is_empty() {
            return Err(self.too_large(items, bytes, !proposal.carried.is_empty()));
        }
        let first = items.iter().find(|item| item.conditional.is_some());
        let ask = first.map(|item| &item.waiting.ask);
        let level = ask.map_or(ConsistencyLevel::One, |ask| ask.level);
        let is_pointed_to = if round_context
            .metadata
            .views_of(round_context.table.id)
            .is_empty()
        {
            true
        } else {
            // The client's datacenter may not be the leader's.
            let here = lwt.identity().datacenter.as_bytes();
            let is_far = ask.is_some_and(|ask| ask.datacenter != here);
            let level = match level {
                ConsistencyLevel::LocalQuorum if is_far => ConsistencyLevel::EachQuorum,
                level => level,
            };
            let pointed = lwt.writer().write_entries_for_proposal(
                &round_context.metadata,
                &self.place,
                &proposal.rows,
                level,
            );
            let pointed = Box::pin(pointed).await;
            pointed.map_err(|error| RoundError::Failed(error.to_string()))?
        };
        let fates = proposal.judged.iter().chain(&proposal.carried);
        let named: BTreeSet<RequestId> = fates.map(|(id, _)| *id).collect();
        let mut written = items
            .iter()
            .filter(|item| named.contains(&item.waiting.ask.id));
        // CD2
        if !written.all(|item| item.waiting.propose()) {
            return Err(RoundError::Changed);
        }
        // C6 Accept on this node first.
        let is_alone = round_context
            .electors
            .electorate
            .is_enough(|host| host == me);
        let own = if is_alone { &decided } else { &undecided };
        let registers = lwt.replica().registers();
        let accepted = registers.propose(lwt.replica(), self.place.clone(), ballot, own.clone());
        accepted.await?;
        self.done_step(items);
        // C7 Propose. A replica that forms a majority with this node applies the change at once.
        let is_decisive = |other: &Arc<Replica>| {
            let both = |host| host == me || host == other.host_id;
            round_context.electors.electorate.is_enough(both)
        };
        let mut others = round_context
            .electors
            .replicas
            .iter()
            .filter(|one| one.host_id != me);
        let is_decisive = others.all(is_decisive);
        let change = if is_decisive { &decided } else { &undecided };
        let message = Message::Propose(Propose {
            place: self.place.clone(),
            ballot,
            mutation: change.bytes().clone(),
        });
        let message = message.encode();
        let until = Deadline(lwt.now().after(lwt.config().write_timeout));
        let mut accepting = Accepting::new();
        if is_alone {
            accepting.insert(me, ready(Some(ProposeReply::Accept)).boxed().shared());
        }
        for host in &round_context.others {
            let asked = lwt.ask_peer(*host, PeerRequest::Register(message.clone()), until);
            let reply = async move {
                let Ok(PeerReply::Register(reply)) = asked.await else {
                    return None;
                };
                match Reply::decode(&reply) {
                    Ok(Reply::Accepted) => Some(ProposeReply::Accept),
                    Ok(Reply::Outbid(promised)) => Some(ProposeReply::Reject {
                        promised,
                        accepted: Ballot::NONE,
                    }),
                    _ => None,
                }
            };
            accepting.insert(*host, reply.boxed().shared());
        }
        self.vote(round_context, ballot, &accepting, items).await?;
        for (item, said) in items.iter().zip(said) {
            if matches!(said, RoundReply::Applied) {
                item.waiting.decided();
            }
        }
        self.done_step(items);
        if !is_decisive {
            // The replicas have accepted the change but have not applied it.
            accepting.clear();
        }
        let datacenter = ask.map(|ask| String::from_utf8_lossy(&ask.datacenter).into_owned());
        let request = WriteRequest {
            metadata: round_context.metadata.clone(),
            level,
            write_type: WriteType::Cas,
            timestamp: WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX)),
            started: lwt.now(),
            deadline: until,
            wants_receipt: false,
        };
        let datacenter = datacenter.as_deref().unwrap_or(&lwt.identity().datacenter);
        let datacenter = Arc::from(datacenter);
        let (table, since) = (&round_context.table, round_context.since_millis);
        let running =
            lwt.writer()
                .write_decided(&request, table, decided, since, &datacenter, accepting);
        let (running, is_level_up) =
            running.map_err(|error| RoundError::Failed(error.to_string()))?;
        Ok((running, is_level_up && is_pointed_to))
    }

    /// Counts replies until a majority has accepted.
    async fn vote(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        accepting: &Accepting,
        items: &[Item<'_>],
    ) -> Result<(), RoundError> {
        let mut votes = Votes::default();
        let me = self.lwt.me();
        votes.count(me, ballot, ProposeReply::Accept);
        let replies = accepting.iter().map(|(host, reply)| {
            let (host, reply) = (*host, reply.clone());
            async move { (host, reply.await) }
        });
        let mut replies: FuturesUnordered<_> = replies.collect();
        let (mut accepted, mut outbid) = (1, None);
        for Item { waiting, .. } in items {
            waiting.note(|told| {
                told.round_trips += u32::from(!accepting.is_empty());
                told.received = 1;
                told.hosts = vec![me];
            });
        }
        loop {
            let next = match votes.verdict(&round_context.electors.electorate) {
                Verdict::Chosen => return Ok(()),
                Verdict::Open => replies.next().await,
                Verdict::Nothing | Verdict::Uncertain => None,
            };
            let Some((host, reply)) = next else {
                let failed = || {
                    RoundError::Failed(
                        "a majority of the replicas did not accept the Paxos proposal".to_owned(),
                    )
                };
                return Err(outbid.map_or_else(failed, RoundError::Outbid));
            };
            // A replica that did not reply may have accepted.
            let Some(reply) = reply else { continue };
            votes.count(host, ballot, reply);
            if let ProposeReply::Reject { promised, .. } = reply {
                outbid = outbid.max(Some(promised));
                continue;
            }
            accepted += 1;
            for Item { waiting, .. } in items {
                waiting.note(|told| {
                    told.received = accepted;
                    told.hosts.push(host);
                });
            }
        }
    }

    /// Handles an oversized proposal: first with fewer requests, then with none beside the carried proposal,
    /// and finally by rejecting a single request.
    fn too_large(&mut self, items: &[Item<'_>], bytes: usize, takes_along: bool) -> RoundError {
        self.judged_max = items.len() / 2;
        if let ([only], false) = (items, takes_along) {
            let bytes_max = self.lwt.config().mutation_bytes_max;
            only.waiting.forbid(format!(
                "Rejected an oversized mutation ({bytes}/{bytes_max}) of an LWT; the sizes are in bytes"
            ));
            self.judged_max = 1;
        } else if items.len() > 1 {
            self.judged_max = items.len().div_ceil(2);
        }
        RoundError::Changed
    }
}

/// Sends each request its reply, when the round wrote nothing.
fn answer(items: &[Item<'_>], said: Vec<RoundReply>) {
    for (item, said) in items.iter().zip(said) {
        tell(item.waiting, said);
    }
}

fn tell(waiting: &Waiting, said: RoundReply) {
    match said {
        RoundReply::Applied => waiting.answer(Answer::Applied),
        RoundReply::Shown(rows) => waiting.answer(|told| Answer::Shown(rows, told)),
        RoundReply::Invalid(message) => waiting.answer(|_| Answer::Invalid(message)),
        RoundReply::Nothing => {}
    }
}

/// C8 Reply to the applied requests once their consistency level is reached. The state machine of ordinary
/// writes counts the acknowledgements.
async fn reply_applied<W: World>(
    lwt: LwtService<W>,
    running: Arc<Running<W>>,
    applied: Vec<Arc<Waiting>>,
    is_level_up: bool,
) {
    let is_held = running.answered().await.is_ok() && is_level_up;
    let holders = running.holders();
    for one in applied {
        let micros = lwt.now().since(one.begun).as_micros();
        one.note(|told| {
            told.steps.push(u64::try_from(micros).unwrap_or(u64::MAX));
            let more = holders.iter().filter(|host| !told.hosts.contains(host));
            let more: Vec<HostId> = more.copied().collect();
            told.hosts.extend(more);
            told.received = u32::try_from(told.hosts.len()).unwrap_or(u32::MAX);
            told.block_for = running.block_for();
        });
        one.answer(if is_held {
            Answer::Applied
        } else {
            Answer::AppliedLate
        });
    }
}

#[cfg(test)]
mod tests;
