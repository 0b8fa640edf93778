//! The votes on one Paxos proposal. The leader counts them until the proposal is chosen. The write that delivers it then
//! takes each acceptance as an acknowledgement, including those that arrive later.

use quorate_paxos::ProposeReply;
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};

/// A replica's vote, or `None` if its call has failed.
type Vote = Option<ProposeReply>;

/// The replicas that were sent a proposal, and their votes.
#[derive(Default)]
pub(crate) struct ProposalVotes(Mutex<State>);

#[derive(Default)]
struct State {
    voters: Vec<(HostId, Stage)>,
    /// The waker of the task that waits in [`ProposalVotes::next`].
    waker: Option<Waker>,
}

enum Stage {
    Awaited(Option<Box<dyn FnOnce(Vote) + Send>>),
    Arrived(Vote),
    /// [`ProposalVotes::next`] has returned the vote.
    Counted(Vote),
}

impl State {
    fn stage_of(&mut self, host: HostId) -> Option<&mut Stage> {
        let (_, stage) = self.voters.iter_mut().find(|(voter, _)| *voter == host)?;
        Some(stage)
    }

    fn awaited(&self) -> impl Iterator<Item = HostId> {
        self.voters
            .iter()
            .filter(|(_, stage)| matches!(stage, Stage::Awaited(_)))
            .map(|(host, _)| *host)
    }
}

impl ProposalVotes {
    /// Adds a replica, for which [`Self::record`] must then be called once.
    pub(crate) fn add(&self, host: HostId) {
        lock(&self.0).voters.push((host, Stage::Awaited(None)));
    }

    /// Adds the leader, if it has applied the proposal before sending it. [`Self::next`] does not return this vote.
    pub(crate) fn add_own_acceptance(&self, host: HostId) {
        let stage = Stage::Counted(Some(ProposeReply::Accept));
        lock(&self.0).voters.push((host, stage));
    }

    /// Records a vote. Does not block, and may be called on any thread.
    pub(crate) fn record(&self, host: HostId, vote: Vote) {
        let mut state = lock(&self.0);
        let previous = state
            .stage_of(host)
            .map(|stage| std::mem::replace(stage, Stage::Arrived(vote)));
        let waker = state.waker.take();
        drop(state);
        if let Some(Stage::Awaited(Some(on_vote))) = previous {
            on_vote(vote);
        }
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(super) fn contains(&self, host: HostId) -> bool {
        lock(&self.0).stage_of(host).is_some()
    }

    /// Returns the replicas whose votes have not arrived.
    pub(crate) fn awaited(&self) -> Vec<HostId> {
        lock(&self.0).awaited().collect()
    }

    /// Waits for a vote that has not been returned yet. Returns `None` after the last. Only one task may wait at a time.
    pub(crate) fn next(&self) -> impl Future<Output = Option<(HostId, Vote)>> {
        poll_fn(|context| {
            let mut state = lock(&self.0);
            for (host, stage) in &mut state.voters {
                if let Stage::Arrived(vote) = *stage {
                    *stage = Stage::Counted(vote);
                    return Poll::Ready(Some((*host, vote)));
                }
            }
            if state.awaited().next().is_none() {
                return Poll::Ready(None);
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        })
    }

    /// Calls `on_vote` with a replica's vote, now or when it arrives. A replica that was not asked has no vote.
    pub(super) fn then(&self, host: HostId, on_vote: impl FnOnce(Vote) + Send + 'static) {
        let vote = match lock(&self.0).stage_of(host) {
            Some(Stage::Awaited(callback)) => {
                *callback = Some(Box::new(on_vote));
                return;
            }
            Some(Stage::Arrived(vote) | Stage::Counted(vote)) => *vote,
            None => None,
        };
        on_vote(vote);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;
    use futures_util::FutureExt;
    use std::sync::mpsc;

    const ACCEPT: Vote = Some(ProposeReply::Accept);

    fn asked() -> ProposalVotes {
        let votes = ProposalVotes::default();
        votes.add(host(1));
        votes.add(host(2));
        votes
    }

    #[test]
    fn each_vote_is_counted_once() {
        let votes = asked();
        assert_eq!(votes.next().now_or_never(), None);
        votes.record(host(2), ACCEPT);
        assert_eq!(votes.next().now_or_never(), Some(Some((host(2), ACCEPT))));
        assert_eq!(votes.next().now_or_never(), None);
        assert_eq!(votes.awaited(), [host(1)]);
        votes.record(host(1), None);
        assert_eq!(votes.next().now_or_never(), Some(Some((host(1), None))));
        assert_eq!(votes.next().now_or_never(), Some(None));
    }

    #[test]
    fn callback_gets_earlier_and_later_votes() {
        let votes = asked();
        votes.record(host(1), ACCEPT);
        let (sender, received) = mpsc::channel();
        for number in 1..=3 {
            let sender = sender.clone();
            votes.then(host(number), move |vote| {
                sender.send((number, vote)).unwrap();
            });
        }
        assert_eq!(
            received.try_iter().collect::<Vec<_>>(),
            [(1, ACCEPT), (3, None)]
        );
        votes.record(host(2), ACCEPT);
        assert_eq!(received.try_iter().collect::<Vec<_>>(), [(2, ACCEPT)]);
    }
}
