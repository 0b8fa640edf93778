//! Tests of client requests on in-process nodes.

mod large_pages;
mod prepared;
mod system_keyspaces;
