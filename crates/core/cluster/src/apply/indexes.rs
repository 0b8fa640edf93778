//! CREATE INDEX and DROP INDEX. Statements that Cassandra rejects get Cassandra's error messages.

use super::keyspaces::check_modifiable;
use super::{invalid, is_plain_name};
use crate::index::{DELIMITER_ANALYZER, IndexClass, STANDARD_ANALYZER};
use crate::{
    Change, Column, ColumnKind, IndexDefinition, IndexSchema, IndexTarget, Keyspace, Keyspaces,
    Level, Refused, TableSchema,
};
use quorate_data::analyzer::{Analyzer, Language};
use quorate_types::Epoch;
use quorate_value::{CqlType, Scalar};
use std::sync::Arc;

/// The maximum number of indexes on one table. Each adds to the cost of every write.
const INDEXES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 222;

const BOOLEANS: &[&str] = &["true", "false"];
const NON_TOKENIZING: &str = "org.apache.cassandra.index.sasi.analyzer.NonTokenizingAnalyzer";

/// The kind of index that an option applies to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OptionScope {
    Anything,
    Texts,
    /// An index with a tokenizing analyzer.
    Tokens,
    Vectors,
}

/// The options of each class, and their values where it matters. Those that tune Cassandra's structures are
/// stored but have no effect.
const OPTIONS: [(IndexClass, &str, OptionScope, &[&str]); 22] = {
    use IndexClass::{Sai, Sasi};
    let similarities: &[&str] = &["cosine", "euclidean", "dot_product"];
    [
        (Sai, "case_sensitive", OptionScope::Texts, BOOLEANS),
        (Sai, "normalize", OptionScope::Texts, BOOLEANS),
        (Sai, "ascii", OptionScope::Texts, BOOLEANS),
        (
            Sai,
            "similarity_function",
            OptionScope::Vectors,
            similarities,
        ),
        (Sai, "maximum_node_connections", OptionScope::Vectors, &[]),
        (Sai, "construction_beam_width", OptionScope::Vectors, &[]),
        (
            Sai,
            "optimize_for",
            OptionScope::Vectors,
            &["latency", "recall"],
        ),
        (Sai, "source_model", OptionScope::Vectors, &[]),
        (
            Sasi,
            "mode",
            OptionScope::Anything,
            &["prefix", "contains", "sparse"],
        ),
        (Sasi, "is_literal", OptionScope::Anything, BOOLEANS),
        (
            Sasi,
            "max_compaction_flush_memory_in_mb",
            OptionScope::Anything,
            &[],
        ),
        (Sasi, "analyzed", OptionScope::Anything, BOOLEANS),
        (
            Sasi,
            "analyzer_class",
            OptionScope::Texts,
            &[NON_TOKENIZING, DELIMITER_ANALYZER, STANDARD_ANALYZER],
        ),
        (Sasi, "delimiter", OptionScope::Tokens, &[]),
        (
            Sasi,
            "tokenization_enable_stemming",
            OptionScope::Tokens,
            BOOLEANS,
        ),
        (Sasi, "tokenization_locale", OptionScope::Tokens, &[]),
        (
            Sasi,
            "tokenization_normalize_lowercase",
            OptionScope::Tokens,
            BOOLEANS,
        ),
        (
            Sasi,
            "tokenization_normalize_uppercase",
            OptionScope::Tokens,
            BOOLEANS,
        ),
        (
            Sasi,
            "tokenization_skip_stop_words",
            OptionScope::Tokens,
            BOOLEANS,
        ),
        (Sasi, "case_sensitive", OptionScope::Texts, BOOLEANS),
        (Sasi, "normalize_lowercase", OptionScope::Texts, BOOLEANS),
        (Sasi, "normalize_uppercase", OptionScope::Texts, BOOLEANS),
    ]
};

impl IndexDefinition {
    fn schema(
        &self,
        level: Level,
        epoch: Epoch,
        name: String,
        table: &TableSchema,
    ) -> Result<IndexSchema, Refused> {
        if table.feed_base_name().is_some() {
            return invalid(table.read_only_log_message());
        }
        if table.view.is_some() {
            return invalid("Secondary indexes on materialized views aren't supported");
        }
        if table.is_counter() {
            return invalid("Secondary indexes on counter tables aren't supported");
        }
        if !is_plain_name(&name) || name.len() > NAME_BYTES_MAX {
            return Err(Refused::Config(format!("Illegal index name {name}")));
        }
        let Some(column) = table.column(&self.column) else {
            return invalid(format!("Column '{}' doesn't exist", self.column));
        };
        let Some(class) = IndexClass::of(self.class.as_deref()) else {
            return Err(Refused::Config(format!(
                "Unable to find custom indexer class '{}': use 'sai'",
                self.class.as_deref().unwrap_or_default()
            )));
        };
        check_column(table, column)?;
        let index = IndexSchema {
            id: epoch,
            name,
            column: column.id,
            target: target_of(column, self.target)?,
            class: self.class.clone().filter(|_| class != IndexClass::Legacy),
            options: self.options.clone(),
        };
        if let (Some(_), CqlType::Vector(of, _)) = (index.similarity(table), &column.cql_type)
            && (**of != Scalar::Float
                || column.kind != ColumnKind::Regular
                || class != IndexClass::Sai)
        {
            return invalid(
                "A vector index requires USING 'sai' and a regular (not static or primary key) column of type vector<float, n>",
            );
        }
        check_options(&index, class, table, column)?;
        check_analyzer(&index, level)?;
        Ok(index)
    }
}

impl Keyspaces {
    pub(super) fn create_index(
        &mut self,
        level: Level,
        epoch: Epoch,
        definition: &IndexDefinition,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(&definition.keyspace)?;
        if level < Level::INDEXES {
            return invalid(
                "Indexes require format level 3: upgrade all nodes, then run `quorate admin finalize`",
            );
        }
        let Some(keyspace) = self.get(&definition.keyspace) else {
            return invalid(format!("Keyspace '{}' doesn't exist", definition.keyspace));
        };
        let Some(table) = keyspace.tables.get(&definition.table) else {
            return invalid(format!("Table '{}' doesn't exist", definition.table));
        };
        let name = match &definition.name {
            Some(name) if keyspace.index(name).is_none() => name.clone(),
            Some(_) if if_not_exists => return Ok(Change::None),
            Some(name) => return invalid(format!("Index '{name}' already exists")),
            None => free_name(keyspace, definition),
        };
        let index = definition.schema(level, epoch, name, table)?;
        let is_duplicate = |other: &&IndexSchema| {
            let class = |index: &IndexSchema| IndexClass::of(index.class.as_deref());
            // A column can have only one way of comparing text or vectors.
            (other.column, other.target) == (index.column, index.target)
                && (class(other) == class(&index)
                    || other.folding() != index.folding()
                    || other.analyzer() != index.analyzer())
        };
        match table.indexes.iter().find(is_duplicate) {
            Some(_) if if_not_exists => return Ok(Change::None),
            Some(other) => {
                return invalid(format!(
                    "Index {} is a duplicate of existing index {}",
                    index.name, other.name
                ));
            }
            None if table.indexes.len() >= INDEXES_MAX => {
                return invalid(format!("A table can have at most {INDEXES_MAX} indexes"));
            }
            None => {}
        }
        let table = Arc::clone(table);
        Ok(self.change_indexes(epoch, &table, |indexes| indexes.push(index)))
    }

    /// Drops an index. `table` is the table that had the index when the statement was planned and authorized.
    pub(super) fn drop_index(
        &mut self,
        epoch: Epoch,
        (keyspace, table): (&str, Option<&str>),
        name: &str,
        if_exists: bool,
    ) -> Result<Change, Refused> {
        check_modifiable(keyspace)?;
        let found = self.get(keyspace).and_then(|of| of.index(name));
        match found.filter(|(found, _)| table.is_none_or(|table| found.name == table)) {
            None if if_exists => Ok(Change::None),
            None => invalid(format!("Index '{keyspace}.{name}' doesn't exist")),
            Some((table, _)) => {
                let table = Arc::clone(table);
                Ok(self.change_indexes(epoch, &table, |indexes| {
                    indexes.retain(|index| index.name != name);
                }))
            }
        }
    }

    fn change_indexes(
        &mut self,
        epoch: Epoch,
        table: &TableSchema,
        change: impl FnOnce(&mut Vec<IndexSchema>),
    ) -> Change {
        let mut changed = table.clone();
        change(&mut changed.indexes);
        changed.epoch = epoch;
        self.put_table(changed);
        Change::TableAltered {
            keyspace: table.keyspace.clone(),
            name: table.name.clone(),
            id: table.id,
        }
    }
}

/// Rejects a change to a column that indexes depend on.
pub(super) fn check_unindexed(
    table: &TableSchema,
    column: &Column,
    refusal: &str,
) -> Result<(), Refused> {
    let names: Vec<&str> = table.indexes_of(column).map(|one| &*one.name).collect();
    if names.is_empty() {
        return Ok(());
    }
    invalid(format!(
        "{refusal} column {} because it has dependent secondary indexes ({})",
        column.name,
        names.join(", ")
    ))
}

/// `table_column_idx`, with a number when that is taken.
fn free_name(keyspace: &Keyspace, definition: &IndexDefinition) -> String {
    let both = format!("{}_{}", definition.table, definition.column);
    let plain = both
        .chars()
        .filter(|it| it.is_ascii_alphanumeric() || *it == '_');
    let stem: String = plain.take(NAME_BYTES_MAX - 16).collect();
    let mut name = format!("{stem}_idx");
    let mut number = 0;
    while keyspace.index(&name).is_some() {
        number += 1;
        name = format!("{stem}_idx_{number}");
    }
    name
}

fn check_column(table: &TableSchema, column: &Column) -> Result<(), Refused> {
    let name = &column.name;
    let unsupported = if column.cql_type.contains(Scalar::Duration) {
        match column.cql_type.unfrozen() {
            CqlType::Scalar(_) => "duration columns",
            CqlType::Tuple(_) => "tuples containing durations",
            CqlType::UserType(_) => "UDTs containing durations",
            _ => "collections containing durations",
        }
    } else if table.is_compact && column.is_primary_key() {
        "PRIMARY KEY columns in COMPACT STORAGE tables"
    } else if table.is_compact && !table.clustering().is_empty() {
        "compact value column of COMPACT STORAGE tables"
    } else if column.kind == ColumnKind::PartitionKey(0) && !table.has_composite_partition_key() {
        return invalid(format!(
            "Cannot create secondary index on the only partition key column {name}"
        ));
    } else {
        return Ok(());
    };
    invalid(format!(
        "Secondary indexes are not supported on {unsupported}"
    ))
}

/// Validates the index target against the column's type, and returns the effective target.
fn target_of(column: &Column, written: IndexTarget) -> Result<IndexTarget, Refused> {
    let name = &column.name;
    let is_collection = matches!(
        column.cql_type.unfrozen(),
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..)
    );
    let is_frozen = is_collection && !column.cql_type.is_multi_cell();
    let target = match written {
        IndexTarget::Simple if is_collection => IndexTarget::Values,
        other => other,
    };
    let kind = target.name();
    invalid(match (target, &column.cql_type) {
        (IndexTarget::Full, _) if is_frozen => return Ok(target),
        (_, _) if is_frozen => format!(
            "Cannot create {kind}() index on frozen column {name}. Frozen collections are immutable and must be fully indexed by using the 'full({name})' modifier"
        ),
        (IndexTarget::Full, _) => {
            "full() indexes can only be created on frozen collections".to_owned()
        }
        (IndexTarget::Simple, CqlType::UserType(_)) => {
            format!("Cannot create index on non-frozen UDT column {name}")
        }
        (IndexTarget::Simple, _) | (_, CqlType::Map(..)) => return Ok(target),
        (_, _) if !is_collection => format!(
            "Cannot create {kind}() index on {name}. Non-collection columns only support simple indexes"
        ),
        (IndexTarget::Values, _) => return Ok(target),
        (IndexTarget::Keys | IndexTarget::Entries, _) => {
            format!("Cannot create index on {kind} of column {name} with non-map type")
        }
    })
}

fn check_options(
    index: &IndexSchema,
    class: IndexClass,
    table: &TableSchema,
    column: &Column,
) -> Result<(), Refused> {
    for (option, value) in &index.options {
        let mut known = OPTIONS.iter();
        let Some((_, _, of, values)) = known.find(|known| (known.0, known.1) == (class, option))
        else {
            return Err(Refused::Config(format!(
                "Properties specified [{option}] are not understood by this index"
            )));
        };
        if !values.is_empty() && !values.iter().any(|one| one.eq_ignore_ascii_case(value)) {
            return invalid(format!(
                "Illegal value '{value}' for the index option '{option}': valid values are {}",
                values.join(", ")
            ));
        }
        let needs = match of {
            OptionScope::Texts if !index.has_text_terms(table) => "text values",
            // Key columns identify rows by their exact bytes.
            OptionScope::Texts if column.is_primary_key() => "columns outside of the primary key",
            OptionScope::Vectors if index.similarity(table).is_none() => "vectors",
            OptionScope::Tokens if !index.names_tokenizing_analyzer() => {
                "DelimiterAnalyzer and StandardAnalyzer"
            }
            OptionScope::Anything
            | OptionScope::Texts
            | OptionScope::Tokens
            | OptionScope::Vectors => continue,
        };
        return invalid(format!(
            "The index option '{option}' applies only to {needs}"
        ));
    }
    Ok(())
}

fn check_analyzer(index: &IndexSchema, level: Level) -> Result<(), Refused> {
    if !index.names_tokenizing_analyzer() {
        return Ok(());
    }
    if level < Level::ANALYZERS {
        return invalid(format!(
            "Tokenizing indexes require format level {}: upgrade all nodes, then run `quorate admin finalize`",
            Level::ANALYZERS
        ));
    }
    if index.target != IndexTarget::Simple {
        return invalid("A tokenizing analyzer applies only to text columns, not to collections");
    }
    let option = |name| index.options.get(name);
    if let Some(delimiter) = option("delimiter").filter(|text| text.chars().count() != 1) {
        return invalid(format!(
            "Only single character delimiters supported, was {delimiter}"
        ));
    }
    if let Some(Analyzer::Standard {
        stem,
        skip_stop_words,
        ..
    }) = index.analyzer()
        && (stem || skip_stop_words)
        && let Some(locale) = option("tokenization_locale")
        && Language::of_locale(locale).is_none()
    {
        return invalid(format!(
            "There are no stems or stop words for tokenization_locale '{locale}'; the supported languages are {}",
            Language::codes().collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(())
}
