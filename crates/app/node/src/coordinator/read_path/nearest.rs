//! Vector search. `quorate_coordinator::NearestRead` makes the decisions, and this module queries the nodes and reads
//! the rows.

use super::{ReadAnswer, ReadAttemptError, ReadRequest, Reader, StaleRead};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::replica_faults;
use futures_util::future::{Either, join_all, select};
use futures_util::{StreamExt, stream};
use quorate_cluster::{Keyspace, ReplicaSet};
use quorate_coordinator::read::ReadPlan;
use quorate_coordinator::{Answer, Guarantees, NearestRead, NearestStep, Receipt, ring_pieces};
use quorate_data::{ReadCommand, ReadTarget};
use quorate_query::Filters;
use quorate_request::{Reservation, Share};
use quorate_types::sync::{IgnorePoison, lock};
use quorate_types::{FailureReason, HostId, RequestError, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};

/// The number of subranges whose rows are read concurrently.
const AT_ONCE: usize = 16;

/// A vector search in progress.
struct Search<'a, W: World> {
    reader: &'a Arc<Reader<W>>,
    request: &'a ReadRequest,
    keyspace: &'a Keyspace,
    command: &'a ReadCommand,
    filters: &'a Filters,
    pieces: Vec<(TokenRange, ReplicaSet)>,
    /// The number of replicas per range that the consistency level requires.
    block_for: u32,
    /// The state machine, the receipt, and the memory reserved for the rows.
    found: Mutex<(NearestRead, Option<Box<Receipt>>, Reservation)>,
}

impl<W: World> Reader<W> {
    /// Returns the nearest rows at the request's consistency level, nearest first.
    pub(super) async fn read_nearest(
        self: &Arc<Self>,
        request: &ReadRequest,
        keyspace: &Keyspace,
        command: ReadCommand,
    ) -> Result<ReadAnswer, ReadAttemptError> {
        let tokens = command.target.tokens();
        let pieces: Vec<_> = ring_pieces(&request.metadata, &request.table, tokens, None).collect();
        let mut block_for = 0;
        for (_, replicas) in &pieces {
            let plan = self.plan_read(
                request,
                request.level,
                keyspace,
                replicas,
                self.context.liveness_for(command.table),
                None,
            )?;
            block_for = block_for.max(plan.contacts.len() as u32);
        }
        let read = NearestRead::new(&command, block_for > 1 || request.freshness.is_required());
        let (read, nearest) = read.zip(request.nearest.as_ref()).ok_or_else(|| {
            RequestError::Server("internal error: the ANN query has no search vector".to_owned())
        })?;
        let held = nearest.share.as_ref().map(Share::nothing);
        let search = Search {
            reader: self,
            request,
            keyspace,
            command: &command,
            filters: &nearest.filters,
            pieces,
            block_for,
            found: Mutex::new((read, None, held.unwrap_or_default())),
        };
        match search.run().await {
            Ok(()) => {
                let found = search.found.into_inner();
                let (read, mut receipt, _) = found.ignore_poison();
                if let Some(receipt) = &mut receipt {
                    // The index may miss a row that every replica holds.
                    receipt.flags.approximate = true;
                    receipt.guarantees = Guarantees::eventual();
                }
                Ok((read.finish(), receipt))
            }
            Err(ReadAttemptError::StalePlan(mut outdated)) => {
                outdated.command = command.clone();
                Err(ReadAttemptError::StalePlan(outdated))
            }
            Err(failed) => Err(failed),
        }
    }
}

impl<W: World> Search<'_, W> {
    fn found(&self) -> MutexGuard<'_, (NearestRead, Option<Box<Receipt>>, Reservation)> {
        lock(&self.found)
    }

    async fn run(&self) -> Result<(), ReadAttemptError> {
        let mut failures = BTreeMap::new();
        let fresh = self.fresh_replicas().await?;
        loop {
            let step = self.found().0.next_step();
            let reads: Vec<(&ReplicaSet, ReadCommand)> = match step {
                NearestStep::Done if self.request.wants_receipt && self.found().1.is_none() => {
                    // No row was read. An empty read at the consistency level provides the receipt.
                    let nothing = |(piece, _): &(_, _)| self.command.of_points(*piece, []);
                    let first = self.pieces.first().map(|piece| (&piece.1, nothing(piece)));
                    return self.read_all(first.into_iter().collect()).await;
                }
                NearestStep::Done => return Ok(()),
                NearestStep::Ask(command) => {
                    self.ask_all(&command, &fresh, &mut failures).await?;
                    continue;
                }
                NearestStep::Read(keys) => {
                    let mut by_piece = BTreeMap::<usize, Vec<_>>::new();
                    for (key, suffix) in keys {
                        let token = Token::of_key(&key);
                        let at = self.pieces.partition_point(|(one, _)| one.end() < token);
                        by_piece.entry(at).or_default().push((key, suffix));
                    }
                    let reads = by_piece.into_iter().filter_map(|(at, keys)| {
                        let (piece, replicas) = self.pieces.get(at)?;
                        Some((replicas, self.command.of_points(*piece, keys)))
                    });
                    reads.collect()
                }
                NearestStep::Scan(command) => {
                    let reads = self.pieces.iter().map(|(piece, replicas)| {
                        let mut command = command.clone();
                        if let ReadTarget::Range(range) = &mut command.target {
                            *range = *piece;
                        }
                        (replicas, command)
                    });
                    reads.collect()
                }
            };
            self.read_all(reads).await?;
        }
    }

    /// Returns replicas that meet the request's bound and session in every range. An empty read of each range finds them.
    async fn fresh_replicas(&self) -> Result<BTreeSet<HostId>, ReadAttemptError> {
        let mut hosts = BTreeSet::new();
        if !self.request.freshness.is_required() {
            return Ok(hosts);
        }
        let request = self.request.with_receipt();
        let mut reads = Vec::with_capacity(self.pieces.len());
        for (piece, replicas) in &self.pieces {
            let nothing = self.command.of_points(*piece, []);
            reads.push(
                self.reader
                    .read_part(&request, self.keyspace, replicas, nothing),
            );
        }
        let mut reads = stream::iter(reads).buffer_unordered(AT_ONCE);
        while let Some(read) = reads.next().await {
            let replicas = read?.1.into_iter().flat_map(|receipt| receipt.replicas);
            let replied =
                replicas.filter(|one| !matches!(one.answer, None | Some(Answer::Failed(_))));
            hosts.extend(replied.map(|one| one.replica.host_id));
        }
        Ok(hosts)
    }

    /// Queries, once each, the `fresh` nodes and those that the ranges need for the consistency level. Other nodes
    /// replace the latter if they fail.
    async fn ask_all(
        &self,
        command: &ReadCommand,
        fresh: &BTreeSet<HostId>,
        failures: &mut BTreeMap<HostId, FailureReason>,
    ) -> Result<(), ReadAttemptError> {
        let mut answered = BTreeSet::new();
        loop {
            if fresh.iter().any(|host| failures.contains_key(host)) {
                return Err(self.failure(failures).into());
            }
            let mut hosts = fresh.clone();
            for (_, replicas) in &self.pieces {
                let is_up = self.reader.context.liveness_for(self.request.table.id);
                let is_there = |host| is_up(host) && !failures.contains_key(&host);
                match self.reader.plan_read(
                    self.request,
                    self.request.level,
                    self.keyspace,
                    replicas,
                    is_there,
                    None,
                ) {
                    Ok(plan) => hosts.extend(plan.contacts.iter().map(|one| one.host_id)),
                    Err(unavailable) if failures.is_empty() => return Err(unavailable.into()),
                    Err(_) => return Err(self.failure(failures).into()),
                }
            }
            let hosts: Vec<HostId> = hosts.difference(&answered).copied().collect();
            if hosts.is_empty() {
                return Ok(());
            }
            let failed_before = failures.len();
            let asked = join_all(hosts.iter().map(|host| async move {
                let call = pin!(self.ask(*host, command.clone()));
                let can_bypass = || !fresh.contains(host) && self.can_bypass(*host);
                let outcome = self.reader.context.silence.unless(call, can_bypass).await;
                outcome.unwrap_or_else(|| {
                    Err(PeerFailure::new(
                        FailureReason::Timeout,
                        "the node is silent",
                    ))
                })
            }));
            let left = self.request.deadline.remaining(self.reader.context.now());
            let time_is_up = pin!(self.reader.context.world.sleep(left));
            let Either::Left((outcomes, _)) = select(pin!(asked), time_is_up).await else {
                return Err(self.timeout().into());
            };
            for (host, outcome) in hosts.iter().copied().zip(outcomes) {
                match outcome {
                    Ok(()) => drop(answered.insert(host)),
                    Err(failure) if failure.is_stale => {
                        return Err(ReadAttemptError::StalePlan(Box::new(StaleRead {
                            host,
                            timeout_error: self.timeout(),
                            command: command.clone(),
                        })));
                    }
                    Err(failure) => {
                        if let Some(node) = self.request.metadata.nodes.get(&host) {
                            let explanation = replica_faults::describe(&node.internode, &failure);
                            self.request.recorder.explain_with(explanation);
                        }
                        failures.insert(host, failure.reason);
                    }
                }
            }
            // Another plan could choose other replicas merely because their load has changed.
            if failures.len() == failed_before {
                return Ok(());
            }
        }
    }

    /// Returns whether a node is silent, and every range has enough replicas that are not.
    fn can_bypass(&self, host: HostId) -> bool {
        let silence = &self.reader.context.silence;
        let is_up = self.reader.context.liveness_for(self.request.table.id);
        let is_usable = |host| is_up(host) && !silence.contains(host);
        let strategy = &self.keyspace.replication;
        let here = &self.reader.context.identity().datacenter;
        silence.contains(host)
            && self.pieces.iter().all(|(_, replicas)| {
                ReadPlan::new(
                    self.request.level,
                    strategy,
                    replicas,
                    here,
                    is_usable,
                    |_| 0,
                )
                .is_ok()
            })
    }

    /// Collects the candidate keys of one node, which may take several pages if it scans.
    async fn ask(&self, host: HostId, mut command: ReadCommand) -> Result<(), PeerFailure> {
        loop {
            let (request, asked) = (self.request, self.reader.context.now());
            let reply = self
                .reader
                .replica
                .read_from(host, &command, request.deadline)
                .await;
            let (recorder, now) = (&request.recorder, self.reader.context.now());
            if now >= recorder.delayed_from(request.started) {
                recorder.end_step("vector search", now.since(request.started));
                recorder.waited_for(
                    host,
                    if reply.is_ok() {
                        "candidates"
                    } else {
                        "failed"
                    },
                    now.since(asked),
                );
            }
            let reply = reply?;
            recorder.add_scanned(reply.scanned_or_estimate());
            self.found().0.take_keys(&reply);
            command.after = reply.stopped_at;
            if command.after.is_none() {
                return Ok(());
            }
        }
    }

    async fn read_all(
        &self,
        reads: Vec<(&ReplicaSet, ReadCommand)>,
    ) -> Result<(), ReadAttemptError> {
        let mut concurrent = Vec::with_capacity(reads.len());
        for (replicas, mut command) in reads {
            concurrent.push(async move {
                let result = self.read(replicas, &mut command).await;
                (result, replicas, command)
            });
        }
        let mut concurrent = stream::iter(concurrent).buffer_unordered(AT_ONCE);
        let mut refused = Vec::new();
        while let Some((result, replicas, command)) = concurrent.next().await {
            match result {
                // The replies of the other reads may have taken the memory.
                Err(ReadAttemptError::Failed(RequestError::Overloaded(_))) => {
                    refused.push((replicas, command));
                }
                result => result?,
            }
        }
        for (replicas, mut command) in refused {
            self.read(replicas, &mut command).await?;
        }
        Ok(())
    }

    /// Reads all pages of a command at the consistency level. After a failure, the command continues with the page that
    /// has failed.
    async fn read(
        &self,
        replicas: &ReplicaSet,
        command: &mut ReadCommand,
    ) -> Result<(), ReadAttemptError> {
        loop {
            if self.request.deadline.has_passed(self.reader.context.now()) {
                return Err(self.timeout().into());
            }
            let read =
                self.reader
                    .read_part(self.request, self.keyspace, replicas, command.clone());
            let (reply, part) = read.await?;
            let (found, receipt, held) = &mut *self.found();
            found.take_rows(&reply, |rows| self.filters.failing(rows))?;
            held.resize(found.bytes()).map_err(RequestError::from)?;
            *receipt = Receipt::sum(receipt.take(), part);
            command.after = reply.stopped_at;
            if command.after.is_none() {
                return Ok(());
            }
        }
    }

    fn timeout(&self) -> RequestError {
        RequestError::ReadTimeout {
            level: self.request.level,
            received: self.block_for.saturating_sub(1),
            block_for: self.block_for,
            data_present: false,
        }
    }

    fn failure(&self, failures: &BTreeMap<HostId, FailureReason>) -> RequestError {
        if failures.values().all(|why| *why == FailureReason::Timeout) {
            return self.timeout();
        }
        if let Some(error) = quorate_coordinator::read::overload_error(failures.values().copied()) {
            return error;
        }
        let named = failures.iter().filter_map(|(host, reason)| {
            let node = self.request.metadata.nodes.get(host)?;
            Some((node.internode.to_string(), *reason))
        });
        RequestError::ReadFailure {
            level: self.request.level,
            received: self.block_for.saturating_sub(1),
            block_for: self.block_for,
            data_present: false,
            failures: named.collect(),
        }
    }
}
