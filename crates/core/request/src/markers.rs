//! Detects values that a client bound to an outdated definition of a user-defined type.
//!
//! Fields are sent by position. After two fields have swapped their names, or a type has been created again, the old
//! positions can still be valid, and would store each value in another field.

use bytes::Bytes;
use quorate_query::{ColumnSpec, Prepared};
use quorate_types::{RequestError, murmur3_h1};
use std::fmt::Write;

/// Returns a digest of the fields of the markers' user-defined types, or 0 if there are none.
pub fn marker_digest(markers: &[ColumnSpec]) -> u64 {
    let mut user_types = Vec::new();
    for marker in markers {
        marker.cql_type.collect_user_types(&mut user_types);
    }
    if user_types.is_empty() {
        return 0;
    }
    let mut text = String::new();
    for marker in markers {
        _ = write!(text, "{},", marker.cql_type);
    }
    for user_type in user_types {
        for (name, cql_type) in &user_type.fields {
            _ = write!(text, "{}:{name} {cql_type},", name.len());
        }
        text.push(';');
    }
    // An odd digest cannot add up to 0 when a batch repeats its statement.
    murmur3_h1(text.as_bytes()).cast_unsigned() | 1
}

/// Fails if the client has sent a digest that is not the sum of those of the statements.
pub fn check_marker_digest<'a>(
    expected: u64,
    statements: impl IntoIterator<Item = &'a Prepared>,
) -> Result<(), RequestError> {
    if expected == 0 {
        return Ok(());
    }
    let (mut sum, mut id) = (0_u64, &[][..]);
    for statement in statements {
        sum = sum.wrapping_add(marker_digest(&statement.markers));
        id = &statement.id;
    }
    if sum == expected {
        Ok(())
    } else {
        Err(RequestError::Unprepared(Bytes::copy_from_slice(id)))
    }
}
