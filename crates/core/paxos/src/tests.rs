//! Paxos tests: scripted proposer tests, exhaustive model checks, and random fault schedules.

mod exhaustive;
mod partition;
mod proposing;
mod schedules;

use quorate_types::{Ballot, HostId};
use uuid::Uuid;

/// Returns the ballot with this number for proposer 9; 0 gives `Ballot::NONE`.
pub(crate) fn ballot(number: u64) -> Ballot {
    match number {
        0 => Ballot::NONE,
        micros => ballot_of(micros, 9),
    }
}

/// The ballot of this number, by this proposer.
fn ballot_of(micros: u64, proposer: u64) -> Ballot {
    Ballot {
        micros,
        proposer: host(proposer),
    }
}

pub(crate) fn host(index: u64) -> HostId {
    HostId(Uuid::from_u128(u128::from(index)))
}
