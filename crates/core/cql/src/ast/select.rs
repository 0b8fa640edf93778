//! Syntax nodes for SELECT, its selectors, and the WHERE clause, which UPDATE and DELETE share.

use super::{Expression, InValues, Operator, QualifiedName};

/// `SELECT …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Select {
    /// Whether rows come back as one JSON text each.
    pub json: bool,
    /// Whether only distinct partitions are wanted.
    pub distinct: bool,
    /// The selection clause.
    pub selection: Selection,
    /// FROM.
    pub table: QualifiedName,
    /// WHERE, its relations joined by AND; empty when there is none.
    pub where_clause: Vec<Relation>,
    /// GROUP BY; columns, or functions of one.
    pub group_by: Vec<Expression>,
    /// ORDER BY.
    pub order_by: Vec<Ordering>,
    /// PER PARTITION LIMIT: an integer literal or a marker.
    pub per_partition_limit: Option<Expression>,
    /// LIMIT: an integer literal or a marker.
    pub limit: Option<Expression>,
    /// ALLOW FILTERING.
    pub allow_filtering: bool,
    /// USING MAX_STALENESS: a duration literal or a marker.
    pub max_staleness: Option<Expression>,
    /// USING TIMEOUT: a duration literal or a marker.
    pub timeout: Option<Expression>,
}

/// The selection clause of a SELECT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// `*`
    All,
    /// A list of selectors, never empty.
    Items(Vec<SelectItem>),
}

/// One selected expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectItem {
    /// The expression to evaluate.
    pub expression: Expression,
    /// `AS alias`.
    pub alias: Option<String>,
}

/// One relation of WHERE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Relation {
    /// `c = t`, `c > t`, `c LIKE t`, `c CONTAINS t`, `c CONTAINS KEY t`
    Column {
        /// The column.
        column: String,
        /// Any operator.
        operator: Operator,
        /// The right side.
        value: Expression,
    },
    /// `c IN (…)` or `c IN ?`
    In {
        /// The column.
        column: String,
        /// NOT IN.
        is_negated: bool,
        /// The right side.
        values: InValues,
    },
    /// `c IS NOT NULL`
    IsNotNull {
        /// The column.
        column: String,
    },
    /// `c[key] = t`
    Element {
        /// The column.
        column: String,
        /// Map key or list index.
        key: Expression,
        /// `=`, `!=` or a slice operator.
        operator: Operator,
        /// The right side.
        value: Expression,
    },
    /// `(a, b) > (t, u)`
    Columns {
        /// The columns, never empty; `(a) = (t)` is legal.
        columns: Vec<String>,
        /// `=`, `!=` or a slice operator.
        operator: Operator,
        /// A [`Expression::Tuple`] or a marker.
        value: Expression,
    },
    /// `(a, b) IN (…)` or `(a, b) IN ?`
    ColumnsIn {
        /// The columns, never empty.
        columns: Vec<String>,
        /// [`Expression::Tuple`]s or markers.
        values: InValues,
    },
    /// `token(a, b) > t`
    Token {
        /// The columns inside `token()`, never empty.
        columns: Vec<String>,
        /// `=`, `!=` or a slice operator.
        operator: Operator,
        /// The right side, often `token(…)` again.
        value: Expression,
    },
    /// `expr(index, t)`: a search in a custom index's own language.
    CustomIndex {
        /// The index.
        index: QualifiedName,
        /// The expression.
        value: Expression,
    },
}

impl Relation {
    /// The columns that it restricts.
    pub fn columns(&self) -> &[String] {
        match self {
            Self::Column { column, .. }
            | Self::In { column, .. }
            | Self::IsNotNull { column }
            | Self::Element { column, .. } => std::slice::from_ref(column),
            Self::Columns { columns, .. }
            | Self::ColumnsIn { columns, .. }
            | Self::Token { columns, .. } => columns,
            Self::CustomIndex { .. } => &[],
        }
    }
}

/// One part of ORDER BY.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ordering {
    /// The column.
    pub column: String,
    /// `ANN OF t`: by similarity to a vector instead of by value.
    pub ann_of: Option<Expression>,
    /// ASC unless DESC was written.
    pub direction: Direction,
}

/// Ascending or descending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// ASC
    Ascending,
    /// DESC
    Descending,
}

impl Direction {
    /// `ASC` or `DESC`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ascending => "ASC",
            Self::Descending => "DESC",
        }
    }
}
