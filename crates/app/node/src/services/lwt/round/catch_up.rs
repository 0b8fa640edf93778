//! Passes the last decided change to the replicas that lack it: inside the next proposal, or before it in parts.

use super::Rounds;
use crate::World;
use crate::replica::acceptor::{
    DecidedPart, PART_SUFFIXES_MAX, decided_part, in_order, suffixes_of,
};
use bytes::Bytes;
use quorate_cluster::{Level, Metadata};
use quorate_data::paxos_state::{Accepted, Message, Proposal, Reply};
use quorate_data::{EncodedMutation, Entry, Mutation};
use quorate_lwt::reproposal::{CatchUp, Reproposal};
use quorate_lwt::{Promises, ReplicaPromise, RoundError};
use quorate_types::{Deadline, Epoch, HostId};

/// The part of a decided change that has not been read yet.
struct Unread {
    /// A replica that has the change.
    holder: HostId,
    epoch: Epoch,
    suffixes: Vec<Bytes>,
    oldest: i64,
}

/// Returns the mutation that applies a proposal.
pub(super) fn encode_decided(metadata: &Metadata, proposal: &Proposal) -> EncodedMutation {
    EncodedMutation::from(if metadata.level >= Level::DECIDED_PARTS {
        proposal.decided_with_oldest()
    } else {
        proposal.decided()
    })
}

impl<W: World> Rounds<W> {
    /// Returns the changes that the round must re-propose. If they are too large, the replicas are sent the decided
    /// change first and the round is retried.
    pub(super) async fn reproposal(
        &mut self,
        metadata: &Metadata,
        undecided: Option<&Accepted>,
        lacking: Option<&Accepted>,
        promises: &[ReplicaPromise],
    ) -> Result<Reproposal<'_>, RoundError> {
        let (me, bytes_max) = (
            self.lwt.context.me(),
            self.lwt.context.config.mutation_bytes_max,
        );
        let reproposal = Reproposal::under(metadata, &self.instance, undecided, bytes_max);
        let Some(last) = lacking else {
            return Ok(reproposal);
        };
        let laggards = self.state.laggards(promises, last);
        if laggards.is_empty() {
            return Ok(reproposal);
        }
        let holder = promises
            .iter()
            .find(|one| one.decided_ballot() == last.ballot);
        let mut unread = Unread {
            holder: holder.map_or(me, |one| one.host),
            epoch: metadata.epoch,
            suffixes: suffixes_of(last),
            oldest: last.oldest_timestamp(),
        };
        let mut stored = match Promises(promises).entries_of(last, me) {
            Some(received) if metadata.level < Level::DECIDED_PARTS => {
                unread.suffixes.clear();
                received.to_vec()
            }
            _ => Box::pin(self.read_decided(&mut unread)).await?,
        };
        let decided = if unread.suffixes.is_empty() {
            match reproposal.with_decided(last, stored, bytes_max) {
                Ok(reproposal) => return Ok(reproposal),
                Err(CatchUp(decided)) => decided,
            }
        } else {
            while !unread.suffixes.is_empty() {
                let part = reproposal.part_of_decided(stored);
                Box::pin(self.send_to_all(&laggards, part)).await?;
                stored = Box::pin(self.read_decided(&mut unread)).await?;
            }
            let mut rest = reproposal.part_of_decided(stored);
            last.write(&mut rest, self.instance.datacenter.as_ref()); // RE1
            rest
        };
        Box::pin(self.send_to_all(&laggards, decided)).await?;
        self.state.on_caught_up(&laggards, last.ballot);
        Err(RoundError::Changed)
    }

    async fn send_to_all(&self, hosts: &[HostId], mutation: Mutation) -> Result<(), RoundError> {
        if mutation.entries.is_empty() {
            return Ok(());
        }
        let lacking = hosts.iter().map(|host| (*host, mutation.clone())).collect();
        self.repair(lacking).await
    }

    /// Reads parts until the change ends, or they are too large for a proposal.
    async fn read_decided(&self, unread: &mut Unread) -> Result<Vec<Entry>, RoundError> {
        let bytes_max = self.lwt.context.config.mutation_bytes_max / 2;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while !unread.suffixes.is_empty() && bytes <= bytes_max {
            let part = self.read_decided_part(unread).await?;
            unread.suffixes.drain(..part.count);
            bytes += part.bytes();
            entries.extend(part.entries);
        }
        Ok(in_order(&self.instance, entries))
    }

    async fn read_decided_part(&self, unread: &Unread) -> Result<DecidedPart, RoundError> {
        let (lwt, host) = (&self.lwt, unread.holder);
        let (epoch, oldest) = (unread.epoch, unread.oldest);
        if host == lwt.context.me() {
            let suffixes = unread.suffixes.as_slice();
            return Ok(decided_part(&lwt.replica, &self.instance, epoch, suffixes, oldest).await?);
        }
        let asked = unread.suffixes.len().min(PART_SUFFIXES_MAX);
        let message = Message::Decided {
            instance: self.instance.clone(),
            epoch,
            suffixes: unread.suffixes.iter().take(asked).cloned().collect(),
            oldest,
        };
        let timeout = lwt.context.live.longer_write_timeout();
        let until = Deadline(lwt.context.now().after(timeout));
        match self.ask_replica(host, &message, until).await? {
            Some(Reply::Decided(entries, count)) if (1..=asked).contains(&(count as usize)) => {
                let count = count as usize;
                Ok(DecidedPart { entries, count })
            }
            // The next round asks this replica last.
            _ => Err(RoundError::Behind(vec![host])),
        }
    }
}
