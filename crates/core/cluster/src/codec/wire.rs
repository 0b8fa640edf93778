//! The encoding of primitive values and collections. Numbers are big endian. Strings, lists, sets and maps have a
//! 32-bit count. An optional value has a presence byte.

use super::{CorruptMetadata, corrupt};
use crate::Level;
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, TableId, Token};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// A value with a binary encoding.
pub(super) trait Coded: Sized {
    /// Appends the bytes.
    fn write(&self, out: &mut Writer);

    /// Reads them back.
    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata>;
}

/// A buffer for the encoding of one format level.
pub(super) struct Writer {
    level: Level,
    bytes: Vec<u8>,
}

impl Writer {
    pub(super) const fn new(level: Level) -> Self {
        Self {
            level,
            bytes: Vec::new(),
        }
    }

    pub(super) const fn level(&self) -> Level {
        self.level
    }

    fn extend(&mut self, bytes: impl AsRef<[u8]>) {
        self.bytes.extend_from_slice(bytes.as_ref());
    }

    pub(super) fn finish(self) -> Bytes {
        self.bytes.into()
    }
}

/// A cursor over bytes in the encoding of one format level.
pub(super) struct Reader<'a> {
    level: Level,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) const fn new(level: Level, bytes: &'a [u8]) -> Self {
        Self { level, rest: bytes }
    }

    pub(super) const fn level(&self) -> Level {
        self.level
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], CorruptMetadata> {
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            return corrupt(format!(
                "{count} bytes expected, {} are left",
                self.rest.len()
            ));
        };
        self.rest = rest;
        Ok(taken)
    }

    /// Returns the next byte without consuming it.
    pub(super) fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    pub(super) fn take_array<const N: usize>(&mut self) -> Result<[u8; N], CorruptMetadata> {
        let taken = self.take(N)?;
        taken
            .try_into()
            .map_err(|_| CorruptMetadata("a field has the wrong length".to_owned()))
    }

    pub(super) fn finish(&self) -> Result<(), CorruptMetadata> {
        match self.rest.len() {
            0 => Ok(()),
            left => corrupt(format!("{left} bytes after the end")),
        }
    }
}

macro_rules! coded_number {
    ($($number:ty),*) => {$(
        impl Coded for $number {
            fn write(&self, out: &mut Writer) {
                out.extend(self.to_be_bytes());
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
                reader.take_array().map(Self::from_be_bytes)
            }
        }
    )*};
}

coded_number!(u8, u16, u32, u64, i32, i64);

/// Encodes a struct as its fields, in the order given. `flag + extension` is a boolean field
/// and a field that is stored with it, as [`write_extended`] describes.
macro_rules! coded_struct {
    (@write $this:ident, $out:ident, $field:ident) => {
        $crate::codec::wire::Coded::write(&$this.$field, $out);
    };
    (@write $this:ident, $out:ident, $field:ident + $extension:ident) => {
        $crate::codec::wire::write_extended($this.$field, &$this.$extension, $out);
    };
    (@read $reader:ident, $field:ident) => {
        let $field = $crate::codec::wire::Coded::read($reader)?;
    };
    (@read $reader:ident, $field:ident + $extension:ident) => {
        let ($field, $extension) = $crate::codec::wire::read_extended($reader)?;
    };
    ($name:ident { $($field:ident $(+ $extension:ident)?),* $(,)? }) => {
        impl $crate::codec::wire::Coded for $name {
            fn write(&self, out: &mut $crate::codec::wire::Writer) {
                $(coded_struct!(@write self, out, $field $(+ $extension)?);)*
            }

            fn read(
                reader: &mut $crate::codec::wire::Reader<'_>,
            ) -> Result<Self, $crate::CorruptMetadata> {
                $(coded_struct!(@read reader, $field $(+ $extension)?);)*
                Ok(Self { $($field, $($extension,)?)* })
            }
        }
    };
}

/// An enum as a code byte, then the fields of the variant in the order given. Variants that wrap
/// another such enum are written as that one, whose codes are a range of their own.
/// `+ code => field` appends a collection to a variant, which has that code unless the collection is empty.
macro_rules! coded_enum {
    (
        $name:ident, $what:literal {
            $($code:literal => $variant:ident { $($field:ident),* } $(+ $extended:literal => $extension:ident)?),* $(,)?
        } $($codes:pat => $wrapper:ident),*
    ) => {
        impl Coded for $name {
            fn write(&self, out: &mut Writer) {
                match self {
                    $(Self::$variant { $($field,)* $($extension)? } => {
                        let code: u8 = $code;
                        $(let code = if $extension.is_empty() { code } else { $extended };)?
                        code.write(out);
                        $($field.write(out);)*
                        $(if code == $extended {
                            $extension.write(out);
                        })?
                    })*
                    $(Self::$wrapper(wrapped) => wrapped.write(out),)*
                }
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
                $(if let Some($codes) = reader.peek() {
                    return Coded::read(reader).map(Self::$wrapper);
                })*
                let code = u8::read(reader)?;
                match code {
                    $($code $(| $extended)? => Ok(Self::$variant {
                        $($field: Coded::read(reader)?,)*
                        $($extension: if code == $extended { Coded::read(reader)? } else { Vec::new() },)?
                    }),)*
                    code => corrupt(format!("unknown {} {code}", $what)),
                }
            }
        }
    };
}

/// Encodes a shared value as the value itself.
macro_rules! coded_shared {
    ($($name:ident),*) => {$(
        impl Coded for Arc<$name> {
            fn write(&self, out: &mut Writer) {
                $name::write(self, out);
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
                $name::read(reader).map(Self::new)
            }
        }
    )*};
}

pub(super) use coded_enum;
pub(super) use coded_shared;
pub(super) use coded_struct;

/// Encodes a newtype as the value that it wraps.
macro_rules! coded_newtype {
    ($($name:ident),*) => {$(
        impl Coded for $name {
            fn write(&self, out: &mut Writer) {
                self.0.write(out);
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
                Coded::read(reader).map(Self)
            }
        }
    )*};
}

coded_newtype!(ClusterId, ColumnId, Epoch, HostId, TableId);
coded_struct!(Endpoint { host, port });

impl Coded for bool {
    fn write(&self, out: &mut Writer) {
        u8::from(*self).write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            0 => Ok(false),
            1 => Ok(true),
            byte => corrupt(format!("invalid boolean {byte}")),
        }
    }
}

impl Coded for f64 {
    fn write(&self, out: &mut Writer) {
        self.to_bits().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let value = Self::from_bits(u64::read(reader)?);
        if value.is_finite() {
            Ok(value)
        } else {
            corrupt(format!("invalid number {value}"))
        }
    }
}

impl Coded for Uuid {
    fn write(&self, out: &mut Writer) {
        out.extend(self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        reader.take_array().map(Self::from_bytes)
    }
}

impl Coded for Token {
    fn write(&self, out: &mut Writer) {
        self.value().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match i64::read(reader)? {
            i64::MIN => corrupt("the minimum token is used as a node's token"),
            value => Ok(Self::new(value)),
        }
    }
}

fn write_count(count: usize, out: &mut Writer) {
    u32::try_from(count)
        .expect("metadata holds no four thousand million of anything")
        .write(out);
}

pub(super) fn read_count(reader: &mut Reader<'_>) -> Result<usize, CorruptMetadata> {
    let count = u32::read(reader)?;
    usize::try_from(count).map_or_else(|_| corrupt(format!("invalid count {count}")), Ok)
}

impl Coded for String {
    fn write(&self, out: &mut Writer) {
        write_count(self.len(), out);
        out.extend(self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let count = read_count(reader)?;
        let bytes = reader.take(count)?.to_vec();
        Self::from_utf8(bytes).map_or_else(|_| corrupt("a string is not valid UTF-8"), Ok)
    }
}

impl Coded for Bytes {
    fn write(&self, out: &mut Writer) {
        write_count(self.len(), out);
        out.extend(self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let count = read_count(reader)?;
        Ok(Self::copy_from_slice(reader.take(count)?))
    }
}

impl<T: Coded> Coded for Option<T> {
    fn write(&self, out: &mut Writer) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        bool::read(reader)?.then(|| T::read(reader)).transpose()
    }
}

impl<T: Coded> Coded for Vec<T> {
    fn write(&self, out: &mut Writer) {
        write_all(self, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        read_list_with(reader, T::read)
    }
}

impl<A: Coded, B: Coded> Coded for (A, B) {
    fn write(&self, out: &mut Writer) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

impl<T: Coded + Ord + Clone> Coded for BTreeSet<T> {
    fn write(&self, out: &mut Writer) {
        write_all(self, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let map = read_keyed(reader, T::clone)?;
        Ok(map.into_keys().collect())
    }
}

impl<K: Coded + Ord + Clone, V: Coded> Coded for BTreeMap<K, V> {
    fn write(&self, out: &mut Writer) {
        write_count(self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let pairs = read_keyed(reader, |(key, _): &(K, V)| key.clone())?;
        Ok(pairs.into_values().collect())
    }
}

/// Writes the count, followed by each value.
pub(super) fn write_all<'a, T: Coded + 'a>(
    values: impl IntoIterator<Item = &'a T, IntoIter: ExactSizeIterator>,
    out: &mut Writer,
) {
    let values = values.into_iter();
    write_count(values.len(), out);
    for value in values {
        value.write(out);
    }
}

/// Reads [`write_all`], decoding each value with `read`.
pub(super) fn read_list_with<V>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<V, CorruptMetadata>,
) -> Result<Vec<V>, CorruptMetadata> {
    let count = read_count(reader)?;
    (0..count).map(|_| read(reader)).collect()
}

/// Reads [`write_all`] into a map by a key of each value; the keys must ascend.
pub(super) fn read_keyed<K: Ord, V: Coded>(
    reader: &mut Reader<'_>,
    key: impl Fn(&V) -> K,
) -> Result<BTreeMap<K, V>, CorruptMetadata> {
    read_keyed_with(reader, V::read, key)
}

/// Like [`read_keyed`], but decodes each value with `read`.
pub(super) fn read_keyed_with<K: Ord, V>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<V, CorruptMetadata>,
    key: impl Fn(&V) -> K,
) -> Result<BTreeMap<K, V>, CorruptMetadata> {
    let mut map = BTreeMap::new();
    for _ in 0..read_count(reader)? {
        let value = read(reader)?;
        let key = key(&value);
        if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return corrupt("map keys are out of order");
        }
        map.insert(key, value);
    }
    Ok(map)
}

/// The bit of an extended boolean that announces the extension.
const EXTENDED: u8 = 2;

/// Writes `flag`, followed by `extension` unless that is the default.
pub(super) fn write_extended<T: Coded + Default + PartialEq>(
    flag: bool,
    extension: &T,
    out: &mut Writer,
) {
    if *extension == T::default() {
        flag.write(out);
    } else {
        (u8::from(flag) | EXTENDED).write(out);
        extension.write(out);
    }
}

/// Reads [`write_extended`].
pub(super) fn read_extended<T: Coded + Default + PartialEq>(
    reader: &mut Reader<'_>,
) -> Result<(bool, T), CorruptMetadata> {
    if reader.peek().is_none_or(|byte| (byte & !1) != EXTENDED) {
        return Ok((bool::read(reader)?, T::default()));
    }
    let (byte, extension) = (u8::read(reader)?, T::read(reader)?);
    if extension == T::default() {
        return corrupt("an option is announced but empty");
    }
    Ok((byte != EXTENDED, extension))
}
