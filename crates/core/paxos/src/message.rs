//! Paxos requests and replies. These are plain values; the transport defines their encoding.

use bytes::Bytes;
use quorate_types::{Ballot, Epoch};

/// An acceptor's answer to a prepare.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum PrepareReply {
    /// The acceptor promises to reject lower ballots.
    Promise {
        /// The most recently accepted ballot and value.
        accepted: Option<(Ballot, Bytes)>,
    },
    /// The acceptor has already promised an equal or higher ballot.
    Reject {
        /// The ballot that a retry must exceed.
        promised: Ballot,
    },
}

/// An acceptor's answer to a propose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ProposeReply {
    /// The acceptor has accepted the value.
    Accept,
    /// The acceptor has promised a higher ballot and will never accept the value under this one.
    Reject {
        /// The ballot that a retry must exceed.
        promised: Ballot,
        /// The highest ballot under which the acceptor has accepted a value, or [`Ballot::NONE`]. It never
        /// decreases, so a ballot lower than the proposer's proves that the proposal was not accepted earlier
        /// either.
        accepted: Ballot,
    },
}

/// A request to a node's [`SlotLog`](crate::SlotLog).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Request {
    /// First phase of deciding a slot.
    Prepare {
        /// The slot to decide.
        slot: Epoch,
        /// The proposer's ballot.
        ballot: Ballot,
    },
    /// Second phase.
    Propose {
        /// The slot to decide.
        slot: Epoch,
        /// The proposer's ballot.
        ballot: Ballot,
        /// The value to accept.
        value: Bytes,
    },
    /// Announces a chosen value.
    Learn {
        /// The decided slot.
        slot: Epoch,
        /// The chosen value.
        value: Bytes,
    },
    /// Asks for decided entries.
    Fetch {
        /// Only entries after this slot are returned.
        after: Epoch,
        /// The maximum number of entries.
        count_max: u32,
    },
}

/// A reply from a node's [`SlotLog`](crate::SlotLog).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The reply to a prepare.
    Prepared {
        /// The slot of the request.
        slot: Epoch,
        /// The ballot of the request.
        ballot: Ballot,
        /// The acceptor's answer.
        reply: PrepareReply,
    },
    /// The reply to a propose.
    Proposed {
        /// The slot of the request.
        slot: Epoch,
        /// The ballot of the request.
        ballot: Ballot,
        /// The acceptor's answer.
        reply: ProposeReply,
    },
    /// A reply to a prepare or propose: the slot is already decided.
    Decided {
        /// The slot of the request.
        slot: Epoch,
        /// The chosen value.
        value: Bytes,
    },
    /// A reply to a prepare, propose or learn: the node lacks earlier entries and needs those from `next` on.
    Behind {
        /// The first slot that the replying node lacks.
        next: Epoch,
    },
    /// A reply to a learn: the node has the value, though not necessarily durably yet.
    Learned {
        /// The first slot that the replying node lacks.
        next: Epoch,
    },
    /// A reply to a fetch: decided entries, in order and without gaps. Empty if there are no newer entries.
    Entries {
        /// Slot and value.
        entries: Vec<(Epoch, Bytes)>,
        /// The first slot that the replying node lacks. There is more to fetch if slots lie between `entries` and
        /// this one.
        next: Epoch,
    },
    /// A reply to a prepare, propose or fetch: the slots are decided, but are available only in a snapshot.
    SnapshotNeeded {
        /// The last slot that is available only in the snapshot.
        floor: Epoch,
    },
}
