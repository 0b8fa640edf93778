//! Reads and writes Parquet files, row by row.
//!
//! [`Writer`] encodes CQL values. [`Reader`] returns each value as a [`Datum`] of the type that the
//! file declares, and the caller converts it to the type of a column.
//!
//! Parquet stores each scalar within a nested type as a *leaf column*. Each entry of a leaf has a
//! *definition level*, the number of its optional or repeated ancestors that are present, and a
//! *repetition level*, the depth of the list that it continues. The `parquet` crate encodes the
//! leaves; this crate converts between leaves and rows.
//!
//! The `parquet` crate allocates whatever sizes a file declares. The reader therefore parses the footer
//! and the page headers itself, and passes on only a checked schema and checked pages.

mod arrow;
mod assembly;
mod budget;
mod calendar;
mod checksum;
mod compression;
mod datum;
mod error;
mod footer;
mod leaf_buffer;
mod leaf_reader;
mod page_scan;
mod pages;
mod pandas;
mod reader;
mod schema;
mod schema_check;
mod sentinel;
#[cfg(test)]
mod tests;
mod thrift;
mod writer;

pub use datum::{Datum, Unit};
pub use error::Error;
pub use pandas::RangeIndex;
pub use reader::{Reader, is_parquet};
pub use writer::{Ending, Writer};
