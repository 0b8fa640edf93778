//! The operations, in families.

mod admin;
mod copy;
mod coverage;
mod disclosure;
mod feed_reader;
mod feeds;
mod functions;
mod importer;
mod lifecycle;
mod options;
mod procedure;
mod program_coverage;
mod rows;
mod schema;
mod tables;
mod truncate;
mod uses;

use crate::operation::Operation;
use std::rc::Rc;
use tables::{Table, TableKind};

/// Returns the operations of all families. Those that run alone do so in this order.
pub(crate) fn all() -> Vec<Rc<dyn Operation>> {
    [
        rows::operations(),
        truncate::operations(),
        disclosure::operations(),
        schema::operations(),
        options::operations(),
        functions::operations(),
        procedure::operations_of("copy", copy::PROCEDURES),
        procedure::operations_of("changes", feed_reader::PROCEDURES),
        procedure::operations_of("import", importer::PROCEDURES),
        procedure::operations_of("admin", admin::PROCEDURES),
        procedure::operations_of("cluster", lifecycle::PROCEDURES),
        uses::operations(),
    ]
    .concat()
}

/// Returns the tables that hold the rows of the operations under rule 4. Their views, logs and copies are not listed.
pub(crate) fn audited_tables() -> Vec<String> {
    let of_rows = TableKind::all()
        .into_iter()
        .map(|kind| Table::new(kind, "").name);
    of_rows.chain(disclosure::stored_tables()).collect()
}
