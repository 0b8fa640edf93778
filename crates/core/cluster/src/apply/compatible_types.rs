//! The types with which a dropped column can be added again.
//!
//! Old cells never reappear (**S2**), so any type would be safe. These rules accept what Cassandra accepts, so that a
//! migration script has the same result on both.

use quorate_value::CqlType;
use quorate_value::Scalar::{
    Ascii, Bigint, Blob, Boolean, Date, Double, Float, Int, Text, Time, Timestamp, Timeuuid, Uuid,
    Varint,
};

/// The property that values of the old type must have in the new type. Each includes [`Requirement::Readable`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// They are valid values.
    Readable,
    /// They keep their order.
    SameOrder,
    /// Cassandra stores both types with a length prefix, or both without one.
    SameLayout,
}

/// Returns whether a column of type `new` can replace a dropped column of type `old`. Neither contains a UDT.
pub(super) fn can_replace(old: &CqlType, new: &CqlType) -> bool {
    old.is_multi_cell() == new.is_multi_cell() && satisfies(old, new, Requirement::SameLayout)
}

fn satisfies(old: &CqlType, new: &CqlType, requirement: Requirement) -> bool {
    use Requirement::{Readable, SameLayout, SameOrder};
    match (old.unfrozen(), new.unfrozen()) {
        (old, new) if old == new => true,
        (CqlType::List(old), CqlType::List(new)) => satisfies(old, new, requirement),
        (CqlType::Set(old), CqlType::Set(new)) => satisfies(old, new, SameOrder),
        (CqlType::Map(old_key, old), CqlType::Map(new_key, new)) => {
            satisfies(old_key, new_key, SameOrder) && satisfies(old, new, requirement)
        }
        (CqlType::Tuple(old), CqlType::Tuple(new)) => {
            let of_parts = if requirement == SameOrder {
                SameOrder
            } else {
                Readable
            };
            old.len() <= new.len()
                && old
                    .iter()
                    .zip(new.iter())
                    .all(|(old, new)| satisfies(old, new, of_parts))
        }
        (old, CqlType::Scalar(Blob)) => match requirement {
            Readable => true,
            SameOrder => matches!(old.scalar(), Some(Ascii | Text)),
            SameLayout => {
                !has_fixed_width(old)
                    && !matches!(old, CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..))
            }
        },
        (CqlType::Scalar(old), CqlType::Scalar(new)) => match (old, new) {
            (Ascii, Text) => true,
            (Bigint, Timestamp) | (Timestamp, Bigint) | (Timeuuid, Uuid) => {
                requirement != SameOrder
            }
            (Int | Bigint | Timestamp, Varint) | (Int, Date) | (Bigint, Time) => {
                requirement == Readable
            }
            _ => false,
        },
        _ => false,
    }
}

fn has_fixed_width(cql_type: &CqlType) -> bool {
    match cql_type {
        CqlType::Vector(element, _) => has_fixed_width(element),
        other => matches!(
            other.scalar(),
            Some(Bigint | Boolean | Double | Float | Int | Timestamp | Timeuuid | Uuid)
        ),
    }
}
