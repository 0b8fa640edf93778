//! Tests of client requests on in-process nodes.

mod prepared;
mod system_keyspaces;
