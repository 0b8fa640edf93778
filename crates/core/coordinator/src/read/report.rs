//! Reports the part of each replica in a read, for receipts, sessions and metrics.

use super::{Contact, Contribution, Hosts, Read, Reply};
use crate::{Answer, Coverage, ReplicaReceipt};
use quorate_cluster::Replica;
use quorate_data::{ReplyTrailer, ScanCounts};
use quorate_types::HostId;
use std::time::Duration;

impl Read {
    pub(super) fn hosts_where(&self, is_wanted: impl Fn(&Contact) -> bool) -> Hosts {
        let wanted = self.contacts.iter().filter(|contact| is_wanted(contact));
        wanted.map(|contact| contact.replica.host_id).collect()
    }

    /// Returns the replicas whose rows the answer includes.
    pub fn included(&self) -> Hosts {
        self.hosts_where(|contact| contact.contribution != Contribution::Unused)
    }

    /// Returns the replicas whose index entries chose the rows, if that was a separate phase.
    pub fn key_sources(&self) -> Option<&[HostId]> {
        self.fallback.as_ref()?.key_sources.as_deref()
    }

    /// Returns the replicas that are known to hold the whole answer.
    pub fn holders(&self) -> Hosts {
        self.hosts_where(|contact| {
            let host = contact.replica.host_id;
            contact.contribution == Contribution::Whole
                && self.key_sources().is_none_or(|hosts| hosts.contains(&host))
        })
    }

    /// Returns each contact, with the time of its reply if it has sent data or a digest.
    pub fn reply_times(&self) -> impl Iterator<Item = (HostId, Option<Duration>)> {
        let contacts = self.contacts.iter();
        contacts.map(|one| (one.replica.host_id, one.has_replied().then_some(one.took)))
    }

    /// Keeps the trailer of a reply. Of several replies from one replica, the largest values count.
    #[inline]
    pub fn add_trailer(&mut self, host: HostId, trailer: ReplyTrailer) {
        if let Some(Contact { trailer: kept, .. }) = self.contact(host) {
            kept.service_micros = kept.service_micros.max(trailer.service_micros);
            kept.scanned = kept.scanned.larger(trailer.scanned);
        }
    }

    /// Returns the most rows and tombstones that one replica has examined.
    #[inline]
    pub fn scanned(&self) -> ScanCounts {
        let counts = self.contacts.iter().map(|contact| contact.trailer.scanned);
        counts.fold(ScanCounts::NONE, ScanCounts::larger)
    }

    /// Returns the share of the replicas that have responded.
    pub fn coverage(&self) -> Coverage {
        let replicas = self.contacts.len() + self.spare.len() + self.down.len();
        Coverage::of(self.received as usize, replicas)
    }

    /// Returns each replica's part in the read, for the receipt.
    pub fn replica_receipts(&self) -> Vec<ReplicaReceipt> {
        let asked = self.contacts.iter().map(|contact| ReplicaReceipt {
            replica: Replica::clone(&contact.replica),
            alive: true,
            asked: true,
            answer: match contact.reply {
                Reply::Pending => None,
                _ if contact.repaired => Some(Answer::Repaired),
                Reply::Data(_) => Some(Answer::Data),
                Reply::Digest(_) => Some(Answer::Digest),
                Reply::Failed(reason) => Some(Answer::Failed(reason)),
            },
            cause: None,
            took: contact.took,
            trailer: contact.trailer,
        });
        let spare = self
            .spare
            .iter()
            .map(|one| ReplicaReceipt::not_asked(one, true));
        let down = self
            .down
            .iter()
            .map(|one| ReplicaReceipt::not_asked(one, false));
        asked.chain(spare).chain(down).collect()
    }
}
