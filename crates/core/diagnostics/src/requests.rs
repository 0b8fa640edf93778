//! Diagnostics of client requests: the slow-query log, statement statistics, error counts and hot partitions.

mod errors;
mod hot_partitions;
mod sampler;
mod slow_queries;
mod statements;
mod timeline;
mod windows;
mod work;

pub use errors::{ErrorCounts, ErrorDetails, ErrorKey, ErrorStats};
pub use hot_partitions::{HotKey, HotPartition, HotPartitions, PartitionSample};
pub use sampler::RequestSampler;
pub use slow_queries::{ReplicaTime, RunningQuery, SlowQuery, SlowQueryLog};
pub use statements::{StatementSample, StatementStats, Statements};
pub use timeline::{StepTime, Timeline};
pub use work::waiting_micros;
