//! Compiles CREATE, ALTER and DROP of keyspaces, tables and types into metadata transformations.
//!
//! This module checks only errors that a transformation cannot represent: unsupported types and clauses,
//! missing or duplicate primary keys, and ids of system tables. Everything else is validated when the
//! transformation is applied, against the metadata at that time.

use super::options::{check_id, properties};
use super::{constraint, index, mask, routines, view};
use crate::error::{invalid, refused, unsupported};
use crate::function::{Runner, Sandbox};
use crate::names::Names;
use crate::pattern::{self, Patterns};
use quorate_cluster::{
    Column, ColumnDefinition, Metadata, Property, Resource, Routine, RoutineKind, SchemaChange,
    TableChange, TableDefinition, TableSchema, Transformation, TypeChange, ViewChange,
    keyspace_properties,
};
use quorate_cql::ast;
use quorate_cql::ast::{
    AlterTableOperation, AlterTypeOperation, Direction, QualifiedName, SchemaStatement,
};
use quorate_types::{Permission, RequestError, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// A planned change of the schema.
#[derive(Debug, Clone)]
pub struct SchemaPlan {
    template: Transformation,
    /// The required permission and its resource.
    needed: (Permission, Resource),
    /// Whether ALTER TABLE … DROP has USING TIMESTAMP.
    has_timestamp: bool,
    warning: Option<String>,
}

impl SchemaPlan {
    /// Returns the transformation to propose to the metadata log. `new_table_id` is a random UUID for a new
    /// table or view, and `now_micros` is the default timestamp for dropping columns.
    pub fn transformation(&self, new_table_id: Uuid, now_micros: i64) -> Transformation {
        let mut change = self.template.clone();
        match &mut change {
            Transformation::Schema(SchemaChange::CreateTable { definition, .. }) => {
                definition.id = TableId(new_table_id);
            }
            Transformation::View(ViewChange::Create { definition, .. }) => {
                definition.id = TableId(new_table_id);
            }
            Transformation::Schema(SchemaChange::AlterTable {
                change: TableChange::DropColumns { at_micros, .. },
                ..
            }) if !self.has_timestamp => *at_micros = now_micros,
            _ => {}
        }
        change
    }

    /// Returns a warning if a part of the statement is accepted only for compatibility with Cassandra.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// Returns the permissions required to execute the plan.
    pub(crate) fn required_permissions(&self) -> Vec<(Permission, Resource)> {
        let mut needed = vec![self.needed.clone()];
        if let Some(routine) = self.routine() {
            let called = routine.called().into_iter();
            needed.extend(called.map(|name| (Permission::Execute, Resource::Function(name))));
        }
        needed
    }

    /// Returns whether the plan names a missing index, view or routine that `actor` might not be allowed to change.
    ///
    /// Such a plan needs no permission, but it must be answered from `metadata` and never proposed: another role
    /// could create the object before the proposal is committed.
    pub fn is_dry_run(&self, metadata: &Metadata, actor: &str) -> bool {
        let (permission, resource) = &self.needed;
        let is_missing = match &self.template {
            Transformation::View(_) | Transformation::Schema(SchemaChange::DropIndex { .. }) => {
                matches!(resource, Resource::AllTables(_))
            }
            Transformation::Schema(SchemaChange::DropRoutine { .. }) => {
                !metadata.objects().exists(resource)
            }
            _ => false,
        };
        is_missing && !metadata.roles.is_granted(actor, *permission, resource)
    }

    /// Returns whether the plan creates a function or aggregate. Such a plan must pass [`Self::check_module`]
    /// before it is proposed.
    pub const fn creates_routine(&self) -> bool {
        self.routine().is_some()
    }

    /// Returns whether the plan has regular expressions. Such a plan must pass [`Self::check_patterns`] before it is
    /// proposed.
    pub fn has_patterns(&self) -> bool {
        !self.patterns().is_empty()
    }

    /// Rejects a regular expression that is invalid or exceeds a limit, unless the schema already has it. May block
    /// for seconds, and calls `check_deadline` between the expressions.
    pub fn check_patterns(
        &self,
        metadata: &Metadata,
        check_deadline: &mut dyn FnMut() -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        Patterns::of(metadata).check_new(&self.patterns(), check_deadline)
    }

    fn patterns(&self) -> BTreeSet<&str> {
        let columns = match &self.template {
            Transformation::Schema(SchemaChange::CreateTable { definition, .. }) => {
                &definition.columns
            }
            Transformation::Schema(SchemaChange::AlterTable { change, .. }) => match change {
                TableChange::AddColumns { columns, .. } => columns,
                TableChange::ConstrainColumn { constraints, .. } => {
                    return pattern::texts_of(constraints.iter());
                }
                _ => return BTreeSet::new(),
            },
            _ => return BTreeSet::new(),
        };
        pattern::texts_of(columns.iter().flat_map(|column| &column.constraints))
    }

    const fn routine(&self) -> Option<&Routine> {
        match &self.template {
            Transformation::Schema(SchemaChange::CreateRoutine { routine, .. }) => Some(routine),
            _ => None,
        }
    }

    /// Rejects a function whose module cannot be instantiated. May block as long as one function call.
    pub fn check_module(&self, sandbox: Arc<dyn Sandbox>) -> Result<(), RequestError> {
        match self.routine() {
            Some(routine) if routine.module().is_some() => {
                let started = Runner::new(sandbox).start(routine);
                let refused =
                    |why| invalid(format!("Function '{}' cannot be run: {why}", routine.name));
                started.map(drop).map_err(refused)
            }
            _ => Ok(()),
        }
    }
}

/// Plans a schema statement.
pub(crate) fn compile(
    statement: &SchemaStatement,
    names: &Names<'_>,
) -> Result<SchemaPlan, RequestError> {
    Ok(SchemaPlan {
        warning: super::warnings::of(statement),
        ..plan(statement, names)?
    })
}

fn plan(statement: &SchemaStatement, names: &Names<'_>) -> Result<SchemaPlan, RequestError> {
    let keyspace_of = |name: &QualifiedName| names.keyspace(name).map(str::to_owned);
    Ok(match statement {
        SchemaStatement::CreateKeyspace(create) => create_keyspace(create)?,
        SchemaStatement::AlterKeyspace(alter) => alter_keyspace(alter)?,
        SchemaStatement::DropKeyspace(drop) => of_keyspace(
            &drop.name,
            Permission::Drop,
            SchemaChange::DropKeyspace {
                name: drop.name.clone(),
                if_exists: drop.if_exists,
            },
        ),
        SchemaStatement::CreateTable(create) => {
            let keyspace = keyspace_of(&create.name)?;
            let definition = table_definition(&keyspace, create, names)?;
            let template = SchemaChange::CreateTable {
                definition,
                if_not_exists: create.if_not_exists,
            };
            of_table(keyspace, &create.name, Permission::Create, template)
        }
        SchemaStatement::CopyTable(copy) => {
            let keyspace = keyspace_of(&copy.name)?;
            let refusal = "Cannot use CREATE TABLE LIKE on a materialized view";
            let source = names.no_view(&copy.source, refusal)?;
            let template = SchemaChange::CreateTable {
                definition: copied(&keyspace, copy, &source)?,
                if_not_exists: copy.if_not_exists,
            };
            of_table(keyspace, &copy.name, Permission::Create, template)
        }
        SchemaStatement::AlterTable(alter) => alter_table(alter, keyspace_of(&alter.name)?, names)?,
        SchemaStatement::DropTable(drop) => {
            let keyspace = keyspace_of(&drop.name)?;
            let template = SchemaChange::DropTable {
                keyspace: keyspace.clone(),
                table: drop.name.name.clone(),
                if_exists: drop.if_exists,
            };
            of_table(keyspace, &drop.name, Permission::Drop, template)
        }
        SchemaStatement::CreateFunction(create) => {
            of_routine(routines::create_function(create, names)?)
        }
        SchemaStatement::CreateAggregate(create) => {
            of_routine(routines::create_aggregate(create, names)?)
        }
        SchemaStatement::DropFunction(drop) => {
            of_routine(routines::drop_routine(RoutineKind::Function, drop, names)?)
        }
        SchemaStatement::DropAggregate(drop) => {
            of_routine(routines::drop_routine(RoutineKind::Aggregate, drop, names)?)
        }
        SchemaStatement::CreateType(create) => create_type(create, names)?,
        SchemaStatement::AlterType(alter) => alter_type(alter, names)?,
        SchemaStatement::DropType(drop) => {
            let keyspace = keyspace_of(&drop.name)?;
            let template = SchemaChange::DropType {
                keyspace: keyspace.clone(),
                name: drop.name.name.clone(),
                if_exists: drop.if_exists,
            };
            of_type(keyspace, Permission::Drop, template)
        }
        SchemaStatement::CreateIndex(create) => of_index(index::create(create, names)?),
        SchemaStatement::DropIndex(drop) => of_index(index::drop(drop, names)?),
        SchemaStatement::CreateMaterializedView(create) => of_view(view::create(create, names)?),
        SchemaStatement::AlterMaterializedView(alter) => of_view(view::alter(alter, names)?),
        SchemaStatement::DropMaterializedView(drop) => of_view(view::drop(drop, names)?),
        SchemaStatement::CreateTrigger(_) | SchemaStatement::DropTrigger(_) => {
            return Err(unsupported("statement", statement.name()));
        }
    })
}

fn create_keyspace(create: &ast::CreateKeyspace) -> Result<SchemaPlan, RequestError> {
    let read = keyspace_properties(&properties(&create.properties)).map_err(refused)?;
    Ok(of_keyspace(
        &create.name,
        Permission::Create,
        SchemaChange::CreateKeyspace {
            name: create.name.clone(),
            replication: read.replication,
            durable_writes: read.durable_writes.unwrap_or(true),
            if_not_exists: create.if_not_exists,
        },
    ))
}

fn alter_keyspace(alter: &ast::AlterKeyspace) -> Result<SchemaPlan, RequestError> {
    let read = keyspace_properties(&properties(&alter.properties)).map_err(refused)?;
    Ok(of_keyspace(
        &alter.name,
        Permission::Alter,
        SchemaChange::AlterKeyspace {
            name: alter.name.clone(),
            replication: read.replication,
            durable_writes: read.durable_writes,
            if_exists: alter.if_exists,
        },
    ))
}

fn create_type(create: &ast::CreateType, names: &Names<'_>) -> Result<SchemaPlan, RequestError> {
    let keyspace = names.keyspace(&create.name)?.to_owned();
    let fields = create.fields.iter().map(|(field, type_name)| {
        let cql_type = names.cql_type(type_name, &keyspace)?;
        Ok((field.clone(), cql_type))
    });
    let template = SchemaChange::CreateType {
        keyspace: keyspace.clone(),
        name: create.name.name.clone(),
        fields: fields.collect::<Result<_, RequestError>>()?,
        if_not_exists: create.if_not_exists,
    };
    Ok(of_type(keyspace, Permission::Create, template))
}

fn alter_type(alter: &ast::AlterType, names: &Names<'_>) -> Result<SchemaPlan, RequestError> {
    let keyspace = names.keyspace(&alter.name)?.to_owned();
    let change = type_change(&alter.operation, &keyspace, names)?;
    let template = SchemaChange::AlterType {
        keyspace: keyspace.clone(),
        name: alter.name.name.clone(),
        change,
        if_exists: alter.if_exists,
    };
    Ok(of_type(keyspace, Permission::Alter, template))
}

/// Index statements require ALTER permission on the table.
fn of_index((template, table): (SchemaChange, Resource)) -> SchemaPlan {
    SchemaPlan {
        template: Transformation::Schema(template),
        needed: (Permission::Alter, table),
        has_timestamp: false,
        warning: None,
    }
}

fn of_keyspace(name: &str, permission: Permission, template: SchemaChange) -> SchemaPlan {
    let resource = match permission {
        Permission::Create => Resource::AllKeyspaces,
        _ => Resource::Keyspace(name.to_owned()),
    };
    SchemaPlan {
        template: Transformation::Schema(template),
        needed: (permission, resource),
        has_timestamp: false,
        warning: None,
    }
}

fn of_table(
    keyspace: String,
    name: &QualifiedName,
    permission: Permission,
    template: SchemaChange,
) -> SchemaPlan {
    let resource = match permission {
        Permission::Create => Resource::AllTables(keyspace),
        _ => Resource::table(keyspace, &name.name),
    };
    SchemaPlan {
        template: Transformation::Schema(template),
        needed: (permission, resource),
        has_timestamp: false,
        warning: None,
    }
}

/// Types have no permissions of their own. They require the permission on all tables of the keyspace.
fn of_type(keyspace: String, permission: Permission, template: SchemaChange) -> SchemaPlan {
    SchemaPlan {
        template: Transformation::Schema(template),
        needed: (permission, Resource::AllTables(keyspace)),
        has_timestamp: false,
        warning: None,
    }
}

fn of_routine((template, needed): routines::RoutinePlan) -> SchemaPlan {
    SchemaPlan {
        template: Transformation::Schema(template),
        needed,
        has_timestamp: false,
        warning: None,
    }
}

/// View statements require ALTER permission on the base table.
fn of_view((change, base): (ViewChange, Resource)) -> SchemaPlan {
    SchemaPlan {
        template: Transformation::View(change),
        needed: (Permission::Alter, base),
        has_timestamp: false,
        warning: None,
    }
}

fn type_change(
    operation: &AlterTypeOperation,
    keyspace: &str,
    names: &Names<'_>,
) -> Result<TypeChange, RequestError> {
    Ok(match operation {
        AlterTypeOperation::AlterField { .. } => {
            return Err(invalid("Altering field types is no longer supported"));
        }
        AlterTypeOperation::Add {
            if_not_exists,
            field,
            type_name,
        } => TypeChange::AddField {
            name: field.clone(),
            cql_type: names.cql_type(type_name, keyspace)?,
            if_not_exists: *if_not_exists,
        },
        AlterTypeOperation::Rename { if_exists, renames } => TypeChange::RenameFields {
            renames: renames.clone(),
            if_exists: *if_exists,
        },
    })
}

fn table_definition(
    keyspace: &str,
    create: &ast::CreateTable,
    names: &Names<'_>,
) -> Result<TableDefinition, RequestError> {
    let name = &create.name.name;
    let columns = create
        .columns
        .iter()
        .map(|column| column_definition(column, keyspace, names))
        .collect::<Result<_, _>>()?;
    let primary_key = match create.primary_keys.as_slice() {
        [only] => only,
        [] => {
            return Err(invalid(format!(
                "No PRIMARY KEY specifed for table '{name}' (exactly one required)"
            )));
        }
        _ => {
            return Err(invalid(format!(
                "Multiple PRIMARY KEY specified for table '{name}' (exactly one required)"
            )));
        }
    };
    let mut options = properties(&create.options.properties);
    if let Some(id) = create.options.id {
        check_id(TableId(id))?;
        options.insert("id".to_owned(), Property::quoted(id.to_string()));
    }
    Ok(TableDefinition {
        id: TableId(Uuid::nil()),
        keyspace: keyspace.to_owned(),
        name: name.clone(),
        columns,
        partition_key: primary_key.partition_key.clone(),
        clustering: primary_key.clustering.clone(),
        clustering_order: create
            .options
            .clustering_order
            .iter()
            .map(|(name, direction)| (name.clone(), *direction == Direction::Descending))
            .collect(),
        options,
        is_compact: create.options.compact_storage,
    })
}

/// Returns the definition for CREATE TABLE LIKE, with the columns and properties of `source`.
fn copied(
    keyspace: &str,
    copy: &ast::CopyTable,
    source: &TableSchema,
) -> Result<TableDefinition, RequestError> {
    let has_user_types = |column: &Column| column.cql_type.without_names() != column.cql_type;
    if keyspace != source.keyspace && source.columns().iter().any(has_user_types) {
        return Err(invalid(
            "Cannot use CREATE TABLE LIKE across different keyspace when source table have UDTs.",
        ));
    }
    let names = |columns: &[Column]| columns.iter().map(|column| column.name.clone()).collect();
    let columns = source.columns().iter().map(|column| ColumnDefinition {
        name: column.name.clone(),
        cql_type: column.cql_type.clone(),
        is_static: column.is_static(),
        mask: column.mask.clone(),
        constraints: column.constraints.clone(),
    });
    let order = source.clustering().iter();
    let options = source.options.properties().into_iter();
    let mut options: BTreeMap<String, Property> = options
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    options.extend(properties(&copy.properties));
    Ok(TableDefinition {
        id: TableId(Uuid::nil()),
        keyspace: keyspace.to_owned(),
        name: copy.name.name.clone(),
        columns: columns.collect(),
        partition_key: names(source.partition_key()),
        clustering: names(source.clustering()),
        clustering_order: order
            .map(|column| (column.name.clone(), column.is_descending()))
            .collect(),
        options,
        is_compact: source.is_compact,
    })
}

fn column_definition(
    column: &ast::ColumnDefinition,
    keyspace: &str,
    names: &Names<'_>,
) -> Result<ColumnDefinition, RequestError> {
    let cql_type = names.cql_type(&column.type_name, keyspace)?;
    let mask = column.mask.as_ref();
    let mask = mask.map(|mask| mask::compile(mask, (&column.name, &cql_type), keyspace, names));
    Ok(ColumnDefinition {
        name: column.name.clone(),
        mask: mask.transpose()?,
        cql_type,
        constraints: constraint::compile(&column.checks, &column.name, names)?,
        is_static: column.is_static,
    })
}

fn alter_table(
    alter: &ast::AlterTable,
    keyspace: String,
    names: &Names<'_>,
) -> Result<SchemaPlan, RequestError> {
    let mut has_timestamp = false;
    let change = match &alter.operation {
        AlterTableOperation::Add {
            if_not_exists,
            columns,
        } => TableChange::AddColumns {
            columns: columns
                .iter()
                .map(|column| column_definition(column, &keyspace, names))
                .collect::<Result<_, _>>()?,
            if_not_exists: *if_not_exists,
        },
        AlterTableOperation::Drop {
            if_exists,
            columns,
            timestamp,
        } => {
            has_timestamp = timestamp.is_some();
            TableChange::DropColumns {
                names: columns.clone(),
                if_exists: *if_exists,
                at_micros: timestamp.unwrap_or_default(),
            }
        }
        AlterTableOperation::Rename { if_exists, renames } => TableChange::RenameColumns {
            renames: renames.clone(),
            if_exists: *if_exists,
        },
        AlterTableOperation::With(written) => {
            if written.iter().any(|(name, _)| name == "id") {
                return Err(invalid("Cannot alter table id."));
            }
            TableChange::SetOptions(properties(written))
        }
        AlterTableOperation::AlterType { .. } => {
            return Err(invalid("Altering column types is no longer supported"));
        }
        AlterTableOperation::AlterMask {
            if_exists,
            column,
            mask,
        } => {
            let table = names.table(&alter.name).ok();
            let known = table.as_ref().and_then(|table| table.column(column));
            // An unknown column is reported when the transformation is applied.
            let mask = mask.as_ref().zip(known).map(|(mask, known)| {
                mask::compile(mask, (column, &known.cql_type), &keyspace, names)
            });
            TableChange::MaskColumn {
                name: column.clone(),
                mask: mask.transpose()?,
                if_exists: *if_exists,
            }
        }
        AlterTableOperation::AlterChecks {
            if_exists,
            column,
            checks,
        } => {
            constraint::require_level(names)?;
            TableChange::ConstrainColumn {
                name: column.clone(),
                constraints: constraint::compile(checks, column, names)?,
                if_exists: *if_exists,
            }
        }
        AlterTableOperation::DropCompactStorage => {
            return Err(invalid(
                "DROP COMPACT STORAGE is not supported: copy the rows to a table without it",
            ));
        }
    };
    let template = SchemaChange::AlterTable {
        keyspace: keyspace.clone(),
        table: alter.name.name.clone(),
        change,
        if_exists: alter.if_exists,
    };
    Ok(SchemaPlan {
        has_timestamp,
        ..of_table(keyspace, &alter.name, Permission::Alter, template)
    })
}
