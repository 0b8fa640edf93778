//! Adds whole files to a table, bypassing the commit log: those of a snapshot (`import`), or new ones with the rows of a
//! backup or a bootstrap (`ingest`). `target` has the steps that both share.

mod import;
mod ingest;
mod target;

pub(crate) use import::import;
pub(crate) use ingest::ingest;
