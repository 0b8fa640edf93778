//! Diagnostics of client requests: the slow-query log, statement statistics, error counts, hot partitions and contention.

mod client_clocks;
mod contention;
mod errors;
mod hot_partitions;
mod sampler;
mod slow_queries;
mod slow_steps;
mod statement_history;
mod statements;
mod timeline;
mod windows;
mod work;

pub use client_clocks::{ClientClock, ClientClocks};
pub use contention::{ContendedPartition, Contention};
pub use errors::{ErrorCounts, ErrorDetails, ErrorKey, ErrorStats};
pub use hot_partitions::{HotKey, HotPartition, HotPartitions, PartitionSample};
pub use sampler::RequestSampler;
pub use slow_queries::{ReplicaTime, RunningQuery, SlowQuery, SlowQueryLog};
pub use slow_steps::{SlowStep, SlowSteps};
pub use statement_history::StatementHistory;
pub use statements::{StatementSample, StatementStats, Statements};
pub use timeline::{
    LOCK_WAIT, LWT_QUEUE, SERVICE_LEVEL_QUEUE, StepTime, Timeline, involves_replicas,
};
pub use work::waiting_micros;
