//! Time series, as a report presents them. [`crate::history`] records them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Time series with a common time axis.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// The time of the first point, in milliseconds since 1970 by the reporting node's clock.
    pub start_millis: u64,
    /// The distance between two points.
    pub step_millis: u64,
    /// The series.
    pub series: Vec<Series>,
    /// The addresses of the nodes that did not reply, and whose values come from the copy on a peer.
    pub copied: Vec<String>,
}

/// The values of one measurement over time. `None` marks a time without a value.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Series {
    /// The name by which a query selects the series.
    pub name: String,
    /// `per_second`, `ms`, `bytes`, `cores` or `count`.
    pub unit: String,
    /// The Prometheus query for the same measurement.
    pub promql: String,
    /// The sum over the nodes or, if the unit is `ms`, the highest value of any node.
    pub values: Vec<Option<f32>>,
    /// The values of each node, by address, if the query asked for them.
    pub nodes: BTreeMap<String, Vec<Option<f32>>>,
}
