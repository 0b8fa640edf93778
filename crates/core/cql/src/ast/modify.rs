//! Syntax nodes for writes: INSERT, UPDATE, DELETE and BATCH.

use super::{BindMarker, Expression, InValues, Operator, QualifiedName, Relation};

/// `USING TIMESTAMP t AND TTL t AND TIMEOUT d`; each a literal or a marker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Using {
    /// TIMESTAMP, in microseconds.
    pub timestamp: Option<Expression>,
    /// TTL, in seconds; never there for DELETE.
    pub ttl: Option<Expression>,
    /// TIMEOUT, a duration.
    pub timeout: Option<Expression>,
}

/// `INSERT INTO …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Insert {
    /// The table.
    pub table: QualifiedName,
    /// The values to insert.
    pub source: InsertSource,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// USING.
    pub using: Using,
}

/// The values of an INSERT: a column list with VALUES, or a JSON document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InsertSource {
    /// `(a, b) VALUES (t, u)`; neither list is empty, their lengths may differ.
    Values {
        /// The columns.
        columns: Vec<String>,
        /// Their values.
        values: Vec<Expression>,
    },
    /// `JSON '…' [DEFAULT NULL|UNSET]`
    Json {
        /// The JSON text: a string literal or a marker.
        value: JsonValue,
        /// Whether columns left out stay as they are (UNSET) instead of becoming null.
        default_unset: bool,
    },
}

/// The JSON of an INSERT JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JsonValue {
    /// The text itself.
    Text(String),
    /// A marker for it.
    Marker(BindMarker),
}

/// `UPDATE …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// The table.
    pub table: QualifiedName,
    /// USING.
    pub using: Using,
    /// SET, never empty.
    pub assignments: Vec<Assignment>,
    /// WHERE, never empty.
    pub where_clause: Vec<Relation>,
    /// IF.
    pub condition: Option<IfClause>,
}

/// One part of SET.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Assignment {
    /// `c = t`
    Set {
        /// The column.
        column: String,
        /// Its new value.
        value: Expression,
    },
    /// `c = c + t` or `c += t`: counters, appending, adding to a set or map.
    Add {
        /// The column.
        column: String,
        /// The value to add.
        value: Expression,
    },
    /// `c = c - t` or `c -= t`
    Subtract {
        /// The column.
        column: String,
        /// The value to subtract or the elements to remove.
        value: Expression,
    },
    /// `c = t + c`: prepending to a list.
    Prepend {
        /// The column.
        column: String,
        /// The elements to prepend.
        value: Expression,
    },
    /// `c[k] = t`
    Element {
        /// The column.
        column: String,
        /// Map key or list index.
        key: Expression,
        /// The element's new value.
        value: Expression,
    },
    /// `c.field = t`
    Field {
        /// The column.
        column: String,
        /// The user type's field.
        field: String,
        /// The field's new value.
        value: Expression,
    },
}

impl Assignment {
    /// The column that is changed.
    pub fn column(&self) -> &str {
        match self {
            Self::Set { column, .. }
            | Self::Add { column, .. }
            | Self::Subtract { column, .. }
            | Self::Prepend { column, .. }
            | Self::Element { column, .. }
            | Self::Field { column, .. } => column,
        }
    }
}

/// IF of an UPDATE or DELETE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IfClause {
    /// `IF EXISTS`
    Exists,
    /// `IF a = 1 AND …`, never empty.
    Conditions(Vec<Condition>),
}

/// One condition of IF.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// The column, element or field to test.
    pub target: Target,
    /// The test that the target must pass.
    pub test: ConditionTest,
}

/// The comparison that a condition applies to its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConditionTest {
    /// `= t`, `!= t`, `< t`, `CONTAINS t`, …; LIKE does not occur, CONTAINS only with whole columns.
    Compare {
        /// The operator.
        operator: Operator,
        /// The right side.
        value: Expression,
    },
    /// `IN (…)` or `IN ?`
    In(InValues),
}

/// A column, element or field that DELETE removes or an IF condition tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// `c`
    Column(String),
    /// `c[key]`
    Element {
        /// The column.
        column: String,
        /// Map key, set element or list index.
        key: Expression,
    },
    /// `c.field`
    Field {
        /// The column.
        column: String,
        /// The user type's field.
        field: String,
    },
}

impl Target {
    /// Returns the column that the target is or belongs to.
    pub fn column(&self) -> &str {
        match self {
            Self::Column(column) | Self::Element { column, .. } | Self::Field { column, .. } => {
                column
            }
        }
    }
}

/// `DELETE … FROM …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delete {
    /// The columns, elements and fields to delete; empty to delete whole rows.
    pub targets: Vec<Target>,
    /// The table.
    pub table: QualifiedName,
    /// USING, without TTL.
    pub using: Using,
    /// WHERE, never empty.
    pub where_clause: Vec<Relation>,
    /// IF.
    pub condition: Option<IfClause>,
}

/// `BEGIN … BATCH … APPLY BATCH`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// LOGGED unless written otherwise.
    pub kind: BatchKind,
    /// USING of the whole batch; a TTL parses here and is refused later.
    pub using: Using,
    /// Its statements in the order written; may be empty.
    pub statements: Vec<Modification>,
}

/// The kind of a batch, which determines its atomicity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BatchKind {
    /// Atomic: all statements are applied, or none.
    Logged,
    /// Not atomic across partitions.
    Unlogged,
    /// Counter updates; not atomic across partitions.
    Counter,
}

/// A statement that is allowed in a batch or a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Modification {
    /// `INSERT INTO …`
    Insert(Box<Insert>),
    /// `UPDATE …`
    Update(Box<Update>),
    /// `DELETE … FROM …`
    Delete(Box<Delete>),
}

impl Modification {
    /// Returns its USING clause.
    pub const fn using(&self) -> &Using {
        match self {
            Self::Insert(insert) => &insert.using,
            Self::Update(update) => &update.using,
            Self::Delete(delete) => &delete.using,
        }
    }

    /// The table it writes.
    pub fn table(&self) -> &QualifiedName {
        match self {
            Self::Insert(insert) => &insert.table,
            Self::Update(update) => &update.table,
            Self::Delete(delete) => &delete.table,
        }
    }
}
