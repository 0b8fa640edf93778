//! The encoding of functions and aggregates.

use super::wire::{Coded, Reader, Writer, coded_struct, read_keyed};
use super::{CorruptMetadata, corrupt};
use crate::{Keyspaces, Routine, RoutineBody, RoutineKind, RoutineName, Routines};
use std::sync::Arc;

coded_struct!(RoutineName {
    keyspace,
    name,
    argument_types,
});

coded_struct!(Routine {
    keyspace,
    name,
    arguments,
    returns,
    body,
});

/// Reads the routines of a snapshot whose keyspaces have already been read.
pub(super) fn read(
    keyspaces: &Keyspaces,
    reader: &mut Reader<'_>,
) -> Result<Routines, CorruptMetadata> {
    let mut routines: Routines =
        read_keyed(reader, |routine: &Arc<Routine>| routine.full_name())?.into();
    if let Err(name) = routines.resolve_types(keyspaces) {
        return corrupt(format!(
            "a function or aggregate refers to unknown type {name}"
        ));
    }
    for (name, routine) in &routines {
        if routines.return_type_of(routine).as_ref() != Ok(&routine.returns) {
            return corrupt(format!("aggregate {name} does not match its functions"));
        }
    }
    Ok(routines)
}

impl Coded for Arc<Routine> {
    fn write(&self, out: &mut Writer) {
        Routine::write(self, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Routine::read(reader).map(Self::new)
    }
}

impl Coded for RoutineKind {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::Function => 1,
            Self::Aggregate => 2,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Function),
            2 => Ok(Self::Aggregate),
            code => corrupt(format!("unknown function kind {code}")),
        }
    }
}

impl Coded for RoutineBody {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::Function {
                argument_names,
                called_on_null_input,
                module,
            } => {
                RoutineKind::Function.write(out);
                argument_names.write(out);
                called_on_null_input.write(out);
                module.to_string().write(out);
            }
            Self::Aggregate {
                state_function,
                state_type,
                final_function,
                initial_state,
            } => {
                RoutineKind::Aggregate.write(out);
                state_function.write(out);
                state_type.write(out);
                final_function.write(out);
                initial_state.write(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(match RoutineKind::read(reader)? {
            RoutineKind::Function => Self::Function {
                argument_names: Coded::read(reader)?,
                called_on_null_input: Coded::read(reader)?,
                module: String::read(reader)?.into(),
            },
            RoutineKind::Aggregate => Self::Aggregate {
                state_function: Coded::read(reader)?,
                state_type: Coded::read(reader)?,
                final_function: Coded::read(reader)?,
                initial_state: Coded::read(reader)?,
            },
        })
    }
}
