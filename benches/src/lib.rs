//! Shared code of the benchmarks: CPU time, result tables, sample rows and clusters of processes.
//!
//! Results are CPU time wherever possible, because wall time on a shared machine mostly reflects other
//! processes. Every benchmark prints Markdown tables. `docs/performance.md` has the results and the
//! commands that reproduce them.
//!
//! Start with [`Run`], then [`cpu`].

pub mod application;
pub mod bulk;
pub mod cassandra;
pub mod cpu;
pub mod flights;
pub mod latte;
pub mod native;
pub mod nodes;
mod report;
pub mod samples;
pub mod slow_disk;
pub mod switches;
pub mod vectors;
pub mod warm_up;

pub use report::{Run, Table, micros, per_second};

/// The same allocator as the server binary, so that allocation costs match.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated from the proto files"
)]
pub mod unary {
    tonic::include_proto!("quorate.bench.v1");
}
