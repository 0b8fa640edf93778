//! Tagged lists, which let a record gain a field without moving the others.
//!
//! A list is a count, followed by that many entries of a tag, a length and a value. The tags ascend, and a field with
//! its default value has no entry, so a record has only one encoding. A reader never skips an entry: a node that
//! ignored a field would make other decisions than its peers, and would drop the field from its next snapshot.

use super::wire::{Coded, Reader, Writer, read_count};
use super::{CorruptMetadata, corrupt};
use crate::Level;
use bytes::Bytes;

/// A record that ends with a tagged list. [`tagged_fields`] implements it.
pub(super) trait Tagged {
    /// Appends the list.
    fn write_tagged(&self, out: &mut Writer);

    /// Reads the list into a record whose tagged fields have their default values.
    fn read_tagged(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptMetadata>;
}

/// Assigns tags to the fields of a struct, in ascending order. A released tag is never changed or used again.
macro_rules! tagged_fields {
    ($name:ident, $what:literal { $($tag:literal => $field:ident),* $(,)? }) => {
        const _: () = assert!($crate::codec::tagged::ascend(&[$($tag),*]), "tags must ascend");

        impl Tagged for $name {
            fn write_tagged(&self, out: &mut Writer) {
                let entries = [$($crate::codec::tagged::entry($tag, &self.$field, out.level())),*];
                entries.into_iter().flatten().collect::<Vec<_>>().write(out);
            }

            fn read_tagged(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptMetadata> {
                $crate::codec::tagged::read_list(reader, $what, |tag, value| match tag {
                    $($tag => $crate::codec::tagged::read_value(value, &mut self.$field),)*
                    _ => corrupt("the tag is unknown"),
                })
            }
        }
    };
}

pub(super) use tagged_fields;

/// Returns whether each tag is greater than the one before it.
pub(super) const fn ascend(tags: &[u16]) -> bool {
    match tags {
        [first, rest @ ..] => match rest {
            [second, ..] => *first < *second && ascend(rest),
            [] => true,
        },
        [] => true,
    }
}

/// Returns the entry of a field, or `None` if the field has its default value.
pub(super) fn entry<T: Coded + Default + PartialEq>(
    tag: u16,
    field: &T,
    level: Level,
) -> Option<(u16, Bytes)> {
    (*field != T::default()).then(|| {
        let mut value = Writer::new(level);
        field.write(&mut value);
        (tag, value.finish())
    })
}

/// Calls `read` with the tag and the value of each entry. Errors name the entry as `what` and its tag.
pub(super) fn read_list(
    reader: &mut Reader<'_>,
    what: &str,
    mut read: impl FnMut(u16, &mut Reader<'_>) -> Result<(), CorruptMetadata>,
) -> Result<(), CorruptMetadata> {
    let mut last = None;
    for _ in 0..read_count(reader)? {
        let tag = u16::read(reader)?;
        let result = match last.replace(tag) {
            Some(last) if tag == last => corrupt("the tag is repeated"),
            Some(last) if tag < last => corrupt(format!("the tag follows tag {last}")),
            _ => take_value(reader).and_then(|mut value| read(tag, &mut value)),
        };
        result.or_else(|error| corrupt(format!("{what} with tag {tag}: {}", error.0)))?;
    }
    Ok(())
}

fn take_value<'a>(reader: &mut Reader<'a>) -> Result<Reader<'a>, CorruptMetadata> {
    let length = read_count(reader)?;
    Ok(Reader::new(reader.level(), reader.take(length)?))
}

/// Reads the whole value of an entry into `field`.
pub(super) fn read_value<T: Coded + Default + PartialEq>(
    value: &mut Reader<'_>,
    field: &mut T,
) -> Result<(), CorruptMetadata> {
    *field = T::read(value)?;
    value.finish()?;
    if *field == T::default() {
        return corrupt("the value is the default");
    }
    Ok(())
}
