//! Compiles CREATE and DROP of functions and aggregates into a schema change and its required permission.

use super::mask::constant;
use crate::error::invalid;
use crate::names::Names;
use quorate_cluster::{Resource, Routine, RoutineBody, RoutineKind, RoutineName, SchemaChange};
use quorate_cql::ast;
use quorate_cql::ast::{QualifiedName, TypeName};
use quorate_types::{Permission, RequestError};
use quorate_value::CqlType;

/// A schema change with the permission that it requires.
pub(super) type RoutinePlan = (SchemaChange, (Permission, Resource));

pub(super) fn create_function(
    create: &ast::CreateFunction,
    names: &Names<'_>,
) -> Result<RoutinePlan, RequestError> {
    if create.language != Routine::LANGUAGE {
        return Err(invalid(format!(
            "Functions in the language '{}' are not supported: compile the function to WebAssembly, and write LANGUAGE {} with the module in base64",
            create.language,
            Routine::LANGUAGE
        )));
    }
    let keyspace = names.keyspace(&create.name)?;
    let arguments = create.arguments.iter();
    let types = arguments.clone().map(|(_, of)| of);
    let routine = Routine {
        keyspace: keyspace.to_owned(),
        name: create.name.name.clone(),
        arguments: argument_types(types, keyspace, names)?,
        returns: declared("Return type", &create.returns, keyspace, names)?,
        body: RoutineBody::Function {
            argument_names: arguments.map(|(name, _)| name.clone()).collect(),
            called_on_null_input: create.called_on_null_input,
            module: create.body.as_str().into(),
        },
    };
    created(routine, create.or_replace, create.if_not_exists, names)
}

pub(super) fn create_aggregate(
    create: &ast::CreateAggregate,
    names: &Names<'_>,
) -> Result<RoutinePlan, RequestError> {
    let keyspace = names.keyspace(&create.name)?;
    let state_type = declared("State type", &create.state_type, keyspace, names)?;
    let first = create.initial_condition.as_ref();
    let first = first.map(|first| constant(first, ("INITCOND", &state_type), keyspace, names));
    let routine = Routine {
        keyspace: keyspace.to_owned(),
        name: create.name.name.clone(),
        arguments: argument_types(&create.arguments, keyspace, names)?,
        returns: state_type.clone(),
        body: RoutineBody::Aggregate {
            state_function: create.state_function.clone(),
            final_function: create.final_function.clone(),
            initial_state: first.transpose()?.flatten(),
            state_type,
        },
    };
    created(routine, create.or_replace, create.if_not_exists, names)
}

fn created(
    routine: Routine,
    or_replace: bool,
    if_not_exists: bool,
    names: &Names<'_>,
) -> Result<RoutinePlan, RequestError> {
    if or_replace && if_not_exists {
        return Err(invalid(
            "Cannot use both 'OR REPLACE' and 'IF NOT EXISTS' directives",
        ));
    }
    let name = routine.full_name();
    let needed = if or_replace && names.metadata.routines.contains_key(&name) {
        (Permission::Alter, Resource::Function(name))
    } else {
        (Permission::Create, Resource::Functions(name.keyspace))
    };
    let change = SchemaChange::CreateRoutine {
        routine,
        or_replace,
        if_not_exists,
    };
    Ok((change, needed))
}

pub(super) fn drop_routine(
    kind: RoutineKind,
    drop: &ast::DropRoutine,
    names: &Names<'_>,
) -> Result<RoutinePlan, RequestError> {
    let (keyspace, short) = (names.keyspace(&drop.name)?, &drop.name.name);
    let overloads = names.metadata.routines.overloads(keyspace, short);
    let overloads: Vec<_> = overloads.filter(|one| one.kind() == kind).collect();
    let name = match (&drop.arguments, overloads.as_slice()) {
        // If the routine does not exist, its argument types need not exist either.
        (_, []) if drop.if_exists => RoutineName::new(keyspace, short, []),
        (Some(types), _) => full_name(&drop.name, types, names)?,
        (None, [only]) => only.full_name(),
        (None, []) => {
            let title = kind.title();
            return Err(invalid(format!(
                "{title} '{keyspace}.{short}' doesn't exist"
            )));
        }
        (None, _) => {
            let what = format!("{} {short}", kind.name().to_uppercase());
            return Err(invalid(format!(
                "'DROP {what}' matches multiple function definitions; specify the argument types by issuing a statement like 'DROP {what} (type, type, ...)'. You can use cqlsh 'DESCRIBE {what}' command to find all overloads"
            )));
        }
    };
    let needed = (Permission::Drop, Resource::Function(name.clone()));
    let change = SchemaChange::DropRoutine {
        kind,
        name,
        if_exists: drop.if_exists,
    };
    Ok((change, needed))
}

/// Returns the full name of a routine with these argument types, whether or not it exists.
pub(super) fn full_name(
    name: &QualifiedName,
    types: &[TypeName],
    names: &Names<'_>,
) -> Result<RoutineName, RequestError> {
    let keyspace = names.keyspace(name)?;
    let types = types.iter().map(|of| names.cql_type(of, keyspace));
    let types = types.collect::<Result<Vec<_>, _>>()?;
    Ok(RoutineName::new(keyspace, &name.name, &types))
}

fn argument_types<'t>(
    written: impl IntoIterator<Item = &'t TypeName>,
    keyspace: &str,
    names: &Names<'_>,
) -> Result<Vec<CqlType>, RequestError> {
    let written = written.into_iter();
    written
        .map(|of| declared("Argument", of, keyspace, names))
        .collect()
}

/// Resolves a type in a routine declaration. `frozen<>` is rejected, because routines always take and return
/// whole values.
fn declared(
    what: &str,
    written: &TypeName,
    keyspace: &str,
    names: &Names<'_>,
) -> Result<CqlType, RequestError> {
    match names.cql_type(written, keyspace)? {
        CqlType::Frozen(_) => Err(invalid(format!(
            "{what} '{written}' cannot be frozen; remove frozen<> modifier from '{written}'"
        ))),
        cql_type => Ok(cql_type),
    }
}
