//! CQL tests: valid statements have their CQL semantics, and invalid ones fail with a clear error.

mod bad_input;
mod batch_size;
mod feed;
mod functions;
mod indexes;
mod log_tables;
mod model;
mod permissions;
mod queries;
mod random_statements;
mod service_levels;
mod statements;
mod values;
