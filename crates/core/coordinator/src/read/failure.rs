//! Replaces failed and slow replicas, and builds the error of a read that cannot succeed.

use super::{Contact, Contribution, Effect, Hosts, Phase, Read, Reply};
use crate::Tally;
use quorate_cluster::Replica;
use quorate_types::{FailureReason, HostId, RequestError};
use std::sync::Arc;
use std::time::Duration;

impl Read {
    pub(super) fn failed(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reason: FailureReason,
        effects: &mut Vec<Effect>,
    ) {
        if matches!(self.phase, Phase::Repairing { .. }) {
            return self.repair_failed(elapsed, host, reason, effects);
        }
        let Some(contact) = self.contact(host) else {
            return;
        };
        if !matches!(contact.reply, Reply::Pending) {
            return;
        }
        contact.reply = Reply::Failed(reason);
        contact.took = elapsed;
        self.replace_lost(effects);
        if self.cannot_succeed() {
            let error = self.failure();
            self.finish(Err(error), effects);
        } else if self.widening.is_some() {
            self.recheck_requirement(effects);
        }
    }

    /// Handles the failure of a replica during read repair: reads again from the other contacts and a spare
    /// replica, instead of waiting for the deadline.
    fn repair_failed(
        &mut self,
        elapsed: Duration,
        host: HostId,
        reason: FailureReason,
        effects: &mut Vec<Effect>,
    ) {
        self.phase = Phase::Reconciling;
        for contact in &mut self.contacts {
            if contact.replica.host_id == host {
                contact.reply = Reply::Failed(reason);
                contact.took = elapsed;
            } else if !matches!(contact.reply, Reply::Failed(_)) {
                contact.reply = Reply::Pending;
                effects.push(Effect::AskData(contact.replica.host_id));
            }
        }
        self.replace_lost(effects);
        if self.cannot_succeed() {
            let error = self.failure();
            self.finish(Err(error), effects);
        }
    }

    /// Makes the read independent of silent replicas, if the others suffice. A silent replica may only be slow, so
    /// its rows are still accepted.
    #[cold]
    pub(super) fn bypass(
        &mut self,
        elapsed: Duration,
        silent: &[HostId],
        effects: &mut Vec<Effect>,
    ) {
        let is_repairing = matches!(self.phase, Phase::Repairing { .. });
        let awaited = self.contacts.iter().find(|contact| {
            let is_awaited = if is_repairing {
                contact.contribution == Contribution::Part
            } else {
                matches!(contact.reply, Reply::Pending)
            };
            is_awaited && silent.contains(&contact.replica.host_id)
        });
        let Some(host) = awaited.map(|contact| contact.replica.host_id) else {
            return;
        };
        if !self.suffices_without(silent, &self.spare) {
            return;
        }
        self.spare
            .sort_by_key(|replica| silent.contains(&replica.host_id));
        if is_repairing {
            self.repair_failed(elapsed, host, FailureReason::Timeout, effects);
        }
        for _ in 0..self.spare.len() {
            if !self.suffices_without(silent, &[]) {
                self.speculate(effects);
            }
        }
    }

    /// Returns whether the contacts and `spare` are expected to complete the read without the silent nodes.
    fn suffices_without(&self, silent: &[HostId], spare: &[Arc<Replica>]) -> bool {
        let usable = self
            .contacts
            .iter()
            .filter(|contact| !matches!(contact.reply, Reply::Failed(_)))
            .map(|contact| &contact.replica)
            .chain(spare)
            .filter(|replica| !silent.contains(&replica.host_id));
        let mut tally = Tally::new(&self.block_for);
        let mut hosts = Hosts::new();
        for replica in usable {
            tally.count(replica);
            hosts.push(replica.host_id);
        }
        tally.is_satisfied()
            && self
                .requirement()
                .is_none_or(|requirement| requirement.is_met_by(&hosts))
    }

    /// Contacts one spare replica, and more until the level can be satisfied or none is left.
    fn replace_lost(&mut self, effects: &mut Vec<Effect>) {
        self.speculate(effects);
        for _ in 0..self.spare.len() {
            if self.cannot_succeed() {
                self.speculate(effects);
            }
        }
    }

    /// Asks the next spare replica: for a digest when data is there or on its way, else for data.
    pub(super) fn speculate(&mut self, effects: &mut Vec<Effect>) {
        if self.spare.is_empty() || matches!(self.phase, Phase::Repairing { .. } | Phase::Done) {
            return;
        }
        let replica = self.spare.remove(0);
        let host = replica.host_id;
        let comparing = matches!(self.phase, Phase::Comparing);
        let digest_is_enough = comparing && self.first_data().is_some();
        self.contacts.push(Contact {
            is_asked_for_digest: digest_is_enough,
            ..Contact::new(replica)
        });
        effects.push(if digest_is_enough {
            Effect::AskDigest(host)
        } else {
            Effect::AskData(host)
        });
    }

    /// Returns whether the level is out of reach even if all outstanding replies arrive.
    fn cannot_succeed(&self) -> bool {
        let mut best = self.tally(self.needs_data());
        for contact in &self.contacts {
            if matches!(contact.reply, Reply::Pending) {
                best.count(&contact.replica);
            }
        }
        !best.is_satisfied()
    }

    fn data_present(&self) -> bool {
        matches!(self.phase, Phase::Repairing { .. }) || self.first_data().is_some()
    }

    pub(super) fn failure(&self) -> RequestError {
        let failures: Vec<(String, FailureReason)> = self
            .contacts
            .iter()
            .filter_map(|contact| match contact.reply {
                Reply::Failed(reason) => Some((contact.replica.address.to_string(), reason)),
                Reply::Data(_) | Reply::Digest(_) | Reply::Pending => None,
            })
            .collect();
        if failures
            .iter()
            .all(|(_, reason)| *reason == FailureReason::Timeout)
        {
            return self.timeout();
        }
        if let Some(error) = overload_error(failures.iter().map(|(_, reason)| *reason)) {
            return error;
        }
        let (received, block_for) = self.numbers();
        RequestError::ReadFailure {
            level: self.block_for.level(),
            received,
            block_for,
            data_present: self.data_present(),
            failures,
        }
    }

    /// Returns the timeout error for the current state.
    pub fn timeout(&self) -> RequestError {
        let (received, block_for) = self.numbers();
        let data_present = self.data_present();
        // With data present, enough replies would have completed the read, so always report fewer than were
        // required.
        let received = if data_present {
            received.min(block_for - 1)
        } else {
            received
        };
        RequestError::ReadTimeout {
            level: self.block_for.level(),
            received,
            block_for,
            data_present,
        }
    }

    /// Returns the replies received and required, for the replica set that falls short.
    fn numbers(&self) -> (u32, u32) {
        let (received, required) = match self.phase {
            Phase::Comparing => self.tally(false).numbers(),
            Phase::CollectingKeys | Phase::Reconciling => self.tally(true).numbers(),
            Phase::Repairing { .. } | Phase::Done => (self.received, self.block_for.total()),
        };
        if self.widening.is_some() {
            // The replies may satisfy the level but not the requirement.
            return (received, required.max(received + 1));
        }
        (received, required)
    }
}

/// Returns `Overloaded` if a read has failed on an overloaded replica, and no replica has a fault that a retry would
/// meet again.
pub fn overload_error(reasons: impl Iterator<Item = FailureReason>) -> Option<RequestError> {
    let mut is_overloaded = false;
    for reason in reasons {
        match reason {
            FailureReason::ReadSize => is_overloaded = true,
            FailureReason::Timeout | FailureReason::NodeDown => {}
            _ => return None,
        }
    }
    let message =
        "The replicas are overloaded: too many reads are waiting or hold memory; retry later";
    is_overloaded.then(|| RequestError::Overloaded(message.to_owned()))
}
