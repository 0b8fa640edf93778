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
use crate::fragment::codec::QUARANTINE_VERSION;
use crate::fragment::reader::{ByteReader, DecodeError, put_sized};
use std::collections::BTreeSet;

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
    let mut merger = Merger::new();
    let mut unreadable = BTreeSet::new();
    let mut fragments = existing.into_iter().chain(operands);
    let (first, second) = (fragments.next(), fragments.next());
    let is_begun = first
        .zip(second)
        .is_some_and(|(first, second)| merger.begin(first, second).is_ok());
    let singly = first.into_iter().chain(second).filter(|_| !is_begun);
    for fragment in singly.chain(fragments) {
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
