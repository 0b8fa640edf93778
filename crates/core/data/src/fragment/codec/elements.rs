//! Passes over the elements of a collection that a read does not need, without decoding them.

use super::{
    HAS_DELTA, HAS_PATH, HAS_SECONDS, InColumn, Items, KIND_EXPIRING, KIND_LIVE, KIND_TOMBSTONE,
    read_expiring,
};
use crate::ColumnId;
use crate::fragment::reader::ByteReader;

impl<'a> Items<'a> {
    /// After an element, skips the following elements of its column whose paths are less than `before`, or all of them
    /// if it is `None`. They are checked only for their length. It may stop earlier, at an item that sets the context.
    pub(crate) fn skip_elements(&mut self, before: Option<&[u8]>) {
        let Some((column, InColumn::Cell(Some(mut last)))) = self.previous else {
            return;
        };
        while let Some((path, rest)) = self.peek_element(column)
            && before.is_none_or(|before| path < before)
        {
            (last, self.input) = (path, rest);
        }
        self.previous = Some((column, InColumn::Cell(Some(last))));
    }

    /// Returns the path of the next item and the input after it, if it is an element of `column` that leaves the
    /// context unchanged.
    #[inline]
    fn peek_element(&self, column: ColumnId) -> Option<(&'a [u8], ByteReader<'a>)> {
        let mut input = self.input;
        if input.varint_u16("a column").ok()? != column.0 {
            return None;
        }
        let flags = input.byte("item flags").ok()?;
        if flags & HAS_PATH == 0 {
            return None;
        }
        if flags & HAS_DELTA != 0 {
            while input.byte("a timestamp delta").ok()? >= 0x80 {}
        }
        let has_seconds = flags & HAS_SECONDS != 0;
        let kind = flags & !(HAS_PATH | HAS_DELTA | HAS_SECONDS);
        match kind {
            KIND_LIVE if !has_seconds => {}
            KIND_EXPIRING if self.context.expiring.is_some() => {
                if has_seconds {
                    read_expiring(&mut input).ok()?;
                }
            }
            KIND_TOMBSTONE if self.context.local_deletion_secs.is_some() => {
                if has_seconds {
                    input.slice(4, "a local deletion second").ok()?;
                }
            }
            _ => return None,
        }
        let path = input.sized("a path").ok()?;
        if kind != KIND_TOMBSTONE {
            input.sized("a value").ok()?;
        }
        Some((path, input))
    }
}
