//! CREATE, ALTER and DROP TYPE, and the resolution of user types in other statements.
//!
//! A column's type embeds the definitions of its user types, so reading a value needs no lookup. When a user type
//! changes, every type, table and routine that uses it, at any depth, is therefore rebuilt.

use super::keyspaces::check_modifiable;
use super::{first_names, first_routines, invalid};
use crate::user_types::resolve;
use crate::{
    Change, ColumnDefinition, Keyspace, Keyspaces, Level, Refused, Routines, TableSchema,
    TypeChange, UserTypes,
};
use quorate_types::Epoch;
use quorate_value::{CqlType, Scalar, UserType};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Keyspaces {
    pub(super) fn create_type(
        &mut self,
        level: Level,
        keyspace: &str,
        name: &str,
        fields: &[(String, CqlType)],
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        let found = self.keyspace_to_change(keyspace)?;
        if found.types.contains_key(name) {
            if if_not_exists {
                return Ok(Change::None);
            }
            return invalid(format!("A user type with name '{name}' already exists"));
        }
        let mut names = BTreeSet::new();
        if let Some((twice, _)) = fields.iter().find(|(field, _)| !names.insert(field)) {
            return invalid(format!("Duplicate field name '{twice}' in type '{name}'"));
        }
        let fields = fields.iter().map(|(field, of)| {
            let of = field_type(&found.types, of)?;
            Ok((field.clone(), of))
        });
        let made = UserType {
            keyspace: keyspace.to_owned(),
            name: name.to_owned(),
            fields: fields.collect::<Result<_, Refused>>()?,
        };
        check_size(level, &made)?;
        found.types.insert(name.to_owned(), Arc::new(made));
        Ok(Change::TypeCreated {
            keyspace: keyspace.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Returns a keyspace for modification, or an error if it does not exist.
    fn keyspace_to_change(&mut self, name: &str) -> Result<&mut Keyspace, Refused> {
        match self.get_mut(name) {
            Some(keyspace) => Ok(Arc::make_mut(keyspace)),
            None => invalid(format!("Keyspace '{name}' doesn't exist")),
        }
    }

    pub(super) fn alter_type(
        &mut self,
        level: Level,
        epoch: Epoch,
        keyspace: &str,
        name: &str,
        change: &TypeChange,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        let found = self.get_mut(keyspace).map(Arc::make_mut);
        let found = found.and_then(|found| Some((found.types.get(name).cloned()?, found)));
        let Some((old, found)) = found else {
            return missing(if_exists, format!("Type {keyspace}.{name} doesn't exist"));
        };
        let mut altered = UserType::clone(&old);
        match change {
            TypeChange::AddField {
                name: field,
                cql_type,
                if_not_exists,
            } => {
                if altered.fields.iter().any(|(known, _)| known == field) {
                    if *if_not_exists {
                        return Ok(Change::None);
                    }
                    return invalid(format!(
                        "Cannot add field {field} to type {keyspace}.{name}: a field with name {field} already exists"
                    ));
                }
                let added = field_type(&found.types, cql_type)?;
                if added.any(&|of| is_named(of, name)) {
                    return invalid(format!(
                        "Cannot add new field {field} of type {added} to user type {keyspace}.{name} as it would create a circular reference"
                    ));
                }
                // Equal keys would serialize differently and so map to different nodes.
                if let Some(tables) = first_names(found.dependents(name, true)) {
                    return invalid(format!(
                        "Cannot add new field {field} of type {added} to user type {keyspace}.{name} as the type is being used in partition key by the following tables: {tables}"
                    ));
                }
                altered.fields.push((field.clone(), added));
            }
            TypeChange::RenameFields { renames, if_exists } => {
                for (from, to) in renames {
                    let mut known = altered.fields.iter_mut().map(|(field, _)| field);
                    match known.find(|field| *field == from) {
                        Some(field) => field.clone_from(to),
                        None if *if_exists => {}
                        None => {
                            return invalid(format!(
                                "Unkown field {from} in user type {keyspace}.{name}"
                            ));
                        }
                    }
                }
                let mut names = BTreeSet::new();
                let twice = altered
                    .fields
                    .iter()
                    .find(|(field, _)| !names.insert(field));
                if let Some((twice, _)) = twice {
                    return invalid(format!(
                        "Duplicate field name {twice} in type {keyspace}.{name}"
                    ));
                }
            }
        }
        if altered == *old {
            return Ok(Change::None);
        }
        found.types.insert(name.to_owned(), Arc::new(altered));
        found
            .resolve_user_types(Some(epoch))
            .map_err(|name| unknown(&name))?;
        found
            .types
            .values()
            .try_for_each(|of| check_size(level, of))?;
        Ok(Change::TypeAltered {
            keyspace: keyspace.to_owned(),
            name: name.to_owned(),
        })
    }

    pub(super) fn drop_type(
        &mut self,
        routines: &Routines,
        keyspace: &str,
        name: &str,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        let routines = first_routines(routines.routines_in(keyspace).filter(|routine| {
            let mut types = routine.types();
            types.any(|of| of.any(&|of| is_named(of, name)))
        }));
        let found = self.get_mut(keyspace).map(Arc::make_mut);
        let found = found.filter(|found| found.types.contains_key(name));
        let Some(found) = found else {
            return missing(if_exists, format!("Type '{keyspace}.{name}' doesn't exist"));
        };
        let in_use = |by: &str, dependents: &str| {
            invalid(format!(
                "Cannot drop user type '{keyspace}.{name}' as it is still used by {by} {dependents}"
            ))
        };
        if let Some(routines) = routines {
            return in_use("functions", &routines);
        }
        let types = found.types.values().filter(|other| other.name != name);
        let dependents: Vec<&str> = types
            .filter(|other| {
                let mut fields = other.fields.iter();
                fields.any(|(_, of)| of.any(&|of| is_named(of, name)))
            })
            .map(|other| other.name.as_str())
            .collect();
        if !dependents.is_empty() {
            return in_use("user types", &dependents.join(", "));
        }
        if let Some(tables) = first_names(found.dependents(name, false)) {
            return in_use("tables", &tables);
        }
        found.types.remove(name);
        Ok(Change::TypeDropped {
            keyspace: keyspace.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl Keyspace {
    /// Returns the tables that use the named type in any column or, with `in_partition_key`, in their partition
    /// key.
    pub(crate) fn dependents(
        &self,
        name: &str,
        in_partition_key: bool,
    ) -> impl Iterator<Item = &Arc<TableSchema>> {
        self.tables.values().filter(move |table| {
            let columns = if in_partition_key {
                table.partition_key()
            } else {
                table.columns()
            };
            let mut columns = columns.iter();
            columns.any(|column| column.cql_type.any(&|of| is_named(of, name)))
        })
    }

    /// Resolves the types of declared columns against the current user types.
    pub(super) fn resolve_columns(
        &self,
        declared: &[ColumnDefinition],
        level: Level,
    ) -> Result<Vec<ColumnDefinition>, Refused> {
        let columns = declared.iter().map(|column| {
            let cql_type = resolve(&self.types, &column.cql_type).map_err(|name| unknown(&name))?;
            if let CqlType::UserType(user_type) = &cql_type
                && user_type.fields.iter().any(|(_, of)| of.is_multi_cell())
            {
                return invalid(
                    "Non-frozen UDTs with nested non-frozen collections are not supported",
                );
            }
            check_type_size(level, &cql_type, || {
                format!("The type of column {}", column.name)
            })?;
            Ok(ColumnDefinition {
                cql_type,
                ..column.clone()
            })
        });
        columns.collect()
    }
}

/// Validates and resolves the type of a user type's field.
fn field_type(types: &UserTypes, cql_type: &CqlType) -> Result<CqlType, Refused> {
    if cql_type.any(&|of| *of == Scalar::Counter) {
        return invalid("A user type cannot contain counters");
    }
    if matches!(cql_type, CqlType::UserType(_)) {
        return invalid("A user type cannot contain non-frozen UDTs");
    }
    resolve(types, cql_type).map_err(|name| unknown(&name))
}

fn check_size(level: Level, user_type: &UserType) -> Result<(), Refused> {
    let name = || format!("The type {}.{}", user_type.keyspace, user_type.name);
    check_type_size(level, &CqlType::UserType(Arc::new(user_type.clone())), name)
}

/// Rejects a type that exceeds the limits of the cluster's format level. `subject` begins the message.
pub(super) fn check_type_size(
    level: Level,
    cql_type: &CqlType,
    subject: impl Fn() -> String,
) -> Result<(), Refused> {
    const DEPTH_MAX_AT_LEVEL_3: usize = 32;
    if cql_type.is_too_large() {
        return invalid(format!(
            "{} is nested too deeply or has too many components",
            subject()
        ));
    }
    if level < Level::DEEP_TYPES && cql_type.is_too_large_for(DEPTH_MAX_AT_LEVEL_3) {
        return invalid(format!(
            "{} is nested too deeply for format level {level}: upgrade all nodes, then run `quorate admin finalize`",
            subject()
        ));
    }
    Ok(())
}

fn is_named(cql_type: &CqlType, name: &str) -> bool {
    matches!(cql_type, CqlType::UserType(user_type) if user_type.name == name)
}

/// Returns the error for an unknown user type.
pub(super) fn unknown(name: &str) -> Refused {
    Refused::Invalid(format!("Unknown type {name}"))
}

/// Returns the result of an ALTER or DROP of a type that does not exist.
fn missing(if_exists: bool, message: String) -> Result<Change, Refused> {
    if if_exists {
        Ok(Change::None)
    } else {
        invalid(message)
    }
}
