//! Measures staleness from sampled requests, and predicts the effect of other consistency levels, replication
//! factors and failures.
//!
//! A coordinator chooses requests with a [`Selector`], and keeps the reply times of all replicas of each as one
//! [`Sample`] in its [`SampleStore`]. [`measure`] and [`predict`] *replay* these samples: they count the recorded
//! replies with the coordinator's own `BlockFor`, under any level and replica placement. Start with `replay.rs`.
//!
//! Times are in microseconds.

mod availability;
mod change;
mod codec;
mod durations;
mod formulas;
mod layout;
mod levels;
mod measurement;
mod prediction;
mod replay;
mod reply_times;
mod sample;
mod selector;
mod store;

#[cfg(test)]
mod tests;

pub use availability::{Availability, NODE_DOWN_PROBABILITY};
pub use change::{Change, InvalidChange};
pub use codec::{CorruptSamples, decode_samples, encode_samples};
pub use durations::Durations;
pub use levels::Levels;
pub use measurement::{Measurement, compare_levels, measure};
pub use prediction::{Forecast, NODE_LOSSES_PER_YEAR, Prediction, REBUILD_HOURS, predict};
pub use replay::Staleness;
pub use sample::{NEVER, Sample, SamplesByTable, TableSamples};
pub use selector::Selector;
pub use store::{RETENTION, SampleQuery, SampleStore};
