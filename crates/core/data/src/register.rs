//! The register of a partition: what a replica has accepted last of its conditional requests, and what became of them.
//!
//! Decides which bytes that is (`docs/formats/register.md`), and how a change is written down: undecided, as a part of the
//! register that no reader of rows sees, or decided, as rows with the register behind them in one mutation. The store merges
//! registers as it merges rows: the larger ballot wins, and under one ballot what is decided. Which change a replica may
//! accept is decided in `quorate_paxos::register`.
//!
//! # Invariants
//!
//! * **RE1** A decided register never is anywhere without the rows that it speaks of.

mod message;

pub use message::Answer;
pub use message::Ask;
pub use message::CorruptMessage;
pub use message::Given;
pub use message::Message;
pub use message::Place;
pub use message::Prepare;
pub use message::Promise;
pub use message::Propose;
pub use message::Reply;
pub use message::Statement;
pub use message::Told;
pub use message::Wish;

use crate::Cell;
use crate::CellState;
use crate::ColumnId;
use crate::CorruptFragment;
use crate::Entry;
use crate::Mutation;
use crate::Row;
use crate::fragment::bytes_in::BytesIn;
use crate::fragment::bytes_in::Damage;
use crate::key::register_suffix;
use crate::read::digest::murmur3;
use bytes::Bytes;
use message::Field;
use quorate_types::Ballot;
use std::fmt;
use uuid::Uuid;

/// The cell of what was accepted.
const ACCEPTED: ColumnId = ColumnId(0);
/// The cell of a promise that has to be remembered for longer than usual.
const PROMISED: ColumnId = ColumnId(1);

/// A conditional request's name for life: it may be tried again, and asked for, without being applied twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// When it was given, microseconds since 1970. Nobody has accepted the request under a ballot that is not later.
    pub micros: u64,
    /// Drawn at random.
    pub unique: Uuid,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.micros, self.unique.simple())
    }
}

/// What a client's name for these very statements becomes: with others it is another. How they were prepared does not matter.
pub fn name_of_statements(name: Uuid, place: &Place, statements: &[Statement]) -> Uuid {
    let mut said = Vec::new();
    name.put(&mut said);
    place.table.put(&mut said);
    place.key.put(&mut said);
    for statement in statements {
        statement.text.put(&mut said);
        statement.values.put(&mut said);
    }
    Uuid::from_u128(murmur3(&said))
}

/// What became of a request, for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fate {
    /// Its conditions held.
    Applied,
    /// It was refused, or given up: no copy of it that is still under way may be applied.
    Refused,
}

/// Requests and their fates.
pub type Fates = Vec<(RequestId, Fate)>;

/// What a replica has accepted last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    /// Under which ballot.
    pub ballot: Ballot,
    /// Whether a majority has accepted it: its rows are applied.
    pub is_decided: bool,
    /// The requests that were judged under this ballot.
    pub judged: Fates,
    /// Those of an earlier one that it took along.
    pub carried: Fates,
    /// What it writes. Once it is decided, only where: the fragments are empty.
    pub entries: Vec<Entry>,
}

impl Accepted {
    /// What it says of a request.
    pub fn fate_of(&self, request: RequestId) -> Option<Fate> {
        let mut fates = self.judged.iter().chain(&self.carried);
        fates.find(|(id, _)| *id == request).map(|(_, fate)| *fate)
    }

    fn value(&self) -> Bytes {
        // Enough for one request and the name of one row.
        let mut out = Vec::with_capacity(128);
        self.ballot.proposer.put(&mut out);
        // Of two values the greater one stays.
        self.is_decided.put(&mut out);
        self.judged.put(&mut out);
        self.carried.put(&mut out);
        self.entries.put(&mut out);
        out.into()
    }

    fn read(micros: u64, value: &Bytes) -> Result<Self, Damage> {
        let mut input = BytesIn::new(value);
        let input = &mut input;
        let accepted = Self {
            ballot: Ballot {
                micros,
                proposer: Field::take(input, value)?,
            },
            is_decided: Field::take(input, value)?,
            judged: Field::take(input, value)?,
            carried: Field::take(input, value)?,
            entries: Field::take(input, value)?,
        };
        input.end()?;
        Ok(accepted)
    }
}

/// A register as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Register {
    /// What was accepted last.
    pub accepted: Option<Accepted>,
    /// Nothing at or below this is promised, whatever else is known.
    pub promised: Ballot,
}

impl Register {
    /// Of a partition in which nothing was accepted.
    pub const NEW: Self = Self {
        accepted: None,
        promised: Ballot::NONE,
    };

    /// Reads the fragment of a register. Each datacenter may have one for itself.
    pub fn read(fragment: &Bytes, datacenter: Option<&Bytes>) -> Result<Self, CorruptFragment> {
        let mut register = Self::NEW;
        for cell in Row::decode_shared(fragment)?.cells {
            let CellState::Live(value) = &cell.state else {
                continue;
            };
            if cell.path.as_ref() != datacenter {
                continue;
            }
            let micros = u64::try_from(cell.timestamp).unwrap_or(0);
            let damage = |damage: Damage| CorruptFragment {
                offset: damage.offset,
                what: damage.what,
            };
            if cell.column == ACCEPTED {
                register.accepted = Some(Accepted::read(micros, value).map_err(damage)?);
            } else {
                let proposer = Field::take(&mut BytesIn::new(value), value).map_err(damage)?;
                register.promised = Ballot { micros, proposer };
            }
        }
        Ok(register)
    }

    /// The ballot of what was accepted last.
    pub fn accepted_ballot(&self) -> Ballot {
        let accepted = self.accepted.as_ref();
        accepted.map_or(Ballot::NONE, |accepted| accepted.ballot)
    }
}

fn row(column: ColumnId, datacenter: Option<&Bytes>, ballot: Ballot, value: Bytes) -> Row {
    let cell = Cell {
        column,
        path: datacenter.cloned(),
        timestamp: i64::try_from(ballot.micros).unwrap_or(i64::MAX),
        state: CellState::Live(value),
    };
    Row {
        cells: vec![cell],
        ..Row::default()
    }
}

/// Writes a promise into the register itself.
pub fn write_promise(mutation: &mut Mutation, datacenter: Option<&Bytes>, ballot: Ballot) {
    let mut proposer = Vec::new();
    ballot.proposer.put(&mut proposer);
    let row = row(PROMISED, datacenter, ballot, proposer.into());
    mutation.insert(register_suffix(), &row);
}

/// A change that is proposed under a ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The ballot.
    pub ballot: Ballot,
    /// Whose register it is; `None`: that of all replicas.
    pub datacenter: Option<Bytes>,
    /// The requests that were judged.
    pub judged: Fates,
    /// Those of earlier ballots that are taken along.
    pub carried: Fates,
    /// What is written, without the register.
    pub rows: Mutation,
}

impl Proposal {
    /// The change as something that is accepted and not decided: the register alone.
    pub fn undecided(&self) -> Mutation {
        self.with_register(false, Vec::new(), self.rows.entries.clone())
    }

    /// The change as it is once a majority has it: its rows, and a register that only says which they are (**RE1**).
    pub fn decided(&self) -> Mutation {
        let names = self.rows.entries.iter().map(|entry| Entry {
            suffix: entry.suffix.clone(),
            fragment: Bytes::new(),
        });
        self.with_register(true, self.rows.entries.clone(), names.collect())
    }

    fn with_register(&self, is_decided: bool, rows: Vec<Entry>, entries: Vec<Entry>) -> Mutation {
        let accepted = Accepted {
            ballot: self.ballot,
            is_decided,
            judged: self.judged.clone(),
            carried: self.carried.clone(),
            entries,
        };
        let row = row(
            ACCEPTED,
            self.datacenter.as_ref(),
            self.ballot,
            accepted.value(),
        );
        let mut mutation = Mutation {
            entries: rows,
            key: self.rows.key.clone(),
            ..self.rows
        };
        mutation.insert(register_suffix(), &row);
        mutation
    }
}

/// The fates that a mutation settles where it is applied.
pub fn fates_in(mutation: &Mutation) -> Fates {
    let Some(register) = mutation.entries.last().filter(|_| mutation.has_register()) else {
        return Vec::new();
    };
    let cells = Row::decode_shared(&register.fragment).map(|row| row.cells);
    let decided = cells.unwrap_or_default().into_iter().filter_map(|cell| {
        let CellState::Live(value) = &cell.state else {
            return None;
        };
        let accepted = (cell.column == ACCEPTED).then(|| Accepted::read(0, value).ok())??;
        accepted.is_decided.then_some(accepted)
    });
    let fates = decided.flat_map(|accepted| accepted.judged.into_iter().chain(accepted.carried));
    fates.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::samples::example;
    use crate::key::row_suffix;
    use crate::reconcile::merge_or_quarantine;
    use quorate_types::Epoch;
    use quorate_types::HostId;
    use quorate_types::TableId;

    fn ballot(micros: u64) -> Ballot {
        Ballot {
            micros,
            proposer: HostId(Uuid::from_u128(7)),
        }
    }

    fn proposal(micros: u64, datacenter: Option<&'static str>) -> Proposal {
        let mut rows = Mutation::new(
            TableId(Uuid::from_u128(1)),
            Epoch(3),
            Bytes::from_static(b"k"),
        );
        let cell = Cell {
            column: ColumnId(4),
            path: None,
            timestamp: micros as i64,
            state: CellState::Live(Bytes::from_static(b"v")),
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        rows.insert(row_suffix(&[0x38]), &row);
        let id = RequestId {
            micros,
            unique: Uuid::from_u128(9),
        };
        Proposal {
            ballot: ballot(micros),
            datacenter: datacenter.map(|name| Bytes::from_static(name.as_bytes())),
            judged: vec![(id, Fate::Applied)],
            carried: Vec::new(),
            rows,
        }
    }

    #[test]
    fn the_worked_examples_are_our_bytes() {
        let format = include_str!("../../../../docs/formats/register.md");
        let proposal = proposal(50, None);
        for (name, mutation) in [
            ("undecided", proposal.undecided()),
            ("decided", proposal.decided()),
        ] {
            let bytes = register(&mutation);
            assert_eq!(bytes, &example(format, name), "{name}: {:02x?}", &bytes[..]);
        }
    }

    fn register(mutation: &Mutation) -> &Bytes {
        assert!(mutation.has_register());
        &mutation.entries.last().unwrap().fragment
    }

    fn merged(a: &Mutation, b: &Mutation) -> Bytes {
        merge_or_quarantine(Some(register(a)), std::iter::once(&register(b)[..])).into()
    }

    #[test]
    fn a_change_survives_its_bytes_decided_or_not() {
        let proposal = proposal(50, None);
        for (mutation, is_decided) in [(proposal.undecided(), false), (proposal.decided(), true)] {
            assert_eq!(Mutation::decode(mutation.encode()), Ok(mutation.clone()));
            assert_eq!(mutation.entries.len(), 1 + usize::from(is_decided));
            let read = Register::read(register(&mutation), None).unwrap();
            let accepted = read.accepted.unwrap();
            assert_eq!(
                (accepted.ballot, accepted.is_decided),
                (ballot(50), is_decided)
            );
            assert_eq!(accepted.judged, proposal.judged);
            let fragment = &accepted.entries[0].fragment;
            assert_eq!(fragment.is_empty(), is_decided);
            assert_eq!(fates_in(&mutation).len(), usize::from(is_decided));
        }
    }

    #[test]
    fn the_larger_ballot_stays_and_of_one_ballot_what_is_decided() {
        let (old, new) = (proposal(50, None), proposal(60, None));
        let kept = |a: &Mutation, b: &Mutation| {
            let merged = merged(a, b);
            assert_eq!(merged, self::merged(b, a));
            let accepted = Register::read(&merged, None).unwrap().accepted.unwrap();
            (accepted.ballot.micros, accepted.is_decided)
        };
        assert_eq!(kept(&old.decided(), &new.undecided()), (60, false));
        assert_eq!(kept(&new.undecided(), &new.decided()), (60, true));
    }

    #[test]
    fn a_datacenter_has_a_register_of_its_own() {
        let (all, own) = (proposal(60, None), proposal(50, Some("dc1")));
        let merged = merged(&all.decided(), &own.undecided());
        let read = |datacenter: Option<&'static str>| {
            let datacenter = datacenter.map(|name| Bytes::from_static(name.as_bytes()));
            let register = Register::read(&merged, datacenter.as_ref()).unwrap();
            register.accepted_ballot().micros
        };
        assert_eq!(
            (read(None), read(Some("dc1")), read(Some("dc2"))),
            (60, 50, 0)
        );
    }

    #[test]
    fn a_promise_stands_beside_what_was_accepted() {
        let mut mutation = proposal(50, None).decided();
        write_promise(&mut mutation, None, ballot(99));
        let register = Register::read(register(&mutation), None).unwrap();
        assert_eq!(
            (register.accepted_ballot(), register.promised),
            (ballot(50), ballot(99))
        );
    }
}
