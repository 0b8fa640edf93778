//! Reads and writes Parquet files, row by row.
//!
//! [`Writer`] encodes CQL values. [`Reader`] returns each value as a [`Datum`] of the type that the
//! file declares, and the caller converts it to the type of a column.
//!
//! Parquet stores each scalar within a nested type as a *leaf column*. Each entry of a leaf has a
//! *definition level*, the number of its optional or repeated ancestors that are present, and a
//! *repetition level*, the depth of the list that it continues. The `parquet` crate encodes the
//! leaves; this crate converts between leaves and rows.

mod assembly;
mod checksum;
mod datum;
mod error;
mod leaf_buffer;
mod leaf_reader;
mod reader;
mod schema;
#[cfg(test)]
mod tests;
mod writer;

pub use datum::Datum;
pub use error::Error;
pub use reader::{Reader, is_parquet};
pub use writer::Writer;
