//! Executes DESCRIBE: lists schema objects, or returns the statements that recreate them.

use crate::error::invalid;
use crate::names::Names;
use crate::spec::ColumnSpec;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::{
    IndexSchema, Keyspace, Metadata, Routine, RoutineKind, TableSchema, create_index_cql,
    create_keyspace_cql, create_table_cql, create_type_cql, create_view_cql,
};
use quorate_cql::ast;
use quorate_cql::ast::{DescribeTarget, QualifiedName};
use quorate_types::RequestError;
use quorate_value::{Scalar, UserType, quoted_name};
use std::sync::Arc;

/// A planned DESCRIBE. It looks at the schema when it is executed, not when it is planned.
#[derive(Debug, Clone)]
pub(super) struct DescribePlan {
    target: DescribeTarget,
    with_internals: bool,
    keyspace: Option<String>,
    columns: Arc<[ColumnSpec]>,
}

const LIST: [&str; 3] = ["keyspace_name", "type", "name"];
const ELEMENTS: [&str; 4] = ["keyspace_name", "type", "name", "create_statement"];
const CLUSTER: [&str; 3] = ["cluster", "partitioner", "snitch"];

type Rows = Vec<Vec<Option<Bytes>>>;

impl DescribePlan {
    pub(super) fn new(describe: &ast::Describe, names: &Names<'_>) -> Self {
        let titles: &[&str] = match &describe.target {
            DescribeTarget::Cluster => &CLUSTER,
            DescribeTarget::Keyspaces
            | DescribeTarget::Tables
            | DescribeTarget::Types
            | DescribeTarget::Functions
            | DescribeTarget::Aggregates => &LIST,
            DescribeTarget::Schema { .. }
            | DescribeTarget::Keyspace { .. }
            | DescribeTarget::Table(_)
            | DescribeTarget::Index(_)
            | DescribeTarget::MaterializedView(_)
            | DescribeTarget::Type(_)
            | DescribeTarget::Function(_)
            | DescribeTarget::Aggregate(_)
            | DescribeTarget::Named(_) => &ELEMENTS,
        };
        let column = |name: &&str| ColumnSpec {
            keyspace: "system".to_owned(),
            table: "describe".to_owned(),
            name: (*name).to_owned(),
            cql_type: Scalar::Text.into(),
        };
        let uses_session = uses_session(&describe.target);
        let keyspace = uses_session.then(|| names.session()).flatten();
        Self {
            target: describe.target.clone(),
            with_internals: describe.with_internals,
            keyspace: keyspace.map(str::to_owned),
            columns: titles.iter().map(column).collect(),
        }
    }

    pub(super) const fn columns(&self) -> &Arc<[ColumnSpec]> {
        &self.columns
    }

    /// Returns the result for this metadata.
    pub(super) fn execute(&self, metadata: &Metadata) -> Result<ResultSet, RequestError> {
        Ok(ResultSet {
            encoded_rows: EncodedRows::default(),
            columns: Arc::clone(&self.columns),
            rows: self.rows(metadata)?,
            paging_state: None,
            warnings: Vec::new(),
        })
    }

    fn rows(&self, metadata: &Metadata) -> Result<Rows, RequestError> {
        Ok(match &self.target {
            DescribeTarget::Cluster => vec![row(&[
                &metadata.cluster_name,
                "Murmur3Partitioner",
                "GossipingPropertyFileSnitch",
            ])],
            DescribeTarget::Keyspaces => all_keyspaces(metadata)
                .map(|keyspace| {
                    let name = quoted_name(&keyspace.name);
                    row(&[&name, "keyspace", &name])
                })
                .collect(),
            DescribeTarget::Tables => self.listed(metadata, "table", |keyspace| {
                tables_of(keyspace).map(|table| &table.name).collect()
            }),
            DescribeTarget::Types => {
                self.listed(metadata, "type", |keyspace| keyspace.types.keys().collect())
            }
            DescribeTarget::Functions => self.listed_routines(metadata, RoutineKind::Function),
            DescribeTarget::Aggregates => self.listed_routines(metadata, RoutineKind::Aggregate),
            DescribeTarget::Schema { full: true } => all_keyspaces(metadata)
                .flat_map(|keyspace| self.keyspace_rows(metadata, keyspace, false))
                .collect(),
            DescribeTarget::Schema { full: false } => metadata
                .keyspaces
                .values()
                .flat_map(|keyspace| self.keyspace_rows(metadata, keyspace, false))
                .collect(),
            DescribeTarget::Keyspace { name, only } => {
                let name = name.as_ref().or(self.keyspace.as_ref());
                let name = name.ok_or_else(no_keyspace)?;
                let keyspace = keyspace_named(metadata, name)
                    .ok_or_else(|| invalid(format!("'{name}' not found in keyspaces")))?;
                self.keyspace_rows(metadata, keyspace, *only)
            }
            DescribeTarget::Table(name) => match self.table(metadata, name)? {
                Some(rows) => rows,
                None => return Err(self.missing("Table", name, " keyspace")),
            },
            DescribeTarget::Named(name) => self.named(metadata, name)?,
            DescribeTarget::Index(name) => match self.index(metadata, name)? {
                Some(rows) => rows,
                None => return Err(self.missing("Table for existing index", name, "")),
            },
            DescribeTarget::MaterializedView(name) => match self.view(metadata, name)? {
                Some(rows) => rows,
                None => return Err(self.missing("Materialized view", name, "")),
            },
            DescribeTarget::Type(name) => match self.user_type(metadata, name)? {
                Some(rows) => rows,
                None => return Err(self.missing("User defined type", name, "")),
            },
            DescribeTarget::Function(name) => {
                self.routines(metadata, name, RoutineKind::Function)?
            }
            DescribeTarget::Aggregate(name) => {
                self.routines(metadata, name, RoutineKind::Aggregate)?
            }
        })
    }

    /// Lists the objects of one kind in the session's keyspace, or in all keyspaces if there is none.
    fn listed(
        &self,
        metadata: &Metadata,
        kind: &str,
        names_of: fn(&Keyspace) -> Vec<&String>,
    ) -> Rows {
        all_keyspaces(metadata)
            .filter(|keyspace| {
                self.keyspace
                    .as_ref()
                    .is_none_or(|used| *used == keyspace.name)
            })
            .flat_map(|keyspace| {
                let name = quoted_name(&keyspace.name);
                let names = names_of(keyspace).into_iter();
                names.map(move |thing| row(&[&name, kind, &quoted_name(thing)]))
            })
            .collect()
    }

    /// Like [`Self::listed`], for functions or aggregates, with their argument types.
    fn listed_routines(&self, metadata: &Metadata, kind: RoutineKind) -> Rows {
        let used = self.keyspace.as_ref();
        let listed = metadata.routines.iter().filter(|(name, routine)| {
            routine.kind() == kind && used.is_none_or(|used| *used == name.keyspace)
        });
        listed
            .map(|(name, _)| row(&[&quoted_name(&name.keyspace), kind.name(), &name.signature()]))
            .collect()
    }

    /// Describes all overloads of a function or aggregate.
    fn routines(
        &self,
        metadata: &Metadata,
        name: &QualifiedName,
        kind: RoutineKind,
    ) -> Result<Rows, RequestError> {
        let rows = routine_rows(
            metadata
                .routines
                .overloads(self.keyspace_of(name), &name.name),
            kind,
        );
        if rows.is_empty() {
            return Err(self.missing(&format!("User defined {}", kind.name()), name, ""));
        }
        Ok(rows)
    }

    fn table(
        &self,
        metadata: &Metadata,
        name: &QualifiedName,
    ) -> Result<Option<Rows>, RequestError> {
        let keyspace = self.keyspace_in(metadata, name)?;
        let table = keyspace.tables.get(&name.name);
        let table = table.filter(|table| table.view.is_none());
        Ok(table.map(|table| self.table_rows(metadata, table)))
    }

    /// Describes a table with its indexes and views.
    fn table_rows(&self, metadata: &Metadata, table: &TableSchema) -> Rows {
        let mut text = create_table_cql(table, self.with_internals);
        if table.feed_base_name().is_some() {
            // A script that creates this table would keep the base table from having a feed.
            text = format!("-- The cdc option of the base table creates this table.\n{text}")
                .replace(['\n', '\r'], "\n-- ");
        }
        let keyspace = quoted_name(&table.keyspace);
        let mut rows = vec![row(&[&keyspace, "table", &quoted_name(&table.name), &text])];
        let mut indexes: Vec<&IndexSchema> = table.indexes.iter().collect();
        indexes.sort_by_key(|index| &index.name);
        rows.extend(indexes.into_iter().map(|index| index_row(table, index)));
        let views = metadata.keyspaces.directory().views_of(table.id).iter();
        rows.extend(views.filter_map(|view| self.view_row(view, table)));
        rows
    }

    fn index(
        &self,
        metadata: &Metadata,
        name: &QualifiedName,
    ) -> Result<Option<Rows>, RequestError> {
        let found = self.keyspace_in(metadata, name)?.index(&name.name);
        Ok(found.map(|(table, index)| vec![index_row(table, index)]))
    }

    fn view(
        &self,
        metadata: &Metadata,
        name: &QualifiedName,
    ) -> Result<Option<Rows>, RequestError> {
        let table = self.keyspace_in(metadata, name)?.tables.get(&name.name);
        Ok(table.and_then(|table| {
            let base = metadata.table_by_id(table.view.as_ref()?.base)?;
            Some(vec![self.view_row(table, base)?])
        }))
    }

    /// Describes a view. Returns `None` if `table` is not a view of `base`.
    fn view_row(&self, table: &TableSchema, base: &TableSchema) -> Option<Vec<Option<Bytes>>> {
        let view = table.view.as_ref().filter(|view| view.base == base.id)?;
        Some(row(&[
            &quoted_name(&table.keyspace),
            "materialized_view",
            &quoted_name(&table.name),
            &create_view_cql(table, view, base, self.with_internals),
        ]))
    }

    fn user_type(
        &self,
        metadata: &Metadata,
        name: &QualifiedName,
    ) -> Result<Option<Rows>, RequestError> {
        let keyspace = self.keyspace_in(metadata, name)?;
        Ok(keyspace.types.get(&name.name).map(|of| vec![type_row(of)]))
    }

    fn keyspace_in<'m>(
        &self,
        metadata: &'m Metadata,
        name: &QualifiedName,
    ) -> Result<&'m Arc<Keyspace>, RequestError> {
        let keyspace = name.keyspace.as_ref().or(self.keyspace.as_ref());
        let keyspace = keyspace.ok_or_else(no_keyspace)?;
        keyspace_named(metadata, keyspace)
            .ok_or_else(|| invalid(format!("'{keyspace}' not found in keyspaces")))
    }

    fn named(&self, metadata: &Metadata, name: &QualifiedName) -> Result<Rows, RequestError> {
        if name.keyspace.is_none()
            && let Some(keyspace) = keyspace_named(metadata, &name.name)
        {
            return Ok(self.keyspace_rows(metadata, keyspace, false));
        }
        let found = self.table(metadata, name)?.or(self.view(metadata, name)?);
        let found = match found.or(self.index(metadata, name)?) {
            Some(rows) => Some(rows),
            None => self.user_type(metadata, name)?,
        };
        let found = found
            .or_else(|| self.routines(metadata, name, RoutineKind::Function).ok())
            .or_else(|| self.routines(metadata, name, RoutineKind::Aggregate).ok());
        match found {
            Some(rows) => Ok(rows),
            None => Err(invalid(format!(
                "'{}' not found in keyspace '{}'",
                name.name,
                self.keyspace_of(name)
            ))),
        }
    }

    fn keyspace_rows(&self, metadata: &Metadata, keyspace: &Keyspace, only: bool) -> Rows {
        let name = &quoted_name(&keyspace.name);
        let mut rows = vec![row(&[
            name,
            "keyspace",
            name,
            &create_keyspace_cql(keyspace),
        ])];
        if !only {
            rows.extend(keyspace.types_in_order().iter().map(|of| type_row(of)));
            for kind in [RoutineKind::Function, RoutineKind::Aggregate] {
                rows.extend(routine_rows(
                    metadata.routines.routines_in(&keyspace.name),
                    kind,
                ));
            }
            rows.extend(tables_of(keyspace).flat_map(|table| self.table_rows(metadata, table)));
        }
        rows
    }

    fn keyspace_of<'n>(&'n self, name: &'n QualifiedName) -> &'n str {
        let keyspace = name.keyspace.as_deref().or(self.keyspace.as_deref());
        keyspace.unwrap_or_default()
    }

    fn missing(&self, what: &str, name: &QualifiedName, place: &str) -> RequestError {
        if name.keyspace.is_none() && self.keyspace.is_none() {
            return no_keyspace();
        }
        invalid(format!(
            "{what} '{}' not found in{place} '{}'",
            name.name,
            self.keyspace_of(name)
        ))
    }
}

/// Returns the user and system keyspaces, sorted by name.
fn all_keyspaces(metadata: &Metadata) -> impl Iterator<Item = &Arc<Keyspace>> {
    let own = quorate_system::keyspaces_in(metadata).iter();
    let mut all: Vec<&Arc<Keyspace>> = metadata.keyspaces.values().chain(own).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all.into_iter()
}

/// Returns the tables of a keyspace, without views and the logs of change feeds.
fn tables_of(keyspace: &Keyspace) -> impl Iterator<Item = &Arc<TableSchema>> {
    let tables = keyspace.tables.values();
    tables.filter(|table| table.view.is_none() && table.feed_base_name().is_none())
}

fn keyspace_named<'a>(metadata: &'a Metadata, name: &str) -> Option<&'a Arc<Keyspace>> {
    metadata.keyspaces.get(name).or_else(|| {
        let mut systems = quorate_system::keyspaces_in(metadata).iter();
        systems.find(|keyspace| keyspace.name == name)
    })
}

fn no_keyspace() -> RequestError {
    invalid("No keyspace specified and no current keyspace")
}

fn index_row(table: &TableSchema, index: &IndexSchema) -> Vec<Option<Bytes>> {
    row(&[
        &quoted_name(&table.keyspace),
        "index",
        &quoted_name(&index.name),
        &create_index_cql(table, index),
    ])
}

fn type_row(user_type: &UserType) -> Vec<Option<Bytes>> {
    row(&[
        &quoted_name(&user_type.keyspace),
        "type",
        &quoted_name(&user_type.name),
        &create_type_cql(user_type),
    ])
}

fn routine_rows<'a>(routines: impl Iterator<Item = &'a Arc<Routine>>, kind: RoutineKind) -> Rows {
    let described = |routine: &Arc<Routine>| {
        let (keyspace, name) = (quoted_name(&routine.keyspace), routine.full_name());
        row(&[
            &keyspace,
            kind.name(),
            &name.signature(),
            &routine.create_cql(),
        ])
    };
    routines
        .filter(|routine| routine.kind() == kind)
        .map(described)
        .collect()
}

fn row(values: &[&str]) -> Vec<Option<Bytes>> {
    values
        .iter()
        .map(|value| Some(Bytes::copy_from_slice(value.as_bytes())))
        .collect()
}

/// Returns whether the target depends on the session's keyspace.
fn uses_session(target: &DescribeTarget) -> bool {
    match target {
        DescribeTarget::Keyspace { name, .. } => name.is_none(),
        DescribeTarget::Cluster | DescribeTarget::Schema { .. } | DescribeTarget::Keyspaces => {
            false
        }
        DescribeTarget::Table(name)
        | DescribeTarget::Index(name)
        | DescribeTarget::MaterializedView(name)
        | DescribeTarget::Type(name)
        | DescribeTarget::Function(name)
        | DescribeTarget::Aggregate(name)
        | DescribeTarget::Named(name) => name.keyspace.is_none(),
        DescribeTarget::Tables
        | DescribeTarget::Types
        | DescribeTarget::Functions
        | DescribeTarget::Aggregates => true,
    }
}
