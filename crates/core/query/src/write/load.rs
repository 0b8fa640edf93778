//! Compiles the rows of a bulk load into mutations. Unlike a statement, a load gives each cell its own timestamp and
//! expiry time.
//!
//! The rows come from a client, so every key and value is validated. Each row is compiled separately, so that an
//! invalid row does not affect the others.

mod cells;
mod counters;
mod row;

pub use row::{LoadCell, LoadElement, LoadMarker, LoadRow, RejectedRow};

use super::change::ListOrder;
use super::constraints::{self, Nulls};
use super::spill::Spill;
use super::{EXPIRY_SECS_MAX, Found, Stamp, TTL_SECS_MAX, check_timestamp};
use crate::budget::Budget;
use crate::error::invalid;
use crate::restrict::{Prefix, key_bytes};
use bytes::Bytes;
use cells::{validated, write_cell};
use quorate_cluster::{Column, Level, TableSchema};
use quorate_data::key::{header_suffix, row_suffix, static_suffix};
use quorate_data::spelling::{KeySpelling, Origin};
use quorate_data::{Expiring, Liveness, Mutation, PartitionData, Row};
use quorate_types::{NowInSeconds, RequestError, WriteTimestamp};
use quorate_value::Meter;
use std::cmp::Reverse;
use std::sync::Arc;

/// The maximum number of rows in one load request.
pub const LOAD_ROWS_MAX: usize = 1_024;
/// The margin above the longest TTL, for an expiry time that was computed from another clock.
const TTL_MARGIN_SECS: u32 = 86_400;

/// The table and the columns of a bulk load.
#[derive(Debug, Clone)]
pub struct LoadPlan {
    table: Arc<TableSchema>,
    /// The position in the table of each column that the load names.
    positions: Vec<usize>,
}

/// The times and the format level that all rows of a load share.
#[derive(Debug, Clone, Copy)]
pub struct LoadClock {
    /// The current time. The grace period of tombstones and expiring cells starts here, however old their timestamps are.
    pub now: NowInSeconds,
    /// The timestamp of all changes to a counter table.
    pub timestamp: WriteTimestamp,
    /// A later timestamp is rejected.
    pub timestamp_max: WriteTimestamp,
    /// The cluster's format level, which limits what mutations may contain.
    pub format_level: Level,
}

/// A validated primary key.
struct Key {
    partition: Bytes,
    /// The framed clustering, or `None` if the key identifies only a partition.
    clustering: Option<Bytes>,
    spelling: Option<KeySpelling>,
}

/// The static row and the regular row that one [`LoadRow`] writes.
#[derive(Default)]
struct Fragments {
    statics: Row,
    regulars: Row,
}

impl Fragments {
    const fn of(&mut self, column: &Column) -> &mut Row {
        if column.is_static() {
            &mut self.statics
        } else {
            &mut self.regulars
        }
    }
}

impl LoadPlan {
    /// Resolves the names of the columns to which [`LoadCell::column`] refers.
    pub fn new(table: Arc<TableSchema>, columns: &[String]) -> Result<Self, RequestError> {
        let positions = columns.iter().map(|name| {
            table.position(name).ok_or_else(|| {
                invalid(format!(
                    "Undefined column name {name:.256} in table {}",
                    table.full_name()
                ))
            })
        });
        let positions = positions.collect::<Result<_, _>>()?;
        Ok(Self { table, positions })
    }

    /// Compiles rows for an empty table, as [`Self::compile_row`] and [`Self::merge_partitions`] do.
    pub fn compile(
        &self,
        rows: &[LoadRow],
        now: WriteTimestamp,
    ) -> (Vec<Mutation>, Vec<RejectedRow>) {
        let clock = LoadClock {
            now: NowInSeconds((now.micros() / 1_000_000) as u32),
            timestamp: now,
            timestamp_max: WriteTimestamp::MAX,
            format_level: Level::NEWEST,
        };
        let (mut mutations, mut rejected) = (Vec::with_capacity(rows.len()), Vec::new());
        for (index, row) in rows.iter().enumerate() {
            match self
                .compile_row(index, row, clock, &Found::default(), &Budget::default())
                .unwrap_or_else(|error| Err(RejectedRow::invalid(index, &error)))
            {
                Ok(mutation) => mutations.push(mutation),
                Err(rejection) => rejected.push(rejection),
            }
        }
        (self.merge_partitions(mutations), rejected)
    }

    /// Compiles the row at `index` of a request. `found` must hold the reply to [`Self::counter_read`].
    ///
    /// # Errors
    /// The outer error is a timeout or an overload. It fails the request, because a retry may write the row.
    pub fn compile_row(
        &self,
        index: usize,
        row: &LoadRow,
        clock: LoadClock,
        found: &Found,
        budget: &Budget<'_>,
    ) -> Result<Result<Mutation, RejectedRow>, RequestError> {
        let mark = budget.used();
        let compiled = self.key(row, budget).and_then(|mut key| {
            if clock.format_level < Level::SPELLINGS {
                key.spelling = None;
            }
            let mutation = if self.table.is_counter() {
                self.counter_mutation(&key, row, clock, found)
            } else {
                self.plain_mutation(&key, row, clock, budget).map(Some)
            }?;
            if let Some(mutation) = &mutation
                && self.table.has_constraints()
            {
                constraints::check(&self.table, mutation, Nulls::Deleted, budget)?;
            }
            Ok(mutation)
        });
        // The caller reserves the mutation.
        budget.free_to(mark);
        budget.trim();
        match compiled {
            Ok(mutation) => Ok(mutation.ok_or_else(|| RejectedRow {
                row: index,
                reason: "a counter does not have the expected value".to_owned(),
                counter_changed: true,
            })),
            Err(error @ RequestError::Invalid(_)) => Ok(Err(RejectedRow::invalid(index, &error))),
            Err(error) => Err(error),
        }
    }

    /// Merges consecutive mutations of the same partition, and drops empty ones.
    pub fn merge_partitions(&self, mutations: Vec<Mutation>) -> Vec<Mutation> {
        let partitions = mutations
            .into_iter()
            .map(|Mutation { key, entries, .. }| PartitionData { key, entries });
        Mutation::of_pages(self.table.id, self.table.epoch, partitions.collect()).collect()
    }

    fn key(&self, row: &LoadRow, budget: &Budget<'_>) -> Result<Key, RequestError> {
        let table = &self.table;
        let (given, least) = (row.key.len(), table.partition_key().len());
        let most = least + table.clustering().len();
        let is_open = table.has_open_clustering() && (least..most).contains(&given);
        if given != least && given != most && !is_open {
            return Err(invalid(format!(
                "the key has {given} values, but the partition key has {least} columns and the primary key has {most}"
            )));
        }
        let columns = table.partition_key().iter().chain(table.clustering());
        let values = columns
            .zip(&row.key)
            .map(|(column, value)| {
                if value.len() > usize::from(u16::MAX) {
                    // Its length is rejected below, which is cheaper than sorting it first.
                    return Ok(value.clone());
                }
                validated(&column.cql_type, value, budget)
                    .map_err(|error| in_column(column, &error))
            })
            .collect::<Result<Vec<_>, _>>()?;
        let (partition, clustering) = values.split_at(least);
        let mut prefix = Prefix::of_values(table.clustering(), clustering, budget)?;
        if table.is_compact && given == most && clustering.len() == 1 && prefix.is_empty() {
            return Err(invalid(
                "the clustering column of a COMPACT STORAGE table cannot be empty",
            ));
        }
        Ok(Key {
            partition: key_bytes(partition)?,
            spelling: prefix.spelling.take(),
            clustering: (given == most || given > least).then(|| prefix.into_row()),
        })
    }

    fn column(&self, cell: &LoadCell) -> Result<&Column, RequestError> {
        let position = self.positions.get(cell.column as usize);
        match position.and_then(|position| self.table.columns().get(*position)) {
            Some(column) if column.is_primary_key() => Err(in_column(
                column,
                &invalid("a primary key column cannot have a cell"),
            )),
            Some(column) => Ok(column),
            None => Err(invalid(format!(
                "a cell has the column index {}, but the request names {} columns",
                cell.column,
                self.positions.len()
            ))),
        }
    }

    fn plain_mutation(
        &self,
        key: &Key,
        row: &LoadRow,
        clock: LoadClock,
        budget: &Budget<'_>,
    ) -> Result<Mutation, RequestError> {
        let mut fragments = Fragments::default();
        fragments.regulars.cells.reserve(row.cells.len());
        let (mut static_spill, mut regular_spill) = (Spill::default(), Spill::default());
        for cell in &row.cells {
            let column = self.column(cell)?;
            let spill = if column.is_static() {
                &mut static_spill
            } else {
                &mut regular_spill
            };
            let target = (fragments.of(column), spill);
            clock
                .stamp(cell.timestamp, cell.expires_at)
                .and_then(|stamp| write_cell(column, cell, stamp, budget, target))
                .map_err(|error| in_column(column, &error))?;
        }
        // As with INSERT, rows of a compact table have no marker unless the table has no regular columns.
        if let Some(marker) = row.marker
            && (!self.table.is_compact || self.table.regulars().is_empty())
        {
            let Stamp {
                timestamp,
                expiring,
                ..
            } = clock.stamp(marker.timestamp, marker.expires_at)?;
            fragments.regulars.liveness = Some(Liveness {
                timestamp,
                expiring,
            });
        }
        let deletion = row.deleted_at.map(|timestamp| clock.stamp(timestamp, None));
        let mut mutation = self.mutation(key, fragments, deletion.transpose()?)?;
        if let Some(cells) = static_spill.finish(budget)? {
            mutation.insert_encoded(static_suffix(), cells);
        }
        // The last chunk is in the fragments, so a key without a clustering has been rejected.
        if let Some((cells, clustering)) =
            regular_spill.finish(budget)?.zip(key.clustering.as_ref())
        {
            mutation.insert_encoded(row_suffix(clustering), cells);
        }
        Ok(mutation)
    }

    fn mutation(
        &self,
        key: &Key,
        fragments: Fragments,
        deletion: Option<Stamp>,
    ) -> Result<Mutation, RequestError> {
        let Fragments {
            statics,
            mut regulars,
        } = fragments;
        let mut mutation = Mutation::new(self.table.id, self.table.epoch, key.partition.clone());
        let deletion = deletion.map(Stamp::tombstone);
        if key.clustering.is_some() && !self.table.clustering().is_empty() {
            regulars.deletion = deletion;
        } else if deletion.is_some() {
            mutation.insert(
                header_suffix(),
                &Row {
                    deletion,
                    ..Row::default()
                },
            );
        }
        if !statics.is_empty() {
            mutation.insert(static_suffix(), &sorted(statics));
        }
        if !regulars.is_empty() {
            let clustering = key.clustering.as_ref().ok_or_else(|| {
                invalid("a row marker or a regular cell needs the clustering columns in the key")
            })?;
            if let Some(spelling) = &key.spelling {
                spelling.add_to(&mut regulars, Origin::Copy);
            }
            mutation.insert(row_suffix(clustering), &sorted(regulars));
        }
        Ok(mutation)
    }
}

impl LoadClock {
    /// Validates a timestamp and an expiry time.
    fn stamp(self, timestamp: i64, expires_at: Option<u32>) -> Result<Stamp, RequestError> {
        let checked = WriteTimestamp::new(timestamp).map_err(|error| invalid(error.to_string()))?;
        check_timestamp(checked, self.timestamp_max)?;
        Ok(Stamp {
            timestamp,
            expiring: expires_at.map(|expiry| self.expiring(expiry)).transpose()?,
            now: self.now,
            list_order: ListOrder::default(),
            keeps_spelling: self.format_level >= Level::SPELLINGS,
        })
    }

    /// Counts the TTL from now. An expired cell acts as a tombstone from `expiry - ttl`, and if that time preceded a
    /// repair watermark, the cell could be purged before every replica had received it.
    fn expiring(self, expiry: u32) -> Result<Expiring, RequestError> {
        let expiry = expiry.max(self.now.0);
        let ttl = (expiry - self.now.0).max(1);
        if expiry > EXPIRY_SECS_MAX || ttl > TTL_SECS_MAX.unsigned_abs() + TTL_MARGIN_SECS {
            return Err(invalid(format!(
                "the expiry time {expiry} is too far in the future; the maximum TTL is {TTL_SECS_MAX} seconds"
            )));
        }
        Ok(Expiring { ttl, expiry })
    }
}

/// Sorts a row into encoding order, and keeps the newest deletion of each column.
fn sorted(mut row: Row) -> Row {
    row.cells
        .sort_unstable_by(|a, b| (a.column, &a.path).cmp(&(b.column, &b.path)));
    row.column_deletions
        .sort_unstable_by_key(|(column, tombstone)| (*column, Reverse(*tombstone)));
    row.column_deletions.dedup_by_key(|(column, _)| *column);
    row
}

fn in_column(column: &Column, error: &RequestError) -> RequestError {
    match error {
        RequestError::Invalid(_) => invalid(format!("column {:.256}: {error}", column.name)),
        other => other.clone(),
    }
}
