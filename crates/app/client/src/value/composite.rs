//! Converts collections, tuples and user-defined types from and to [`Vec`], sets, maps and tuples.
//!
//! CQL does not distinguish an empty non-frozen collection from null, so null is read as an empty
//! collection.

use super::{FromValue, Value, type_error, wire};
use quorate_value::CqlType;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, Hash};

fn of_elements<T: Into<Value>>(elements: impl IntoIterator<Item = T>) -> Value {
    Value::Parts(elements.into_iter().map(Into::into).collect())
}

fn of_entries<K: Into<Value>, V: Into<Value>>(entries: impl IntoIterator<Item = (K, V)>) -> Value {
    let entries = entries.into_iter();
    of_elements(entries.flat_map(|(key, value)| [key.into(), value.into()]))
}

impl<T: Into<Self>> From<Vec<T>> for Value {
    fn from(elements: Vec<T>) -> Self {
        of_elements(elements)
    }
}

impl<T: Into<Self>, S> From<HashSet<T, S>> for Value {
    fn from(elements: HashSet<T, S>) -> Self {
        of_elements(elements)
    }
}

impl<T: Into<Self>> From<BTreeSet<T>> for Value {
    fn from(elements: BTreeSet<T>) -> Self {
        of_elements(elements)
    }
}

impl<K: Into<Self>, V: Into<Self>, S> From<HashMap<K, V, S>> for Value {
    fn from(entries: HashMap<K, V, S>) -> Self {
        of_entries(entries)
    }
}

impl<K: Into<Self>, V: Into<Self>> From<BTreeMap<K, V>> for Value {
    fn from(entries: BTreeMap<K, V>) -> Self {
        of_entries(entries)
    }
}

/// Returns the elements of a composite value with their types. Null has no elements.
fn parts<'v>(value: &'v Value, cql_type: &'v CqlType) -> Option<Vec<(&'v Value, &'v CqlType)>> {
    match value {
        Value::Null | Value::Unset => Some(Vec::new()),
        Value::Parts(parts) => {
            let parts = parts.iter().enumerate();
            parts
                .map(|(index, part)| Some((part, cql_type.part_type(index)?)))
                .collect()
        }
        _ => None,
    }
}

fn elements<T: FromValue, C: FromIterator<T>>(
    value: &Value,
    cql_type: &CqlType,
) -> Result<C, String> {
    let has_elements = matches!(
        cql_type.unfrozen(),
        CqlType::List(_) | CqlType::Set(_) | CqlType::Vector(..)
    );
    let Some(parts) = parts(value, cql_type).filter(|_| has_elements) else {
        return type_error("a list, set or vector", value, cql_type);
    };
    let elements = parts.into_iter();
    elements.map(|(part, of)| T::from_value(part, of)).collect()
}

fn entries<K: FromValue, V: FromValue, C: FromIterator<(K, V)>>(
    value: &Value,
    cql_type: &CqlType,
) -> Result<C, String> {
    let parts = parts(value, cql_type);
    let (Some(parts), CqlType::Map(..)) = (parts, cql_type.unfrozen()) else {
        return type_error("a map", value, cql_type);
    };
    let (entries, _) = parts.as_chunks();
    let entries = entries
        .iter()
        .map(|[(key, key_type), (value, value_type)]| {
            Ok((
                K::from_value(key, key_type)?,
                V::from_value(value, value_type)?,
            ))
        });
    entries.collect()
}

fn check_elements<T: FromValue>(cql_type: &CqlType) -> Result<(), String> {
    match cql_type.unfrozen() {
        CqlType::List(element) | CqlType::Set(element) | CqlType::Vector(element, _) => {
            T::check_cql_type(element)
        }
        _ => Err("expected a list, set or vector".to_owned()),
    }
}

fn check_entries<K: FromValue, V: FromValue>(cql_type: &CqlType) -> Result<(), String> {
    let CqlType::Map(key, value) = cql_type.unfrozen() else {
        return Err("expected a map".to_owned());
    };
    K::check_cql_type(key)?;
    V::check_cql_type(value)
}

impl<T: FromValue> FromValue for Vec<T> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_elements::<T>(cql_type)
    }

    fn from_cql_bytes(bytes: Option<&[u8]>, cql_type: &CqlType) -> Result<Self, String> {
        if let (Some(bytes), CqlType::List(_) | CqlType::Set(_) | CqlType::Vector(..)) =
            (bytes, cql_type.unfrozen())
            && let Ok(parts) = quorate_value::parts(cql_type, bytes)
        {
            return parts
                .into_iter()
                .map(|(part_type, part)| T::from_cql_bytes(part, part_type))
                .collect();
        }
        wire::convert(bytes, cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        elements(value, cql_type)
    }
}

impl<T: FromValue + Eq + Hash, S: BuildHasher + Default> FromValue for HashSet<T, S> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_elements::<T>(cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        elements(value, cql_type)
    }
}

impl<T: FromValue + Ord> FromValue for BTreeSet<T> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_elements::<T>(cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        elements(value, cql_type)
    }
}

impl<K: FromValue + Eq + Hash, V: FromValue, S: BuildHasher + Default> FromValue
    for HashMap<K, V, S>
{
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_entries::<K, V>(cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        entries(value, cql_type)
    }
}

impl<K: FromValue + Ord, V: FromValue> FromValue for BTreeMap<K, V> {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_entries::<K, V>(cql_type)
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        entries(value, cql_type)
    }
}

/// Returns whether a type is a tuple or user-defined type of at most `count` fields.
fn fits_tuple(cql_type: &CqlType, count: usize) -> bool {
    matches!(
        cql_type.unfrozen(),
        CqlType::Tuple(_) | CqlType::UserType(_)
    ) && cql_type.part_type(count).is_none()
}

/// Checks the type of one field. A field that the CQL type lacks is always null.
fn check_field<T: FromValue>(cql_type: &CqlType, index: usize) -> Result<(), String> {
    match cql_type.part_type(index) {
        Some(field_type) => T::check_cql_type(field_type),
        None => T::from_value(&Value::Null, cql_type).map(drop),
    }
}

/// Returns the fields of a tuple or user-defined type, which must have at most `count` fields.
fn fields<'v>(
    value: &'v Value,
    cql_type: &'v CqlType,
    count: usize,
) -> Result<Vec<(&'v Value, &'v CqlType)>, String> {
    match parts(value, cql_type) {
        Some(parts) if !value.is_null() && fits_tuple(cql_type, count) => Ok(parts),
        _ => type_error(&format!("a tuple of {count} elements"), value, cql_type),
    }
}

/// Converts one field. Missing trailing fields are null.
fn field<T: FromValue>(
    fields: &[(&Value, &CqlType)],
    index: usize,
    cql_type: &CqlType,
) -> Result<T, String> {
    match fields.get(index) {
        Some((field, of)) => T::from_value(field, of),
        None => T::from_value(&Value::Null, cql_type.part_type(index).unwrap_or(cql_type)),
    }
}

macro_rules! tuples {
    ($count:literal: $($name:ident $index:tt)+) => {
        impl<$($name: Into<Self>),+> From<($($name,)+)> for Value {
            fn from(fields: ($($name,)+)) -> Self {
                Self::Parts(vec![$(fields.$index.into()),+])
            }
        }

        impl<$($name: FromValue),+> FromValue for ($($name,)+) {
            fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
                if !fits_tuple(cql_type, $count) {
                    return Err(format!("expected a tuple of {} elements", $count));
                }
                $(check_field::<$name>(cql_type, $index)?;)+
                Ok(())
            }

            fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
                let fields = fields(value, cql_type, $count)?;
                Ok(($(field::<$name>(&fields, $index, cql_type)?,)+))
            }
        }
    };
}
for_tuples!(tuples);

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    /// Asserts that a Rust value is valid for `cql_type` and survives a round trip through `Value`.
    fn assert_round_trip<T>(thing: T, cql_type: &CqlType)
    where
        T: Into<Value> + FromValue + Clone + PartialEq + std::fmt::Debug,
    {
        let value: Value = thing.clone().into();
        value.to_wire(cql_type).unwrap();
        assert_eq!(T::from_value(&value, cql_type), Ok(thing));
    }

    #[test]
    fn collections_and_tuples_round_trip() {
        let text = || CqlType::from(Scalar::Text);
        let int = || CqlType::from(Scalar::Int);
        assert_round_trip(vec![3, 1, 2], &CqlType::list(int()));
        assert_round_trip(vec![0.5_f32, -1.0], &CqlType::vector(Scalar::Float, 2));
        assert_round_trip(
            BTreeSet::from(["a".to_owned(), "b".to_owned()]),
            &CqlType::set(text()).frozen(),
        );
        assert_round_trip(
            HashMap::from([("a".to_owned(), vec![1]), ("b".to_owned(), vec![])]),
            &CqlType::map(text(), CqlType::list(int()).frozen()),
        );
        let tuple = CqlType::tuple([int(), text()]);
        assert_round_trip((7, Some("x".to_owned())), &tuple);
        assert_round_trip((7, None::<String>), &tuple);
        assert_eq!(
            <(i32, Option<String>)>::from_value(&Value::from((7,)), &tuple),
            Ok((7, None))
        );
    }

    #[test]
    fn null_is_an_empty_collection_and_no_tuple() {
        let ints = CqlType::list(Scalar::Int);
        assert_eq!(Vec::<i32>::from_value(&Value::Null, &ints), Ok(vec![]));
        let pair = CqlType::tuple([Scalar::Int.into(), Scalar::Int.into()]);
        assert_eq!(
            <(i32, i32)>::from_value(&Value::Null, &pair),
            Err("expected a tuple of 2 elements, got null".to_owned())
        );
    }

    #[test]
    fn mismatched_composite_type_is_rejected() {
        let map = CqlType::map(Scalar::Int, Scalar::Int);
        let value = Value::from(BTreeMap::from([(1, 2)]));
        assert_eq!(
            Vec::<i32>::from_value(&value, &map),
            Err("expected a list, set or vector, got a value of type map<int, int>".to_owned())
        );
        assert!(value.to_wire(&CqlType::list(Scalar::Text)).is_err());
        assert!(Value::from(vec![1]).to_wire(&Scalar::Int.into()).is_err());
        assert!(Value::from(vec![1]).to_wire(&map).is_err());
        let three = Value::from((1, 2, 3));
        let pair = CqlType::tuple([Scalar::Int.into(), Scalar::Int.into()]);
        assert!(three.to_wire(&pair).is_err());
        assert!(<(i32,)>::from_value(&Value::from((1, 2)), &pair).is_err());
    }
}
