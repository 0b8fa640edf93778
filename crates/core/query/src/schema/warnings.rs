//! Warnings about schema statements that are accepted for compatibility, but do not act as in Cassandra.

use crate::names::is_composite_class;
use quorate_cluster::is_replicated_system_keyspace;
use quorate_cql::ast::{AlterTableOperation, ColumnDefinition, SchemaStatement, TypeName};

pub(super) fn of(statement: &SchemaStatement) -> Option<String> {
    match statement {
        SchemaStatement::AlterKeyspace(alter) if is_replicated_system_keyspace(&alter.name) => {
            Some(format!(
                "ALTER KEYSPACE {} is not needed and has no effect: Quorate's system keyspaces have no replication to configure",
                alter.name
            ))
        }
        SchemaStatement::CreateTable(create) => of_columns(&create.columns),
        SchemaStatement::AlterTable(alter) => match &alter.operation {
            AlterTableOperation::Add { columns, .. } => of_columns(columns),
            _ => None,
        },
        _ => None,
    }
}

fn of_columns(columns: &[ColumnDefinition]) -> Option<String> {
    let composite = columns.iter().filter(
        |column| matches!(&column.type_name, TypeName::Custom(class) if is_composite_class(class)),
    );
    let names: Vec<&str> = composite.map(|column| column.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Columns of CompositeType or DynamicCompositeType are created as blob ({}): their values are not validated, and sort by their bytes instead of by their components",
            names.join(", ")
        )
    })
}
