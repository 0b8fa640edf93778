//! Materialized views as the metadata knows them: tables that hold pointers to the rows of another one.
//!
//! A view is a [`TableSchema`] with a [`View`]: it is stored, moved, compared and swept as any table. What its pointers are is
//! decided in `quorate_query::view`, who writes and follows them in the node.
//!
//! # Invariants
//!
//! * **VW1** A view's base is a table of its keyspace, and no view. Each column of the view is the base's column of that id.
//! * **VW2** No replica takes a client's write of the base that was planned before the view was made: it has no pointers.

use crate::Metadata;
use crate::Property;
use crate::TableSchema;
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_types::Epoch;
use quorate_types::TableId;
use quorate_types::Token;
use quorate_types::TokenRange;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What makes a table a view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// The table whose rows it shows.
    pub base: TableId,
    /// That table's name: its permissions are the view's.
    pub base_name: String,
    /// The epoch that made it: what is planned from then on writes pointers.
    pub created: Epoch,
    /// `SELECT *`: columns that the base gets, the view gets too.
    pub has_all_columns: bool,
    /// Its WHERE, in the order written.
    pub conditions: Vec<ViewCondition>,
    /// The rows that the base had before have their pointers up to this token.
    pub built_through: Option<Token>,
}

/// One relation of a view's WHERE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewCondition {
    /// One column, or clustering columns that follow one another.
    pub columns: Vec<ColumnId>,
    /// How they are compared.
    pub test: ViewTest,
    /// With what: each has a value for each column.
    pub tuples: Vec<Vec<Bytes>>,
}

/// How the columns of a [`ViewCondition`] are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ViewTest {
    /// `IS NOT NULL`
    NotNull,
    /// `=`
    Equal,
    /// `IN`
    In,
    /// `NOT IN`
    NotIn,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

/// A CREATE MATERIALIZED VIEW as written, its WHERE resolved.
#[derive(Debug, Clone, PartialEq)]
pub struct ViewDefinition {
    /// Chosen by the proposer; a property `id` overrides it.
    pub id: TableId,
    /// Its name, in the keyspace of its base.
    pub name: String,
    /// The table that it was planned for: not another one that got its name meanwhile.
    pub base: TableId,
    /// The names of the selected columns; `None`: `*`.
    pub selected: Option<Vec<String>>,
    /// WHERE.
    pub conditions: Vec<ViewCondition>,
    /// The names in the partition key, in order.
    pub partition_key: Vec<String>,
    /// The names of the clustering columns, in order.
    pub clustering: Vec<String>,
    /// WITH CLUSTERING ORDER BY, in the order written: name, descending.
    pub clustering_order: Vec<(String, bool)>,
    /// The properties after WITH, as written, by lower case name.
    pub options: BTreeMap<String, Property>,
}

/// What becomes of materialized views.
#[derive(Debug, Clone, PartialEq)]
pub enum ViewChange {
    /// CREATE MATERIALIZED VIEW.
    Create {
        /// What was written.
        definition: ViewDefinition,
        /// Whether an existing one is no error.
        if_not_exists: bool,
    },
    /// ALTER MATERIALIZED VIEW.
    Alter {
        /// The view's keyspace.
        keyspace: String,
        /// The view.
        name: String,
        /// The properties as written, by lower case name.
        options: BTreeMap<String, Property>,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// DROP MATERIALIZED VIEW.
    Drop {
        /// The view's keyspace.
        keyspace: String,
        /// The view.
        name: String,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// Whoever builds a view has come so far.
    Built {
        /// Which view.
        view: TableId,
        /// [`View::created`]: another view may have got its id since.
        created: Epoch,
        /// Rows of the base up to this token have their pointers.
        through: Token,
    },
}

impl View {
    /// The tokens of the base whose rows may still lack pointers; `None`: it is built.
    pub fn unbuilt(&self) -> Option<TokenRange> {
        let start = self.built_through.map_or(i64::MIN, Token::value);
        TokenRange::new(start, Token::MAX)
    }
}

impl ViewTest {
    /// Whether it holds of a value that compares so with each of those that were written.
    pub fn holds(self, mut orders: impl Iterator<Item = Ordering>) -> bool {
        match self {
            Self::NotNull => true,
            Self::Equal | Self::In => orders.any(Ordering::is_eq),
            Self::NotIn => orders.all(Ordering::is_ne),
            Self::Less => orders.all(Ordering::is_lt),
            Self::LessOrEqual => orders.all(Ordering::is_le),
            Self::Greater => orders.all(Ordering::is_gt),
            Self::GreaterOrEqual => orders.all(Ordering::is_ge),
        }
    }

    /// As CQL says it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotNull => "IS NOT NULL",
            Self::Equal => "=",
            Self::In => "IN",
            Self::NotIn => "NOT IN",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }
}

impl Metadata {
    /// The views of a table that were made after `epoch`: a write that was planned then has no pointers for them (**VW2**).
    pub fn views_since(
        &self,
        base: TableId,
        epoch: Epoch,
    ) -> impl Iterator<Item = &Arc<TableSchema>> {
        let is_later = move |view: &Arc<View>| view.created > epoch;
        let views = self.views_of(base).iter();
        views.filter(move |table| table.view.as_ref().is_some_and(is_later))
    }

    /// Every view there is, with what makes it one.
    pub fn views(&self) -> impl Iterator<Item = (&Arc<TableSchema>, &View)> {
        let keyspaces = self.keyspaces.values();
        let tables = keyspaces.flat_map(|keyspace| keyspace.tables.values());
        tables.filter_map(|table| Some((table, table.view.as_deref()?)))
    }
}
