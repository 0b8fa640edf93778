//! Limits the length of the names that a statement introduces. References to existing objects are not checked, so
//! longer names from earlier releases keep working.

use crate::error::invalid;
use quorate_cql::ast::{
    AlterTableOperation, AlterTypeOperation, RoleStatement, SchemaStatement, Statement,
};
use quorate_types::RequestError;

/// The longest name that the native protocol can carry. Keyspaces, tables, indexes and functions have lower limits.
const NAME_BYTES_MAX: usize = 65_535;

/// Checks a new name of this kind.
pub(crate) fn check_name(kind: &str, name: &str) -> Result<(), RequestError> {
    if name.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(invalid(format!(
        "{kind} name must not be more than {NAME_BYTES_MAX} bytes long (got {} bytes for \"{name:.32}...\")",
        name.len()
    )))
}

/// Checks the names that a statement adds to the schema or the roles.
pub(crate) fn check_new_names(statement: &Statement) -> Result<(), RequestError> {
    match statement {
        Statement::Schema(change) => check_schema(change),
        Statement::Roles(change) => check_roles(change),
        _ => Ok(()),
    }
}

fn check_roles(statement: &RoleStatement) -> Result<(), RequestError> {
    match statement {
        RoleStatement::CreateRole(create) => check_name("Role", &create.name),
        RoleStatement::CreateUser(create) => check_name("Role", &create.name),
        RoleStatement::AddIdentity(add) => check_name("Identity", &add.identity),
        RoleStatement::CidrGroup(group) => check_name("CIDR group", &group.name),
        _ => Ok(()),
    }
}

fn check_schema(statement: &SchemaStatement) -> Result<(), RequestError> {
    match statement {
        SchemaStatement::CreateTable(create) => create
            .columns
            .iter()
            .try_for_each(|column| check_name("Column", &column.name)),
        SchemaStatement::AlterTable(alter) => match &alter.operation {
            AlterTableOperation::Add { columns, .. } => columns
                .iter()
                .try_for_each(|column| check_name("Column", &column.name)),
            AlterTableOperation::Rename { renames, .. } => renames
                .iter()
                .try_for_each(|(_, name)| check_name("Column", name)),
            _ => Ok(()),
        },
        SchemaStatement::CreateType(create) => {
            check_name("Type", &create.name.name)?;
            create
                .fields
                .iter()
                .try_for_each(|(name, _)| check_name("Field", name))
        }
        SchemaStatement::AlterType(alter) => match &alter.operation {
            AlterTypeOperation::Add { field, .. } => check_name("Field", field),
            AlterTypeOperation::Rename { renames, .. } => renames
                .iter()
                .try_for_each(|(_, name)| check_name("Field", name)),
            AlterTypeOperation::AlterField { .. } => Ok(()),
        },
        SchemaStatement::CreateFunction(create) => create
            .arguments
            .iter()
            .try_for_each(|(name, _)| check_name("Argument", name)),
        _ => Ok(()),
    }
}
