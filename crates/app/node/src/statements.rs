//! The statement layer: execution of client requests, access control, tracing and system tables.

pub(crate) mod access;
mod clients;
mod functions;
pub(crate) mod passwords;
pub(crate) mod requests;
mod size_estimates;
pub(crate) mod system_tables;
pub(crate) mod traces;
