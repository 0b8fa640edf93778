//! Detects writes that completely overwrite a row, so that a store can use a put instead of a merge, without reading.
//!
//! If a version is newer than all earlier versions and writes every column that any of them wrote, merging it with them
//! yields the same version, byte for byte. `Versions` tracks the written columns and the newest timestamps of a whole
//! table in a few kilobytes. Rows that hash to the same slot are treated as one row. Row deletions and
//! whatever else an overwrite would not replace are tracked by token, in `MergeTokens`.
//!
//! A column is assumed to be either simple or a collection in all versions of a row. Column IDs are never reused.

use super::codec;
use super::codec::ItemRef;
use super::merge_tokens::MergeTokens;
use crate::{CellStateRef, CorruptFragment};
use std::cmp::Ordering;
use std::ops::BitOr;

/// The number of timestamp slots. It is large enough that reordered writes to different rows rarely share a slot.
const SLOTS: usize = 1 << 10;

/// The start of a value of Paxos state: its proposer, and whether it is decided. It decides between equal timestamps.
type TieBreak = [u8; 17];
/// The largest [`TieBreak`]. It stands for an unknown value, which no write can be shown to beat.
const UNBEATEN: TieBreak = [u8::MAX; 17];

/// Returns the start of the value, if a fragment consists of one plain cell.
fn tie_break_of(fragment: &[u8]) -> Option<TieBreak> {
    let (head, mut items) = codec::open(fragment).ok()?;
    let ItemRef::Cell(cell) = items.next().ok()?? else {
        return None;
    };
    let is_alone =
        head.liveness.is_none() && head.deletion.is_none() && items.next().ok()?.is_none();
    match cell.state {
        CellStateRef::Live(value) if is_alone && cell.path.is_none() => {
            value.first_chunk().copied()
        }
        _ => None,
    }
}

/// A bit set of the parts of a row that were written: the liveness, and each of the first 62 columns as a whole.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ColumnSet(u64);

impl ColumnSet {
    const NONE: Self = Self(0);
    const LIVENESS: Self = Self(1 << 62);
    /// Everything else: single elements of collections, row deletions and higher-numbered columns.
    const OTHERS: Self = Self(1 << 63);

    const fn column(number: u16) -> Self {
        if number < 62 {
            Self(1 << number)
        } else {
            Self::OTHERS
        }
    }

    const fn include(self, others: Self) -> bool {
        others.0 & !self.0 == 0
    }

    const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }
}

impl BitOr for ColumnSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// The summary of one version of a row.
#[derive(Debug, Clone, Copy)]
pub struct Version {
    columns: ColumnSet,
    deletes_row: bool,
    /// The range of the version's timestamps.
    oldest: i64,
    newest: i64,
}

impl Version {
    /// Summarizes a fragment.
    pub fn of(fragment: &[u8]) -> Result<Self, CorruptFragment> {
        let (head, mut items) = codec::open(fragment)?;
        let mut version = Self {
            columns: ColumnSet::NONE,
            deletes_row: head.deletion.is_some(),
            oldest: i64::MAX,
            newest: i64::MIN,
        };
        if let Some(liveness) = head.liveness {
            version.add(ColumnSet::LIVENESS, liveness.timestamp);
        }
        if let Some(deletion) = head.deletion {
            version.add(ColumnSet::OTHERS, deletion.deleted_at);
        }
        let mut plain = ColumnSet::NONE;
        if let Some(timestamp) =
            items.visit_plain(|column, _| plain = plain | ColumnSet::column(column.0))
        {
            version.add(plain, timestamp);
        }
        let mut replaced = None;
        while let Some(item) = items.next()? {
            match item {
                ItemRef::ColumnDeletion(column, deletion) => {
                    replaced = Some(column);
                    version.add(ColumnSet::column(column.0), deletion.deleted_at);
                }
                ItemRef::Cell(cell) if cell.path.is_some() && replaced != Some(cell.column) => {
                    version.add(ColumnSet::OTHERS, cell.timestamp);
                }
                ItemRef::Cell(cell) => {
                    version.add(ColumnSet::column(cell.column.0), cell.timestamp);
                }
            }
        }
        Ok(version)
    }

    /// Returns whether a part of the version may remain after a newer one has written all columns.
    const fn outlasts_overwrites(self) -> bool {
        self.columns.include(ColumnSet::OTHERS)
    }

    /// Returns whether the version replaces everything older in these columns.
    const fn covers(self, columns: ColumnSet) -> bool {
        self.deletes_row
            || !self.columns.include(ColumnSet::OTHERS) && self.columns.include(columns)
    }

    fn add(&mut self, column: ColumnSet, timestamp: i64) {
        self.columns = self.columns | column;
        self.oldest = self.oldest.min(timestamp);
        self.newest = self.newest.max(timestamp);
    }
}

/// The newest timestamp in a fragment, deletions included; the smallest integer if there is none.
pub fn newest_timestamp(fragment: &[u8]) -> Result<i64, CorruptFragment> {
    Version::of(fragment).map(|version| version.newest)
}

/// The oldest timestamp in a fragment, deletions included; the largest integer if there is none.
pub fn oldest_timestamp(fragment: &[u8]) -> Result<i64, CorruptFragment> {
    Version::of(fragment).map(|version| version.oldest)
}

/// The result of [`Versions::record`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotedWrite {
    /// Whether the write overwrites all earlier versions.
    pub overwrites: bool,
    /// The write's oldest timestamp.
    pub oldest: i64,
    /// An upper bound on the timestamps of the row's earlier versions.
    pub previous: i64,
}

impl NotedWrite {
    const UNKNOWN: Self = Self {
        overwrites: false,
        oldest: i64::MIN,
        previous: i64::MAX,
    };
}

/// The summary of the rows in some files, from which a start [narrows](Versions::narrow_to) a table's summary.
#[derive(Debug, Clone, Default)]
pub struct StoredRows {
    /// The columns of the rows at all other tokens.
    columns: ColumnSet,
    /// The tokens of the rows that outlast overwrites.
    merge_tokens: MergeTokens,
}

impl StoredRows {
    /// Adds a stored entry if it is a row. `is_row` is called only if the summary would change.
    pub fn add(&mut self, key: &[u8], fragment: &[u8], is_row: impl FnOnce() -> bool) {
        if self.merge_tokens.may_contain(key) {
            return;
        }
        let columns = Version::of(fragment).map_or(ColumnSet::OTHERS, |version| version.columns);
        // `self.columns` never has `OTHERS`.
        if self.columns.include(columns) || !is_row() {
            return;
        }
        if columns.include(ColumnSet::OTHERS) {
            self.merge_tokens.insert(key);
        } else {
            self.columns = self.columns | columns;
        }
    }

    /// Returns the encoding (`docs/formats/storage-key.md`).
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.columns.0.to_be_bytes().to_vec();
        out.extend_from_slice(&self.merge_tokens.encode());
        out
    }

    /// Adds the rows of an encoded summary. Returns `false` if the format is unknown.
    #[must_use]
    pub fn include_encoded(&mut self, bytes: &[u8]) -> bool {
        let Some((columns, tokens)) = bytes.split_first_chunk::<8>() else {
            return false;
        };
        let columns = ColumnSet(u64::from_be_bytes(*columns)).without(ColumnSet::OTHERS);
        self.columns = self.columns | columns;
        self.merge_tokens.include_encoded(tokens)
    }
}

/// A conservative summary of all writes to a table, for deciding whether the next write overwrites its row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    columns: ColumnSet,
    /// The tokens at which [`ColumnSet::OTHERS`] may have been written.
    merge_tokens: MergeTokens,
    /// An upper bound on all timestamps.
    newest: i64,
    /// The upper bound for the rows in each slot. Empty until the first write.
    slots: Vec<i64>,
    /// For each slot, an upper bound on the values that have its newest timestamp. Empty if none is known.
    ties: Vec<TieBreak>,
}

impl Versions {
    /// The summary of an empty table.
    pub const NONE: Self = Self::with(ColumnSet::NONE, i64::MIN);
    /// The summary of a table with unknown contents. No write is ever reported as an overwrite.
    pub const UNKNOWN: Self = Self::with(ColumnSet::OTHERS, i64::MAX);

    const fn with(columns: ColumnSet, newest: i64) -> Self {
        Self {
            columns,
            merge_tokens: MergeTokens::new(columns.include(ColumnSet::OTHERS)),
            newest,
            slots: Vec::new(),
            ties: Vec::new(),
        }
    }

    /// Records a write to the row with hash `row`, at an unknown token. Returns whether it overwrites all earlier
    /// versions, so that merging would leave it unchanged.
    #[must_use]
    pub fn note(&mut self, row: u32, fragment: &[u8]) -> bool {
        self.record(&[], row, Version::of(fragment).ok()).overwrites
    }

    /// Like [`Versions::note`], but also returns the timestamps that show whether the write may be superseded.
    /// `prefix` is the start of the row's storage key, and `version` is `None` for a corrupt fragment.
    pub fn record(&mut self, prefix: &[u8], row: u32, version: Option<Version>) -> NotedWrite {
        self.ties.clear();
        self.record_in_slot(prefix, row, version)
    }

    /// Like [`Versions::note`], for Paxos state. The writes of one ballot and of its continuation have the same
    /// timestamp, so a write also overwrites if its value wins the tie. `version` is the summary of `fragment`.
    #[must_use]
    pub fn note_paxos_state(
        &mut self,
        row: u32,
        fragment: &[u8],
        version: Option<Version>,
    ) -> bool {
        self.ties.resize(SLOTS, UNBEATEN);
        let columns = self.columns;
        let noted = self.record_in_slot(&[], row, version);
        let (Some(version), Some(tie)) = (version, self.ties.get_mut(row as usize % SLOTS)) else {
            return false;
        };
        let own = tie_break_of(fragment);
        match version.newest.cmp(&noted.previous) {
            Ordering::Less => false,
            Ordering::Equal => {
                let wins = own.is_some_and(|own| own > *tie);
                *tie = own.unwrap_or(UNBEATEN).max(*tie);
                wins && version.covers(columns)
            }
            Ordering::Greater => {
                *tie = own.unwrap_or(UNBEATEN);
                noted.overwrites
            }
        }
    }

    #[inline]
    fn record_in_slot(&mut self, prefix: &[u8], row: u32, version: Option<Version>) -> NotedWrite {
        let Some(version) = version else {
            *self = Self::UNKNOWN;
            return NotedWrite::UNKNOWN;
        };
        if self.slots.is_empty() {
            self.slots = vec![self.newest; SLOTS];
        }
        let Some(newest) = self.slots.get_mut(row as usize % SLOTS) else {
            return NotedWrite::UNKNOWN;
        };
        let mut columns = self.columns;
        if columns.include(ColumnSet::OTHERS) && !self.merge_tokens.may_contain(prefix) {
            columns = columns.without(ColumnSet::OTHERS);
        }
        if version.outlasts_overwrites() {
            self.merge_tokens.insert(prefix);
        }
        let noted = NotedWrite {
            overwrites: version.covers(columns) && version.oldest > *newest,
            oldest: version.oldest,
            previous: *newest,
        };
        *newest = version.newest.max(*newest);
        self.newest = version.newest.max(self.newest);
        self.columns = self.columns | version.columns;
        noted
    }

    /// Returns an upper bound on the timestamps of the row with hash `row`.
    pub fn newest_of(&self, row: u32) -> i64 {
        self.slots
            .get(row as usize % SLOTS)
            .copied()
            .unwrap_or(self.newest)
    }

    /// Returns an upper bound on the timestamps of all writes.
    pub const fn newest(&self) -> i64 {
        self.newest
    }

    /// Records all the writes that `other` summarizes.
    pub fn include(&mut self, other: &Self) {
        let mut merge_tokens = std::mem::take(&mut self.merge_tokens);
        merge_tokens.include(&other.merge_tokens);
        *self = Self {
            merge_tokens,
            ..Self::with(self.columns | other.columns, self.newest.max(other.newest))
        };
    }

    /// Returns whether writes at some token must be merged.
    pub fn has_merge_tokens(&self) -> bool {
        self.merge_tokens.may_contain(&[])
    }

    /// Replaces the tokens at which writes must be merged. `stored` must cover every stored version of the table.
    pub fn narrow_to(&mut self, stored: StoredRows) {
        // Releases up to 0.3.0 recorded an assigned collection as `OTHERS`, and not as its column. A write without
        // that column would otherwise discard the collection.
        self.columns = self.columns | stored.columns;
        self.merge_tokens = stored.merge_tokens;
    }

    /// Encodes the summary, to be stored with the rows so that it survives a restart.
    pub const fn to_bytes(&self) -> [u8; 16] {
        (((self.columns.0 as u128) << 64) | (self.newest as u64 as u128)).to_be_bytes()
    }

    /// Decodes the result of [`Versions::to_bytes`]. Every slot conservatively gets the table's newest timestamp. If
    /// writes had to be merged at any token, they now must at all.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self::with(ColumnSet((both >> 64) as u64), both as u64 as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::samples::{any_row, at_path, deleted, insert, live, tombstone, update};
    use crate::reconcile::merge_or_quarantine;
    use crate::{CellState, ColumnId, Row};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// The first of the columns that are deleted as a whole.
    const COLLECTION: u16 = 8;

    /// Adds an assignment to a whole collection.
    fn with_collection(mut row: Row, at: i64) -> Row {
        row.column_deletions
            .push((ColumnId(COLLECTION), tombstone(at - 1, 100)));
        row.cells
            .push(at_path(&at.to_be_bytes(), live(COLLECTION, at, b"e")));
        row
    }

    /// Moves the collections of an arbitrary row to columns of their own.
    fn separate_collections(mut row: Row) -> Row {
        let elements = row.cells.iter_mut().filter(|cell| cell.path.is_some());
        let deleted = row.column_deletions.iter_mut().map(|(column, _)| column);
        for column in elements.map(|cell| &mut cell.column).chain(deleted) {
            column.0 |= COLLECTION;
        }
        row
    }

    /// Generates typical writes: whole or partial rows, with roughly ascending timestamps.
    fn usual_row(at: i64) -> impl Strategy<Value = Row> {
        let timestamp = at * 3 - 5..at * 3 + 5;
        (timestamp, 0u8..16, 0u8..8).prop_map(|(at, columns, kind)| {
            let columns = (0..3).filter(|column| columns >> column & 1 == 0 || columns > 7);
            let cells = columns.map(|column| live(column, at, &at.to_be_bytes()));
            match kind {
                0 => deleted(at, 100),
                1 | 2 => update(cells),
                3 => insert(at, cells),
                _ => with_collection(insert(at, cells), at),
            }
        })
    }

    fn history() -> impl Strategy<Value = Vec<(u32, Row)>> {
        let slot = 0u32..2;
        let usual = (1i64..30).map(|at| (slot.clone(), usual_row(at)).boxed());
        let usual: Vec<_> = usual.collect();
        let strange = vec(
            (
                slot.clone(),
                any_row()
                    .prop_map(separate_collections)
                    .prop_filter("a row's", |row| !row.has_range_tombstones),
            ),
            0..3,
        );
        (usual, strange, any::<prop::sample::Index>()).prop_map(|(mut rows, strange, at)| {
            let at = at.index(rows.len());
            rows.splice(at..at, strange);
            rows
        })
    }

    /// Applies numbered row versions, each row at its own token, and simulates a restart before write `stops_at`.
    /// Returns the number of overwrites.
    fn replaced(rows: &[(u32, Row)], stops_at: usize) -> usize {
        let mut store: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
        let (mut versions, mut replaced) = (Versions::NONE, 0);
        for (number, (row, version)) in rows.iter().enumerate() {
            if number == stops_at {
                versions = Versions::from_bytes(versions.to_bytes());
                // The files have only the merged rows.
                let mut listed = StoredRows::default();
                for (row, stored) in &store {
                    listed.add(&row.to_le_bytes(), stored, || true);
                }
                versions.narrow_to(listed);
            }
            let fragment = version.encode();
            let before = store.get(row).map(Vec::as_slice);
            let merged = merge_or_quarantine(before, std::iter::once(&fragment[..]));
            let noted = versions.record(&row.to_le_bytes(), *row, Version::of(&fragment).ok());
            if noted.overwrites {
                assert_eq!(merged, fragment, "{version:?} after {before:?}");
                replaced += 1;
            }
            store.insert(*row, merged);
        }
        replaced
    }

    proptest! {
        #[test]
        fn detected_overwrite_equals_merge_result(rows in history(), stops_at in 0usize..30) {
            replaced(&rows, stops_at);
        }
    }

    /// Returns Paxos state whose value has `tie` in its 17th byte and `rest` after it.
    fn paxos_state(column: u16, at: i64, tie: u8, rest: u8) -> Row {
        let mut cell = live(column, at, b"");
        cell.state = CellState::Live([&[7; 16][..], &[tie, rest]].concat().into());
        update([cell])
    }

    /// Generates Paxos state with many equal timestamps. Some has a promise, or belongs to a datacenter.
    fn any_paxos_state(at: i64) -> impl Strategy<Value = Row> {
        (at..at + 2, 0u8..4, any::<u8>(), 0u8..60).prop_map(|(at, tie, rest, kind)| {
            let mut state = paxos_state(u16::from(kind == 0), at, tie, rest);
            match kind {
                1 => state.cells[0].path = Some(bytes::Bytes::from_static(b"dc")),
                2 => state.cells.extend(paxos_state(1, at - 1, tie, rest).cells),
                3 => state.cells[0] = live(0, at, b"short"),
                _ => {}
            }
            state
        })
    }

    /// Like [`replaced`], for Paxos state. Returns which writes are overwrites.
    fn replaced_states(states: &[(u32, Row)], stops_at: usize) -> Vec<bool> {
        let mut store: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
        let mut versions = Versions::NONE;
        let mut overwrites = Vec::new();
        for (number, (row, state)) in states.iter().enumerate() {
            let fragment = state.encode();
            let before = store.get(row).map(Vec::as_slice);
            let merged = merge_or_quarantine(before, std::iter::once(&fragment[..]));
            if number == stops_at {
                // The state arrives in an ingested file.
                let mut ingested = Versions::NONE;
                let _ = ingested.note(0, &fragment);
                versions.include(&ingested);
            } else if versions.note_paxos_state(*row, &fragment, Version::of(&fragment).ok()) {
                assert_eq!(merged, fragment, "{state:?} after {before:?}");
                overwrites.push(true);
            }
            overwrites.resize(number + 1, false);
            store.insert(*row, merged);
        }
        overwrites
    }

    proptest! {
        #[test]
        fn detected_overwrite_of_paxos_state_equals_merge_result(
            states in (0i64..24).map(|at| (
                prop::sample::select(vec![0, 1, SLOTS as u32]),
                any_paxos_state(at / 4),
            )).collect::<Vec<_>>(),
            stops_at in 0usize..30,
        ) {
            replaced_states(&states, stops_at);
        }
    }

    #[test]
    fn paxos_state_overwrites_if_it_wins_the_tie() {
        let states = [(5, 0), (5, 1), (5, 1), (5, 0), (5, 2), (4, 3), (6, 0)]
            .map(|(at, tie)| (0, paxos_state(0, at, tie, 0)));
        assert_eq!(
            replaced_states(&states, usize::MAX),
            [true, true, false, false, true, false, true]
        );
    }

    fn whole(at: i64) -> Row {
        insert(at, [live(1, at, b"a"), live(2, at, b"b")])
    }

    #[test]
    fn whole_row_inserts_are_overwrites() {
        let rows = [(0, whole(1)), (0, whole(2)), (1, whole(3)), (0, whole(4))];
        assert_eq!(replaced(&rows, 3), 4);
    }

    #[test]
    fn assigning_whole_collections_is_an_overwrite() {
        let assign = |at| (0, with_collection(whole(at), at));
        assert_eq!(replaced(&[assign(10), assign(20), assign(30)], 2), 3);
        assert_eq!(replaced(&[assign(10), (0, whole(20))], 1), 1);
        let mut add = assign(20);
        add.1.column_deletions.clear();
        assert_eq!(replaced(&[assign(10), add], 1), 1);
    }

    #[test]
    fn a_deletion_or_an_element_ends_overwrites_only_at_its_token() {
        let element = update([at_path(b"key", live(COLLECTION, 1, b"e"))]);
        for (first, overwrites) in [(deleted(1, 100), 3), (element, 2)] {
            let rows = [(0, first), (0, whole(2)), (1, whole(3)), (1, whole(4))];
            for stops_at in 0..5 {
                assert_eq!(replaced(&rows, stops_at), overwrites);
            }
        }
    }

    #[test]
    fn included_summaries_keep_their_tokens() {
        let overwrites = |versions: &mut Versions, prefix: &[u8], row: &Row| {
            let version = Version::of(&row.encode()).ok();
            versions.record(prefix, 0, version).overwrites
        };
        let (mut ours, mut theirs) = (Versions::NONE, Versions::NONE);
        overwrites(&mut ours, b"aa", &deleted(1, 100));
        overwrites(&mut theirs, b"bb", &deleted(2, 100));
        ours.include(&theirs);
        assert!(!overwrites(&mut ours, b"aa", &whole(3)));
        assert!(!overwrites(&mut ours, b"bb", &whole(4)));
        assert!(overwrites(&mut ours, b"cc", &whole(5)));
        ours.include(&Versions::from_bytes(theirs.to_bytes()));
        assert!(!overwrites(&mut ours, b"cc", &whole(6)));
    }

    #[test]
    fn late_partial_or_unknown_writes_are_not_overwrites() {
        let mut versions = Versions::NONE;
        assert!(versions.note(0, &whole(5).encode()));
        assert!(!versions.note(0, &whole(4).encode()), "late");
        assert!(!versions.note(0, &whole(5).encode()), "the same again");
        assert!(
            versions.note(1, &whole(4).encode()),
            "late, but another row"
        );
        let partial = insert(6, [live(1, 6, b"c")]);
        assert!(!versions.note(0, &partial.encode()));
        let without_liveness = update([live(1, 7, b"a"), live(2, 7, b"b")]);
        assert!(!versions.note(0, &without_liveness.encode()));
        assert!(versions.note(0, &deleted(8, 1).encode()), "nothing is left");
        assert!(!versions.note(0, &whole(9).encode()), "the deletion stays");
        assert!(!Versions::UNKNOWN.clone().note(0, &whole(9).encode()));
        let mut again = Versions::from_bytes(versions.to_bytes());
        assert!(
            !again.note(7, &deleted(9, 1).encode()),
            "older than what was there"
        );
    }
}
