//! Generates the clients' CQL statements, with their bind values and the cells that they write or read.

use crate::history::Register;
use crate::plan::{COLUMNS, Plan, TablePlan};
use crate::rng::Rng;
use quorate_query::BoundValue;

/// An INSERT, UPDATE or DELETE.
#[derive(Debug, Clone)]
pub(crate) struct Modification {
    /// The CQL text.
    pub(crate) text: String,
    /// One value for each bind marker.
    pub(crate) values: Vec<BoundValue>,
    /// The cells that the statement writes.
    pub(crate) cells: Vec<(Register, Option<i64>)>,
}

/// A SELECT.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    /// The CQL text.
    pub(crate) text: String,
    /// One value for each bind marker.
    pub(crate) values: Vec<BoundValue>,
    /// The cells that the statement reads.
    pub(crate) cells: Vec<Register>,
    /// Whether the rows have a clustering key.
    pub(crate) is_clustered: bool,
    /// Whether the result may leave out rows that have values in these cells.
    pub(crate) is_filtered: bool,
}

impl Selection {
    /// Returns a query without bind markers and filters.
    pub(crate) const fn new(text: String, cells: Vec<Register>, is_clustered: bool) -> Self {
        Self {
            text,
            values: Vec::new(),
            cells,
            is_clustered,
            is_filtered: false,
        }
    }
}

/// A generator of statements for a plan's tables.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Statements<'a> {
    plan: &'a Plan,
    keyspace: &'static str,
    /// The index by which cells name the plan's first table.
    first_table: usize,
}

/// The position of a row in a table.
#[derive(Debug, Clone, Copy)]
struct RowAddress<'a> {
    table: &'a TablePlan,
    number: usize,
    partition: i64,
    row: i64,
}

impl RowAddress<'_> {
    fn cell(self, column: usize) -> Register {
        Register {
            table: self.number,
            partition: self.partition,
            row: self.row,
            column,
        }
    }

    /// Returns the WHERE condition for the row's primary key, and its bind values.
    fn condition(self) -> (&'static str, Vec<BoundValue>) {
        if self.table.clustered {
            ("pk = ? AND ck = ?", integers(&[self.partition, self.row]))
        } else {
            ("pk = ?", integers(&[self.partition]))
        }
    }
}

fn integers(values: &[i64]) -> Vec<BoundValue> {
    values.iter().copied().map(BoundValue::Integer).collect()
}

impl<'a> Statements<'a> {
    /// Returns a generator for the tables of `plan`.
    pub(crate) const fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            keyspace: "ks",
            first_table: 0,
        }
    }

    /// Returns a generator of writes and reads for tables of the same shape in another keyspace.
    pub(crate) const fn in_keyspace(self, keyspace: &'static str, first_table: usize) -> Self {
        Self {
            keyspace,
            first_table,
            ..self
        }
    }

    /// Returns the CREATE statement of the ledger, a table whose rows are written once and deleted at most
    /// once.
    pub(crate) fn create_ledger(self) -> String {
        let gc_grace = self.plan.gc_grace.as_secs();
        format!(
            "CREATE TABLE IF NOT EXISTS ks.ledger (pk bigint PRIMARY KEY, v bigint, w bigint) \
             WITH gc_grace_seconds = {gc_grace}"
        )
    }

    /// Returns an INSERT of a new ledger row. The row is neither overwritten nor read before the end, so a
    /// write that a replica misses is not repaired by chance.
    pub(crate) fn put_in_ledger(self, fresh: i64) -> Modification {
        Modification {
            text: "INSERT INTO ks.ledger (pk, v) VALUES (?, ?)".to_owned(),
            values: integers(&[fresh, fresh]),
            cells: vec![(self.ledger_cell(fresh), Some(fresh))],
        }
    }

    /// Returns a DELETE of a ledger row.
    pub(crate) fn delete_from_ledger(self, key: i64) -> Modification {
        Modification {
            text: "DELETE FROM ks.ledger WHERE pk = ?".to_owned(),
            values: integers(&[key]),
            cells: vec![(self.ledger_cell(key), None)],
        }
    }

    const fn ledger_cell(self, key: i64) -> Register {
        Register {
            table: self.ledger(),
            partition: key,
            row: 0,
            column: 0,
        }
    }

    /// Returns a scan of the ledger, which may contain `cells`.
    pub(crate) fn select_ledger(cells: Vec<Register>) -> Selection {
        let text = "SELECT pk, v, writetime(v), w, writetime(w) FROM ks.ledger";
        Selection::new(text.to_owned(), cells, false)
    }

    /// Returns the table index of the ledger.
    pub(crate) const fn ledger(self) -> usize {
        self.plan.tables.len()
    }

    /// Returns the CREATE statement of a table.
    pub(crate) fn create_table(self, table: &TablePlan, read_repair: &str) -> String {
        let (key, order) = match (table.clustered, table.descending) {
            (false, _) => ("pk int PRIMARY KEY", ""),
            (true, false) => ("pk int, ck int", ""),
            (true, true) => ("pk int, ck int", " AND CLUSTERING ORDER BY (ck DESC)"),
        };
        let primary = if table.clustered {
            ", PRIMARY KEY (pk, ck)"
        } else {
            ""
        };
        format!(
            "CREATE TABLE IF NOT EXISTS ks.{} ({key}, v bigint, w bigint{primary}) \
             WITH read_repair = '{read_repair}' AND gc_grace_seconds = {}{order}",
            table.name,
            self.plan.gc_grace.as_secs()
        )
    }

    fn random_row(self, rng: &mut Rng) -> Option<RowAddress<'a>> {
        let number = rng.index(self.plan.tables.len());
        let table = self.plan.tables.get(number)?;
        let row = rng.below(self.plan.rows as u64) as i64;
        Some(RowAddress {
            table,
            number: self.first_table + number,
            partition: rng.below(self.plan.partitions as u64) as i64,
            row: if table.clustered { row } else { 0 },
        })
    }

    /// Returns a write of one or both columns. `fresh` supplies unique values.
    pub(crate) fn put(self, rng: &mut Rng, mut fresh: impl FnMut() -> i64) -> Option<Modification> {
        let address = self.random_row(rng)?;
        let both = rng.chance(0.4);
        let columns: Vec<usize> = if both { vec![0, 1] } else { vec![rng.index(2)] };
        let written: Vec<(usize, i64)> = columns.iter().map(|column| (*column, fresh())).collect();
        let cells = written
            .iter()
            .map(|(column, value)| (address.cell(*column), Some(*value)));
        let names: Vec<&str> = columns
            .iter()
            .filter_map(|column| COLUMNS.get(*column).copied())
            .collect();
        let new_values = written.iter().map(|(_, value)| BoundValue::Integer(*value));
        let name = format!("{}.{}", self.keyspace, address.table.name);
        let (text, values) = if rng.chance(0.5) {
            let (key, marks) = if address.table.clustered {
                ("pk, ck", "?, ?")
            } else {
                ("pk", "?")
            };
            let (_, mut values) = address.condition();
            values.extend(new_values);
            let more = ", ?".repeat(names.len());
            let columns = names.join(", ");
            (
                format!("INSERT INTO {name} ({key}, {columns}) VALUES ({marks}{more})"),
                values,
            )
        } else {
            let (condition, key) = address.condition();
            let mut values: Vec<BoundValue> = new_values.collect();
            values.extend(key);
            let sets: Vec<String> = names.iter().map(|name| format!("{name} = ?")).collect();
            (
                format!("UPDATE {name} SET {} WHERE {condition}", sets.join(", ")),
                values,
            )
        };
        let cells = cells.collect();
        Some(Modification {
            text,
            values,
            cells,
        })
    }

    /// Returns a DELETE of a cell, a row, a range of rows or a partition.
    pub(crate) fn delete(self, rng: &mut Rng) -> Option<Modification> {
        let address = self.random_row(rng)?;
        let name = format!("{}.{}", self.keyspace, address.table.name);
        let (condition, key) = address.condition();
        let kind = rng.below(if address.table.clustered { 4 } else { 2 });
        let (text, values, cells) = match kind {
            0 => {
                let column = rng.index(COLUMNS.len());
                let column_name = COLUMNS.get(column)?;
                let text = format!("DELETE {column_name} FROM {name} WHERE {condition}");
                (text, key, vec![address.cell(column)])
            }
            1 => {
                let text = format!("DELETE FROM {name} WHERE {condition}");
                (text, key, Self::cells_of(address, address.row, address.row))
            }
            2 => {
                let last = self.plan.rows - 1;
                let from = rng.between(0, last as u64) as i64;
                let to = rng.between(from as u64, last as u64) as i64;
                let text = format!("DELETE FROM {name} WHERE pk = ? AND ck >= ? AND ck <= ?");
                let values = integers(&[address.partition, from, to]);
                (text, values, Self::cells_of(address, from, to))
            }
            _ => {
                let text = format!("DELETE FROM {name} WHERE pk = ?");
                let cells = Self::cells_of(address, 0, self.plan.rows - 1);
                (text, integers(&[address.partition]), cells)
            }
        };
        let cells = cells.into_iter().map(|cell| (cell, None)).collect();
        Some(Modification {
            text,
            values,
            cells,
        })
    }

    /// Returns the cells of the rows `from` to `to` of a partition.
    fn cells_of(address: RowAddress<'_>, from: i64, to: i64) -> Vec<Register> {
        let (from, to) = if address.table.clustered {
            (from, to)
        } else {
            (0, 0)
        };
        (from..=to)
            .flat_map(|row| {
                let address = RowAddress { row, ..address };
                (0..COLUMNS.len()).map(move |column| address.cell(column))
            })
            .collect()
    }

    /// Returns a SELECT of a row, a slice, a partition or a whole table.
    pub(crate) fn select(self, rng: &mut Rng) -> Option<Selection> {
        let address = self.random_row(rng)?;
        let last = self.plan.rows - 1;
        let (condition, key) = address.condition();
        let (condition, values, cells) = match rng.below(4) {
            0 if address.table.clustered => {
                let from = rng.between(0, last as u64) as i64;
                let to = rng.between(from as u64, last as u64) as i64;
                let values = integers(&[address.partition, from, to]);
                let cells = Self::cells_of(address, from, to);
                ("pk = ? AND ck >= ? AND ck <= ?", values, cells)
            }
            1 => return self.select_all(address.number - self.first_table),
            2 => {
                let cells = Self::cells_of(address, 0, last);
                ("pk = ?", integers(&[address.partition]), cells)
            }
            _ => (
                condition,
                key,
                Self::cells_of(address, address.row, address.row),
            ),
        };
        let text = format!(
            "{} WHERE {condition}",
            select_from(self.keyspace, address.table)
        );
        let order = address.table.clustered && rng.chance(0.2);
        let order = if order && condition.starts_with("pk") {
            if rng.chance(0.5) {
                " ORDER BY ck ASC"
            } else {
                " ORDER BY ck DESC"
            }
        } else {
            ""
        };
        Some(Selection {
            values,
            ..Selection::new(text + order, cells, address.table.clustered)
        })
    }

    /// Returns a SELECT of a whole table.
    pub(crate) fn select_all(self, number: usize) -> Option<Selection> {
        let table = self.plan.tables.get(number)?;
        let cells = (0..self.plan.partitions).flat_map(|partition| {
            let address = RowAddress {
                table,
                number: self.first_table + number,
                partition,
                row: 0,
            };
            Self::cells_of(address, 0, self.plan.rows - 1)
        });
        Some(Selection::new(
            select_from(self.keyspace, table),
            cells.collect(),
            table.clustered,
        ))
    }
}

fn select_from(keyspace: &str, table: &TablePlan) -> String {
    let row = if table.clustered { "ck, " } else { "" };
    format!(
        "SELECT pk, {row}v, writetime(v), w, writetime(w) FROM {keyspace}.{}",
        table.name
    )
}
