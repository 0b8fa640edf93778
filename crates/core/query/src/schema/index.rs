//! Compiles CREATE INDEX and DROP INDEX into a schema change and the table that it needs permission on.

use super::options::properties;
use crate::error::{invalid, refused};
use crate::names::Names;
use quorate_cluster::{IndexDefinition, IndexTarget, Refused, Resource, SchemaChange};
use quorate_cql::ast;
use quorate_cql::ast::IndexTargetKind;
use quorate_types::RequestError;
use std::collections::BTreeMap;

pub(super) fn create(
    create: &ast::CreateIndex,
    names: &Names<'_>,
) -> Result<(SchemaChange, Resource), RequestError> {
    let keyspace = names.keyspace(&create.table)?;
    let mut options = BTreeMap::new();
    for (name, property) in properties(&create.properties) {
        if name != "options" {
            return Err(refused(Refused::SyntaxUnknownProperty(name)));
        }
        options.clone_from(property.map(&name).map_err(refused)?);
    }
    let target = match (create.targets.as_slice(), &create.class) {
        (_, None) if create.custom => Err("CUSTOM index requires specifiying the index class"),
        (_, None) if !options.is_empty() => Err("Cannot specify options for a non-CUSTOM index"),
        ([only], _) => Ok(only),
        ([], None) => Err("Only CUSTOM indexes can be created without specifying a target column"),
        (_, None) => Err("Only CUSTOM indexes support multiple columns"),
        (_, Some(_)) => Err(
            "An index can cover only one column: create one index for each column; a query can combine them",
        ),
    };
    let target = target.map_err(invalid)?;
    let definition = IndexDefinition {
        keyspace: keyspace.to_owned(),
        table: create.table.name.clone(),
        name: create.name.clone(),
        column: target.column.clone(),
        target: match target.kind {
            IndexTargetKind::Simple => IndexTarget::Simple,
            IndexTargetKind::Values => IndexTarget::Values,
            IndexTargetKind::Keys => IndexTarget::Keys,
            IndexTargetKind::Entries => IndexTarget::Entries,
            IndexTargetKind::Full => IndexTarget::Full,
        },
        class: create.class.clone(),
        options,
    };
    let change = SchemaChange::CreateIndex {
        definition,
        if_not_exists: create.if_not_exists,
    };
    Ok((change, Resource::table(keyspace, &create.table.name)))
}

pub(super) fn drop(
    drop: &ast::DropNamed,
    names: &Names<'_>,
) -> Result<(SchemaChange, Resource), RequestError> {
    let (keyspace, name) = (names.keyspace(&drop.name)?, &drop.name.name);
    let found = names.metadata.keyspaces.get(keyspace);
    let table = found.and_then(|found| found.index(name));
    let table = table.map(|(table, _)| table.name.clone());
    // An index that is unknown here may exist, on any table, by the time the change is applied.
    let resource = match &table {
        Some(table) => Resource::table(keyspace, table),
        None => Resource::AllTables(keyspace.to_owned()),
    };
    let change = SchemaChange::DropIndex {
        keyspace: keyspace.to_owned(),
        table,
        name: name.clone(),
        if_exists: drop.if_exists,
    };
    Ok((change, resource))
}
