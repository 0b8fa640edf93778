//! `system_schema.functions` and `aggregates`.

use super::schema::replicated;
use crate::Snapshot;
use crate::rows::{TableBuilder, boolean, text, text_list, text_or_null};
use quorate_cluster::{Metadata, Routine, RoutineBody, RoutineName};
use quorate_value::text::format_literal;

/// Calls `fill` for the functions and aggregates that are needed.
fn each_routine(
    rows: &mut TableBuilder<'_>,
    metadata: &Metadata,
    fill: impl Fn(&mut TableBuilder<'_>, &RoutineName, &Routine),
) {
    rows.partitions(replicated(metadata), |rows, keyspace| {
        let mut names: Vec<(&str, &str)> = metadata
            .routines
            .routines_in(&keyspace.name)
            .map(|routine| (routine.name.as_str(), routine.name.as_str()))
            .collect();
        names.dedup();
        rows.groups(&[], names, |rows, name| {
            for routine in metadata.routines.overloads(&keyspace.name, name) {
                fill(rows, &routine.full_name(), routine);
            }
        });
    });
}

pub(super) fn functions(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_routine(rows, snapshot.metadata, |rows, name, routine| {
        let RoutineBody::Function {
            argument_names,
            called_on_null_input,
            module,
        } = &routine.body
        else {
            return;
        };
        rows.put(&[
            ("keyspace_name", text(&name.keyspace)),
            ("function_name", text(&name.name)),
            ("argument_types", text_list(&name.argument_types)),
            ("argument_names", text_list(argument_names)),
            ("body", text(module)),
            ("called_on_null_input", boolean(*called_on_null_input)),
            ("language", text(Routine::LANGUAGE)),
            ("return_type", text(&routine.returns.to_string())),
        ]);
    });
}

pub(super) fn aggregates(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_routine(rows, snapshot.metadata, |rows, name, routine| {
        let RoutineBody::Aggregate {
            state_function,
            state_type,
            final_function,
            initial_state,
        } = &routine.body
        else {
            return;
        };
        let first = initial_state.as_ref();
        let first = first.map(|state| format_literal(state_type, state));
        rows.put(&[
            ("keyspace_name", text(&name.keyspace)),
            ("aggregate_name", text(&name.name)),
            ("argument_types", text_list(&name.argument_types)),
            ("final_func", text_or_null(final_function.as_ref())),
            ("initcond", text_or_null(first.as_ref())),
            ("return_type", text(&routine.returns.to_string())),
            ("state_func", text(state_function)),
            ("state_type", text(&state_type.to_string())),
        ]);
    });
}
