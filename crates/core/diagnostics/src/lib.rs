//! The data model of reports, and the logic of the diagnostics that fill them.
//!
//! Start with [`Report`], which the console, the admin tool and the virtual tables all present. [`doctor`] finds the
//! faults in a report. The other modules hold the bounded logs, sketches and limiters of a node.

pub mod audit;
pub mod doctor;
pub mod events;
mod finding;
pub mod history;
pub mod links;
pub mod logs;
pub mod members;
pub mod rate_limit;
mod report;
pub mod requests;
pub mod settings;
pub mod spans;
pub mod trace_context;

pub use report::*;
