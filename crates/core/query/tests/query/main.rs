//! The crate from outside: CQL text in, rows or an error out, over a store of maps.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on has failed"
)]

mod analyzers;
mod authorize;
mod binding;
mod cassandra;
mod collections;
mod composites;
mod conditions;
mod counters;
mod functions;
mod indexes;
mod json;
mod masks;
mod paging;
mod paging_states;
mod refusals;
mod rows;
mod select;
mod support;
mod user_functions;
mod user_types;
mod views;
