//! Tests of the diagnostics with real nodes: reports, health checks, logs, guardrails and the console server.

mod admin_access;
mod audit;
mod audit_destinations;
mod causes;
mod cli;
mod console_server;
mod errors;
mod events;
mod explain;
mod feeds;
mod guardrails;
mod history;
mod incidents;
mod logs;
mod reports;
mod slow_queries;
mod transactions;
mod virtual_tables;
