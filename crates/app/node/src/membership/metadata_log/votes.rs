//! Restores the metadata votes of a node whose data directory has gone back in time.
//!
//! A forgotten vote matters only for the next undecided slot. The node prepares that slot on enough other metadata
//! replicas to intersect every majority, and accepts the highest proposal that they report. A value that was chosen
//! with the forgotten vote is then on a majority again, and no older ballot can still succeed.

use super::{CommitError, MetadataService, ROUND_TIMEOUT};
use crate::World;
use crate::context::conditions::sources::MissingSources;
use futures_util::future::join_all;
use quorate_coordinator::{Source, sources_suffice};
use quorate_gossip::EndpointState;
use quorate_internode::PeerRequest;
use quorate_paxos::{PrepareReply, Reply, Request};
use quorate_types::{Ballot, Deadline, Epoch, FailureReason, HostId};
use std::sync::Arc;
use std::time::Duration;

/// The state that one attempt to restore the votes passes on to the next.
pub(crate) struct VoteRecovery {
    highest_ballot: Ballot,
    /// Grows while replicas are up but too slow: a promise needs two syncs, which a slow disk may never finish in time.
    round_timeout: Duration,
}

/// The reason why an attempt to restore the votes must be repeated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VoteRecoveryError {
    /// Too few other metadata replicas have promised.
    #[error(transparent)]
    MissingSources(#[from] MissingSources),
    /// This node's acceptor failed to record the vote.
    #[error(transparent)]
    Acceptor(#[from] CommitError),
}

impl Default for VoteRecovery {
    fn default() -> Self {
        Self {
            highest_ballot: Ballot::NONE,
            round_timeout: ROUND_TIMEOUT,
        }
    }
}

impl<W: World> MetadataService<W> {
    /// Catches up with the metadata log and restores this node's vote for the next slot.
    ///
    /// # Errors
    /// The reason why it has to be tried again.
    pub(crate) async fn recover_metadata_votes(
        self: &Arc<Self>,
        state: &mut VoteRecovery,
    ) -> Result<(), VoteRecoveryError> {
        let context = &self.context;
        let known = context.current_metadata();
        let reachable = known.metadata_replicas.iter().copied();
        let reachable =
            reachable.filter(|host| *host != context.me() && context.gossip().is_up(*host));
        join_all(reachable.map(|host| self.catch_up_with(host))).await;

        let metadata = context.current_metadata();
        let replicas = &metadata.metadata_replicas;
        let others: Vec<HostId> = replicas
            .iter()
            .copied()
            .filter(|host| *host != context.me())
            .collect();
        let mut sources: Vec<Source> = others
            .iter()
            .map(|host| context.health.source_of(*host))
            .collect();
        let require = |sources: &[Source]| {
            let missing = others
                .iter()
                .zip(sources)
                .filter(|(_, source)| **source == Source::Unreachable);
            if sources_suffice(replicas.len(), replicas.len() / 2 + 1, sources) {
                Ok(())
            } else {
                Err(MissingSources::new(
                    &context.cluster,
                    missing.map(|(host, _)| *host),
                ))
            }
        };
        // A prepare preempts other proposers, so none is sent while it cannot succeed.
        require(&sources)?;

        let slot = metadata.epoch.next();
        let micros = u64::try_from(context.clock.unix_micros()).unwrap_or(0);
        let prepare = Request::Prepare {
            slot,
            ballot: Ballot::after(state.highest_ballot, micros, context.me()),
        };
        let deadline = Deadline(context.now().after(state.round_timeout));
        let replies = others
            .iter()
            .map(|host| self.ask_acceptor(*host, slot, prepare.clone(), deadline));
        let replies = join_all(replies).await;
        let mut unanswered = others
            .iter()
            .zip(&replies)
            .filter(|(_, reply)| reply.is_none());
        if deadline.has_passed(context.now())
            && unanswered.any(|(host, _)| context.gossip().is_up(*host))
        {
            state.round_timeout = self.longer_round_timeout(state.round_timeout);
        }
        let mut highest = None;
        for ((host, source), reply) in others.iter().zip(&mut sources).zip(replies) {
            let epoch = context
                .gossip()
                .endpoint(*host)
                .and_then(EndpointState::epoch);
            let is_ahead = context.gossip().is_up(*host)
                && epoch > Some(metadata.epoch)
                && !context.forks.is_forked_from(*host);
            *source = match reply {
                Some(Reply::Prepared {
                    reply: PrepareReply::Promise { accepted },
                    ..
                }) => {
                    highest = highest.max(accepted);
                    Source::Healthy
                }
                Some(Reply::Prepared {
                    reply: PrepareReply::Reject { promised },
                    ..
                }) => {
                    state.highest_ballot = promised.max(state.highest_ballot);
                    Source::Unreachable
                }
                None if is_ahead => Source::Unreachable,
                None if *source == Source::Incomplete || self.is_silent(*host, slot).await => {
                    Source::Incomplete
                }
                _ => Source::Unreachable,
            };
        }
        require(&sources)?;

        let accept = highest.map(|(ballot, value)| Request::Propose {
            slot,
            ballot,
            value,
        });
        for request in accept.into_iter().chain([prepare]) {
            match self.answer_log(request).await {
                Ok(_) | Err(CommitError::Silent { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns whether a peer is reachable but does not vote, as after `--renew-metadata`.
    async fn is_silent(&self, host: HostId, slot: Epoch) -> bool {
        let context = &self.context;
        let ballot = Ballot::NONE;
        let probe = PeerRequest::Metadata(Request::Prepare { slot, ballot });
        let reply = context
            .calls
            .ask_peer(host, probe, Deadline(context.now().after(ROUND_TIMEOUT)))
            .await;
        reply.is_err_and(|failure| failure.reason == FailureReason::Unknown)
    }
}
