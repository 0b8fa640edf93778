//! The binary encoding of this crate's messages, as described in `docs/formats/data-frames.md`.

use bytes::{Buf, BufMut, Bytes};
use quorate_types::{Epoch, HostId, Monotonic, TableId, Token, TokenRange};
use std::time::Duration;
use uuid::Uuid;

/// A value with a binary encoding.
pub trait Wire: Sized {
    /// Appends the value.
    fn write_to(&self, out: &mut impl BufMut);

    /// Removes a value from the front of `input`. Returns `None` if it is malformed.
    fn read_from(input: &mut impl Buf) -> Option<Self>;

    /// Returns the encoding.
    fn encode(&self) -> Bytes {
        let mut out = Vec::<u8>::with_capacity(128);
        self.write_to(&mut out);
        out.into()
    }

    /// Reads the result of [`Wire::encode`]. Returns `None` if it is malformed or followed by other bytes.
    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Self::read_from(&mut bytes).filter(|_| bytes.is_empty())
    }
}

/// Implements [`Wire`] by conversion to and from another type.
macro_rules! wire_as {
    ($name:ty, $other:ty, $to:expr, $from:expr) => {
        impl Wire for $name {
            fn write_to(&self, out: &mut impl BufMut) {
                let convert: fn(Self) -> $other = $to;
                convert(*self).write_to(out);
            }

            fn read_from(input: &mut impl Buf) -> Option<Self> {
                let convert: fn($other) -> Option<Self> = $from;
                convert(<$other>::read_from(input)?)
            }
        }
    };
}

/// Implements [`Wire`] for a struct as the sequence of these fields.
macro_rules! wire_fields {
    ($name:ty: $($field:ident),+) => {
        impl Wire for $name {
            fn write_to(&self, out: &mut impl BufMut) {
                $(self.$field.write_to(out);)+
            }

            fn read_from(input: &mut impl Buf) -> Option<Self> {
                Some(Self { $($field: Wire::read_from(input)?),+ })
            }
        }
    };
}

pub(crate) use wire_as;
pub(crate) use wire_fields;

impl Wire for u8 {
    fn write_to(&self, out: &mut impl BufMut) {
        out.put_u8(*self);
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        input.try_get_u8().ok()
    }
}

impl Wire for u64 {
    fn write_to(&self, out: &mut impl BufMut) {
        out.put_u64(*self);
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        input.try_get_u64().ok()
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn write_to(&self, out: &mut impl BufMut) {
        self.0.write_to(out);
        self.1.write_to(out);
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        Some((A::read_from(input)?, B::read_from(input)?))
    }
}

impl<T: Wire> Wire for Option<T> {
    fn write_to(&self, out: &mut impl BufMut) {
        self.is_some().write_to(out);
        if let Some(value) = self {
            value.write_to(out);
        }
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        if bool::read_from(input)? {
            T::read_from(input).map(Some)
        } else {
            Some(None)
        }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn write_to(&self, out: &mut impl BufMut) {
        out.put_u64(self.len() as u64);
        for item in self {
            item.write_to(out);
        }
    }

    fn read_from(input: &mut impl Buf) -> Option<Self> {
        // Collecting into an `Option` allocates only for the items that are present, whatever the declared count.
        (0..u64::read_from(input)?)
            .map(|_| T::read_from(input))
            .collect()
    }
}

wire_as! { bool, u8, u8::from, |byte| (byte < 2).then_some(byte == 1) }
wire_as! { i64, u64, i64::cast_unsigned, |bits| Some(bits.cast_signed()) }
wire_as! { Uuid, (u64, u64), |id| id.as_u64_pair(), |(high, low)| Some(Uuid::from_u64_pair(high, low)) }
wire_as! { HostId, Uuid, |host| host.0, |id| Some(HostId(id)) }
wire_as! { TableId, Uuid, |table| table.0, |id| Some(TableId(id)) }
wire_as! { Epoch, u64, |epoch| epoch.0, |number| Some(Epoch(number)) }
wire_as! { Monotonic, u64, |time| time.0, |micros| Some(Monotonic(micros)) }
wire_as! {
    Duration, u64,
    |duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX),
    |micros| Some(Duration::from_micros(micros))
}
wire_as! {
    TokenRange, (i64, i64),
    |range| (range.start(), range.end().value()),
    |(start, end)| TokenRange::new(start, Token::new(end))
}
