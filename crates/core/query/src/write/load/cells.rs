//! Validates a loaded cell and converts it to stored cells, with the same paths that statements use.

use super::{LoadCell, LoadElement};
use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::write::Stamp;
use crate::write::change::{
    first_paths, list_length, path_of_field, path_of_key, path_of_position,
};
use crate::write::spill::Spill;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_data::Row;
use quorate_types::RequestError;
use quorate_value::CqlType;

/// Validates a value, and returns its canonical form.
pub(super) fn validated(
    cql_type: &CqlType,
    wire: &Bytes,
    budget: &Budget<'_>,
) -> Result<Bytes, RequestError> {
    cql_type.validate(wire).map_err(of_value)?;
    cql_type
        .canonical_metered(wire, budget)
        .map_err(|error| budget.error(error))
}

/// Writes a change to a column other than a counter into `row`. Most cells of a large collection go to `spill`.
pub(super) fn write_cell(
    column: &Column,
    cell: &LoadCell,
    stamp: Stamp,
    budget: &Budget<'_>,
    (row, spill): (&mut Row, &mut Spill),
) -> Result<(), RequestError> {
    let value_as = |cql_type: &CqlType| {
        cell.value
            .as_ref()
            .map(|wire| validated(cql_type, wire, budget))
            .transpose()
    };
    let (path, value) = match (&cell.element, &column.cql_type) {
        (LoadElement::Whole, whole) if whole.is_multi_cell() => {
            return replace_elements(column, value_as(whole)?, stamp, budget, row, spill);
        }
        (LoadElement::Whole, whole) => (None, value_as(whole)?),
        (LoadElement::Key(key), CqlType::Set(element)) => {
            let key = validated(element, key, budget)?;
            let value = cell
                .value
                .is_some()
                .then(|| stamp.set_cell_value(element, &key));
            (Some(path_of_key(element, &key, budget)?), value)
        }
        (LoadElement::Key(key), CqlType::Map(key_type, value_type)) => {
            let key = validated(key_type, key, budget)?;
            return stamp.write_map_entry(
                column.id,
                key_type,
                &key,
                value_as(value_type)?,
                budget,
                row,
            );
        }
        (LoadElement::Index(index), CqlType::List(element)) => {
            (Some(path_of_position(*index as usize)), value_as(element)?)
        }
        (LoadElement::Index(index), user_type @ CqlType::UserType(_)) => {
            let index = *index as usize;
            let field = user_type
                .part_type(index)
                .ok_or_else(|| invalid(format!("the type has no field with the index {index}")))?;
            (Some(path_of_field(index)), value_as(field)?)
        }
        (LoadElement::Key(_), _) => {
            return Err(invalid(
                "only a non-frozen set or map has elements with a key",
            ));
        }
        (LoadElement::Index(_), _) => {
            return Err(invalid(
                "only a non-frozen list or user-defined type has elements with an index",
            ));
        }
        (LoadElement::CounterIf(_), _) => {
            return Err(invalid("only a counter can have an expected value"));
        }
    };
    row.cells.push(stamp.cell(column.id, path, value));
    Ok(())
}

/// Replaces or deletes all elements of a non-frozen collection or UDT.
fn replace_elements(
    column: &Column,
    value: Option<Bytes>,
    stamp: Stamp,
    budget: &Budget<'_>,
    row: &mut Row,
    spill: &mut Spill,
) -> Result<(), RequestError> {
    let Some(value) = value else {
        row.column_deletions.push((column.id, stamp.tombstone()));
        return Ok(());
    };
    row.column_deletions
        .push((column.id, stamp.tombstone_of_older()));
    let paths = first_paths(list_length(&column.cql_type, &value), stamp.timestamp, 0);
    let collection = (&column.cql_type, &value);
    stamp.write_collection(column.id, collection, paths, budget, row, Some(spill))
}
