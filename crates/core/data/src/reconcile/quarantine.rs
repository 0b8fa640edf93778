//! An infallible merge for storage engines, which quarantines undecodable fragments instead of failing.
//!
//! A quarantined value is one readable fragment plus a set of unreadable byte strings. Merging unites the sets and
//! merges the fragments. A string leaves the set once it becomes readable, because a newer release knows its format.
//! This merge is therefore associative, like the plain one.
//!
//! ```text
//! ff · length · readable fragment · { length · unreadable bytes }*   ascending
//! ```

use super::Merger;
use crate::CorruptFragment;
use crate::fragment::codec::QUARANTINE_VERSION;
use crate::fragment::reader::{ByteReader, DecodeError, put_sized};
use std::collections::BTreeSet;

/// Up to this many fragments are merged one after another, which reuses two buffers.
const LEAF_FRAGMENTS_MAX: usize = 8;

/// The parts of a quarantined value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantined<'a> {
    /// The merge of all readable fragments, or the empty row if there were none.
    pub readable: &'a [u8],
    /// The unreadable byte strings, in ascending order.
    pub unreadable: Vec<&'a [u8]>,
}

impl<'a> Quarantined<'a> {
    /// Parses the result of [`merge_or_quarantine`]. Returns `None` if it is not a quarantined value.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        (bytes.first() == Some(&QUARANTINE_VERSION))
            .then(|| Self::decode(bytes).ok())
            .flatten()
    }

    fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut input = ByteReader::new(bytes);
        input.byte("a version")?;
        let readable = input.sized("a readable fragment")?;
        let mut unreadable = Vec::new();
        while !input.is_at_end() {
            unreadable.push(input.sized("unreadable bytes")?);
        }
        Ok(Self {
            readable,
            unreadable,
        })
    }
}

/// Merges the stored versions of one row without failing or dropping data. Unreadable fragments are kept unchanged
/// beside the merge of the readable ones, under a special version byte. Decoding such a value fails with a
/// [`crate::CorruptFragment`] whose `what` is [`QUARANTINED`](super::QUARANTINED).
pub fn merge_or_quarantine<'a>(
    existing: Option<&'a [u8]>,
    operands: impl Iterator<Item = &'a [u8]>,
) -> Vec<u8> {
    let mut fragments: Vec<&[u8]> = existing.into_iter().chain(operands).collect();
    if let Ok(merged) = merge_all(&mut fragments) {
        return merged;
    }
    let (mut merger, mut unreadable) = (Merger::new(), BTreeSet::new());
    for fragment in fragments {
        if merger.push(fragment).is_err() {
            merge_readable_parts(fragment, &mut merger, &mut unreadable);
        }
    }
    if unreadable.is_empty() {
        return merger.finish().to_vec();
    }
    let mut out = vec![QUARANTINE_VERSION];
    put_sized(merger.finish(), &mut out);
    for bytes in unreadable {
        put_sized(bytes, &mut out);
    }
    out
}

/// Merges fragments in a balanced tree. Merging each into the result so far would take quadratic time for the elements
/// of a collection.
fn merge_all(fragments: &mut [&[u8]]) -> Result<Vec<u8>, CorruptFragment> {
    let mut merger = Merger::new();
    // The largest fragment is usually the stored row. Merge it last, so that it is copied once.
    let largest = fragments
        .iter()
        .enumerate()
        .max_by_key(|(_, fragment)| fragment.len());
    if let Some((largest, _)) = largest {
        fragments.swap(largest, fragments.len() - 1);
    }
    match fragments {
        [] => return Ok(merger.finish().to_vec()),
        [only] => merger.push(only)?,
        [rest @ .., largest] if rest.len() > LEAF_FRAGMENTS_MAX => {
            let (left, right) = rest.split_at_mut(rest.len() / 2);
            merger.begin(&merge_all(left)?, &merge_all(right)?)?;
            merger.push(largest)?;
        }
        [first, second, rest @ ..] => {
            merger.begin(first, second)?;
            rest.iter().try_for_each(|fragment| merger.push(fragment))?;
        }
    }
    Ok(merger.merged)
}

/// Merges all readable parts of `bytes`, to whatever depth they are quarantined, and keeps the rest.
fn merge_readable_parts<'a>(
    bytes: &'a [u8],
    merger: &mut Merger,
    unreadable: &mut BTreeSet<&'a [u8]>,
) {
    let mut left = vec![bytes];
    while let Some(bytes) = left.pop() {
        if merger.push(bytes).is_ok() {
            continue;
        }
        match Quarantined::parse(bytes) {
            Some(parts) => {
                left.push(parts.readable);
                left.extend(parts.unreadable);
            }
            None => {
                unreadable.insert(bytes);
            }
        }
    }
}
