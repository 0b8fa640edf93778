//! Estimates the memory of operations that cannot charge a [`Budget`](crate::Budget) while they run.

use quorate_value::{CqlType, part_count};
use std::cell::Cell;

/// The memory of one value in a list of values, apart from its content.
pub(crate) const VALUE_BYTES: usize = 64;
/// The memory of one row, key or slice, apart from its content.
pub(crate) const ENTRY_BYTES: usize = 96;
/// The memory of one element while a collection is built and sorted, apart from its content.
pub(crate) const ELEMENT_BYTES: usize = 192;

/// Returns the memory that it takes to turn a non-frozen collection into cells.
pub(crate) fn cells_bytes(cql_type: &CqlType, wire: &[u8]) -> usize {
    const CELL_BYTES: usize = 224;
    let parts = part_count(cql_type, wire);
    match cql_type.unfrozen() {
        // Keys are copied into the paths of the cells.
        CqlType::Set(_) => parts * CELL_BYTES + 2 * wire.len(),
        CqlType::Map(..) => parts / 2 * CELL_BYTES + 2 * wire.len(),
        _ => parts * CELL_BYTES,
    }
}

/// Returns the memory that it takes to parse the text form of a value.
pub(crate) fn parsed_text_bytes(cql_type: &CqlType, text: &str) -> usize {
    if cql_type.scalar().is_some() {
        return 2 * text.len();
    }
    // Each omitted field of a user type becomes a null of four bytes, which is copied once.
    let fields = sum_over(cql_type, |part| match part {
        CqlType::UserType(user_type) => user_type.fields.len(),
        _ => 0,
    });
    text.bytes()
        .map(|byte| match byte {
            b',' | b':' => ELEMENT_BYTES,
            b'{' => 8 * (1 + fields),
            _ => 4,
        })
        .sum()
}

/// Returns the size of a composite type in result metadata and messages, which repeat it for each use.
pub(crate) fn type_bytes(cql_type: &CqlType) -> usize {
    if cql_type.scalar().is_some() {
        return 0;
    }
    sum_over(cql_type, |part| match part {
        CqlType::UserType(user_type) => {
            let fields = user_type.fields.iter().map(|(name, _)| name.len());
            VALUE_BYTES + user_type.name.len() + fields.sum::<usize>()
        }
        _ => 16,
    })
}

/// Adds up `size` over a type and its component types at all depths.
fn sum_over(cql_type: &CqlType, size: impl Fn(&CqlType) -> usize) -> usize {
    let total = Cell::new(0);
    cql_type.any(&|part| {
        total.set(total.get() + size(part));
        false
    });
    total.get()
}
