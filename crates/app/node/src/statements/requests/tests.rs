//! Tests of client requests on in-process nodes.

mod large_loads;
mod large_pages;
mod large_rows;
mod monitor;
mod prepared;
mod receipts;
mod slow_scans;
mod system_keyspaces;
