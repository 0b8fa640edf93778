//! CQL tests: valid statements have their CQL semantics, and invalid ones fail with a clear error.

mod bad_input;
mod functions;
mod indexes;
mod model;
mod queries;
mod random_statements;
mod statements;
mod values;
