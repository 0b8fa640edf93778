//! A deliberately naive reference model of a table. It stores every effect of every statement, and a read
//! folds all of them.
//!
//! The table is the one that `random_statements.rs` creates: partition key `p`, clustering `c1`
//! ascending and `c2` descending, a static column `s`, the columns `v` and `w`, a set `e` and a map `m`.

use quorate_types::Token;
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

/// The number of partitions.
pub(crate) const PARTITIONS: i32 = 5;
/// The number of values of `c1`, starting at 0.
pub(crate) const FIRSTS: i32 = 5;
/// The number of possible elements of `e` and keys of `m`, starting at 0.
pub(crate) const ELEMENTS: i32 = 5;
/// The values of `c2`.
pub(crate) const SECONDS: [char; 4] = ['a', 'b', 'c', 'd'];

/// The clustering key of a row.
pub(crate) type Key = (i32, char);

/// An inclusive range of Unix seconds within which an event happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeSpan {
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// The read is too close to an expiry for the model to predict its result.
#[derive(Debug)]
pub(crate) struct Ambiguous;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Column {
    S,
    V,
    W,
    E,
    M,
}

/// A value of `s` or `v` (a number), or of `w` (a text).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Datum {
    Number(i32),
    Text(String),
}

impl Datum {
    fn bytes(&self) -> Vec<u8> {
        match self {
            Self::Number(number) => number.to_be_bytes().to_vec(),
            Self::Text(text) => text.clone().into_bytes(),
        }
    }
}

/// A range bound: the value and whether it is inclusive. `None` is unbounded.
pub(crate) type Bound<T> = Option<(T, bool)>;

/// The rows of a partition that a clustering key restriction selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rows {
    All,
    First(i32),
    FirstBetween(Bound<i32>, Bound<i32>),
    SecondBetween(i32, Bound<char>, Bound<char>),
    /// `(c1, c2) > (…)`, or `>=`.
    Above(Key, bool),
    /// `(c1, c2) < (…)`, or `<=`.
    Below(Key, bool),
    One(Key),
}

#[expect(
    clippy::ref_option,
    reason = "the ends are kept as options; every caller has one"
)]
fn above<T: Ord>(value: &T, end: &Bound<T>) -> bool {
    end.as_ref()
        .is_none_or(|(low, included)| value > low || (*included && value == low))
}

#[expect(
    clippy::ref_option,
    reason = "the ends are kept as options; every caller has one"
)]
fn below<T: Ord>(value: &T, end: &Bound<T>) -> bool {
    end.as_ref()
        .is_none_or(|(high, included)| value < high || (*included && value == high))
}

impl Rows {
    pub(crate) fn contain(&self, key: Key) -> bool {
        match self {
            Self::All => true,
            Self::First(first) => key.0 == *first,
            Self::FirstBetween(low, high) => above(&key.0, low) && below(&key.0, high),
            Self::SecondBetween(first, low, high) => {
                key.0 == *first && above(&key.1, low) && below(&key.1, high)
            }
            Self::Above(low, included) => above(&key, &Some((*low, *included))),
            Self::Below(high, included) => below(&key, &Some((*high, *included))),
            Self::One(one) => key == *one,
        }
    }
}

/// The effect of a statement on one partition.
#[derive(Debug, Clone)]
pub(crate) enum Effect {
    DeletePartition,
    DeleteRows(Rows),
    /// The row marker that an INSERT writes.
    Live(Key),
    /// A cell write. A value of `None` is a tombstone.
    Cell(Option<Key>, Column, Option<Datum>),
    /// An element of the set, or a key of the map with its value.
    Element(Key, Column, i32, Option<Datum>),
    /// A deletion of the whole collection, at the statement's timestamp minus the last field. That is 1 for
    /// an overwrite, so that the new elements survive.
    DeleteCollection(Key, Column, i64),
}

#[derive(Debug, Clone)]
pub(crate) struct Applied {
    pub(crate) timestamp: i64,
    pub(crate) expiry: Option<TimeSpan>,
    pub(crate) effect: Effect,
}

/// The value and timestamp of the winning cell, if it is live.
pub(crate) type LiveCell = Option<(Datum, i64)>;

/// A row in a query result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    /// `None` in the one row of a partition that has only its static column.
    pub(crate) key: Option<Key>,
    pub(crate) s: LiveCell,
    pub(crate) v: LiveCell,
    pub(crate) w: LiveCell,
    /// Elements of the set.
    pub(crate) e: Vec<i32>,
    /// Keys and values of the map.
    pub(crate) m: Vec<(i32, i32)>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    partitions: BTreeMap<i32, Vec<Applied>>,
}

impl Model {
    pub(crate) fn apply(&mut self, partition: i32, applied: Applied) {
        self.partitions.entry(partition).or_default().push(applied);
    }

    pub(crate) fn effects(&self, partition: i32) -> &[Applied] {
        self.partitions.get(&partition).map_or(&[], Vec::as_slice)
    }

    /// Returns the partitions in token order.
    pub(crate) fn in_ring_order() -> Vec<i32> {
        let mut partitions: Vec<i32> = (0..PARTITIONS).collect();
        partitions.sort_by_key(|partition| Token::of_key(&partition.to_be_bytes()));
        partitions
    }

    /// Returns the selected rows in clustering order.
    pub(crate) fn read(
        &self,
        partition: i32,
        rows: &Rows,
        now: TimeSpan,
    ) -> Result<Vec<Row>, Ambiguous> {
        let effects = self.effects(partition);
        let s = best_cell(effects, None, Column::S, now)?;
        let mut found = Vec::new();
        for key in every_key() {
            if !rows.contain(key) {
                continue;
            }
            let v = best_cell(effects, Some(key), Column::V, now)?;
            let w = best_cell(effects, Some(key), Column::W, now)?;
            let members = elements(effects, key, Column::E, now)?;
            let entries = elements(effects, key, Column::M, now)?;
            let has_cells =
                v.is_some() || w.is_some() || !members.is_empty() || !entries.is_empty();
            if is_live(effects, key, now)? || has_cells {
                found.push(Row {
                    key: Some(key),
                    s: s.clone(),
                    v,
                    w,
                    e: members.into_iter().map(|(element, _)| element).collect(),
                    m: entries,
                });
            }
        }
        if found.is_empty() && s.is_some() && *rows == Rows::All {
            found.push(Row {
                key: None,
                s,
                v: None,
                w: None,
                e: Vec::new(),
                m: Vec::new(),
            });
        }
        Ok(found)
    }
}

/// Returns every clustering key, in clustering order.
fn every_key() -> Vec<Key> {
    let mut keys: Vec<Key> = (0..FIRSTS)
        .flat_map(|first| SECONDS.map(|second| (first, second)))
        .collect();
    keys.sort_by_key(|(first, second)| (*first, Reverse(*second)));
    keys
}

/// Returns the timestamp of the newest deletion that covers a row, or the static column for `None`.
fn deleted_at(effects: &[Applied], place: Option<Key>) -> i64 {
    let covering = effects.iter().filter(|applied| match &applied.effect {
        Effect::DeletePartition => true,
        Effect::DeleteRows(rows) => place.is_some_and(|key| rows.contain(key)),
        Effect::Live(_) | Effect::Cell(..) | Effect::Element(..) | Effect::DeleteCollection(..) => {
            false
        }
    });
    covering
        .map(|applied| applied.timestamp)
        .max()
        .unwrap_or(i64::MIN)
}

fn has_expired(expiry: Option<TimeSpan>, now: TimeSpan) -> Result<bool, Ambiguous> {
    match expiry {
        None => Ok(false),
        Some(expiry) if now.to < expiry.from => Ok(false),
        Some(expiry) if now.from >= expiry.to => Ok(true),
        Some(_) => Err(Ambiguous),
    }
}

fn is_live(effects: &[Applied], key: Key, now: TimeSpan) -> Result<bool, Ambiguous> {
    let deleted = deleted_at(effects, Some(key));
    let of_row = effects.iter().filter(|applied| {
        matches!(applied.effect, Effect::Live(of) if of == key) && applied.timestamp > deleted
    });
    let winner = of_row.max_by_key(|applied| (applied.timestamp, applied.expiry.is_some()));
    winner.map_or(Ok(false), |winner| Ok(!has_expired(winner.expiry, now)?))
}

fn best_cell(
    effects: &[Applied],
    place: Option<Key>,
    column: Column,
    now: TimeSpan,
) -> Result<LiveCell, Ambiguous> {
    let deleted = deleted_at(effects, place);
    let cells = effects.iter().filter_map(|applied| match &applied.effect {
        Effect::Cell(at, of, datum) if *at == place && *of == column => Some((applied, datum)),
        _ => None,
    });
    let alive = cells.filter(|(applied, _)| applied.timestamp > deleted);
    let winner = alive.max_by(|left, right| order_of_cells(*left, *right));
    match winner {
        Some((applied, Some(datum))) if !has_expired(applied.expiry, now)? => {
            Ok(Some((datum.clone(), applied.timestamp)))
        }
        _ => Ok(None),
    }
}

/// Returns the live elements of a collection with their values. All values of a set are 0.
fn elements(
    effects: &[Applied],
    key: Key,
    column: Column,
    now: TimeSpan,
) -> Result<Vec<(i32, i32)>, Ambiguous> {
    let emptied = effects.iter().filter_map(|applied| match applied.effect {
        Effect::DeleteCollection(at, of, before) if (at, of) == (key, column) => {
            Some(applied.timestamp - before)
        }
        _ => None,
    });
    let deleted = emptied.fold(deleted_at(effects, Some(key)), i64::max);
    let mut found = Vec::new();
    for element in 0..ELEMENTS {
        let cells = effects.iter().filter_map(|applied| match &applied.effect {
            Effect::Element(at, of, path, datum)
                if (*at, *of, *path) == (key, column, element) && applied.timestamp > deleted =>
            {
                Some((applied, datum))
            }
            _ => None,
        });
        let winner = cells.max_by(|left, right| order_of_cells(*left, *right));
        if let Some((applied, Some(datum))) = winner
            && !has_expired(applied.expiry, now)?
        {
            let value = match datum {
                Datum::Number(value) => *value,
                Datum::Text(_) => 0,
            };
            found.push((element, value));
        }
    }
    Ok(found)
}

/// Orders cells for reconciliation. The later timestamp wins; on a tie a tombstone wins, then an expiring
/// cell, then the larger bytes. Two expiring cells never have the same timestamp in this test.
fn order_of_cells(
    (left, left_datum): (&Applied, &Option<Datum>),
    (right, right_datum): (&Applied, &Option<Datum>),
) -> Ordering {
    let rank = |applied: &Applied, datum: &Option<Datum>| match datum {
        None => 2,
        Some(_) if applied.expiry.is_some() => 1,
        Some(_) => 0,
    };
    let bytes = |datum: &Option<Datum>| datum.as_ref().map(Datum::bytes);
    left.timestamp
        .cmp(&right.timestamp)
        .then_with(|| rank(left, left_datum).cmp(&rank(right, right_datum)))
        .then_with(|| bytes(left_datum).cmp(&bytes(right_datum)))
}
