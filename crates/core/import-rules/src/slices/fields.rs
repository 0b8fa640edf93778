//! Presents a clustering value as a sequence of scalar *fields*, in the order in which they are compared.
//!
//! A scalar is its own only field. A tuple, user type or collection that has only its first fields sorts before all
//! values that begin with them, so it can bound a slice.

use super::Digits;
use bytes::Bytes;
use quorate_value::{CqlType, Scalar, encode_parts};
use std::slice::Iter;

/// The number of a list's elements by which it is divided.
const LIST_ELEMENTS_MAX: usize = 4;

/// Returns the types of the fields by which values of this type can be divided.
pub(super) fn fields_of(cql_type: &CqlType) -> Vec<Scalar> {
    let mut fields = Vec::new();
    add_fields(cql_type, &mut fields);
    fields
}

/// Returns whether the added fields make up a whole value, so that other fields can follow them.
fn add_fields(cql_type: &CqlType, fields: &mut Vec<Scalar>) -> bool {
    match cql_type {
        CqlType::Scalar(scalar) => {
            fields.push(*scalar);
            return true;
        }
        CqlType::Frozen(inner) => return add_fields(inner, fields),
        CqlType::Tuple(parts) => return parts.iter().all(|part| add_fields(part, fields)),
        CqlType::UserType(user_type) => {
            let mut parts = user_type.fields.iter();
            return parts.all(|(_, part)| add_fields(part, fields));
        }
        CqlType::List(element) => {
            _ = (0..LIST_ELEMENTS_MAX).all(|_| add_fields(element, fields));
        }
        // The source would sort the elements of a bound, so it has only one.
        CqlType::Set(element) => {
            add_fields(element, fields);
        }
        CqlType::Map(key, value) if smallest(value).is_some() => {
            add_fields(key, fields);
        }
        CqlType::Map(..) | CqlType::Vector(..) => {}
    }
    false
}

/// Builds a value from its first fields. Returns `None` if there are none.
pub(super) fn compose(cql_type: &CqlType, fields: &mut Iter<'_, Bytes>) -> Option<Bytes> {
    if fields.as_slice().is_empty() {
        return None;
    }
    let parts: Vec<Bytes> = match cql_type {
        CqlType::Scalar(_) => return fields.next().cloned(),
        CqlType::Frozen(inner) => return compose(inner, fields),
        CqlType::Vector(..) => return None,
        CqlType::Tuple(parts) => parts
            .iter()
            .map_while(|part| compose(part, fields))
            .collect(),
        CqlType::UserType(user_type) => user_type
            .fields
            .iter()
            .map_while(|(_, part)| compose(part, fields))
            .collect(),
        CqlType::List(element) => std::iter::from_fn(|| compose(element, fields)).collect(),
        CqlType::Set(element) => vec![compose(element, fields)?],
        CqlType::Map(key, value) => vec![compose(key, fields)?, smallest(value)?],
    };
    let parts: Vec<Option<Bytes>> = parts.into_iter().map(Some).collect();
    Some(encode_parts(cql_type, &parts))
}

fn smallest(cql_type: &CqlType) -> Option<Bytes> {
    Some(Digits::of_scalar(cql_type.scalar()?)?.value(&[]))
}
