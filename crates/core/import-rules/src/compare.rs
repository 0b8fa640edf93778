//! Compares the source's and the target's version of a row, and decides whether a difference is persistent.

use crate::convert::newest;
use crate::decode::{UNKNOWN, bigint};
use crate::{Layout, Rules};
use quorate_query::{LoadCell, LoadElement, LoadRow};
use quorate_value::{CqlType, Scalar, parts, quoted_name};
use serde::Serialize;
use std::cmp::Ordering;
use std::fmt;

/// The largest difference between expiry times that count as equal, in seconds. Each read of a TTL can add one.
const EXPIRY_TOLERANCE: u32 = 2;

/// The kind of a [`Difference`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DifferenceKind {
    /// Only the source has the row.
    Missing,
    /// Only the target has the row.
    Extra,
    /// A value differs, or is null on one side.
    Changed,
    /// A counter differs.
    Counter,
    /// The values are equal, but an expiry time differs.
    Ttl,
    /// Values and expiry times are equal, but a write time is older in the target.
    WriteTime,
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "missing row",
            Self::Extra => "extra row",
            Self::Changed => "changed value",
            Self::Counter => "different counter",
            Self::Ttl => "different TTL",
            Self::WriteTime => "older write time",
        })
    }
}

/// Both versions of a cell, or of a whole list, that differs. A side is empty if the cell or list is null there.
#[derive(Debug, Clone)]
pub(crate) struct Mismatch {
    kind: DifferenceKind,
    pub(crate) source: Vec<LoadCell>,
    pub(crate) target: Vec<LoadCell>,
}

/// The differences within one row.
#[derive(Debug, Clone)]
pub struct Difference {
    /// The most serious kind of difference in the row.
    pub kind: DifferenceKind,
    /// The source's row, or the target's if it is extra.
    pub(crate) row: LoadRow,
    /// The mismatches, in the order of [`Layout::compare_positions`].
    pub(crate) mismatches: Vec<Mismatch>,
    /// The indexes of the key columns in which a decimal has another scale.
    pub(crate) rescaled_key: Vec<usize>,
    /// If there are such columns, the newest cell that matches. A key is written only together with data, so a fix writes
    /// this cell again.
    pub(crate) key_carrier: Option<Mismatch>,
}

/// Compares two decoded versions of a row, where `None` is an absent row. Returns `None` if they match.
pub fn compare(
    layout: &Layout,
    rules: Rules,
    source: Option<&LoadRow>,
    target: Option<&LoadRow>,
) -> Option<Difference> {
    if source == target {
        return None;
    }
    let [mut sources, mut targets] = [source, target].map(|row| {
        let cells = row.map_or_default(|row| row.cells.as_slice());
        cells
            .chunk_by(|a, b| a.column == b.column && layout.is_list(a))
            .peekable()
    });
    let mut mismatches = Vec::new();
    let rescaled_key = source
        .zip(target)
        .map_or_default(|(source, target)| rescaled_key(layout, source, target));
    let mut key_carrier: Option<Mismatch> = None;
    loop {
        let order = match (sources.peek(), targets.peek()) {
            (None, None) => break,
            (Some([a, ..]), Some([b, ..])) => layout.compare_positions(a, b),
            (Some(_), _) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let source = sources.next_if(|_| order.is_le()).unwrap_or_default();
        let target = targets.next_if(|_| order.is_ge()).unwrap_or_default();
        let mismatch = |kind| Mismatch {
            kind,
            source: source.to_vec(),
            target: target.to_vec(),
        };
        if let Some(kind) = compare_cells(layout, rules, source, target) {
            mismatches.push(mismatch(kind));
        } else if !rescaled_key.is_empty()
            && key_carrier
                .as_ref()
                .is_none_or(|carrier| newest(&carrier.target) < newest(target))
        {
            key_carrier = Some(mismatch(DifferenceKind::Changed));
        }
    }
    let kind = match (source, target) {
        (_, None) => DifferenceKind::Missing,
        (None, _) => DifferenceKind::Extra,
        _ if !rescaled_key.is_empty() => DifferenceKind::Changed,
        _ => mismatches.iter().map(|mismatch| mismatch.kind).min()?,
    };
    Some(Difference {
        kind,
        row: source.or(target)?.clone(),
        mismatches,
        rescaled_key,
        key_carrier,
    })
}

fn rescaled_key(layout: &Layout, source: &LoadRow, target: &LoadRow) -> Vec<usize> {
    layout
        .key
        .iter()
        .zip(source.key.iter().zip(&target.key))
        .enumerate()
        .filter(|(_, (column, (a, b)))| !same_scales(&column.cql_type, a, b))
        .map(|(index, _)| index)
        .collect()
}

/// Returns whether the decimals in two values that sort as equal have the same scales.
fn same_scales(cql_type: &CqlType, a: &[u8], b: &[u8]) -> bool {
    if a == b || !cql_type.contains(Scalar::Decimal) {
        return true;
    }
    if *cql_type == Scalar::Decimal {
        return a.first_chunk::<4>() == b.first_chunk::<4>();
    }
    let [a, b] = [a, b].map(|wire| parts(cql_type, wire).unwrap_or_default());
    a.into_iter().zip(b).all(|((part_type, a), (_, b))| {
        same_scales(part_type, a.unwrap_or_default(), b.unwrap_or_default())
    })
}

fn compare_cells(
    layout: &Layout,
    rules: Rules,
    source: &[LoadCell],
    target: &[LoadCell],
) -> Option<DifferenceKind> {
    let pairs = || source.iter().zip(target);
    let timed = || pairs().filter(|(source, _)| source.timestamp != UNKNOWN);
    if source.len() != target.len() || !pairs().all(|(a, b)| same_value(layout, a, b)) {
        Some(if layout.is_counter() {
            DifferenceKind::Counter
        } else {
            DifferenceKind::Changed
        })
    } else if !timed().all(|(a, b)| same_expiry(a, b)) {
        Some(DifferenceKind::Ttl)
    } else {
        // A newer write time in the target is accepted: a fix produces one, and no write can lower it.
        timed()
            .any(|(source, target)| {
                source.timestamp < rules.boundary && target.timestamp < source.timestamp
            })
            .then_some(DifferenceKind::WriteTime)
    }
}

/// Returns whether two cells have the same value. Some values have several encodings, such as a tuple with trailing
/// nulls. The decimals 1.5 and 1.50 sort as equal, but are different values.
fn same_value(layout: &Layout, a: &LoadCell, b: &LoadCell) -> bool {
    let column = &layout.column(a).cql_type;
    if let (LoadElement::Key(a), LoadElement::Key(b)) = (&a.element, &b.element)
        && column
            .part_type(0)
            .is_some_and(|key_type| !same_scales(key_type, a, b))
    {
        return false;
    }
    if a.value == b.value {
        return true;
    }
    let cql_type = match a.element {
        LoadElement::Whole | LoadElement::CounterIf(_) => Some(column),
        LoadElement::Key(_) => column.part_type(1),
        LoadElement::Index(index) => column.part_type(index as usize),
    };
    let (Some(cql_type), Some(a), Some(b)) = (cql_type, &a.value, &b.value) else {
        return false;
    };
    let [a, b] = [a, b].map(|wire| cql_type.canonical(wire).unwrap_or_else(|_| wire.clone()));
    a == b || (cql_type.compare(&a, &b).is_eq() && same_scales(cql_type, &a, &b))
}

fn same_expiry(a: &LoadCell, b: &LoadCell) -> bool {
    match (a.expires_at, b.expires_at) {
        (Some(a), Some(b)) => a.abs_diff(b) <= EXPIRY_TOLERANCE,
        (a, b) => a == b,
    }
}

pub(crate) fn counter_value(cells: &[LoadCell]) -> Option<i64> {
    bigint(cells.first()?.value.as_deref())
}

impl Mismatch {
    /// Returns a cell that identifies the column and element.
    pub(crate) fn position(&self) -> &LoadCell {
        let cell = self.source.first().or(self.target.first());
        cell.expect("one side of a mismatch has a cell")
    }

    /// Returns whether neither side was written since `earlier`. A counter may have received the same increments on
    /// both sides.
    fn is_unchanged(&self, earlier: &Self) -> bool {
        if self.kind == DifferenceKind::Counter {
            let gap = |it: &Self| {
                let [source, target] = [&it.source, &it.target].map(|cells| counter_value(cells));
                (
                    source.is_some(),
                    source.unwrap_or(0).wrapping_sub(target.unwrap_or(0)),
                )
            };
            return gap(self) == gap(earlier);
        }
        let same = |a: &[LoadCell], b: &[LoadCell]| {
            a.len() == b.len()
                && a.iter().zip(b).all(|(a, b)| {
                    a.timestamp == b.timestamp && a.value == b.value && same_expiry(a, b)
                })
        };
        same(&self.source, &earlier.source) && same(&self.target, &earlier.target)
    }
}

impl Difference {
    /// Returns the part of this difference that is unchanged since `earlier`. The rest may be caused by dual writes
    /// that have reached only one cluster so far. A missing or extra row persists only as a whole.
    pub fn persisting_since(&self, layout: &Layout, earlier: &Self) -> Option<Self> {
        let unchanged = self.mismatches.iter().filter(|mismatch| {
            let found = earlier.mismatches.binary_search_by(|old| {
                layout.compare_positions(old.position(), mismatch.position())
            });
            let old = found.ok().and_then(|index| earlier.mismatches.get(index));
            old.is_some_and(|old| mismatch.is_unchanged(old))
        });
        let mismatches: Vec<_> = unchanged.cloned().collect();
        let (rescaled_key, key_carrier) =
            if self.row.key == earlier.row.key && self.rescaled_key == earlier.rescaled_key {
                (self.rescaled_key.clone(), self.key_carrier.clone())
            } else {
                (Vec::new(), None)
            };
        let kind = match self.kind {
            DifferenceKind::Missing | DifferenceKind::Extra => (self.kind == earlier.kind
                && mismatches.len() == self.mismatches.len())
            .then_some(self.kind),
            _ if !rescaled_key.is_empty() => Some(DifferenceKind::Changed),
            _ => mismatches.iter().map(|mismatch| mismatch.kind).min(),
        }?;
        Some(Self {
            kind,
            row: self.row.clone(),
            mismatches,
            rescaled_key,
            key_carrier,
        })
    }

    /// Returns the quoted names of the columns that differ.
    pub fn columns(&self, layout: &Layout) -> Vec<String> {
        let mut cells: Vec<_> = self.mismatches.iter().map(Mismatch::position).collect();
        cells.dedup_by_key(|cell| cell.column);
        self.rescaled_key
            .iter()
            .filter_map(|index| layout.key.get(*index))
            .chain(cells.iter().map(|cell| layout.column(cell)))
            .map(|column| quoted_name(&column.name))
            .collect()
    }

    /// Returns whether the target has a row or cell that the source lacks, so that a fix would delete data.
    pub fn needs_deletion(&self) -> bool {
        self.kind == DifferenceKind::Extra
            || self
                .mismatches
                .iter()
                .any(|mismatch| mismatch.source.is_empty())
    }
}
