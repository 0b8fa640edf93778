//! Recognizes the objects that ScyllaDB lists in `system_schema` for its own use, and its forms of index targets.
//!
//! A name alone is not enough wherever a user of Cassandra could have chosen it too.

use super::{Catalog, Row};
use quorate_cql::quote_identifier;

const CDC_LOG_SUFFIX: &str = "_scylla_cdc_log";
const PAXOS_SUFFIX: &str = "$paxos";

impl Catalog {
    /// Returns whether a table holds the change log or the Paxos state of another. This needs the rows of `columns`.
    pub fn is_internal_table(&self, name: &str) -> bool {
        name.ends_with(PAXOS_SUFFIX) || self.is_cdc_log(name)
    }

    pub(super) fn is_cdc_log(&self, name: &str) -> bool {
        name.ends_with(CDC_LOG_SUFFIX) && self.has_column_like(name, "cdc$stream_id")
    }

    /// Returns whether a table with tablets has received a conditional write. The first one creates its Paxos table.
    pub(super) fn has_paxos_table(&self, name: &str) -> bool {
        !self
            .of_table("tables", &format!("{name}{PAXOS_SUFFIX}"))
            .is_empty()
    }

    /// Returns whether a view stores the entries of an index.
    pub(super) fn is_index_view(&self, view: &Row) -> bool {
        let name = view.text("view_name");
        self.of_table("indexes", view.text("base_table_name"))
            .iter()
            .any(|index| {
                name.strip_suffix("_index") == Some(index.text("index_name"))
                    && (self.has_column_like(name, "idx_token")
                        || local_index_column(index).is_some())
            })
    }

    /// Returns the target of an index in CQL.
    pub(super) fn index_target(&self, index: &Row) -> String {
        // Every index of Quorate can also be searched within one partition.
        let target = local_index_column(index).unwrap_or_else(|| stored_target(index));
        // ScyllaDB does not store the FULL around a frozen collection.
        let is_frozen_collection = self
            .of_table("columns", index.text("table_name"))
            .iter()
            .any(|column| {
                quote_identifier(column.text("column_name")) == target
                    && ["frozen<list<", "frozen<set<", "frozen<map<"]
                        .iter()
                        .any(|prefix| column.text("type").starts_with(prefix))
            });
        if is_frozen_collection {
            format!("full({target})")
        } else {
            target
        }
    }

    /// Matches a prefix, because ScyllaDB adds a number to a generated name that is taken.
    fn has_column_like(&self, table: &str, prefix: &str) -> bool {
        self.of_table("columns", table)
            .iter()
            .any(|column| column.text("column_name").starts_with(prefix))
    }
}

fn stored_target(index: &Row) -> String {
    index.map("options").remove("target").unwrap_or_default()
}

/// Returns the quoted column of a local index, whose target is like `{"pk":["k"],"ck":["v"]}`.
fn local_index_column(index: &Row) -> Option<String> {
    match *Row::parse(stored_target(index).as_bytes())
        .ok()?
        .texts("ck")
    {
        [column] => Some(quote_identifier(column)),
        _ => None,
    }
}
