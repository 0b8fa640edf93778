//! The prepare phase (step C4): collects promises with rows and Paxos state, and reconciles replicas that differ.

use super::{MICROS_MAX, RoundContext, RoundError, Rounds, SPECULATION_DELAY};
use crate::World;
use crate::replica::acceptor::{Given, Prepare, Refusal, entries};
use crate::services::lwt::leader::Waiting;
use futures_util::future::{Either, join_all, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_data::read::{MergedRead, merge_replies};
use quorate_data::register::{
    Accepted, LwtOutcomes, Message, Place, Promise, Proposal, Register, Reply, RequestId,
};
use quorate_data::{DataReply, Mutation, ReadCommand};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::{Known, Promised, Promises};
use quorate_types::{Ballot, Deadline, Epoch, FailureReason, HostId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of earlier outcomes that a proposal carries.
const FATES_MAX: usize = 4_096;

impl<W: World> Rounds<W> {
    /// Collects promises from a majority, starting with this node.
    pub(super) async fn prepare(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        ids: &[RequestId],
        commands: &[ReadCommand],
        before: u64,
        requests: &[Arc<Waiting>],
    ) -> Result<Vec<Promised>, RoundError> {
        let lwt = &self.lwt;
        let prepare = Prepare {
            place: self.place.clone(),
            epoch: round_context.metadata.epoch,
            ballot,
            knows: Ballot::NONE,
            requests: ids.to_vec(),
            reads: commands.to_vec(),
        };
        // This node need not return the rows of its last change to itself.
        let own = Prepare {
            knows: Ballot {
                micros: u64::MAX,
                proposer: lwt.me(),
            },
            ..prepare.clone()
        };
        let given = lwt.replica().registers().prepare(lwt.replica(), own).await;
        let given = given.map_err(|refusal| match refusal {
            Refusal::Failed(why) => RoundError::Unreadable(why),
            other @ (Refusal::Outbid(_) | Refusal::Stale(_)) => other.into(),
        })?;
        let own = promised(lwt.me(), given, &self.place)?;
        let knows = own.register.accepted.as_ref().filter(|one| one.is_decided);
        let message = Message::Prepare(quorate_data::register::Prepare {
            place: prepare.place,
            epoch: prepare.epoch,
            ballot,
            knows: knows.map_or(Ballot::NONE, |one| one.ballot),
            requests: prepare.requests,
            reads: commands.iter().map(ReadCommand::encode).collect(),
        });
        let mut promises = vec![own];
        Self::check_newest(&promises, before)?;
        let is_enough = |promises: &[Promised]| {
            let has_promised = |host| promises.iter().any(|one| one.host == host);
            round_context.electors.electorate.is_enough(has_promised)
        };
        let message = message.encode();
        let until = Deadline(lwt.now().after(lwt.config().write_timeout));
        let ask = |host: HostId| {
            let asked = lwt.ask_peer(host, PeerRequest::Register(message.clone()), until);
            async move { (host, asked.await) }
        };
        let mut left = round_context.others.iter().copied();
        let needed = round_context.electors.electorate.needed();
        let missing = needed.saturating_sub(promises.len());
        let mut asked: FuturesUnordered<_> = left.by_ref().take(missing).map(ask).collect();
        let (mut outbid, mut unreadable): (Option<Ballot>, _) = (None, None);
        let timeouts = requests
            .iter()
            .map(|one| Duration::from_micros(one.ask.patience));
        let timeout = timeouts.fold(lwt.config().request_timeout(), Duration::min);
        let patience = SPECULATION_DELAY.max(timeout / 100);
        let mut patience = pin!(lwt.world().sleep(patience).fuse());
        while !is_enough(&promises) {
            let next = if left.len() == 0 {
                Some(asked.next().await)
            } else {
                match select(asked.next(), &mut patience).await {
                    Either::Left((next, _)) => Some(next),
                    Either::Right(((), _)) => None,
                }
            };
            let Some(next) = next else {
                asked.extend(left.by_ref().map(ask));
                continue;
            };
            let refused = match next {
                Some((host, Ok(PeerReply::Register(reply)))) => match Reply::decode(&reply) {
                    Ok(Reply::Promise(promise)) => {
                        promises.push(promised(host, given_by(promise)?, &self.place)?);
                        continue;
                    }
                    Ok(Reply::Outbid(ballot)) => Some(ballot),
                    _ => None,
                },
                Some((host, Err(failure))) if failure.is_stale => {
                    return Err(RoundError::Outdated(host));
                }
                Some((_, Err(failure))) => {
                    let is_lost = matches!(
                        failure.reason,
                        FailureReason::NodeDown | FailureReason::Timeout
                    );
                    // The rows may be too large for one reply.
                    unreadable = unreadable.or(Some(failure.message).filter(|_| !is_lost));
                    None
                }
                Some(_) => None,
                // The promises so far do not form a quorum of every replica set.
                None if left.len() > 0 => {
                    asked.extend(left.next().map(ask));
                    continue;
                }
                None => {
                    return Err(match (outbid, unreadable) {
                        (Some(ballot), _) => RoundError::Outbid(ballot),
                        (None, Some(why)) => RoundError::Unreadable(why),
                        _ => RoundError::Failed(
                            "a majority of the replicas did not promise the Paxos ballot"
                                .to_owned(),
                        ),
                    });
                }
            };
            outbid = outbid.max(refused);
            asked.extend(left.next().map(ask));
        }
        // A restarted replica has forgotten outcomes that other replicas may still know.
        let remembers = |promises: &[Promised]| {
            let since = promises.iter().map(|one| one.remembers_since).max();
            let is_later = |id: &RequestId| since.is_none_or(|since| since < id.micros);
            ids.iter().enumerate().all(|(index, id)| {
                let fate =
                    || Promises(promises).fate(index, *id, &round_context.electors.electorate);
                is_later(id) || fate() != Known::Forgotten
            })
        };
        if !remembers(&promises) {
            asked.extend(left.by_ref().map(ask));
            let mut patience = pin!(lwt.world().sleep(SPECULATION_DELAY));
            while !remembers(&promises) {
                let Either::Left((Some((host, reply)), _)) =
                    select(asked.next(), &mut patience).await
                else {
                    break;
                };
                if let Ok(PeerReply::Register(reply)) = reply
                    && let Ok(Reply::Promise(promise)) = Reply::decode(&reply)
                {
                    promises.push(promised(host, given_by(promise)?, &self.place)?);
                }
            }
        }
        Self::check_newest(&promises, before)?;
        Ok(promises)
    }

    /// Checks that every timestamp that was read is older than the round's writes and its ballot.
    fn check_newest(promises: &[Promised], before: u64) -> Result<(), RoundError> {
        let newest = u64::try_from(Promises(promises).newest()?).unwrap_or(0);
        if newest <= before {
            Ok(())
        } else if newest > MICROS_MAX {
            Err(RoundError::EndOfTime)
        } else {
            Err(RoundError::Newer(newest))
        }
    }

    /// Merges the rows of the replicas. Replicas that differ are repaired before any result is returned.
    pub(super) async fn merge(
        &self,
        round_context: &RoundContext,
        commands: &[ReadCommand],
        promises: &[Promised],
    ) -> Result<Vec<MergedRead>, RoundError> {
        let mut merged = Vec::with_capacity(commands.len());
        let mut repairs: BTreeMap<HostId, Mutation> = BTreeMap::new();
        for (index, command) in commands.iter().enumerate() {
            let replies = promises
                .iter()
                .filter_map(|one| one.rows.get(index).cloned());
            let read = merge_replies(command, &replies.collect::<Vec<_>>())?;
            for (promised, lacking) in promises.iter().zip(&read.repairs) {
                for (key, entries) in lacking {
                    let repair = Mutation {
                        table: round_context.table.id,
                        epoch: round_context.metadata.epoch,
                        key: key.clone(),
                        entries: entries.clone(),
                    };
                    let known = repairs.remove(&promised.host);
                    let all = known.map_or(repair.clone(), |known| known.merge(repair));
                    repairs.insert(promised.host, all);
                }
            }
            merged.push(read);
        }
        self.repair(repairs).await?;
        Ok(merged)
    }

    /// Sends replicas the data that they lack, sequentially in pieces that fit into the commit log.
    async fn repair(&self, lacking: BTreeMap<HostId, Mutation>) -> Result<(), RoundError> {
        let lwt = &self.lwt;
        let until = Deadline(lwt.now().after(lwt.config().write_timeout));
        let sent = lacking.into_iter().map(async |(host, mutation)| {
            for piece in lwt.split_mutation(mutation) {
                let failed = if host == lwt.me() {
                    let applied = lwt.replica().apply_here(piece.into()).await;
                    applied.err().map(|error| error.to_string())
                } else {
                    let request = PeerRequest::Mutate(piece.encode());
                    let sent = lwt.ask_peer(host, request, until).await;
                    sent.err().map(|failure| failure.message)
                };
                if let Some(why) = failed {
                    tracing::debug!(%host, why, "failed to repair a replica during a Paxos round");
                    return Some(host);
                }
            }
            None
        });
        let failed: Vec<HostId> = join_all(sent).await.into_iter().flatten().collect();
        if failed.is_empty() {
            Ok(())
        } else {
            Err(RoundError::Behind(failed))
        }
    }

    /// Returns the changes that the proposal must carry: an undecided one that may have been chosen, and the
    /// last decided one if a replica lacks it. If they are too large, the replicas are sent the decided
    /// change first and the round is retried.
    pub(super) async fn carried(
        &mut self,
        epoch: Epoch,
        undecided: Option<&Accepted>,
        lacking: Option<&Accepted>,
        promises: &[Promised],
    ) -> Result<(Mutation, LwtOutcomes), RoundError> {
        let mut rows = Mutation::new(self.place.table, epoch, self.place.key.clone());
        let mut fates = BTreeMap::new();
        if let Some(undecided) = undecided {
            rows.entries.clone_from(&undecided.entries);
            fates.extend(undecided.judged.iter().chain(&undecided.carried).copied());
        }
        // A replica that was sent the change before it promised has it, even if its register names a later
        // one.
        let has_it = |one: &&Promised, last: &Accepted| {
            has_decided(one, last) || self.brought.get(&one.host) == Some(&last.ballot)
        };
        if let Some(last) = lacking.filter(|last| !promises.iter().all(|one| has_it(&one, last))) {
            let decided = self.last_decided(epoch, last, promises).await?;
            let entries = rows.entries.iter().chain(&decided.rows.entries);
            let bytes = entries.map(|entry| entry.suffix.len() + entry.fragment.len());
            let is_long = bytes.sum::<usize>() > self.lwt.config().mutation_bytes_max / 2;
            fates.extend(last.judged.iter().chain(&last.carried).copied());
            if is_long || fates.len() > FATES_MAX {
                let decided = decided.decided();
                let laggards = promises.iter().filter(|one| !has_it(one, last));
                let laggards: Vec<HostId> = laggards.map(|one| one.host).collect();
                let lacking = laggards.iter().map(|host| (*host, decided.clone()));
                self.repair(lacking.collect()).await?;
                let brought = laggards.into_iter().map(|host| (host, last.ballot));
                self.brought.extend(brought);
                return Err(RoundError::Changed);
            }
            rows = rows.merge(decided.rows);
        }
        Ok((rows, fates.into_iter().collect()))
    }

    /// Returns the last decided change, with its rows as they are stored now.
    async fn last_decided(
        &self,
        epoch: Epoch,
        last: &Accepted,
        promises: &[Promised],
    ) -> Result<Proposal, RoundError> {
        let entries = match promises.iter().find(|one| has_decided(one, last)) {
            Some(holder) if holder.host != self.lwt.me() => holder.last.clone(),
            _ => {
                let suffixes = last.entries.iter().map(|entry| entry.suffix.clone());
                entries(self.lwt.replica(), &self.place, suffixes.collect()).await?
            }
        };
        Ok(Proposal {
            ballot: last.ballot,
            datacenter: self.place.datacenter.clone(),
            judged: last.judged.clone(),
            carried: last.carried.clone(),
            rows: Mutation {
                entries,
                ..Mutation::new(self.place.table, epoch, self.place.key.clone())
            },
        })
    }
}

fn has_decided(promised: &Promised, last: &Accepted) -> bool {
    let accepted = promised.register.accepted.as_ref();
    accepted.is_some_and(|one| one.is_decided && one.ballot == last.ballot)
}

fn given_by(promise: Promise) -> Result<Given, RoundError> {
    let rows = promise.rows.into_iter().map(DataReply::decode);
    let rows = rows.collect::<Result<_, _>>();
    Ok(Given {
        register: promise.register,
        last: promise.last,
        rows: rows.map_err(|damage| RoundError::Failed(damage.to_string()))?,
        fates: promise.fates,
        remembers_since: promise.remembers_since,
    })
}

fn promised(host: HostId, given: Given, place: &Place) -> Result<Promised, RoundError> {
    let register = match &given.register {
        None => Register::NEW,
        Some(fragment) => Register::read(fragment, place.datacenter.as_ref())?,
    };
    Ok(Promised {
        host,
        register,
        last: given.last,
        rows: given.rows,
        fates: given.fates,
        remembers_since: given.remembers_since,
    })
}
