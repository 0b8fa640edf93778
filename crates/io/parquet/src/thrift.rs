//! Reads Thrift's compact protocol, the encoding of footers and page headers, without allocating.

use crate::Error;

pub(crate) const STOP: u8 = 0;
pub(crate) const TRUE: u8 = 1;
pub(crate) const FALSE: u8 = 2;
pub(crate) const BYTE: u8 = 3;
const I16: u8 = 4;
pub(crate) const I32: u8 = 5;
pub(crate) const I64: u8 = 6;
const DOUBLE: u8 = 7;
pub(crate) const BINARY: u8 = 8;
pub(crate) const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
pub(crate) const STRUCT: u8 = 12;
const UUID: u8 = 13;

/// The maximum nesting of a skipped value.
const DEPTH_MAX: usize = 32;

/// The bytes that have not been read yet.
#[derive(Clone)]
pub(crate) struct Input<'b>(pub(crate) &'b [u8]);

impl<'b> Input<'b> {
    pub(crate) fn take(&mut self, length: usize) -> Result<&'b [u8], Error> {
        self.0.split_off(..length).ok_or_else(Error::malformed)
    }

    fn byte(&mut self) -> Result<u8, Error> {
        self.0
            .split_off_first()
            .copied()
            .ok_or_else(Error::malformed)
    }

    fn varint(&mut self) -> Result<u64, Error> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Error::malformed())
    }

    /// Reads an unsigned integer of at most 32 bits.
    pub(crate) fn length(&mut self) -> Result<usize, Error> {
        let length = u32::try_from(self.varint()?).map_err(|_| Error::malformed())?;
        Ok(length as usize)
    }

    /// Reads a zigzag-encoded integer, which must fit in `T`.
    pub(crate) fn integer<T: TryFrom<i64>>(&mut self) -> Result<T, Error> {
        let zigzag = self.varint()?;
        let number = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
        T::try_from(number).map_err(|_| Error::malformed())
    }

    pub(crate) fn binary(&mut self) -> Result<&'b [u8], Error> {
        let length = self.length()?;
        self.take(length)
    }

    /// Reads a struct. `read` receives the id and type of each field, and must read or skip its value.
    pub(crate) fn fields(
        &mut self,
        mut read: impl FnMut(&mut Self, i16, u8) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut id: i16 = 0;
        loop {
            let header = self.byte()?;
            if header == STOP {
                return Ok(());
            }
            id = match header >> 4 {
                0 => self.integer()?,
                delta => id.saturating_add(delta.into()),
            };
            read(self, id, header & 0xf)?;
        }
    }

    /// Reads the header of a list of structs, and returns their number.
    pub(crate) fn structs(&mut self) -> Result<usize, Error> {
        match self.list()? {
            (count, STRUCT) | (count @ 0, _) => Ok(count),
            _ => Err(Error::malformed()),
        }
    }

    fn list(&mut self) -> Result<(usize, u8), Error> {
        let header = self.byte()?;
        let count = match header >> 4 {
            15 => self.length()?,
            count => count.into(),
        };
        Ok((count, header & 0xf))
    }

    /// Skips the value of a field.
    pub(crate) fn skip(&mut self, kind: u8) -> Result<(), Error> {
        self.skip_nested(kind, DEPTH_MAX)
    }

    fn skip_nested(&mut self, kind: u8, depth: usize) -> Result<(), Error> {
        let depth = depth.checked_sub(1).ok_or_else(Error::malformed)?;
        // A boolean field has its value in the header, but a boolean element has a byte.
        let element = |kind| {
            if matches!(kind, TRUE | FALSE) {
                BYTE
            } else {
                kind
            }
        };
        match kind {
            TRUE | FALSE => Ok(()),
            BYTE => self.byte().map(drop),
            I16 | I32 | I64 => self.varint().map(drop),
            DOUBLE => self.take(8).map(drop),
            UUID => self.take(16).map(drop),
            BINARY => self.binary().map(drop),
            LIST | SET => {
                let (count, kind) = self.list()?;
                (0..count).try_for_each(|_| self.skip_nested(element(kind), depth))
            }
            MAP => {
                let count = self.length()?;
                let kinds = if count == 0 { 0 } else { self.byte()? };
                (0..count).try_for_each(|_| {
                    self.skip_nested(element(kinds >> 4), depth)?;
                    self.skip_nested(element(kinds & 0xf), depth)
                })
            }
            STRUCT => self.fields(|input, _, kind| input.skip_nested(kind, depth)),
            _ => Err(Error::malformed()),
        }
    }
}

pub(crate) fn push_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends the header of a field.
pub(crate) fn push_field(out: &mut Vec<u8>, id: u16, kind: u8) {
    out.push(kind);
    push_varint(out, usize::from(id) * 2);
}

/// Appends the headers of a field that is a list of structs.
pub(crate) fn push_structs(out: &mut Vec<u8>, id: u16, count: usize) {
    push_field(out, id, LIST);
    out.push(0xf0 | STRUCT);
    push_varint(out, count);
}
