//! Bounded and session reads: contacts more replicas until their replies meet a [`Requirement`].
//!
//! Estimates of the replicas' lags choose the contacts. Only the status that arrives with a reply is evidence.

use super::{
    Contact, Effect, Evidence, Hosts, Phase, Read, ReadPlan, ReplicaStatus, Reply, Requirement,
};
use crate::Replicas;
use quorate_cluster::Access;
use quorate_types::{FailureReason, HostId, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// The progress of a read towards its requirement.
#[derive(Debug)]
pub(super) struct Widening {
    requirement: Requirement,
    /// The most expensive evidence and the largest staleness of the phases so far.
    proven: Option<(Evidence, Duration)>,
    is_past_target: bool,
    wants_waiver: bool,
    is_waived: bool,
}

/// Takes the fewest spare replicas that are expected to meet the requirement together with `hosts`, preferring the
/// nearest. If no choice is expected to, it takes all, because the estimates are pessimistic.
fn take_needed(requirement: &Requirement, mut hosts: Hosts, spare: &mut Replicas) -> Replicas {
    if requirement.is_met_by(&hosts) {
        return Replicas::new();
    }
    let contacted = hosts.len();
    hosts.extend(spare.iter().map(|replica| replica.host_id));
    for index in (contacted..hosts.len()).rev() {
        let host = hosts.remove(index);
        if !requirement.is_met_by(&hosts) {
            hosts.push(host);
        }
    }
    let (needed, rest) = spare
        .drain(..)
        .partition(|one| hosts.contains(&one.host_id));
    *spare = rest;
    needed
}

impl ReadPlan {
    /// Adds the contacts that a requirement is expected to need. They may be in any datacenter.
    pub fn widen(&mut self, requirement: &Requirement) {
        let replicas = &requirement.replicas;
        let planned = self.contacts.len() + self.spare.len() + self.down.len();
        if let [only] = self.contacts.as_slice()
            && replicas.next.is_none()
            && planned == replicas.natural.len()
            && requirement.is_met_by(&[only.host_id])
        {
            return;
        }
        for replica in replicas.all() {
            let mut planned = self.contacts.iter().chain(&self.spare).chain(&self.down);
            if !planned.any(|one| one.host_id == replica.host_id)
                && replicas.asks(replica.host_id, Access::Read)
            {
                self.spare.push(Arc::clone(replica));
            }
        }
        let hosts = self.contacts.iter().map(|one| one.host_id).collect();
        self.contacts
            .extend(take_needed(requirement, hosts, &mut self.spare));
    }
}

impl Read {
    /// Makes the read wait for replies that meet a requirement (**CR5**). Call this before the first input.
    pub fn require(&mut self, requirement: Requirement) {
        self.widening = Some(Box::new(Widening {
            requirement,
            proven: None,
            is_past_target: false,
            wants_waiver: false,
            is_waived: false,
        }));
    }

    /// Returns the requirement, with the statuses that the replicas have reported.
    pub fn requirement(&self) -> Option<&Requirement> {
        self.widening.as_ref().map(|it| &it.requirement)
    }

    /// Replaces the estimate for a replica. Call this immediately before the input with its reply.
    pub fn report(&mut self, host: HostId, status: ReplicaStatus) {
        // The status of a later, ignored reply says nothing about the rows that were received.
        let is_pending = self
            .contact(host)
            .is_some_and(|one| matches!(one.reply, Reply::Pending));
        if is_pending && let Some(widening) = &mut self.widening {
            let statuses = &mut widening.requirement.statuses;
            statuses.retain(|(known, _)| *known != host);
            statuses.push((host, status));
        }
    }

    /// Returns whether only the bound of an adaptive read delays the answer. The next input must then be
    /// [`super::Input::Waiver`].
    pub fn wants_waiver(&self) -> bool {
        self.widening.as_ref().is_some_and(|it| it.wants_waiver)
    }

    /// Returns the evidence and the proven staleness of an answered read; `None` if it had no bound or missed it.
    pub fn proven_staleness(&self) -> Option<(Evidence, Duration)> {
        self.widening.as_ref()?.proven
    }

    /// Returns the node that holds back the lag of the freshest replica that replied, unless one reply sufficed.
    pub fn lag_held_back_by(&self) -> Option<HostId> {
        let requirement = self.requirement()?;
        let replied = self.hosts_where(Contact::has_replied);
        if !self.widening.as_ref()?.is_waived
            && replied.iter().any(|host| requirement.is_met_by(&[*host]))
        {
            return None;
        }
        let statuses = replied.iter().map(|host| requirement.status(*host));
        statuses
            .min_by_key(|it| it.lag.unwrap_or(Duration::MAX))?
            .held_back_by
    }

    pub(super) fn target_passed(&mut self, effects: &mut Vec<Effect>) {
        if let Some(widening) = &mut self.widening {
            widening.is_past_target = true;
            self.advance(effects);
        }
    }

    pub(super) fn waive(&mut self, is_granted: bool, effects: &mut Vec<Effect>) {
        if let Some(widening) = self.widening.as_mut().filter(|it| it.wants_waiver) {
            (widening.wants_waiver, widening.requirement.is_adaptive) = (false, false);
            widening.is_waived = is_granted;
            if is_granted {
                (widening.requirement.bound, widening.proven) = (None, None);
            }
            self.advance(effects);
        }
    }

    /// Returns whether the replies meet the requirement. If not, it widens the read, requests a waiver, or fails.
    #[inline]
    pub(super) fn check_requirement(&mut self, effects: &mut Vec<Effect>) -> bool {
        self.widening.is_none() || self.prove_or_widen(effects)
    }

    fn prove_or_widen(&mut self, effects: &mut Vec<Effect>) -> bool {
        let replied = self.hosts_where(Contact::has_replied);
        let Some(widening) = self.widening.as_deref_mut() else {
            return true;
        };
        let requirement = &widening.requirement;
        let includes_session = requirement.includes_session(&replied);
        let proven = requirement.prove_bound(&replied);
        if includes_session && proven.is_some() == requirement.bound.is_some() {
            widening.proven = match (widening.proven, proven) {
                (Some(one), Some(other)) => Some((one.0.max(other.0), one.1.max(other.1))),
                _ => proven,
            };
            return true;
        }
        let usable = self
            .contacts
            .iter()
            .filter(|one| !matches!(one.reply, Reply::Failed(_)));
        let expected: Hosts = usable.map(|one| one.replica.host_id).collect();
        let is_exhausted = expected.len() == replied.len() && self.spare.is_empty();
        if includes_session && requirement.is_adaptive && (widening.is_past_target || is_exhausted)
        {
            widening.wants_waiver = true;
        } else if is_exhausted {
            let error = self.unproven(replied.len() as u32);
            self.finish(Err(error), effects);
        } else {
            for replica in take_needed(requirement, expected, &mut self.spare) {
                effects.push(Effect::AskData(replica.host_id));
                self.contacts.push(Contact::new(replica));
            }
        }
        false
    }

    /// Continues after a contact has failed, because the requirement may have depended on that contact.
    pub(super) fn recheck_requirement(&mut self, effects: &mut Vec<Effect>) {
        let is_data_requested = effects.iter().any(|it| matches!(it, Effect::AskData(_)));
        if matches!(self.phase, Phase::Comparing)
            && self.first_data().is_none()
            && !is_data_requested
        {
            // The remaining contacts may all have been asked for digests.
            self.start_reconciling(effects);
        } else {
            self.advance(effects);
        }
    }

    /// Returns whether several replicas filtered their rows without a digest of their candidates. Equal replies then
    /// do not show that the merged rows would give the same result.
    pub(super) fn lacks_candidates(&self) -> bool {
        self.widening.is_some()
            && self
                .command
                .choice
                .as_ref()
                .is_some_and(|choice| !choice.is_compared)
            && self.hosts_where(Contact::has_replied).len() > 1
    }

    fn unproven(&self, alive: u32) -> RequestError {
        let has_failed = |one: &Contact| matches!(one.reply, Reply::Failed(reason) if reason != FailureReason::NodeDown);
        if self.contacts.iter().any(has_failed) {
            return self.failure();
        }
        RequestError::Unavailable {
            level: self.block_for.level(),
            required: alive + 1,
            alive,
            datacenter: None,
        }
    }
}
