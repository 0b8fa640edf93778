//! Generates random SELECT statements, and computes their expected results from the model.

use crate::model::{Ambiguous, Datum, LiveCell, Model, PARTITIONS, Row, Rows, TimeSpan};
use crate::statements::{random_rows, rows_cql};
use quorate_client::proto::Value;
use quorate_tests::{Random, integer, text};

const COLUMNS: &str =
    "p, c1, c2, s, v, w, writetime(s), writetime(v), writetime(w), to_json(e), to_json(m)";

/// A SELECT.
#[derive(Debug, Clone)]
pub(crate) enum Query {
    Partition {
        partition: i32,
        rows: Rows,
        reversed: bool,
        limit: Option<usize>,
    },
    Several(Vec<i32>),
    Everything {
        per_partition: Option<usize>,
        limit: Option<usize>,
    },
    Distinct,
    Count(i32),
    /// A filtered scan of all rows. If the flag is true, it selects only their count.
    Filtered(Filter, bool),
}

/// A row filter for ALLOW FILTERING.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Filter {
    None,
    Static(i32),
    Above(i32),
    Contains(i32),
    Entry(i32, i32),
}

impl Filter {
    fn any(random: &mut Random) -> Self {
        let small = i32::try_from(random.below(5)).unwrap_or(0);
        match random.below(6) {
            0 => Self::None,
            1 => Self::Static(small),
            2 | 3 => Self::Above(20 * small - 50),
            4 => Self::Contains(small),
            _ => Self::Entry(small, small + 2),
        }
    }

    fn cql(self) -> String {
        let condition = match self {
            Self::None => return String::new(),
            Self::Static(number) => format!("s > {number}"),
            Self::Above(number) => format!("v > {number}"),
            Self::Contains(element) => format!("e CONTAINS {element}"),
            Self::Entry(key, value) => format!("m[{key}] = {value}"),
        };
        format!(" WHERE {condition} ALLOW FILTERING")
    }

    fn accepts(self, row: &Row) -> bool {
        let above = |found: &LiveCell, least: i32| match found {
            Some((Datum::Number(number), _)) => *number > least,
            _ => false,
        };
        match self {
            Self::None => true,
            Self::Static(number) => above(&row.s, number),
            Self::Above(number) => above(&row.v, number),
            Self::Contains(element) => row.e.contains(&element),
            Self::Entry(key, value) => row.m.contains(&(key, value)),
        }
    }
}

impl Query {
    /// Returns a query for a whole partition, in either order.
    pub(crate) const fn whole(partition: i32, reversed: bool) -> Self {
        Self::Partition {
            partition,
            rows: Rows::All,
            reversed,
            limit: None,
        }
    }

    /// Returns a random query.
    pub(crate) fn any(random: &mut Random) -> Self {
        let partition = i32::try_from(random.below(5)).unwrap_or(0);
        match random.below(15) {
            12..=14 => Self::Filtered(Filter::any(random), random.one_in(2)),
            0 => Self::Distinct,
            1 => Self::Count(partition),
            2 | 3 => Self::Everything {
                per_partition: some_limit(random),
                limit: some_limit(random),
            },
            4 => Self::Several(
                (0..PARTITIONS)
                    .filter(|_| random.one_in(2))
                    .chain([partition])
                    .collect(),
            ),
            _ => Self::Partition {
                partition,
                rows: random_rows(random),
                reversed: random.one_in(2),
                limit: some_limit(random),
            },
        }
    }

    pub(crate) fn cql(&self) -> String {
        let limited =
            |limit: &Option<usize>| limit.map_or_default(|limit| format!(" LIMIT {limit}"));
        match self {
            Self::Partition {
                partition,
                rows,
                reversed,
                limit,
            } => {
                let order = if *reversed {
                    " ORDER BY c1 DESC, c2 ASC"
                } else {
                    ""
                };
                let rows = rows_cql(rows);
                format!(
                    "SELECT {COLUMNS} FROM shop.model WHERE p = {partition}{rows}{order}{}",
                    limited(limit)
                )
            }
            Self::Several(partitions) => {
                let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
                format!(
                    "SELECT {COLUMNS} FROM shop.model WHERE p IN ({})",
                    partitions.join(", ")
                )
            }
            Self::Everything {
                per_partition,
                limit,
            } => {
                let per_partition =
                    per_partition.map_or_default(|limit| format!(" PER PARTITION LIMIT {limit}"));
                format!(
                    "SELECT {COLUMNS} FROM shop.model{per_partition}{}",
                    limited(limit)
                )
            }
            Self::Filtered(filter, is_count) => {
                let what = if *is_count { "count(*)" } else { COLUMNS };
                format!("SELECT {what} FROM shop.model{}", filter.cql())
            }
            Self::Distinct => "SELECT DISTINCT p, s FROM shop.model".to_owned(),
            Self::Count(partition) => {
                format!("SELECT count(*) FROM shop.model WHERE p = {partition}")
            }
        }
    }

    /// Returns the partitions that the query reads.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        match self {
            Self::Partition { partition, .. } | Self::Count(partition) => vec![*partition],
            Self::Several(partitions) => {
                let mut partitions = partitions.clone();
                partitions.sort_unstable();
                partitions.dedup();
                partitions
            }
            Self::Everything { .. } | Self::Distinct | Self::Filtered(..) => Model::in_ring_order(),
        }
    }

    /// Returns the expected rows according to the model.
    pub(crate) fn answer(
        &self,
        model: &Model,
        now: TimeSpan,
    ) -> Result<Vec<Vec<Value>>, Ambiguous> {
        let mut rows = Vec::new();
        for partition in self.partitions() {
            let wanted = match self {
                Self::Partition { rows, .. } => rows,
                _ => &Rows::All,
            };
            let mut found = model.read(partition, wanted, now)?;
            match self {
                Self::Partition { reversed: true, .. } => found.reverse(),
                Self::Everything {
                    per_partition: Some(limit),
                    ..
                } => found.truncate(*limit),
                Self::Distinct => found.truncate(1),
                Self::Filtered(filter, _) => found.retain(|row| filter.accepts(row)),
                _ => {}
            }
            rows.extend(found.into_iter().map(|row| (partition, row)));
        }
        Ok(match self {
            Self::Count(_) | Self::Filtered(_, true) => {
                vec![vec![integer(i64::try_from(rows.len()).unwrap_or(i64::MAX))]]
            }
            Self::Distinct => {
                let pairs = rows
                    .iter()
                    .map(|(partition, row)| vec![integer(*partition), value(&row.s)]);
                pairs.collect()
            }
            Self::Partition { limit, .. } | Self::Everything { limit, .. } => {
                rows.truncate(limit.unwrap_or(usize::MAX));
                rows.iter()
                    .map(|(partition, row)| shown(*partition, row))
                    .collect()
            }
            Self::Several(_) | Self::Filtered(_, false) => rows
                .iter()
                .map(|(partition, row)| shown(*partition, row))
                .collect(),
        })
    }
}

fn some_limit(random: &mut Random) -> Option<usize> {
    random
        .one_in(3)
        .then(|| usize::try_from(random.below(8)).unwrap_or(0) + 1)
}

fn value(found: &LiveCell) -> Value {
    match found {
        None => Value::default(),
        Some((Datum::Number(number), _)) => integer(*number),
        Some((Datum::Text(words), _)) => text(words.clone()),
    }
}

fn written_at(found: &LiveCell) -> Value {
    found
        .as_ref()
        .map_or_else(Value::default, |(_, timestamp)| integer(*timestamp))
}

fn shown(partition: i32, row: &Row) -> Vec<Value> {
    let first = row
        .key
        .map_or_else(Value::default, |(first, _)| integer(first));
    let second = row
        .key
        .map_or_else(Value::default, |(_, second)| text(second));
    let mut values = vec![integer(partition), first, second];
    values.extend([&row.s, &row.v, &row.w].map(value));
    values.extend([&row.s, &row.v, &row.w].map(written_at));
    let json = |open: char, items: Vec<String>, close: char| {
        text(if items.is_empty() {
            "null".to_owned()
        } else {
            format!("{open}{}{close}", items.join(", "))
        })
    };
    let elements = row.e.iter().map(ToString::to_string);
    values.push(json('[', elements.collect(), ']'));
    let entries = row
        .m
        .iter()
        .map(|(key, value)| format!("\"{key}\": {value}"));
    values.push(json('{', entries.collect(), '}'));
    values
}
