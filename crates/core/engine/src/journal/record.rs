//! The journal's record of one mutation: its keys without its values.

use quorate_data::{EntryKind, FragmentView, Mutation};
use quorate_types::{ProtocolBug, Token};

/// In place of a length of one byte: the length follows in four bytes.
const LONG: u8 = u8::MAX;

/// An encoded record. Records sort by token, and those with the same keys by position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record<'a> {
    /// The token of the partition.
    pub token: Token,
    /// The partition key and the suffixes of the entries, each after its length.
    pub keys: &'a [u8],
    /// The position of the mutation in the commit log.
    pub position: u64,
    /// The whole encoding.
    pub bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// Appends the record of a mutation, given its token as in a storage key.
    #[inline]
    pub fn write(token: [u8; 8], position: u64, mutation: &Mutation, out: &mut Vec<u8>) {
        if ProtocolBug::JournalDropsEntry.is_injected() && token[7].is_multiple_of(4) {
            return;
        }
        out.extend_from_slice(&token);
        out.extend_from_slice(&position.to_be_bytes());
        out.extend_from_slice(&[0; 4]);
        let start = out.len();
        put_sized(&mutation.key, out);
        for entry in mutation.stored_entries() {
            // A header stands for the whole partition, so omit one that only announces a range tombstone.
            let is_flag = entry.suffix.first() == Some(&EntryKind::Header.byte())
                && FragmentView::parse(&entry.fragment).is_ok_and(|view| view.deletion().is_none());
            if !is_flag {
                put_sized(&entry.suffix, out);
            }
        }
        let length = (out.len() - start) as u32;
        out.get_mut(start - 4..start)
            .expect("the length has been reserved")
            .copy_from_slice(&length.to_be_bytes());
    }

    /// Returns the records that [`Self::write`] has appended. Stored bytes must have passed a checksum.
    pub fn all(mut input: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (token, rest) = input.split_first_chunk()?;
            let (position, rest) = rest.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (keys, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            let bytes = input.get(..input.len() - rest.len())?;
            input = rest;
            Some(Self {
                token: Token::new(i64::from_be_bytes(*token) ^ i64::MIN),
                keys,
                position: u64::from_be_bytes(*position),
                bytes,
            })
        })
    }

    /// Returns the partition key and then the suffixes.
    pub(super) fn fields(self) -> impl Iterator<Item = &'a [u8]> {
        let mut input = self.keys;
        std::iter::from_fn(move || {
            let (field, rest) = match input.split_first()? {
                (&LONG, rest) => {
                    let (length, rest) = rest.split_first_chunk()?;
                    rest.split_at_checked(u32::from_be_bytes(*length) as usize)?
                }
                (&length, rest) => rest.split_at_checked(length.into())?,
            };
            input = rest;
            Some(field)
        })
    }
}

#[inline]
fn put_sized(bytes: &[u8], out: &mut Vec<u8>) {
    if bytes.len() < usize::from(LONG) {
        out.push(bytes.len() as u8);
    } else {
        out.push(LONG);
        out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    }
    out.extend_from_slice(bytes);
}
