//! Converts Rust values to the type of a marker.

use super::{Value, cannot_bind};
use bytes::Bytes;
use quorate_value::{CqlType, Scalar};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use uuid::Uuid;

/// A Rust type that can be bound to a marker. Unlike `Into<Value>`, it sees and checks the marker's type.
pub trait ToValue {
    /// Converts the value to `cql_type`.
    ///
    /// # Errors
    /// The types do not match, or the value is out of range.
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String>;
}

/// The node checks the value, and parses text as any type.
impl ToValue for Value {
    fn to_cql_value(&self, _cql_type: &CqlType) -> Result<Value, String> {
        Ok(self.clone())
    }
}

macro_rules! scalar {
    ($($rust:ty),+ => $cql:pat, $convert:expr) => {$(
        impl ToValue for $rust {
            fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
                let convert: fn(&Self) -> Value = $convert;
                match cql_type.scalar() {
                    Some($cql) => Ok(convert(self)),
                    _ => Err(cannot_bind::<Self>(cql_type)),
                }
            }
        }
    )+};
}
scalar!(bool => Scalar::Boolean, |value| Value::from(*value));
scalar!(f32 => Scalar::Float | Scalar::Double, |number| Value::from(*number));
scalar!(str, String => Scalar::Text | Scalar::Ascii, |text| Value::Text(text.into()));
scalar!([u8], Vec<u8> => Scalar::Blob, |bytes| Value::Wire(Bytes::copy_from_slice(bytes)));
scalar!(Bytes => Scalar::Blob, |bytes| Value::Wire(bytes.clone()));
scalar!(Uuid => Scalar::Uuid | Scalar::Timeuuid, |uuid| Value::from(*uuid));
scalar!(IpAddr => Scalar::Inet, |address| Value::from(*address));

impl ToValue for f64 {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        match cql_type.scalar() {
            Some(Scalar::Float) if self.is_finite() && (*self as f32).is_infinite() => {
                Err(format!(
                    "{}: {self:e} is out of range",
                    cannot_bind::<Self>(cql_type)
                ))
            }
            Some(Scalar::Float | Scalar::Double) => Ok(Value::from(*self)),
            _ => Err(cannot_bind::<Self>(cql_type)),
        }
    }
}

fn integer<T>(number: i128, cql_type: &CqlType) -> Result<Value, String> {
    let converted = match cql_type.scalar() {
        Some(Scalar::Tinyint) => i8::try_from(number).map(Value::from),
        Some(Scalar::Smallint) => i16::try_from(number).map(Value::from),
        Some(Scalar::Int) => i32::try_from(number).map(Value::from),
        Some(Scalar::Bigint | Scalar::Counter | Scalar::Timestamp | Scalar::Time) => {
            i64::try_from(number).map(Value::from)
        }
        Some(Scalar::Varint | Scalar::Decimal) => Ok(Value::Text(number.to_string())),
        _ => return Err(cannot_bind::<T>(cql_type)),
    };
    converted.map_err(|_| format!("{}: {number} is out of range", cannot_bind::<T>(cql_type)))
}

macro_rules! integers {
    ($($rust:ty),+) => {$(
        impl ToValue for $rust {
            fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
                integer::<Self>(i128::from(*self), cql_type)
            }
        }
    )+};
}
// `u8` is omitted, because `Vec<u8>` is a blob.
integers!(i8, i16, i32, i64, u16, u32, u64);

impl<T: ToValue + ?Sized> ToValue for &T {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        T::to_cql_value(self, cql_type)
    }
}

impl<T: ToValue + ?Sized> ToValue for Box<T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        T::to_cql_value(self, cql_type)
    }
}

impl<T: ToValue + ?Sized> ToValue for Arc<T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        T::to_cql_value(self, cql_type)
    }
}

impl<T: ToValue + ToOwned + ?Sized> ToValue for Cow<'_, T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        T::to_cql_value(self, cql_type)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        self.as_ref()
            .map_or(Ok(Value::Null), |value| value.to_cql_value(cql_type))
    }
}

impl<T, const N: usize> ToValue for [T; N]
where
    [T]: ToValue,
{
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        self.as_slice().to_cql_value(cql_type)
    }
}

fn elements<C: ?Sized>(
    elements: impl ExactSizeIterator<Item = impl ToValue>,
    cql_type: &CqlType,
) -> Result<Value, String> {
    match cql_type.unfrozen() {
        CqlType::Vector(_, length) if usize::from(*length) != elements.len() => Err(format!(
            "{}: its length is {}",
            cannot_bind::<C>(cql_type),
            elements.len()
        )),
        CqlType::List(element_type)
        | CqlType::Set(element_type)
        | CqlType::Vector(element_type, _) => elements
            .map(|element| element.to_cql_value(element_type))
            .collect::<Result<_, _>>()
            .map(Value::Parts),
        _ => Err(cannot_bind::<C>(cql_type)),
    }
}

fn entries<C>(
    entries: impl Iterator<Item = (impl ToValue, impl ToValue)>,
    cql_type: &CqlType,
) -> Result<Value, String> {
    let CqlType::Map(key_type, value_type) = cql_type.unfrozen() else {
        return Err(cannot_bind::<C>(cql_type));
    };
    entries
        .flat_map(|(key, value)| [key.to_cql_value(key_type), value.to_cql_value(value_type)])
        .collect::<Result<_, _>>()
        .map(Value::Parts)
}

impl<T: ToValue> ToValue for [T] {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        elements::<Self>(self.iter(), cql_type)
    }
}

impl<T: ToValue> ToValue for Vec<T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        elements::<Self>(self.iter(), cql_type)
    }
}

impl<T: ToValue> ToValue for BTreeSet<T> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        elements::<Self>(self.iter(), cql_type)
    }
}

impl<T: ToValue, S> ToValue for HashSet<T, S> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        elements::<Self>(self.iter(), cql_type)
    }
}

impl<K: ToValue, V: ToValue> ToValue for BTreeMap<K, V> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        entries::<Self>(self.iter(), cql_type)
    }
}

impl<K: ToValue, V: ToValue, S> ToValue for HashMap<K, V, S> {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        entries::<Self>(self.iter(), cql_type)
    }
}

/// Converts a tuple to a tuple or, by position, to a user-defined type.
fn fields<T>(fields: &[&dyn ToValue], cql_type: &CqlType) -> Result<Value, String> {
    let mismatch = || cannot_bind::<T>(cql_type);
    match cql_type.unfrozen() {
        CqlType::Tuple(types) if types.len() == fields.len() => {}
        CqlType::UserType(_) => {}
        _ => return Err(mismatch()),
    }
    fields
        .iter()
        .enumerate()
        .map(|(index, field)| field.to_cql_value(cql_type.part_type(index).ok_or_else(mismatch)?))
        .collect::<Result<_, _>>()
        .map(Value::Parts)
}

macro_rules! tuple {
    ($count:literal: $($name:ident $index:tt)+) => {
        impl<$($name: ToValue),+> ToValue for ($($name,)+) {
            fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
                fields::<Self>(&[$(&self.$index),+], cql_type)
            }
        }
    };
}
for_tuples!(tuple);
