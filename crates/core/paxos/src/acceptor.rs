//! The Paxos acceptor for a single decision: its state, and its rules for prepare and propose requests.
//!
//! The rules change the state in memory only. A positive reply commits the acceptor to that state, so it may be
//! sent only after the state is durable; [`SlotLog`](crate::SlotLog) enforces this with
//! [`Persist`](crate::Persist).
//!
//! # Invariants
//!
//! * **P1** Neither the promised nor the accepted ballot ever decreases.
//! * **P2** Once a value is chosen under a ballot, every value accepted under that or a higher ballot is the chosen
//!   one. (This is the safety property of Paxos. It holds for the whole system and follows from the other
//!   invariants.)
//! * **P3** The accepted ballot is at most the promised one.
//! * **P4** A ballot is promised at most once. So if two attempts use one ballot (a proposer restarts while its
//!   clock jumps back), at most one of them gets a majority.
//! * **P5** Under one ballot at most one value is accepted.

use crate::codec;
use crate::codec::DecodeError;
use crate::message::{PrepareReply, ProposeReply};
use bytes::{BufMut, Bytes};
use quorate_types::Ballot;

/// The state of a Paxos acceptor for a single decision.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AcceptorState {
    /// The highest ballot promised. Requests with a lower ballot are rejected.
    pub promised: Ballot,
    /// The most recently accepted ballot and value.
    pub accepted: Option<(Ballot, Bytes)>,
}

impl AcceptorState {
    /// Nothing promised, nothing accepted.
    pub const NEW: Self = Self {
        promised: Ballot::NONE,
        accepted: None,
    };

    /// Handles a prepare: promises the ballot if it exceeds every earlier one, and returns the last accepted value.
    /// A duplicate prepare is rejected, because its ballot is not higher (P4).
    #[must_use = "a promise may leave only once the state is durable"]
    pub fn prepare(&mut self, ballot: Ballot) -> PrepareReply {
        if ballot <= self.promised {
            let promised = self.promised;
            return PrepareReply::Reject { promised };
        }
        self.promised = ballot; // P1
        let accepted = self.accepted.clone();
        PrepareReply::Promise { accepted }
    }

    /// Handles a propose: accepts the value unless a higher ballot was promised. A duplicate propose is accepted
    /// again, because the first reply may have been lost.
    #[must_use = "an accept may leave only once the state is durable"]
    pub fn propose(&mut self, ballot: Ballot, value: Bytes) -> ProposeReply {
        let accepted = self.accepted_ballot();
        if let Some((_, same)) = self.accepted.as_ref().filter(|(under, _)| *under == ballot) {
            if *same == value {
                // True even when a larger ballot has been promised since.
                return ProposeReply::Accept;
            }
            return self.reject_propose(); // P5
        }
        if ballot < self.promised || ballot == Ballot::NONE {
            return self.reject_propose();
        }
        assert!(ballot > accepted, "P1");
        self.promised = ballot;
        self.accepted = Some((ballot, value));
        assert!(self.accepted_ballot() <= self.promised, "P3");
        ProposeReply::Accept
    }

    /// Encodes the state for storage.
    pub fn encode(&self) -> Bytes {
        let mut out = codec::begin();
        codec::put_ballot(&mut out, self.promised);
        match &self.accepted {
            None => out.put_u8(0),
            Some((ballot, value)) => {
                out.put_u8(1);
                codec::put_ballot(&mut out, *ballot);
                out.put_slice(value);
            }
        }
        out.freeze()
    }

    /// Decodes a stored state. The accepted value shares the buffer of `bytes`.
    pub fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        codec::expect_version(&mut bytes)?;
        let promised = codec::take_ballot(&mut bytes)?;
        let accepted = match codec::take_u8(&mut bytes)? {
            0 => {
                codec::expect_end(&bytes)?;
                None
            }
            1 => Some((codec::take_ballot(&mut bytes)?, bytes)),
            other => return Err(DecodeError::UnknownTag(other)),
        };
        let state = Self { promised, accepted };
        if state.accepted_ballot() > state.promised {
            return Err(DecodeError::AcceptedBeyondPromise); // P3
        }
        Ok(state)
    }

    fn accepted_ballot(&self) -> Ballot {
        self.accepted
            .as_ref()
            .map_or(Ballot::NONE, |(ballot, _)| *ballot)
    }

    fn reject_propose(&self) -> ProposeReply {
        ProposeReply::Reject {
            promised: self.promised,
            accepted: self.accepted_ballot(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ballot;
    use proptest::prelude::*;

    /// Runs a script against a new acceptor: `p3` prepares ballot 3, and `3=x` proposes x under ballot 3.
    fn play(script: &str) -> String {
        let mut state = AcceptorState::NEW;
        let mut out = Vec::new();
        for word in script.split_whitespace() {
            out.push(step(&mut state, word));
        }
        out.join(" ")
    }

    fn step(state: &mut AcceptorState, word: &str) -> String {
        if let Some(number) = word.strip_prefix('p') {
            return match state.prepare(ballot(number.parse().unwrap())) {
                PrepareReply::Promise { accepted: None } => "yes".to_owned(),
                PrepareReply::Promise {
                    accepted: Some((ballot, value)),
                } => format!("yes({}={})", ballot.micros, text(&value)),
                PrepareReply::Reject { promised } => format!("no({})", promised.micros),
            };
        }
        let (number, value) = word.split_once('=').unwrap();
        let value = Bytes::copy_from_slice(value.as_bytes());
        match state.propose(ballot(number.parse().unwrap()), value) {
            ProposeReply::Accept => "accept".to_owned(),
            ProposeReply::Reject { promised, accepted } => {
                format!("no({},{})", promised.micros, accepted.micros)
            }
        }
    }

    fn text(value: &Bytes) -> String {
        String::from_utf8(value.to_vec()).unwrap()
    }

    #[test]
    fn only_a_larger_ballot_is_promised() {
        assert_eq!(play("p3 p2 p3 p4"), "yes no(3) no(3) yes", "P1, P4");
        assert_eq!(play("p0"), "no(0)", "the ballot of nobody");
    }

    #[test]
    fn propose_below_promised_ballot_is_rejected() {
        assert_eq!(play("p3 2=x 3=x"), "yes no(3,0) accept");
        assert_eq!(
            play("3=x 2=y 4=z p4 p5"),
            "accept no(3,3) accept no(4) yes(4=z)"
        );
        assert_eq!(play("0=x"), "no(0,0)", "the ballot of nobody");
    }

    #[test]
    fn promise_reports_last_accepted_value() {
        assert_eq!(play("1=x p2 2=y p3"), "accept yes(1=x) accept yes(2=y)");
    }

    #[test]
    fn a_repeated_propose_is_accepted_again_even_after_a_larger_promise() {
        assert_eq!(play("1=x 1=x p2 1=x"), "accept accept yes(1=x) accept");
        assert_eq!(play("1=x p2 2=y 1=x"), "accept yes(1=x) accept no(2,2)");
    }

    #[test]
    fn a_second_value_under_one_ballot_is_rejected() {
        assert_eq!(play("1=x 1=y p2"), "accept no(1,1) yes(1=x)", "P5");
    }

    #[test]
    fn acceptor_encoding_matches_fixture() {
        let mut state = AcceptorState::NEW;
        assert_eq!(state.encode().len(), 1 + 24 + 1);
        let _ = state.propose(ballot(0x0102), Bytes::from_static(b"xy"));
        let _ = state.prepare(ballot(0x0304));
        let proposer = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
        let mut golden = vec![1, 0, 0, 0, 0, 0, 0, 3, 4];
        golden.extend(proposer);
        golden.extend([1, 0, 0, 0, 0, 0, 0, 1, 2]);
        golden.extend(proposer);
        golden.extend(b"xy");
        assert_eq!(state.encode(), golden);
    }

    #[test]
    fn decode_rejects_invalid_acceptor_state() {
        let mut state = AcceptorState::NEW;
        let _ = state.propose(ballot(5), Bytes::from_static(b"x"));
        state.promised = ballot(4);
        assert_eq!(
            AcceptorState::decode(state.encode()),
            Err(DecodeError::AcceptedBeyondPromise),
            "P3"
        );
    }

    proptest! {
        #[test]
        fn acceptor_state_round_trips(
            script in prop::collection::vec((0u64..6, prop::option::of(any::<u8>())), 0..20),
        ) {
            let mut state = AcceptorState::NEW;
            for (number, value) in script {
                let before = state.clone();
                match value {
                    None => drop(state.prepare(ballot(number))),
                    Some(value) => {
                        let _ = state.propose(ballot(number), Bytes::copy_from_slice(&[value]));
                    }
                }
                prop_assert!(state.promised >= before.promised, "P1");
                prop_assert!(state.accepted_ballot() >= before.accepted_ballot(), "P1");
                prop_assert_eq!(AcceptorState::decode(state.encode()), Ok(state.clone()));
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_returns_acceptor_or_error(bytes in prop::collection::vec(0u8..3, 0..80)) {
            let bytes = Bytes::from(bytes);
            if let Ok(state) = AcceptorState::decode(bytes.clone()) {
                prop_assert_eq!(state.encode(), bytes);
            }
        }
    }
}
