//! Describes the schema without the parts that can hold data: comments, extensions, the arguments of masks, and the
//! constants in constraints and in the conditions of views.

use quorate_cluster::{
    Metadata, TableSchema, create_index_cql, create_keyspace_cql, create_table_cql,
    create_type_cql, create_view_cql, view_where_cql,
};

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
    definition(metadata, table)
        .into_iter()
        .chain(indexes)
        .collect()
}

fn definition(metadata: &Metadata, table: &TableSchema) -> Option<String> {
    let table = table.without_literals();
    if let Some(view) = &table.view {
        let base = metadata.table_by_id(view.base)?;
        let conditions = format!("WHERE {}", view_where_cql(view, base));
        return Some(create_view_cql(&table, view, base, false).replace(&conditions, "WHERE ..."));
    }
    let mut text = create_table_cql(&table, false);
    let columns = table.columns().iter();
    for mask in columns.filter_map(|column| column.mask.as_ref()) {
        let function = &mask.function;
        text = text.replace(&format!("{function}()"), &format!("{function}(...)"));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_nodes;

    #[test]
    fn schema_has_no_literals() {
        with_nodes(1, async |cluster| {
            cluster.finalize();
            for statement in [
                "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
                "CREATE TABLE ks.t (k int PRIMARY KEY, salary int CHECK salary < 918273, \
                 owner text MASKED WITH mask_replace('canary') CHECK REGEXP() != '.*canary.*') \
                 WITH comment = 'canary' AND gc_grace_seconds = 77",
            ] {
                cluster.publish(&cluster.changed(statement));
            }
            let text = statements(&cluster.node(1).current_metadata()).concat();
            assert!(
                !text.contains("918273") && !text.contains("canary"),
                "{text}"
            );
            for kept in ["salary < ...", "mask_replace(...)", "gc_grace_seconds = 77"] {
                assert!(text.contains(kept), "{text}");
            }
        });
    }
}
