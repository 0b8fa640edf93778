//! The Paxos log of one node: the decided slots, and the acceptor of the next slot.
//!
//! Slots are [`Epoch`]s, starting at 1. The log is passive: it replies to proposers, learns chosen values, and
//! serves entries to nodes that are behind. It does no I/O: each change is returned as a [`Record`] that must be
//! durable before the reply is sent ([`Persist`]).
//!
//! ```text
//!   1 ........ floor | floor+1 ........ last | last+1 = next | later
//!   in a snapshot    | decided, kept here    | undecided:    | not answered: a slot's acceptors
//!   only             |                       | one acceptor  | depend on the previous slot
//! ```
//!
//! # Invariants
//!
//! * **SL1** No gaps: every slot from the floor to the last one is decided here and kept.
//! * **SL2** A slot is promised or accepted only while it is the next one.
//! * **SL3** Every reply that binds this node (a promise, an accept, the reject of a propose) carries the record
//!   that it depends on, even if it repeats an earlier reply, whose record may not be durable yet. The reject of a
//!   prepare is not binding, and neither is `Learned`: until the entry is durable here, the acceptor state that it
//!   replaces is durable.
//! * **SL4** A decided value never changes.
//! * **SL5** After a crash at any moment, the log recovered from the durable records honours every reply that was
//!   sent.

use crate::acceptor::AcceptorState;
use crate::message::{PrepareReply, Reply, Request};
use crate::persist::{Persist, Record};
use bytes::Bytes;
use quorate_types::{Ballot, Epoch};
use std::collections::BTreeMap;

/// The size after which a reply gets no more entries, so that it fits in a message.
const REPLY_BYTES: usize = 16 << 20;
/// The highest valid slot. The limit ensures that computing the next slot cannot overflow.
const SLOT_MAX: Epoch = Epoch(1 << 62);

/// Two different values were decided for one slot, which violates Paxos safety (a disk lost durable state). The log
/// is unchanged, and this node must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this node and a peer have committed different values for log entry {slot}")]
pub struct Disagreement {
    /// The slot with conflicting values.
    pub slot: Epoch,
}

/// An inconsistency in the stored records, found during recovery.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// Entries are missing.
    #[error("log entries are missing: found entry {found}, expected at most {next}")]
    Gap {
        /// The slot of the record.
        found: Epoch,
        /// The next slot according to the preceding records.
        next: Epoch,
    },
    /// Two values for one slot.
    #[error("two values are recorded for log entry {slot}")]
    TwoValues {
        /// The slot with conflicting values.
        slot: Epoch,
    },
    /// The slot number is out of range.
    #[error("log entry number {slot} is out of range")]
    TooLarge {
        /// The invalid slot.
        slot: Epoch,
    },
    /// A promised ballot decreased: the records are not in the order in which they were written.
    #[error("the promised ballot of log entry {slot} decreases")]
    PromiseWentBack {
        /// The slot of the acceptor record.
        slot: Epoch,
    },
}

/// The decided slots of one node, and the acceptor of the next one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SlotLog {
    floor: Epoch,
    /// The values of the slots after the floor, without gaps (SL1).
    entries: BTreeMap<Epoch, Bytes>,
    acceptor: AcceptorState,
}

/// The status of a slot in this log.
enum SlotStatus<'a> {
    InSnapshot,
    Decided(&'a Bytes),
    Next,
    Later,
}

impl SlotLog {
    /// Creates an empty log.
    pub const fn new() -> Self {
        Self {
            floor: Epoch::NONE,
            entries: BTreeMap::new(),
            acceptor: AcceptorState::NEW,
        }
    }

    /// Rebuilds the log after a restart. The records must be in the order in which they became durable, or else in
    /// this order: the floor, the entries by slot, the acceptor. Superseded records (an older acceptor state, an
    /// entry below the floor) may be missing.
    pub fn recover(records: impl IntoIterator<Item = Record>) -> Result<Self, RecoverError> {
        let mut log = Self::new();
        for record in records {
            match record {
                Record::Floor { slot } if slot > SLOT_MAX => {
                    return Err(RecoverError::TooLarge { slot });
                }
                Record::Floor { slot } => log.raise_floor(slot),
                Record::Entry { slot, value } => match log.slot_status(slot) {
                    SlotStatus::InSnapshot => {}
                    SlotStatus::Decided(known) if *known == value => {}
                    SlotStatus::Decided(_) => return Err(RecoverError::TwoValues { slot }), // SL4
                    SlotStatus::Next => log.append(value),
                    SlotStatus::Later => return Err(log.gap(slot)), // SL1
                },
                Record::Acceptor { slot, state } => match log.slot_status(slot) {
                    SlotStatus::InSnapshot | SlotStatus::Decided(_) => {}
                    SlotStatus::Next if state.promised < log.acceptor.promised => {
                        return Err(RecoverError::PromiseWentBack { slot });
                    }
                    SlotStatus::Next => log.acceptor = state,
                    SlotStatus::Later => return Err(log.gap(slot)), // SL1
                },
            }
        }
        Ok(log)
    }

    /// Handles a request of any kind.
    pub fn answer(&mut self, request: Request) -> Result<Persist<Reply>, Disagreement> {
        match request {
            Request::Prepare { slot, ballot } => Ok(self.prepare(slot, ballot)),
            Request::Propose {
                slot,
                ballot,
                value,
            } => Ok(self.propose(slot, ballot, value)),
            Request::Learn { slot, value } => self.learn(slot, value),
            Request::Fetch { after, count_max } => {
                Ok(Persist::nothing(self.entries_after(after, count_max)))
            }
        }
    }

    /// Handles a prepare. Replies `Prepared`, or with the reason that the slot is not open on this node.
    pub fn prepare(&mut self, slot: Epoch, ballot: Ballot) -> Persist<Reply> {
        if let Some(reply) = self.closed_slot_reply(slot) {
            return Persist::nothing(reply); // SL2
        }
        let reply = self.acceptor.prepare(ballot);
        let binds = matches!(reply, PrepareReply::Promise { .. });
        let reply = Reply::Prepared {
            slot,
            ballot,
            reply,
        };
        if binds {
            self.with_acceptor(reply)
        } else {
            Persist::nothing(reply)
        }
    }

    /// Handles a propose. Replies `Proposed`, or with the reason that the slot is not open on this node.
    pub fn propose(&mut self, slot: Epoch, ballot: Ballot, value: Bytes) -> Persist<Reply> {
        if let Some(reply) = self.closed_slot_reply(slot) {
            return Persist::nothing(reply); // SL2
        }
        let reply = self.acceptor.propose(ballot, value);
        // A reject guarantees that this ballot will never be accepted. That depends on the promise of a higher
        // ballot, which must survive a crash once the proposer has been told that its proposal had no effect.
        self.with_acceptor(Reply::Proposed {
            slot,
            ballot,
            reply,
        })
    }

    /// Records the value chosen for `slot`. Replies `Learned`, or `Behind` if earlier slots are missing. The reply
    /// carries a record exactly when the slot is newly learned. A learned value may be used at once, because it is
    /// chosen whether or not it is durable here.
    pub fn learn(&mut self, slot: Epoch, value: Bytes) -> Result<Persist<Reply>, Disagreement> {
        match self.slot_status(slot) {
            SlotStatus::Later => {
                let next = self.next();
                return Ok(Persist::nothing(Reply::Behind { next }));
            }
            SlotStatus::Decided(known) if *known != value => return Err(Disagreement { slot }), // SL4
            SlotStatus::Decided(_) | SlotStatus::InSnapshot => {
                let next = self.next();
                return Ok(Persist::nothing(Reply::Learned { next }));
            }
            SlotStatus::Next => self.append(value.clone()),
        }
        let next = self.next();
        let record = Record::Entry { slot, value };
        Ok(Persist::first(record, Reply::Learned { next }))
    }

    /// Decided entries after `epoch`, at most `count_max`: `Entries` or `SnapshotNeeded`.
    pub fn entries_after(&self, epoch: Epoch, count_max: u32) -> Reply {
        if epoch < self.floor {
            return Reply::SnapshotNeeded { floor: self.floor };
        }
        let after = (std::ops::Bound::Excluded(epoch), std::ops::Bound::Unbounded);
        let count_max = usize::try_from(count_max).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let entries = self
            .entries
            .range(after)
            .take(count_max)
            .take_while(|(_, value)| {
                let has_room = bytes < REPLY_BYTES;
                bytes += value.len();
                has_room
            });
        Reply::Entries {
            entries: entries
                .map(|(slot, value)| (*slot, value.clone()))
                .collect(),
            next: self.next(),
        }
    }

    /// Drops the entries before `epoch` (never undecided ones). The caller holds a durable
    /// snapshot of the state at the slot before it, or a later one.
    pub fn truncate_below(&mut self, epoch: Epoch) -> Persist<()> {
        let floor = Epoch(epoch.0.saturating_sub(1)).min(self.last());
        if floor <= self.floor {
            return Persist::nothing(());
        }
        self.raise_floor(floor);
        Persist::first(Record::Floor { slot: floor }, ())
    }

    /// Advances the log to a snapshot at `epoch` that a peer sent and that is durable here. Does nothing if the log
    /// has already reached `epoch`, or if `epoch` is out of range.
    pub fn install_snapshot(&mut self, epoch: Epoch) -> Persist<()> {
        if epoch <= self.last() || epoch > SLOT_MAX {
            return Persist::nothing(());
        }
        self.raise_floor(epoch);
        Persist::first(Record::Floor { slot: epoch }, ())
    }

    /// The last decided slot that this node knows.
    pub fn last(&self) -> Epoch {
        self.entries
            .last_key_value()
            .map_or(self.floor, |(slot, _)| *slot)
    }

    /// Returns the first slot not known to be decided, which is the slot to propose for.
    pub fn next(&self) -> Epoch {
        self.last().next()
    }

    /// Returns the last slot that is available only in a snapshot.
    pub const fn floor(&self) -> Epoch {
        self.floor
    }

    /// The value of a decided slot above the floor.
    pub fn entry(&self, slot: Epoch) -> Option<&Bytes> {
        self.entries.get(&slot)
    }

    /// Returns the ballot promised for the next slot. A local proposal must use a higher ballot.
    pub const fn promised(&self) -> Ballot {
        self.acceptor.promised
    }

    fn slot_status(&self, slot: Epoch) -> SlotStatus<'_> {
        if slot <= self.floor {
            return SlotStatus::InSnapshot;
        }
        match self.entries.get(&slot) {
            Some(value) => SlotStatus::Decided(value),
            None if slot == self.next() => SlotStatus::Next,
            None => SlotStatus::Later,
        }
    }

    /// Returns the reply for a slot that has no acceptor here, or `None` for the next slot (SL2).
    fn closed_slot_reply(&self, slot: Epoch) -> Option<Reply> {
        match self.slot_status(slot) {
            SlotStatus::InSnapshot => Some(Reply::SnapshotNeeded { floor: self.floor }),
            SlotStatus::Decided(value) => {
                let value = value.clone();
                Some(Reply::Decided { slot, value })
            }
            SlotStatus::Next => None,
            SlotStatus::Later => Some(Reply::Behind { next: self.next() }),
        }
    }

    fn with_acceptor(&self, reply: Reply) -> Persist<Reply> {
        let slot = self.next();
        let state = self.acceptor.clone();
        Persist::first(Record::Acceptor { slot, state }, reply) // SL3
    }

    fn append(&mut self, value: Bytes) {
        self.entries.insert(self.next(), value);
        self.acceptor = AcceptorState::NEW;
        self.check();
    }

    /// Discards all state up to and including `slot`, decided or not, because a snapshot covers it.
    fn raise_floor(&mut self, slot: Epoch) {
        if slot <= self.floor {
            return;
        }
        if slot > self.last() {
            self.acceptor = AcceptorState::NEW;
        }
        self.entries = self.entries.split_off(&slot.next());
        self.floor = slot;
        self.check();
    }

    fn gap(&self, found: Epoch) -> RecoverError {
        let next = self.next();
        RecoverError::Gap { found, next }
    }

    fn check(&self) {
        let span = self.last().0 - self.floor.0;
        assert_eq!(span, self.entries.len() as u64, "SL1");
    }
}

impl Default for SlotLog {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ballot;

    fn bytes(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    #[test]
    fn large_entries_are_fetched_in_several_replies() {
        let value = Bytes::from(vec![0; REPLY_BYTES + 1]);
        let records = [1, 2].map(|slot| Record::Entry {
            slot: Epoch(slot),
            value: value.clone(),
        });
        let reply = SlotLog::recover(records)
            .unwrap()
            .entries_after(Epoch(0), 9);
        assert!(matches!(reply, Reply::Entries { entries, next: Epoch(3) } if entries.len() == 1));
    }

    /// Plays words to a new log and shows each answer, with its record in brackets:
    /// `1p5` prepare slot 1 under ballot 5, `1=x@5` propose x under 5, `1!x` learn,
    /// `>0` entries after slot 0, `cut3` truncate below 3, `snap9` install a snapshot of 9.
    /// Then checks that the records alone give back the log, whenever it crashes (SL5).
    fn play(script: &str) -> String {
        let mut log = SlotLog::new();
        let mut disk = Vec::new();
        let mut out = Vec::new();
        for word in script.split_whitespace() {
            let (record, answer) = step(&mut log, word);
            match record {
                None => out.push(answer),
                Some(record) => {
                    out.push(format!("[{}]{answer}", show_record(&record)));
                    disk.push(record.encode());
                }
            }
            let records = disk
                .iter()
                .map(|bytes| Record::decode(bytes.clone()).unwrap());
            assert_eq!(SlotLog::recover(records), Ok(log.clone()), "SL5");
        }
        out.join(" ")
    }

    fn step(log: &mut SlotLog, word: &str) -> (Option<Record>, String) {
        let show = |answer: Persist<Reply>| (answer.record().cloned(), show(answer.once_durable()));
        let number = |text: &str| text.parse::<u64>().unwrap();
        if let Some(after) = word.strip_prefix('>') {
            let after = Epoch(number(after));
            let count_max = 2;
            return show(log.answer(Request::Fetch { after, count_max }).unwrap());
        }
        if let Some(epoch) = word.strip_prefix("cut") {
            let cut = log.truncate_below(Epoch(number(epoch)));
            return (cut.record().cloned(), "cut".to_owned());
        }
        if let Some(epoch) = word.strip_prefix("snap") {
            let installed = log.install_snapshot(Epoch(number(epoch)));
            return (installed.record().cloned(), "installed".to_owned());
        }
        let slot = Epoch(number(&word[..1]));
        let (kind, rest) = word[1..].split_at(1);
        let request = match kind {
            "p" => Request::Prepare {
                slot,
                ballot: ballot(number(rest)),
            },
            "=" => {
                let (value, under) = rest.split_once('@').unwrap();
                Request::Propose {
                    slot,
                    ballot: ballot(number(under)),
                    value: bytes(value),
                }
            }
            "!" => Request::Learn {
                slot,
                value: bytes(rest),
            },
            other => panic!("{other}"),
        };
        match log.answer(request) {
            Ok(answer) => show(answer),
            Err(Disagreement { slot }) => (None, format!("disagree({slot})")),
        }
    }

    fn text(value: &Bytes) -> String {
        String::from_utf8(value.to_vec()).unwrap()
    }

    fn show(reply: Reply) -> String {
        match reply {
            Reply::Prepared { reply, .. } => match reply {
                PrepareReply::Promise { accepted } => match accepted {
                    None => "promise".to_owned(),
                    Some((_, value)) => format!("promise({})", text(&value)),
                },
                PrepareReply::Reject { promised } => format!("reject({})", promised.micros),
            },
            Reply::Proposed { reply, .. } => match reply {
                crate::ProposeReply::Accept => "accept".to_owned(),
                crate::ProposeReply::Reject { promised, .. } => {
                    format!("reject({})", promised.micros)
                }
            },
            Reply::Decided { slot, value } => format!("decided({slot}={})", text(&value)),
            Reply::Behind { next } => format!("behind({next})"),
            Reply::Learned { next } => format!("learned({next})"),
            Reply::Entries { entries, next } => {
                let one = |(slot, value): &(Epoch, Bytes)| format!("{slot}={}", text(value));
                let entries: Vec<String> = entries.iter().map(one).collect();
                format!("entries({};{next})", entries.join(","))
            }
            Reply::SnapshotNeeded { floor } => format!("snapshot({floor})"),
        }
    }

    fn show_record(record: &Record) -> String {
        match record {
            Record::Acceptor { slot, state } => {
                let accepted = state.accepted.as_ref().map(|(_, value)| text(value));
                format!(
                    "A{slot}:{}{}",
                    state.promised.micros,
                    accepted.unwrap_or_default()
                )
            }
            Record::Entry { slot, value } => format!("E{slot}:{}", text(value)),
            Record::Floor { slot } => format!("F{slot}"),
        }
    }

    #[test]
    fn a_slot_is_promised_accepted_and_learned() {
        assert_eq!(
            play("1p5 1=x@5 1!x >0"),
            "[A1:5]promise [A1:5x]accept [E1:x]learned(2) entries(1=x;2)"
        );
    }

    #[test]
    fn only_the_next_slot_is_answered() {
        assert_eq!(
            play("2p5 2=x@5 2!x"),
            "behind(1) behind(1) behind(1)",
            "SL2"
        );
        assert_eq!(
            play("1!x 1p5 1=y@5 2p5"),
            "[E1:x]learned(2) decided(1=x) decided(1=x) [A2:5]promise",
            "SL2"
        );
        assert_eq!(play("0p5"), "snapshot(0)", "there is no slot 0");
    }

    #[test]
    fn a_binding_answer_carries_its_record_even_when_repeated() {
        assert_eq!(
            play("1p5 1p5 1=x@5 1=x@5 1=z@4"),
            "[A1:5]promise reject(5) [A1:5x]accept [A1:5x]accept [A1:5x]reject(5)",
            "SL3"
        );
    }

    #[test]
    fn relearning_a_slot_writes_no_record() {
        assert_eq!(
            play("1!x 2p5 1!x 2=y@5 1!x"),
            "[E1:x]learned(2) [A2:5]promise learned(2) [A2:5y]accept learned(2)"
        );
    }

    #[test]
    fn next_slot_starts_with_fresh_acceptor() {
        assert_eq!(
            play("1p9 1=x@9 1!y 2p1"),
            "[A1:9]promise [A1:9x]accept [E1:y]learned(2) [A2:1]promise"
        );
    }

    #[test]
    fn a_second_value_for_a_decided_slot_is_a_disagreement() {
        assert_eq!(
            play("1!x 1!y >0"),
            "[E1:x]learned(2) disagree(1) entries(1=x;2)",
            "SL4"
        );
    }

    #[test]
    fn fetch_returns_entries_in_order_up_to_limit() {
        assert_eq!(
            play("1!a 2!b 3!c >0 >2 >3 >9"),
            "[E1:a]learned(2) [E2:b]learned(3) [E3:c]learned(4) \
             entries(1=a,2=b;4) entries(3=c;4) entries(;4) entries(;4)"
        );
    }

    #[test]
    fn slots_below_floor_require_snapshot() {
        assert_eq!(
            play("1!a 2!b 3!c cut3 >1 >2 2p5 2!b 4p1"),
            "[E1:a]learned(2) [E2:b]learned(3) [E3:c]learned(4) [F2]cut \
             snapshot(2) entries(3=c;4) snapshot(2) learned(4) [A4:1]promise"
        );
    }

    #[test]
    fn truncation_keeps_undecided_slots() {
        assert_eq!(
            play("1!a 2p5 cut9 2p6 cut9 cut0 >1"),
            "[E1:a]learned(2) [A2:5]promise [F1]cut [A2:6]promise cut cut entries(;2)"
        );
    }

    #[test]
    fn snapshot_install_only_advances_log() {
        assert_eq!(
            play("1!a 2p5 snap1 snap4 4p1 5p1 snap4 snap3"),
            "[E1:a]learned(2) [A2:5]promise installed [F4]installed snapshot(4) [A5:1]promise \
             installed installed"
        );
        assert_eq!(
            play(&format!("snap{}", u64::MAX)),
            "installed",
            "an impossible one"
        );
    }

    #[test]
    fn recovery_rejects_inconsistent_records() {
        let entry = |slot, value| Record::Entry {
            slot: Epoch(slot),
            value: bytes(value),
        };
        let acceptor = |slot, number| {
            let mut state = AcceptorState::NEW;
            let _ = state.prepare(ballot(number));
            let slot = Epoch(slot);
            Record::Acceptor { slot, state }
        };
        let floor = |slot| Record::Floor { slot: Epoch(slot) };
        let gap = |found, next| {
            let (found, next) = (Epoch(found), Epoch(next));
            Err(RecoverError::Gap { found, next })
        };
        let slot = Epoch(1);
        let recover = |records: Vec<Record>| SlotLog::recover(records).map(|log| log.next().0);
        assert_eq!(recover(vec![entry(2, "b")]), gap(2, 1), "SL1");
        assert_eq!(
            recover(vec![entry(1, "a"), acceptor(3, 1)]),
            gap(3, 2),
            "SL1"
        );
        assert_eq!(
            recover(vec![entry(1, "a"), entry(1, "b")]),
            Err(RecoverError::TwoValues { slot }),
            "SL4"
        );
        assert_eq!(
            recover(vec![acceptor(1, 5), acceptor(1, 4)]),
            Err(RecoverError::PromiseWentBack { slot })
        );
        let slot = Epoch(u64::MAX);
        assert_eq!(
            recover(vec![floor(u64::MAX)]),
            Err(RecoverError::TooLarge { slot })
        );
        let replaced = vec![
            floor(2),
            entry(1, "a"),
            entry(3, "c"),
            acceptor(1, 1),
            acceptor(4, 1),
        ];
        assert_eq!(
            recover(replaced),
            Ok(4),
            "what a later record replaced is ignored"
        );
    }
}
