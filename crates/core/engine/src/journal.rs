//! The change journal, which lists the rows that were written to a table after a given point.
//!
//! A table has a journal from the first request for a [`Cursor`] on. `docs/formats/journal.md` describes its bytes.
//!
//! # Invariants
//!
//! * **CJ1** While a cursor is valid in a range, the replica has every write that it had there at the cursor, and the
//!   journal lists every later one. Any other change of the rows, except tombstone GC, invalidates the cursor first.

mod changes;
mod clearings;
mod record;

pub use changes::{Change, ChangePage, ChangeSet, merge_slices};
pub use clearings::Clearings;
pub use record::Record;

/// The number of restarts that a cursor survives.
const ENDED_RUNS_MAX: usize = 64;

/// A durable point in the history of one table on one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    /// Identifies the journal and the run of the engine.
    pub origin: u64,
    /// The commit log position of the last write.
    pub position: u64,
}

/// The cursors of a replica before and after a job that read or repaired it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Visit {
    /// The job may have missed the writes after this cursor.
    pub before: Cursor,
    /// The result of the job may depend on the writes up to this cursor.
    pub after: Cursor,
}

impl Visit {
    /// Returns `None` if the replica has restarted or lost its journal between the cursors.
    pub fn uninterrupted(before: Cursor, after: Cursor) -> Option<Self> {
        (before.origin == after.origin).then_some(Self { before, after })
    }

    /// Returns the form that is stored and sent.
    pub const fn to_words(self) -> [u64; 4] {
        let Self { before, after } = self;
        [before.origin, before.position, after.origin, after.position]
    }

    /// Reads the result of [`Self::to_words`].
    pub fn from_words(words: [u64; 4]) -> Self {
        let cursor = |origin, position| Cursor { origin, position };
        Self {
            before: cursor(words[0], words[1]),
            after: cursor(words[2], words[3]),
        }
    }
}

/// The runs of an engine on one data directory. A restored copy uses log positions again, but in another run.
#[derive(Debug, Clone, Default)]
pub struct Runs {
    /// The random ID of the current run.
    pub current: u64,
    /// The ID and the last surviving position of each earlier run, oldest first.
    pub ended: Vec<(u64, u64)>,
}

impl Runs {
    /// Begins a run on a commit log whose last record is at `position`.
    pub fn begin(&mut self, run: u64, position: u64) {
        self.ended.push((self.current, position));
        self.ended
            .drain(..self.ended.len().saturating_sub(ENDED_RUNS_MAX));
        for (_, end) in &mut self.ended {
            *end = position.min(*end);
        }
        self.current = run;
    }

    /// Returns a cursor in the journal with this random ID.
    pub const fn cursor(&self, journal: u64, position: u64) -> Cursor {
        Cursor {
            origin: journal ^ self.current,
            position,
        }
    }

    /// Returns whether both cursors lie in the history of a journal that has all records after `floor`, up to `last`.
    pub fn includes(&self, journal: u64, (floor, last): (u64, u64), visit: Visit) -> bool {
        [visit.before, visit.after].iter().all(|cursor| {
            let mut runs = self.ended.iter().copied().chain([(self.current, last)]);
            runs.any(|(run, end)| {
                cursor.origin == journal ^ run && (floor..=end).contains(&cursor.position)
            })
        })
    }
}
