//! The SELECT statements that read a table with its cell times, and the order of its rows.

use crate::schema::SourceTable;
use bytes::Bytes;
use quorate_cluster::Column;
use quorate_query::{LoadCell, LoadElement};
use quorate_types::Token;
use quorate_value::text::format_literal;
use quorate_value::{CqlType, Scalar, partition_key, quoted_name};
use std::cmp::Ordering;
use std::ops::RangeInclusive;

/// The layout of a result row: the server's clock, the key columns, and then each other column followed by its
/// WRITETIME and TTL, if the server can return them.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The qualified and quoted table name.
    pub(crate) table: String,
    /// The partition key columns, followed by the clustering columns.
    pub(crate) key: Vec<Column>,
    pub(crate) partition_key_len: usize,
    /// The static and regular columns. [`LoadCell::column`] is an index into this list.
    pub(crate) columns: Vec<Column>,
    pub(crate) default_ttl: i32,
    pub(crate) has_element_times: bool,
    pub(crate) has_frozen_times: bool,
    pub(crate) has_counter_times: bool,
}

impl Layout {
    /// Returns the layout for reading `table` from the source.
    pub fn new(table: &SourceTable) -> Self {
        let schema = &table.schema;
        let (keyspace, name) = (quoted_name(&schema.keyspace), quoted_name(&schema.name));
        Self {
            table: format!("{keyspace}.{name}"),
            key: [schema.partition_key(), schema.clustering()].concat(),
            partition_key_len: schema.partition_key().len(),
            columns: [schema.statics(), schema.regulars()].concat(),
            default_ttl: schema.options.default_time_to_live,
            has_element_times: table.has_element_times,
            has_frozen_times: table.has_frozen_times,
            has_counter_times: false,
        }
    }

    /// Returns the layout for reading the same table from Quorate, which returns the times of all cells.
    #[must_use]
    pub fn for_target(&self) -> Self {
        Self {
            has_element_times: true,
            has_frozen_times: true,
            ..self.clone()
        }
    }

    /// Returns a layout that also selects the time of each counter's last update. Its rows must not be converted.
    #[must_use]
    pub fn with_counter_times(&self) -> Self {
        Self {
            has_counter_times: true,
            ..self.clone()
        }
    }

    /// Returns the names that [`LoadCell::column`] refers to.
    pub fn column_names(&self) -> Vec<String> {
        self.columns.iter().map(|it| it.name.clone()).collect()
    }

    /// Returns a SELECT of a token range. Its markers are the exclusive start and the inclusive end.
    pub fn range_query(&self) -> String {
        let key = self.key_names(self.partition_key_len).join(", ");
        self.select(&format!("token({key}) > ? AND token({key}) <= ?"))
    }

    /// Returns a SELECT of the key of the partition with this token, as JSON.
    pub fn partition_query(&self, token: i64) -> String {
        let key = self.key_names(self.partition_key_len).join(", ");
        format!(
            "SELECT JSON DISTINCT {key} FROM {} WHERE token({key}) = {token} LIMIT 1",
            self.table
        )
    }

    /// Returns a SELECT of the first row that matches the first `key_len` key columns, which are its markers.
    pub fn point_query(&self, key_len: usize) -> String {
        let conditions = self.key_names(key_len).join(" = ? AND ");
        self.select(&format!("{conditions} = ? LIMIT 1"))
    }

    /// Returns the possible numbers of columns in a key. A static row has no clustering columns, and a row of a
    /// compact table may lack the last ones.
    pub fn key_lengths(&self) -> RangeInclusive<usize> {
        self.partition_key_len..=self.key.len()
    }

    fn key_names(&self, count: usize) -> Vec<String> {
        let columns = self.key.iter().take(count);
        columns.map(|column| quoted_name(&column.name)).collect()
    }

    fn select(&self, conditions: &str) -> String {
        // The functions are qualified because the keyspace may define others with these names.
        let mut selectors = vec!["system.toUnixTimestamp(system.now())".to_owned()];
        selectors.extend(self.key_names(self.key.len()));
        for column in &self.columns {
            let name = quoted_name(&column.name);
            selectors.push(if self.has_times(&column.cql_type) {
                format!("{name}, WRITETIME({name}), TTL({name})")
            } else {
                name
            });
        }
        let selectors = selectors.join(", ");
        format!("SELECT {selectors} FROM {} WHERE {conditions}", self.table)
    }

    /// Returns whether WRITETIME and TTL are selected for a column of this type.
    pub(crate) fn has_times(&self, cql_type: &CqlType) -> bool {
        match cql_type {
            CqlType::Scalar(scalar) => self.has_counter_times || *scalar != Scalar::Counter,
            CqlType::Frozen(inner) => {
                self.has_frozen_times || matches!(**inner, CqlType::UserType(_))
            }
            other => self.has_element_times || !other.is_multi_cell(),
        }
    }

    pub(crate) fn column(&self, cell: &LoadCell) -> &Column {
        let column = self.columns.get(cell.column as usize);
        column.expect("the cell was decoded with this layout")
    }

    pub(crate) fn is_list(&self, cell: &LoadCell) -> bool {
        matches!(self.column(cell).cql_type, CqlType::List(_))
    }

    pub(crate) fn is_counter(&self) -> bool {
        let first = self.columns.first();
        first.is_some_and(|column| column.cql_type == Scalar::Counter)
    }

    /// Returns whether `key` identifies the static row of a partition.
    pub(crate) fn is_static(&self, key: &[Bytes]) -> bool {
        key.len() == self.partition_key_len && key.len() < self.key.len()
    }

    /// Returns the key of a result row, up to its first null column.
    pub(crate) fn key_of(&self, values: &[Option<Bytes>]) -> Vec<Bytes> {
        let mut key = Vec::with_capacity(self.key.len());
        key.extend(
            values
                .iter()
                .skip(1)
                .take(self.key.len())
                .map_while(Clone::clone),
        );
        key
    }

    /// Returns the token of a result row, or `None` if its partition key is invalid.
    pub fn token(&self, values: &[Option<Bytes>]) -> Option<i64> {
        self.token_of_key(&self.key_of(values))
    }

    pub(crate) fn ring_position(&self, key: &[Bytes]) -> Option<(i64, Bytes)> {
        let components = key.get(..self.partition_key_len)?;
        let components: Vec<&[u8]> = components.iter().map(AsRef::as_ref).collect();
        let key = partition_key(&components).ok()?;
        Some((Token::of_key(&key).value(), key))
    }

    /// Compares two keys in the order of a range scan. A static row precedes the other rows of its partition.
    pub fn compare_keys(&self, a: &[Bytes], b: &[Bytes]) -> Ordering {
        let split = self.partition_key_len;
        if a.get(..split) != b.get(..split) {
            return self.ring_position(a).cmp(&self.ring_position(b));
        }
        let clustering = self.key.iter().zip(a.iter().zip(b)).skip(split);
        let mut orders = clustering
            .filter(|(_, (a, b))| a != b)
            .map(|(column, (a, b))| {
                let order = column.cql_type.compare(a, b);
                if column.is_descending() {
                    order.reverse()
                } else {
                    order
                }
            });
        orders
            .find(|order| order.is_ne())
            .unwrap_or(a.len().cmp(&b.len()))
    }

    /// Compares the positions of two cells within a row. The elements of a list compare as equal, because their
    /// indexes do not identify them across clusters.
    pub(crate) fn compare_positions(&self, a: &LoadCell, b: &LoadCell) -> Ordering {
        a.column.cmp(&b.column).then_with(|| {
            match (&self.column(a).cql_type, &a.element, &b.element) {
                (
                    CqlType::Set(key) | CqlType::Map(key, _),
                    LoadElement::Key(a),
                    LoadElement::Key(b),
                ) => key.compare(a, b),
                (CqlType::UserType(_), LoadElement::Index(a), LoadElement::Index(b)) => a.cmp(b),
                _ => Ordering::Equal,
            }
        })
    }

    /// Formats the condition that selects the partition with this token.
    pub fn describe_token(&self, token: i64) -> String {
        let key = self.key_names(self.partition_key_len).join(", ");
        format!("token({key}) = {token}")
    }

    /// Returns the token of a primary key, or `None` if its partition key is invalid.
    pub fn token_of_key(&self, key: &[Bytes]) -> Option<i64> {
        Some(self.ring_position(key)?.0)
    }

    /// Formats a key as the conditions of a WHERE clause, with control characters escaped.
    pub fn describe_key(&self, key: &[Bytes]) -> String {
        let conditions = self.key.iter().zip(key).map(|(column, value)| {
            let value = format_literal(&column.cql_type, value);
            format!("{} = {value}", quoted_name(&column.name))
        });
        let mut text = String::new();
        for character in conditions.collect::<Vec<_>>().join(" AND ").chars() {
            if character.is_control() {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        text
    }
}
