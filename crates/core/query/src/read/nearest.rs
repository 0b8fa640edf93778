//! Vector search (`ORDER BY v ANN OF ?`): validates the query, builds the request for replicas, and merges the
//! nearest rows from their replies.

use super::Shape;
use super::filter::{BoundFilter, accept_partition, accept_row, value_of};
use super::rows::entries_of;
use crate::budget::Budget;
use crate::error::invalid;
use crate::expr::{Expr, RowValues, Scope};
use crate::typing::{Compiler, Receiver, undefined_column};
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_cql::ast;
use quorate_cql::ast::Direction;
use quorate_data::key::row_suffix;
use quorate_data::read::{LiveCells, Nearest, NearestRows};
use quorate_data::vector::Similarity;
use quorate_data::{DataReply, EntryKind, PartitionData};
use quorate_types::sync::lock;
use quorate_types::{NowInSeconds, RequestError};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The maximum LIMIT of a vector search. All rows are returned in one page.
const LIMIT_MAX: u64 = 1_000;

/// A planned vector search.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) column: Column,
    similarity: Similarity,
    vector: Expr,
}

/// Compiles the vector search of a SELECT, or returns `None` if it has none.
pub(super) fn compile(
    compiler: &mut Compiler<'_>,
    select: &ast::Select,
    is_grouped: bool,
) -> Result<Option<Search>, RequestError> {
    let searches = select.order_by.iter();
    let mut searches = searches.filter_map(|one| Some((one, one.ann_of.as_ref()?)));
    let Some((ordering, vector)) = searches.next() else {
        return Ok(None);
    };
    let table = compiler.table;
    let column = table.column(&ordering.column);
    let column = column.ok_or_else(|| undefined_column(&ordering.column, table))?;
    let is_of_floats = matches!(&column.cql_type, CqlType::Vector(of, _) if **of == Scalar::Float);
    let rules = [
        (
            searches.next().is_some(),
            "Cannot specify more than one ANN ordering",
        ),
        (
            select.order_by.len() > 1,
            "ANN ordering does not support any other ordering",
        ),
        (
            ordering.direction == Direction::Descending,
            "Descending ANN ordering is not supported",
        ),
        (
            !is_of_floats,
            "ANN ordering is only supported on float vector indexes",
        ),
        (
            is_grouped || select.distinct,
            "Top-K queries can not be run with aggregation",
        ),
        (
            select.limit.is_none(),
            "Top-K queries must have a limit specified",
        ),
        (
            select.per_partition_limit.is_some(),
            "Top-K queries do not support per-partition limits",
        ),
    ];
    if let Some((_, broken)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
        return Err(invalid(broken));
    }
    let similarity = table
        .indexes_of(column)
        .find_map(|one| one.similarity(table));
    let similarity = similarity.ok_or_else(|| {
        invalid("ANN ordering by vector requires the column to be indexed, USING 'sai'")
    })?;
    let receiver = Receiver {
        name: &column.name,
        cql_type: &column.cql_type,
    };
    Ok(Some(Search {
        column: column.clone(),
        similarity,
        vector: compiler.term(vector, receiver)?,
    }))
}

impl Shape {
    /// Returns the request for the `limit` nearest rows, if the query is a vector search.
    pub(super) fn nearest(
        &self,
        limit: u64,
        scope: &mut Scope<'_>,
    ) -> Result<Option<Box<Nearest>>, RequestError> {
        let Some(search) = &self.search else {
            return Ok(None);
        };
        if limit > LIMIT_MAX {
            return Err(invalid(format!(
                "Use of ANN OF in an ORDER BY clause requires a LIMIT that is not greater than {LIMIT_MAX}"
            )));
        }
        let vector = value_of(&search.column, "value", &search.vector, scope)?;
        let numbers = || {
            vector
                .as_chunks()
                .0
                .iter()
                .map(|one| f32::from_be_bytes(*one))
        };
        if vector.is_empty() || !numbers().all(f32::is_finite) {
            return Err(invalid("ANN OF needs a vector of finite numbers"));
        }
        if search.similarity == Similarity::Cosine && numbers().all(|number| number == 0.0) {
            return Err(invalid(
                "Zero vectors cannot be queried with cosine similarity",
            ));
        }
        Ok(Some(Box::new(Nearest {
            column: search.column.id,
            similarity: search.similarity,
            vector,
            count: limit as u32,
        })))
    }
}

/// The filters of a vector search. A row that fails them must not displace another of the nearest rows.
#[derive(Debug)]
pub struct Filters {
    shape: Arc<Shape>,
    filters: Vec<BoundFilter>,
    now: NowInSeconds,
    budget: Mutex<Budget<'static>>,
}

impl Filters {
    /// Returns the suffixes of the live rows that fail a filter.
    ///
    /// # Errors
    /// Fails if a row is corrupt.
    pub fn failing(&self, partition: &PartitionData) -> Result<BTreeSet<Bytes>, RequestError> {
        let (shape, filters, now) = (&self.shape, &self.filters, self.now);
        let mut failing = BTreeSet::new();
        if filters.is_empty() {
            return Ok(failing);
        }
        let (mut shared, mut row) = (
            shape.partition_values(&partition.key)?,
            LiveCells::default(),
        );
        if let Some(entry) = entries_of(partition, EntryKind::Static).next()
            && shape.load_visible(entry, now, &mut row)?
        {
            shape.add_cells(&row, now, &mut shared)?;
        }
        let budget = lock(&self.budget);
        let is_accepted = accept_partition(filters, &shared, &budget)?;
        let mut values = RowValues::default();
        for entry in entries_of(partition, EntryKind::Row) {
            if !shape.load_visible(entry, now, &mut row)? {
                continue;
            }
            let framed = entry.suffix.get(1..).unwrap_or_default();
            budget.work(framed.len())?;
            values.cells.clone_from(&shared.cells);
            shape.add_clustering(framed, 0, &mut values)?;
            shape.add_cells(&row, now, &mut values)?;
            if !(is_accepted && accept_row(filters, &values, &budget)?) {
                failing.insert(row_suffix(framed));
            }
        }
        Ok(failing)
    }
}

/// Collects the nearest rows from replies. There are several replies if IN lists several partitions, and the
/// reply to a serial read contains all rows of its partition.
#[derive(Debug)]
pub(super) struct NearestCollector {
    pub(super) filters: Arc<Filters>,
    pub(super) rows: NearestRows,
}

impl NearestCollector {
    pub(super) fn new(
        shape: &Arc<Shape>,
        wanted: &Nearest,
        filters: Vec<BoundFilter>,
        now: NowInSeconds,
        budget: Budget<'static>,
    ) -> Box<Self> {
        let shape = Arc::clone(shape);
        Box::new(Self {
            filters: Arc::new(Filters {
                shape,
                filters,
                now,
                budget: Mutex::new(budget),
            }),
            rows: NearestRows::new(wanted),
        })
    }

    pub(super) fn take(&mut self, reply: &DataReply) -> Result<(), RequestError> {
        let Self { filters, rows } = self;
        // Only a serial read stops early. The rest would come from a later version of the partition, so the
        // combined result would match neither version.
        if reply.stopped_at.is_some() {
            return Err(invalid(
                "A Top-K query at a serial consistency level cannot read this many rows \
                 atomically: restrict the clustering columns, or use QUORUM",
            ));
        }
        rows.take(reply, filters.now, |rows| filters.failing(rows))
    }
}
