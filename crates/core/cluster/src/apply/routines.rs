//! CREATE and DROP of functions and aggregates.
//!
//! # Invariants
//!
//! * **RT1** The functions that an aggregate uses exist and match it: none is dropped before the aggregate, and a
//!   replacement has the same argument and return types.
//! * **RT2** Routines use the current definitions of their keyspace's user types.

use super::keyspaces::check_modifiable;
use super::types::unknown;
use super::{first_routines, invalid, is_plain_name};
use crate::{
    Change, Keyspaces, Level, Refused, Routine, RoutineBody, RoutineKind, RoutineName, Routines,
};
use quorate_value::CqlType;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum size of a name with its argument types, which events and system tables carry.
const SIGNATURE_BYTES_MAX: usize = 4 << 10;
/// The maximum number of routines with one name. Each call is matched against all of them.
const OVERLOADS_MAX: usize = 32;
/// The maximum total size of all modules, as written in their statements.
const MODULES_BYTES_MAX: usize = 8 << 20;

impl Level {
    pub(super) fn check_routines_level(self) -> Result<(), Refused> {
        if self >= Level::ROUTINES {
            return Ok(());
        }
        invalid(format!(
            "User-defined functions require format level {}, but the cluster is at level {}: \
             upgrade all nodes, then run `quorate admin finalize`",
            Level::ROUTINES,
            self
        ))
    }
}

impl Routines {
    /// Returns a routine's return type, after checking that an aggregate's functions match it (**RT1**).
    pub(crate) fn return_type_of(&self, routine: &Routine) -> Result<CqlType, Refused> {
        let RoutineBody::Aggregate {
            state_type,
            initial_state,
            ..
        } = &routine.body
        else {
            return Ok(routine.returns.clone());
        };
        let mut returns = state_type;
        for (index, name) in routine.called().iter().enumerate() {
            let is_state = index == 0;
            let role = if is_state { "State" } else { "Final" };
            let Some(function) = self.get(name) else {
                return invalid(format!("{role} function {name} doesn't exist"));
            };
            if function.kind() != RoutineKind::Function {
                return invalid(format!("{role} function {name} isn't a scalar function"));
            }
            returns = &function.returns;
            if is_state && returns != state_type {
                return invalid(format!(
                    "State function {name} return type must be the same as the first argument type - check STYPE, argument and return types"
                ));
            }
            if is_state && initial_state.is_none() && !function.takes_null() {
                return invalid(format!(
                    "Cannot create aggregate '{}' without INITCOND because state function {} does not accept 'null' arguments",
                    routine.name, function.name
                ));
            }
        }
        if routine.body_bytes() > Routine::STATE_BYTES_MAX {
            return invalid(format!(
                "INITCOND may take at most {} bytes",
                Routine::STATE_BYTES_MAX
            ));
        }
        let first = initial_state.as_ref();
        if first.is_some_and(|state| state_type.validate(state).is_err()) {
            return invalid(format!("Invalid value for INITCOND of type {state_type}"));
        }
        Ok(returns.clone())
    }

    pub(super) fn create_routine(
        &mut self,
        level: Level,
        keyspaces: &Keyspaces,
        written: &Routine,
        or_replace: bool,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        level.check_routines_level()?;
        check_modifiable(&written.keyspace)?;
        let Some(keyspace) = keyspaces.get(&written.keyspace) else {
            return invalid(format!("Keyspace '{}' doesn't exist", written.keyspace));
        };
        let resolved = written.with_resolved_types(&keyspace.types);
        let mut routine = resolved.map_err(|name| unknown(&name))?;
        check_declaration(&routine, level)?;
        routine.returns = self.return_type_of(&routine)?;
        let (name, kind) = (routine.full_name(), routine.kind());
        let (title, short) = (kind.title(), &routine.name);
        let change = match self.get(&name) {
            None if self.overloads(&name.keyspace, short).count() >= OVERLOADS_MAX => {
                return invalid(format!(
                    "At most {OVERLOADS_MAX} functions and aggregates may be called '{short}'"
                ));
            }
            None => Change::RoutineCreated(kind, name.clone()),
            Some(old) if old.kind() != kind => {
                return invalid(match kind {
                    RoutineKind::Function => {
                        format!("Function '{short}' cannot replace an aggregate")
                    }
                    RoutineKind::Aggregate => {
                        format!("Aggregate '{short}' cannot replace a function")
                    }
                });
            }
            Some(_) if if_not_exists => return Ok(Change::None),
            Some(_) if !or_replace => return invalid(format!("{title} '{short}' already exists")),
            Some(old) if **old == routine => return Ok(Change::None),
            Some(old) => {
                check_replacement(old, &routine)?;
                Change::RoutineReplaced(kind, name.clone())
            }
        };
        self.insert(name, Arc::new(routine));
        let bytes: usize = self.values().map(|one| one.body_bytes()).sum();
        if bytes > MODULES_BYTES_MAX {
            return invalid(format!(
                "The bodies of all functions would take {bytes} bytes, at most {MODULES_BYTES_MAX} are allowed"
            ));
        }
        Ok(change)
    }

    pub(super) fn drop_routine(
        &mut self,
        kind: RoutineKind,
        name: &RoutineName,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(&name.keyspace)?;
        if self.get(name).is_none_or(|old| old.kind() != kind) {
            if if_exists {
                return Ok(Change::None);
            }
            return invalid(format!("{} '{name}' doesn't exist", kind.title()));
        }
        // RT1.
        let routines = self.routines_in(&name.keyspace);
        if let Some(users) = first_routines(routines.filter(|one| one.called().contains(name))) {
            return invalid(format!(
                "Function '{name}' is still referenced by aggregates {users}"
            ));
        }
        self.remove(name);
        Ok(Change::RoutineDropped(kind, name.clone()))
    }

    /// Resolves all routines against the current user types (**RT2**). The error is the name of a missing keyspace
    /// or type.
    pub(crate) fn resolve_types(&mut self, keyspaces: &Keyspaces) -> Result<(), String> {
        for routine in self.values_mut() {
            let keyspace = keyspaces.get(&routine.keyspace);
            let resolved =
                routine.with_resolved_types(&keyspace.ok_or(&routine.keyspace)?.types)?;
            if resolved != **routine {
                *routine = Arc::new(resolved);
            }
        }
        Ok(())
    }
}

fn check_declaration(routine: &Routine, level: Level) -> Result<(), Refused> {
    let (title, name) = (routine.kind().title(), &routine.name);
    for cql_type in routine.types() {
        let subject = || format!("{title} '{name}' uses a type that");
        super::types::check_type_size(level, cql_type, subject)?;
    }
    if routine.full_name().signature().len() > SIGNATURE_BYTES_MAX {
        return invalid(format!(
            "The signature of a function (its name and argument types) may take at most {SIGNATURE_BYTES_MAX} bytes"
        ));
    }
    if !is_plain_name(name) {
        return invalid(format!("{title} name '{name}' is invalid"));
    }
    if let RoutineBody::Function { argument_names, .. } = &routine.body
        && BTreeSet::from_iter(argument_names).len() != routine.arguments.len()
    {
        return invalid(format!(
            "Duplicate argument names for given function {name} with argument names [{}]",
            argument_names.join(", ")
        ));
    }
    Ok(())
}

/// Checks that a replacement keeps the null handling and the return type (**RT1**).
fn check_replacement(old: &Routine, new: &Routine) -> Result<(), Refused> {
    let name = &new.name;
    if old.takes_null() != new.takes_null() {
        let directive = if old.takes_null() {
            "CALLED ON NULL INPUT"
        } else {
            "RETURNS NULL ON NULL INPUT"
        };
        return invalid(format!("Function '{name}' must have {directive} directive"));
    }
    if old.returns != new.returns {
        return invalid(format!(
            "Cannot replace {} '{name}', the new return type {} is not compatible with the return type {} of existing function",
            new.kind().name(),
            new.returns,
            old.returns
        ));
    }
    Ok(())
}
