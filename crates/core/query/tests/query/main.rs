//! Tests the crate through its public API, from CQL text to rows or errors, on an in-memory store.
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on has failed"
)]

mod analyzers;
mod answers;
mod authorize;
mod binding;
mod budget;
mod cassandra;
mod change_decoding;
mod change_history;
mod change_images;
mod collections;
mod composites;
mod conditions;
mod consistency;
mod constraints;
mod counters;
mod explain;
mod functions;
mod indexes;
mod json;
mod load;
mod masks;
mod name_lengths;
mod paging;
mod paging_states;
mod refusals;
mod rows;
mod select;
mod spellings;
mod support;
mod templates;
mod transactions;
mod user_functions;
mod user_types;
mod views;
