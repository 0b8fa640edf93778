//! The field encoding that the Paxos state, the LWT messages and change feeds share.

pub use crate::fields;
pub use crate::fragment::reader::{ByteReader, DecodeError};

use crate::Position;
use crate::fragment::reader::{put_sized, put_varint};
use crate::paxos_state::LwtOutcome;
use bytes::Bytes;
use quorate_types::{ConsistencyLevel, Epoch, HostId, NowInSeconds, TableId};
use uuid::Uuid;

/// A value that can be encoded as a field of a message.
pub trait Field: Sized {
    /// Appends the encoding.
    fn put(&self, out: &mut Vec<u8>);
    /// Decodes the field. Byte values are slices of `whole`, which must be the input being read.
    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError>;

    /// Returns the encoding of this field alone.
    fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        self.put(&mut out);
        out.into()
    }

    /// Reads [`Field::to_bytes`]. Returns `None` if the bytes are corrupt.
    fn parse(bytes: &Bytes) -> Option<Self> {
        let mut input = ByteReader::new(bytes);
        let field = Self::take(&mut input, bytes).ok()?;
        input.is_at_end().then_some(field)
    }
}

/// Implements `Field` for structs, which are encoded as their fields in order.
#[macro_export]
macro_rules! fields {
    ($($name:ident { $($field:ident),* })*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
                Ok(Self { $($field: Field::take(input, whole)?),* })
            }
        }
    )*};
}

impl Field for u8 {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }
    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        input.byte("a byte")
    }
}

impl Field for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(*self, out);
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        input.varint("a number")
    }
}

impl Field for u32 {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(u64::from(*self), out);
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        input.varint_u32("a number")
    }
}

impl Field for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        input.array("a number").map(Self::from_be_bytes)
    }
}

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        let error = input.error("a boolean");
        match input.byte("a boolean")? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(error),
        }
    }
}

impl Field for [u8; 16] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        input.array("an id")
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_sized(self, out);
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        input.sized_shared(whole, "bytes")
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_sized(self.as_bytes(), out);
    }

    fn take(input: &mut ByteReader<'_>, _: &Bytes) -> Result<Self, DecodeError> {
        let error = input.error("a text");
        let bytes = input.sized("a text")?.to_vec();
        Self::from_utf8(bytes).map_err(|_| error)
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        let is_there = bool::take(input, whole)?;
        is_there.then(|| T::take(input, whole)).transpose()
    }
}

impl<T: Field> Field for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        T::take(input, whole).map(Self::new)
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(self.len() as u64, out);
        for each in self {
            each.put(out);
        }
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        let count = input.count("a count")?;
        // The count is not trusted with more than a small allocation.
        let mut all = Self::with_capacity(count.min(4));
        for _ in 0..count {
            all.push(T::take(input, whole)?);
        }
        Ok(all)
    }
}

/// The last field of an encoding, which earlier format levels lack. Its default takes no bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Trailing<T>(pub T);

impl<T: Field + Default + PartialEq> Field for Trailing<T> {
    fn put(&self, out: &mut Vec<u8>) {
        if self.0 != T::default() {
            self.0.put(out);
        }
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        if input.is_at_end() {
            return Ok(Self::default());
        }
        let error = input.error("a field that is not empty");
        let field = T::take(input, whole)?;
        (field != T::default()).then_some(Self(field)).ok_or(error)
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
        Ok((A::take(input, whole)?, B::take(input, whole)?))
    }
}

/// Implements `Field` for a type by converting it to and from another field type.
macro_rules! as_field {
    ($($name:ty as $other:ty: $into:expr, $from:expr;)*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                let into: fn(&Self) -> $other = $into;
                into(self).put(out);
            }

            fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
                let error = input.error(stringify!($name));
                let from: fn($other) -> Option<Self> = $from;
                from(Field::take(input, whole)?).ok_or(error)
            }
        }
    )*};
}

as_field! {
    Uuid as [u8; 16]: |id| id.into_bytes(), |bytes| Some(Self::from_bytes(bytes));
    crate::change::ChangeId as [u8; 16]: |id| id.to_array(), |bytes| Some(Self::from_array(bytes));
    Position as Bytes: Self::encode, |bytes| Self::decode(bytes).ok();
    HostId as Uuid: |host| host.0, |id| Some(Self(id));
    TableId as Uuid: |table| table.0, |id| Some(Self(id));
    Epoch as u64: |epoch| epoch.0, |number| Some(Self(number));
    NowInSeconds as u32: |now| now.0, |secs| Some(Self(secs));
    LwtOutcome as bool: |outcome| *outcome == Self::Applied, |is_applied| {
        Some(if is_applied { Self::Applied } else { Self::Refused })
    };
    ConsistencyLevel as u32: |level| u32::from(level.code()), |code| {
        u16::try_from(code).ok().and_then(|code| Self::from_code(code).ok())
    };
}

/// Implements `Field` for enums, which are encoded as a tag followed by the variant's fields. The label names
/// the enum in decoding errors.
macro_rules! variants {
    ($($name:ident $label:literal { $($tag:literal $variant:ident $(($($held:ident),+))? $({$($field:ident),+})?,)* })*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($held),+))? $({$($field),+})? => {
                        out.push($tag);
                        $($($held.put(out);)+)?
                        $($($field.put(out);)+)?
                    })*
                }
            }

            fn take(input: &mut ByteReader<'_>, whole: &Bytes) -> Result<Self, DecodeError> {
                let error = input.error($label);
                match input.byte($label)? {
                    $($tag => {
                        $($(let $held = Field::take(input, whole)?;)+)?
                        $($(let $field = Field::take(input, whole)?;)+)?
                        Ok(Self::$variant $(($($held),+))? $({$($field),+})?)
                    })*
                    _ => Err(error),
                }
            }
        }
    )*};
}
pub(crate) use variants;
