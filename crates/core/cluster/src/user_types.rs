//! The user-defined types of a keyspace, and the resolution of references to them.
//!
//! A column's type embeds the definitions of its user types, so reading a value needs no lookup.

use crate::{Keyspace, TableSchema};
use quorate_types::Epoch;
use quorate_value::{CqlType, UserType};
use std::collections::BTreeMap;
use std::sync::Arc;

/// User types by name.
pub type UserTypes = BTreeMap<String, Arc<UserType>>;

/// The recursion limit for resolving types. Valid types are less deep; only corrupt data has cycles.
const DEPTH_MAX: usize = 64;

/// Replaces each user type in `cql_type` with its current definition. The error is the name of a missing type.
pub(crate) fn resolve(types: &UserTypes, cql_type: &CqlType) -> Result<CqlType, String> {
    cql_type.replace_user_types(&mut |named| match types.get(&named.name) {
        Some(found) => Ok(CqlType::UserType(Arc::clone(found))),
        None => Err(full_name(named)),
    })
}

impl Keyspace {
    /// Returns the user types in dependency order, so that they can be recreated one by one.
    pub fn types_in_order(&self) -> Vec<Arc<UserType>> {
        let mut ordered = Vec::with_capacity(self.types.len());
        for user_type in self.types.values() {
            CqlType::UserType(Arc::clone(user_type)).collect_user_types(&mut ordered);
        }
        ordered
    }

    /// Resolves all types and tables against the current user types (**MD3**). Tables that change get `epoch`, if
    /// it is given.
    pub(crate) fn resolve_user_types(&mut self, epoch: Option<Epoch>) -> Result<(), String> {
        let mut resolved = UserTypes::new();
        for name in self.types.keys() {
            resolve_user_type(&self.types, name, &mut resolved, DEPTH_MAX).ok_or(name)?;
        }
        self.types = resolved;
        for table in self.tables.values_mut() {
            let mut columns = table.columns().to_vec();
            for column in &mut columns {
                column.cql_type = resolve(&self.types, &column.cql_type)?;
            }
            if columns != table.columns() {
                let mut head = table.head();
                head.epoch = epoch.unwrap_or(head.epoch);
                *table = Arc::new(TableSchema::new(head, columns));
            }
        }
        Ok(())
    }
}

/// Resolves the fields of the named type recursively. Returns `None` if a type is missing or nested too deeply.
fn resolve_user_type(
    old: &UserTypes,
    name: &str,
    resolved: &mut UserTypes,
    depth_left: usize,
) -> Option<Arc<UserType>> {
    if let Some(done) = resolved.get(name) {
        return Some(Arc::clone(done));
    }
    let depth_left = depth_left.checked_sub(1)?;
    let mut user_type = UserType::clone(old.get(name)?);
    for (_, field) in &mut user_type.fields {
        let made = field.replace_user_types(&mut |inner| {
            let inner = resolve_user_type(old, &inner.name, resolved, depth_left);
            inner.map(CqlType::UserType).ok_or(())
        });
        *field = made.ok()?;
    }
    let user_type = Arc::new(user_type);
    resolved.insert(name.to_owned(), Arc::clone(&user_type));
    Some(user_type)
}

fn full_name(user_type: &UserType) -> String {
    format!("{}.{}", user_type.keyspace, user_type.name)
}
