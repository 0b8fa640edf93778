//! Syntax nodes for DDL: keyspaces, tables, types, indexes, views, functions, aggregates and
//! triggers.

use super::{
    Direction, Expression, Literal, Operator, QualifiedName, Relation, Selection, TypeName,
};
use uuid::Uuid;

/// `name = value AND …`, in the order written; no name twice.
pub type Properties = Vec<(String, PropertyValue)>;

/// The value of a property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PropertyValue {
    /// `'99p'`, `0.01`, `true`; a bare word becomes a string literal.
    Literal(Literal),
    /// `{'class': 'SimpleStrategy', 'replication_factor': 1}`
    Map(Vec<(Literal, Literal)>),
}

/// `CREATE KEYSPACE [IF NOT EXISTS] name WITH properties`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKeyspace {
    /// The keyspace.
    pub name: String,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// `replication`, `durable_writes`; never empty.
    pub properties: Properties,
}

/// `ALTER KEYSPACE [IF EXISTS] name WITH properties`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterKeyspace {
    /// The keyspace.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
    /// The properties to change, never empty.
    pub properties: Properties,
}

/// `DROP KEYSPACE [IF EXISTS] name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropKeyspace {
    /// The keyspace.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
}

/// `CREATE TABLE …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTable {
    /// The table.
    pub name: QualifiedName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// Columns in the order written; names may repeat.
    pub columns: Vec<ColumnDefinition>,
    /// Every primary key that was declared, `k int PRIMARY KEY` included. A legal statement has
    /// exactly one; none and several are refused with the messages of `query`.
    pub primary_keys: Vec<PrimaryKey>,
    /// WITH.
    pub options: TableOptions,
}

/// `CREATE TABLE [IF NOT EXISTS] name LIKE source [WITH properties]`: the same columns and properties, no rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyTable {
    /// The new table.
    pub name: QualifiedName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The table whose definition is copied.
    pub source: QualifiedName,
    /// Properties that override those of the source table.
    pub properties: Properties,
}

/// A column of CREATE TABLE or ALTER TABLE ADD.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnDefinition {
    /// Its name.
    pub name: String,
    /// Its type.
    pub type_name: TypeName,
    /// STATIC.
    pub is_static: bool,
    /// `MASKED WITH …`.
    pub mask: Option<ColumnMask>,
    /// The conditions after `CHECK`, and `NOT NULL`.
    pub checks: Vec<Check>,
}

/// One condition of a `CHECK` clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    /// `NOT NULL`
    NotNull,
    /// `column operator literal`
    Value(String, Operator, Literal),
    /// `function`, `function()` or `function() operator literal`
    Function(String, Option<(Operator, Literal)>),
}

/// `MASKED WITH DEFAULT` or `MASKED WITH f(t, …)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnMask {
    /// DEFAULT
    Default,
    /// A masking function with the arguments after the column.
    Function {
        /// The function.
        name: QualifiedName,
        /// Its further arguments.
        arguments: Vec<Expression>,
    },
}

/// `PRIMARY KEY ((a, b), c, d)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimaryKey {
    /// The columns that choose the partition, never empty.
    pub partition_key: Vec<String>,
    /// The columns that order its rows.
    pub clustering: Vec<String>,
}

/// WITH of a table or view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableOptions {
    /// CLUSTERING ORDER BY, in the order written.
    pub clustering_order: Vec<(String, Direction)>,
    /// COMPACT STORAGE.
    pub compact_storage: bool,
    /// `ID = uuid`.
    pub id: Option<Uuid>,
    /// All other properties.
    pub properties: Properties,
}

/// `ALTER TABLE [IF EXISTS] name operation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterTable {
    /// The table.
    pub name: QualifiedName,
    /// IF EXISTS, of the table.
    pub if_exists: bool,
    /// The change to make.
    pub operation: AlterTableOperation,
}

/// The change that an ALTER TABLE statement makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterTableOperation {
    /// `ALTER column TYPE type`; parsed only to be refused.
    AlterType {
        /// The column.
        column: String,
        /// The type asked for.
        type_name: TypeName,
    },
    /// `ALTER [IF EXISTS] column MASKED WITH …` or `… DROP MASKED`
    AlterMask {
        /// IF EXISTS, of the column.
        if_exists: bool,
        /// The column.
        column: String,
        /// The new mask, or none.
        mask: Option<ColumnMask>,
    },
    /// `ALTER [IF EXISTS] column CHECK …` or `… DROP CHECK`
    AlterChecks {
        /// IF EXISTS, of the column.
        if_exists: bool,
        /// The column.
        column: String,
        /// The new conditions, or none.
        checks: Vec<Check>,
    },
    /// `ADD [IF NOT EXISTS] column type [STATIC]` or a list in parentheses
    Add {
        /// IF NOT EXISTS, of the columns.
        if_not_exists: bool,
        /// The columns, never empty.
        columns: Vec<ColumnDefinition>,
    },
    /// `DROP [IF EXISTS] column [USING TIMESTAMP t]` or a list in parentheses
    Drop {
        /// IF EXISTS, of the columns.
        if_exists: bool,
        /// The columns, never empty.
        columns: Vec<String>,
        /// USING TIMESTAMP, in microseconds.
        timestamp: Option<i64>,
    },
    /// `RENAME [IF EXISTS] a TO b AND …`
    Rename {
        /// IF EXISTS, of the columns.
        if_exists: bool,
        /// Old and new names, never empty.
        renames: Vec<(String, String)>,
    },
    /// `DROP COMPACT STORAGE`
    DropCompactStorage,
    /// `WITH properties`; an `id` is among them, to be refused.
    With(Properties),
}

/// `CREATE TYPE [IF NOT EXISTS] name (field type, …)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateType {
    /// The type.
    pub name: QualifiedName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// Its fields in order, never empty; names may repeat.
    pub fields: Vec<(String, TypeName)>,
}

/// `ALTER TYPE [IF EXISTS] name operation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterType {
    /// The type.
    pub name: QualifiedName,
    /// IF EXISTS, of the type.
    pub if_exists: bool,
    /// The change to make.
    pub operation: AlterTypeOperation,
}

/// The change that an ALTER TYPE statement makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterTypeOperation {
    /// `ALTER field TYPE type`; parsed only to be refused.
    AlterField {
        /// The field.
        field: String,
        /// The type asked for.
        type_name: TypeName,
    },
    /// `ADD [IF NOT EXISTS] field type`
    Add {
        /// IF NOT EXISTS, of the field.
        if_not_exists: bool,
        /// The field.
        field: String,
        /// Its type.
        type_name: TypeName,
    },
    /// `RENAME [IF EXISTS] a TO b AND …`
    Rename {
        /// IF EXISTS, of the fields.
        if_exists: bool,
        /// Old and new names, never empty.
        renames: Vec<(String, String)>,
    },
}

/// `CREATE [CUSTOM] INDEX [IF NOT EXISTS] [name] ON table (target, …) [USING 'class'] [WITH …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateIndex {
    /// CUSTOM.
    pub custom: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The index name; if absent, it is derived from the table and the column.
    pub name: Option<String>,
    /// The table.
    pub table: QualifiedName,
    /// The indexed columns; may be empty for custom indexes.
    pub targets: Vec<IndexTarget>,
    /// USING.
    pub class: Option<String>,
    /// WITH.
    pub properties: Properties,
}

/// An indexed column, and the part of it that is indexed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexTarget {
    /// The indexed part of the column.
    pub kind: IndexTargetKind,
    /// The column.
    pub column: String,
}

/// The part of a column that is indexed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexTargetKind {
    /// `c`: the value; of a collection its values.
    Simple,
    /// `values(c)`
    Values,
    /// `keys(c)`
    Keys,
    /// `entries(c)`
    Entries,
    /// `full(c)`
    Full,
}

/// `CREATE MATERIALIZED VIEW … AS SELECT … FROM … WHERE … PRIMARY KEY (…) [WITH …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateMaterializedView {
    /// The view.
    pub name: QualifiedName,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The base table columns that the view includes.
    pub selection: Selection,
    /// The base table.
    pub base: QualifiedName,
    /// WHERE.
    pub where_clause: Vec<Relation>,
    /// Its key.
    pub primary_key: PrimaryKey,
    /// WITH.
    pub options: TableOptions,
}

/// `ALTER MATERIALIZED VIEW [IF EXISTS] name WITH properties`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterMaterializedView {
    /// The view.
    pub name: QualifiedName,
    /// IF EXISTS.
    pub if_exists: bool,
    /// The properties to change, never empty.
    pub properties: Properties,
}

/// `CREATE [OR REPLACE] FUNCTION …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateFunction {
    /// OR REPLACE.
    pub or_replace: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The function.
    pub name: QualifiedName,
    /// Its arguments.
    pub arguments: Vec<(String, TypeName)>,
    /// CALLED ON NULL INPUT, instead of RETURNS NULL ON NULL INPUT.
    pub called_on_null_input: bool,
    /// RETURNS.
    pub returns: TypeName,
    /// LANGUAGE, lower case.
    pub language: String,
    /// AS.
    pub body: String,
}

/// `CREATE [OR REPLACE] AGGREGATE …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateAggregate {
    /// OR REPLACE.
    pub or_replace: bool,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The aggregate.
    pub name: QualifiedName,
    /// The types of its arguments.
    pub arguments: Vec<TypeName>,
    /// SFUNC.
    pub state_function: String,
    /// STYPE.
    pub state_type: TypeName,
    /// FINALFUNC.
    pub final_function: Option<String>,
    /// INITCOND.
    pub initial_condition: Option<Expression>,
}

/// `DROP FUNCTION|AGGREGATE [IF EXISTS] name [(type, …)]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropRoutine {
    /// The function or aggregate.
    pub name: QualifiedName,
    /// IF EXISTS.
    pub if_exists: bool,
    /// The argument types that select an overload, when written.
    pub arguments: Option<Vec<TypeName>>,
}

/// `CREATE TRIGGER [IF NOT EXISTS] name ON table USING 'class'`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTrigger {
    /// The trigger.
    pub name: String,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// The table.
    pub table: QualifiedName,
    /// USING.
    pub class: String,
}

/// `DROP TRIGGER [IF EXISTS] name ON table`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropTrigger {
    /// The trigger.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
    /// The table.
    pub table: QualifiedName,
}
