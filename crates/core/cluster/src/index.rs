//! Secondary index definitions (target, class and options), and their translation to the indexes that replicas
//! maintain.
//!
//! There is one index implementation. The class only determines the accepted options, and which queries need no
//! ALLOW FILTERING.

use crate::{Column, ColumnKind, Keyspace, TableSchema};
use quorate_data::ColumnId;
use quorate_data::analyzer::{Analyzer, Language};
use quorate_data::index::{Index, IndexedPart};
use quorate_data::read::Source;
use quorate_data::text::Folding;
use quorate_data::vector::Similarity;
use quorate_types::Epoch;
use quorate_value::{CqlType, Scalar, quoted_name};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const DELIMITER_ANALYZER: &str =
    "org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer";
pub(crate) const STANDARD_ANALYZER: &str =
    "org.apache.cassandra.index.sasi.analyzer.StandardAnalyzer";

/// An index of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexSchema {
    /// The epoch that created it.
    pub id: Epoch,
    /// The index name, unique within the keyspace.
    pub name: String,
    /// The indexed column, which cannot be dropped or renamed while the index exists.
    pub column: ColumnId,
    /// The indexed part of the column.
    pub target: IndexTarget,
    /// The USING class as written, or `None` for Cassandra's legacy secondary index.
    pub class: Option<String>,
    /// WITH OPTIONS, as written.
    pub options: BTreeMap<String, String>,
}

/// A CREATE INDEX as written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexDefinition {
    /// The table's keyspace.
    pub keyspace: String,
    /// The table.
    pub table: String,
    /// The index name, or `None` to derive one from the table and column names.
    pub name: Option<String>,
    /// The column.
    pub column: String,
    /// The indexed part of the column.
    pub target: IndexTarget,
    /// USING.
    pub class: Option<String>,
    /// WITH OPTIONS.
    pub options: BTreeMap<String, String>,
}

/// The part of a column that is indexed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum IndexTarget {
    /// Its value.
    Simple = 1,
    /// The elements of a list or set, the values of a map.
    Values = 2,
    /// The keys of a map.
    Keys = 3,
    /// Its pairs.
    Entries = 4,
    /// A frozen collection as a whole.
    Full = 5,
}

impl IndexTarget {
    pub(crate) const EVERY: [Self; 5] = [
        Self::Simple,
        Self::Values,
        Self::Keys,
        Self::Entries,
        Self::Full,
    ];

    /// As CQL writes it before the column.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Simple => "",
            Self::Values => "values",
            Self::Keys => "keys",
            Self::Entries => "entries",
            Self::Full => "full",
        }
    }
}

/// Which of Cassandra's indexes a class name means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IndexClass {
    Legacy,
    Sai,
    Sasi,
}

impl IndexClass {
    /// Parses a class name. Returns `None` for an unknown class.
    pub(crate) fn of(class: Option<&str>) -> Option<Self> {
        let class = class.map(str::to_ascii_lowercase);
        match class.as_deref() {
            None | Some("legacy_local_table") => Some(Self::Legacy),
            Some(
                "sai"
                | "storageattachedindex"
                | "org.apache.cassandra.index.sai.storageattachedindex",
            ) => Some(Self::Sai),
            Some("sasiindex" | "org.apache.cassandra.index.sasi.sasiindex") => Some(Self::Sasi),
            Some(_) => None,
        }
    }
}

impl IndexSchema {
    /// Returns whether `option` is set to `value`, ignoring case.
    fn has_option(&self, option: &str, value: &str) -> bool {
        let written = self.options.get(option);
        written.is_some_and(|written| written.eq_ignore_ascii_case(value))
    }

    /// Returns the normalization applied to text before comparison.
    pub fn folding(&self) -> Folding {
        // As in Cassandra, the options of the non-tokenizing analyzer do not apply to the others.
        if self.names_tokenizing_analyzer() {
            return Folding::NONE;
        }
        Folding {
            lowers: self.has_option("case_sensitive", "false")
                || self.has_option("normalize_lowercase", "true")
                || self.has_option("normalize_uppercase", "true"),
            normalizes: self.has_option("normalize", "true"),
            to_ascii: self.has_option("ascii", "true"),
        }
    }

    pub(crate) fn names_tokenizing_analyzer(&self) -> bool {
        self.has_option("analyzer_class", DELIMITER_ANALYZER)
            || self.has_option("analyzer_class", STANDARD_ANALYZER)
    }

    /// Returns how the index splits text into tokens, if it does.
    pub fn analyzer(&self) -> Option<Analyzer> {
        if !self.names_tokenizing_analyzer() || self.has_option("analyzed", "false") {
            return None;
        }
        if self.has_option("analyzer_class", DELIMITER_ANALYZER) {
            let delimiter = self
                .options
                .get("delimiter")
                .and_then(|text| text.chars().next());
            return Some(Analyzer::Delimiter(delimiter.unwrap_or(',')));
        }
        let locale = self.options.get("tokenization_locale");
        Some(Analyzer::Standard {
            lowercase: self.has_option("tokenization_normalize_lowercase", "true")
                || self.has_option("tokenization_normalize_uppercase", "true"),
            skip_stop_words: self.has_option("tokenization_skip_stop_words", "true"),
            stem: self.has_option("tokenization_enable_stemming", "true"),
            language: locale
                .and_then(|locale| Language::of_locale(locale))
                .unwrap_or_default(),
        })
    }

    /// Returns the similarity function, or `None` if this is not a vector index.
    pub fn similarity(&self, table: &TableSchema) -> Option<Similarity> {
        let column = table.column_by_id(self.column)?;
        let is_vector_index =
            matches!(column.cql_type, CqlType::Vector(..)) && self.class.is_some();
        is_vector_index.then(|| {
            if self.has_option("similarity_function", "euclidean") {
                Similarity::Euclidean
            } else if self.has_option("similarity_function", "dot_product") {
                Similarity::DotProduct
            } else {
                Similarity::Cosine
            }
        })
    }

    /// Its column, as CREATE INDEX names it.
    pub fn target_cql(&self, table: &TableSchema) -> String {
        let column = table.column_by_id(self.column);
        let name = column.map_or_else(String::new, |column| quoted_name(&column.name));
        match self.target {
            IndexTarget::Simple => name,
            target => format!("{}({name})", target.name()),
        }
    }

    /// Returns the index as replicas maintain it.
    pub fn held(&self, table: &TableSchema) -> Option<Index> {
        let column = table.column_by_id(self.column)?;
        let (part, cql_type) = match (self.target, &column.cql_type) {
            (IndexTarget::Values, CqlType::Set(of)) | (IndexTarget::Keys, CqlType::Map(of, _)) => {
                (IndexedPart::Keys, &**of)
            }
            (IndexTarget::Values, CqlType::List(of) | CqlType::Map(_, of)) => {
                (IndexedPart::Values, &**of)
            }
            (IndexTarget::Entries, CqlType::Map(_, of)) => (IndexedPart::Entries, &**of),
            (_, whole) => {
                let vector = self.similarity(table).map(IndexedPart::Vector);
                let tokens = self.analyzer().map(IndexedPart::Tokens);
                (vector.or(tokens).unwrap_or(IndexedPart::Values), whole)
            }
        };
        Some(Index {
            id: self.id,
            source: table.source_of(column),
            part,
            cql_type: cql_type.clone(),
            folding: self.folding(),
        })
    }

    /// Whether its terms are texts.
    pub(crate) fn has_text_terms(&self, table: &TableSchema) -> bool {
        self.held(table).is_some_and(|index| {
            let is_text = matches!(index.cql_type.scalar(), Some(Scalar::Text | Scalar::Ascii));
            is_text && index.part != IndexedPart::Entries
        })
    }
}

impl TableSchema {
    /// Where replicas find the values of one of its columns.
    pub fn source_of(&self, column: &Column) -> Source {
        match column.kind {
            ColumnKind::Regular => Source::Row(column.id),
            ColumnKind::Static => Source::Static(column.id),
            ColumnKind::PartitionKey(index) => {
                Source::PartitionKey(index as u16, self.partition_key().len() as u16)
            }
            ColumnKind::Clustering { index, .. } => {
                let columns = self.clustering().iter().take(index + 1);
                let columns = columns.map(|one| (one.cql_type.clone(), one.is_descending()));
                Source::Clustering(columns.collect())
            }
        }
    }

    /// The indexes of one of its columns.
    pub fn indexes_of(&self, column: &Column) -> impl Iterator<Item = &IndexSchema> + use<'_> {
        let id = column.id;
        self.indexes.iter().filter(move |index| index.column == id)
    }
}

impl Keyspace {
    /// The index with this name, and its table.
    pub fn index(&self, name: &str) -> Option<(&Arc<TableSchema>, &IndexSchema)> {
        self.tables.values().find_map(|table| {
            let index = table.indexes.iter().find(|index| index.name == name)?;
            Some((table, index))
        })
    }
}
