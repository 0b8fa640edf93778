//! Materialized view definitions. A view is a table of view entries, each of which refers to a row of the base
//! table.
//!
//! A view is a [`TableSchema`] with a [`View`], and is stored, streamed, repaired and purged like any table.
//! `quorate_query::view` defines the entries; the node writes them and follows them to base rows.
//!
//! # Invariants
//!
//! * **VW1** A view's base is a table of the same keyspace, and not a view. Each column of the view is the base
//!   table's column with the same ID.
//! * **VW2** No replica accepts a client's write to the base table that was planned before the view was created,
//!   because that write has no view entries.

use crate::{Property, TableDirectory, TableSchema};
use bytes::Bytes;
use quorate_data::ColumnId;
use quorate_types::{Epoch, HostId, TableId, Token, TokenRange};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The definition that makes a table a materialized view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// The table whose rows it shows.
    pub base: TableId,
    /// That table's name: its permissions are the view's.
    pub base_name: String,
    /// The epoch at which the view was created. Writes planned from then on include view entries.
    pub created: Epoch,
    /// `SELECT *`: columns that the base gets, the view gets too.
    pub has_all_columns: bool,
    /// Its WHERE, in the order written.
    pub conditions: Vec<ViewCondition>,
    /// The progress of the view build: existing base rows up to this token have their view entries.
    pub built_through: Option<Token>,
}

/// One relation of a view's WHERE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewCondition {
    /// One column, or clustering columns that follow one another.
    pub columns: Vec<ColumnId>,
    /// The comparison operator.
    pub test: ViewTest,
    /// The operands. Each tuple has one value per column.
    pub tuples: Vec<Vec<Bytes>>,
}

/// The comparison operator of a [`ViewCondition`].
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
    /// The ID of the base table that the statement was planned for, which excludes a newer table of the same name.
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

/// A change to a materialized view.
#[derive(Debug, Clone, PartialEq)]
pub enum ViewChange {
    /// CREATE MATERIALIZED VIEW.
    Create {
        /// The view definition as written.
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
    /// Reports the progress of a view build.
    Built {
        /// The view's ID.
        view: TableId,
        /// [`View::created`]: another view may have got its id since.
        created: Epoch,
        /// Base rows up to this token have their view entries.
        through: Token,
    },
    /// Like [`Self::Built`], for a build that left out a minority of the replicas. They must catch up.
    BuiltWithout {
        /// The view's ID.
        view: TableId,
        /// See [`View::created`].
        created: Epoch,
        /// The rows of the other replicas up to this token have their view entries.
        through: Token,
        /// The nodes that were neither read nor written.
        absent: BTreeSet<HostId>,
    },
}

impl View {
    /// Returns the token range whose base rows may still lack view entries, or `None` if the view is built.
    pub fn unbuilt(&self) -> Option<TokenRange> {
        let start = self.built_through.map_or(i64::MIN, Token::value);
        TokenRange::new(start, Token::MAX)
    }
}

impl ViewTest {
    /// Evaluates the test, given the ordering of a value relative to each operand.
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

    /// Returns the operator as CQL text.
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

impl TableDirectory {
    /// Returns the views of a table that were created after `epoch`. A write planned at that epoch has no entries
    /// for them (**VW2**).
    pub fn views_since(
        &self,
        base: TableId,
        epoch: Epoch,
    ) -> impl Iterator<Item = &Arc<TableSchema>> {
        let is_later = move |view: &Arc<View>| view.created > epoch;
        let views = self.views_of(base).iter();
        views.filter(move |table| table.view.as_ref().is_some_and(is_later))
    }
}
