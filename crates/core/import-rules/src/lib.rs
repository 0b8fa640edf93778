//! The rules for converting and comparing rows of a Cassandra cluster.
//!
//! [`schema`] translates the source's schema. A [`Layout`] builds the queries for one table, and a [`Decoder`] splits
//! their results into cells. The copy passes each page to [`convert()`]. Verification calls [`compare()`] for each row,
//! and [`Difference::fix`] for the differences that persist. [`cut_over`] detects that applications have moved to the
//! target.

mod compare;
mod convert;
pub mod cut_over;
mod decode;
mod fix;
mod layout;
pub mod recopy;
pub mod scan;
pub mod schema;
mod slices;
#[cfg(test)]
mod tests;

pub use compare::{Difference, DifferenceKind, compare};
pub use convert::{Converted, Estimates, Rules, convert};
pub use decode::{BadRow, Decoder};
pub use fix::FixTimestamps;
pub use layout::Layout;
