//! Describes the schema without the parts that can hold data: comments, extensions, the arguments of masks and the
//! values in the conditions of views.

use quorate_cluster::{
    Metadata, TableSchema, create_index_cql, create_keyspace_cql, create_table_cql,
    create_type_cql, create_view_cql, view_where_cql,
};
use quorate_value::text::format_literal;

/// Returns the statements that define the keyspaces, types, tables, indexes and views.
pub(super) fn statements(metadata: &Metadata) -> Vec<String> {
    let mut statements = Vec::new();
    for keyspace in metadata.keyspaces.values() {
        statements.push(create_keyspace_cql(keyspace));
        statements.extend(
            keyspace
                .types
                .values()
                .map(|user_type| create_type_cql(user_type)),
        );
        for table in keyspace.tables.values() {
            statements.extend(with_indexes(metadata, table));
        }
    }
    statements
}

/// Returns the statements that define a table, its indexes and its views.
pub(super) fn of_table(metadata: &Metadata, table: &TableSchema) -> Vec<String> {
    let mut statements = with_indexes(metadata, table);
    for (view, _) in metadata
        .keyspaces
        .directory()
        .views()
        .filter(|(_, view)| view.base == table.id)
    {
        statements.extend(with_indexes(metadata, view));
    }
    statements
}

fn with_indexes(metadata: &Metadata, table: &TableSchema) -> Vec<String> {
    let indexes = table
        .indexes
        .iter()
        .map(|index| create_index_cql(table, index));
    definition(metadata, table.clone())
        .into_iter()
        .chain(indexes)
        .collect()
}

fn definition(metadata: &Metadata, mut table: TableSchema) -> Option<String> {
    table.options.comment.clear();
    table.options.extensions.clear();
    if let Some(view) = &table.view {
        let base = metadata.table_by_id(view.base)?;
        let conditions = format!("WHERE {}", view_where_cql(view, base));
        return Some(create_view_cql(&table, view, base, false).replace(&conditions, "WHERE ..."));
    }
    let mut text = create_table_cql(&table, false);
    for column in table.columns() {
        if let Some(mask) = &column.mask {
            let arguments = mask.typed_arguments(&column.cql_type);
            let literals = arguments.iter().map(|(cql_type, value)| {
                value.map_or_else(
                    || "null".to_owned(),
                    |value| format_literal(cql_type, value),
                )
            });
            let call = format!(
                "{}({})",
                mask.function,
                literals.collect::<Vec<_>>().join(", ")
            );
            text = text.replace(&call, &format!("{}(...)", mask.function));
        }
    }
    Some(text)
}
