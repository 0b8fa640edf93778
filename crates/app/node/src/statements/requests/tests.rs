//! Tests of client requests on in-process nodes.

mod errors;
mod large_loads;
mod large_pages;
mod large_rows;
mod monitor;
mod overload;
mod prepared;
mod receipts;
mod service_levels;
mod slow_scans;
mod system_keyspaces;
