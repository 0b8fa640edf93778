//! Read windows: the slices of a partition that a read has covered or must still cover.
//!
//! Positions within a partition are represented as suffixes. A row's suffix is just after that row in read order,
//! [`Position::END`] is after everything, and any other suffix is before the first row. A [`Bound`] in place of a
//! row's clustering is a position between two rows.

use crate::read::Point;
use crate::{Bound, EntryKind, Position, ReadCommand, ReadTarget, Slice};
use quorate_types::Token;
use std::borrow::Cow;
use std::cmp::Ordering;

/// A position among the rows of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowPosition<'a> {
    Start,
    After(&'a [u8]),
    End,
}

impl<'a> RowPosition<'a> {
    fn of_suffix(suffix: &'a [u8]) -> Self {
        match suffix.split_first() {
            Some((&kind, clustering)) if kind == EntryKind::Row.byte() => Self::After(clustering),
            _ if suffix == &Position::END[..] => Self::End,
            _ => Self::Start,
        }
    }
}

/// Compares two positions within a partition in read order.
pub(crate) fn compare_suffixes(reversed: bool, a: &[u8], b: &[u8]) -> Ordering {
    let rank = |position| match position {
        RowPosition::Start => 0,
        RowPosition::After(_) => 1,
        RowPosition::End => 2,
    };
    match (RowPosition::of_suffix(a), RowPosition::of_suffix(b)) {
        (RowPosition::After(a), RowPosition::After(b)) if reversed => b.cmp(a),
        (RowPosition::After(a), RowPosition::After(b)) => a.cmp(b),
        (a, b) => rank(a).cmp(&rank(b)),
    }
}

/// The part of one partition that remains to be read.
#[derive(Debug, Clone)]
pub(crate) struct Window<'c> {
    /// The rows to read, in storage order.
    pub(crate) slices: Cow<'c, [Slice]>,
    /// Rows of the partition that earlier pages counted.
    pub(crate) rows_seen: u32,
}

impl ReadCommand {
    /// Returns the window of a partition, or `None` if nothing in it remains to be read.
    pub(crate) fn window(&self, token: Token, key: &[u8]) -> Option<Window<'_>> {
        let slices = match &self.target {
            ReadTarget::Points(_, points) => self.slices_among(points, token, key)?,
            _ => &self.slices,
        };
        let everything = Window {
            slices: Cow::Borrowed(slices),
            rows_seen: 0,
        };
        let Some(after) = &self.after else {
            return Some(everything);
        };
        match (after.token, &after.key[..]).cmp(&(token, key)) {
            Ordering::Less => Some(everything),
            Ordering::Greater => None,
            Ordering::Equal => {
                let is_done = after.suffix == Position::END
                    || after.rows_seen >= self.limits.rows_per_partition.max(1);
                let slices = clip(slices, bounds_after(self.reversed, &after.suffix));
                (!is_done).then_some(Window {
                    slices: Cow::Owned(slices),
                    rows_seen: after.rows_seen,
                })
            }
        }
    }

    /// Returns the slices of a partition that remain to be read, and the number of rows that it may still contribute.
    pub fn unread_part(&self, token: Token, key: &[u8]) -> Option<(Vec<Slice>, u32)> {
        let window = self.window(token, key)?;
        let rows_max = self.limits.rows_per_partition.max(1);
        let rows_left = rows_max.saturating_sub(window.rows_seen);
        Some((window.slices.into_owned(), rows_left))
    }

    fn slices_among<'c>(
        &'c self,
        points: &'c [Point],
        token: Token,
        key: &[u8],
    ) -> Option<&'c [Slice]> {
        let found = points.binary_search_by(|one| (one.token, &one.key[..]).cmp(&(token, key)));
        let own = &points.get(found.ok()?)?.slices;
        Some(if own.is_empty() { &self.slices } else { own })
    }
}

impl Window<'_> {
    /// Returns the slices up to `stopped_after`, or all slices if the window was read to its end.
    pub(crate) fn until(&self, reversed: bool, stopped_after: Option<&[u8]>) -> Cow<'_, [Slice]> {
        let Some(position) = stopped_after else {
            return Cow::Borrowed(&self.slices);
        };
        let bounds = match RowPosition::of_suffix(position) {
            RowPosition::Start => return Cow::Borrowed(&[]),
            RowPosition::End => return Cow::Borrowed(&self.slices),
            RowPosition::After(clustering) if reversed => {
                (Some(Bound::just_before(clustering)), None)
            }
            RowPosition::After(clustering) => (None, Some(Bound::just_after(clustering))),
        };
        Cow::Owned(clip(&self.slices, bounds))
    }

    /// Like [`Self::until`], but without the rows up to the position `after`.
    pub(crate) fn between(&self, reversed: bool, after: &[u8], until: Option<&[u8]>) -> Vec<Slice> {
        clip(&self.until(reversed, until), bounds_after(reversed, after))
    }

    /// Returns whether no row of the window can follow the position.
    pub(crate) fn is_done_after(&self, reversed: bool, position: &[u8]) -> bool {
        matches!(RowPosition::of_suffix(position), RowPosition::End)
            || clip(&self.slices, bounds_after(reversed, position)).is_empty()
    }
}

fn bounds_after(reversed: bool, position: &[u8]) -> (Option<Bound>, Option<Bound>) {
    match RowPosition::of_suffix(position) {
        RowPosition::Start => (None, None),
        RowPosition::End => (Some(Bound::TOP), None),
        RowPosition::After(clustering) if reversed => (None, Some(Bound::just_before(clustering))),
        RowPosition::After(clustering) => (Some(Bound::just_after(clustering)), None),
    }
}

fn clip(slices: &[Slice], (from, to): (Option<Bound>, Option<Bound>)) -> Vec<Slice> {
    let clipped = slices.iter().map(|slice| Slice {
        start: from
            .as_ref()
            .map_or(&slice.start, |from| from.max(&slice.start))
            .clone(),
        end: to
            .as_ref()
            .map_or(&slice.end, |to| to.min(&slice.end))
            .clone(),
    });
    clipped.filter(|slice| !slice.is_empty()).collect()
}
