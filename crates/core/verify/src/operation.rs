//! The parts of a receipt that the checker needs, under their JSON keys. Other keys are ignored.

use crate::RowRecord;
use serde::{Deserialize, Serialize};

/// One request of a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// `ok`, `failed` or `indeterminate`.
    pub outcome: String,
    /// The guarantees that the receipt states. Unknown names are ignored.
    pub guarantees: Vec<Claim>,
    /// The names of the receipt's flags.
    pub flags: Vec<String>,
    /// The record, if the request concerned a single row.
    pub history: Option<RowRecord>,
    /// The request's position in its session, which the client adds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionOrder>,
}

/// A guarantee that a receipt states.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The name, such as `read_after_write`.
    pub name: String,
    /// The scope, unless it is the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
    /// The bound of `bounded_staleness`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staleness_micros: Option<u64>,
}

/// The position of a request in its session, by a counter of the client. Server times cannot show this order: a request
/// may have been sent before the token of an earlier one reached the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionOrder {
    /// The name of the counter.
    pub id: String,
    /// The counter before the request took its session token.
    pub sent: i64,
    /// The counter after the response's token was stored.
    pub received: Option<i64>,
}

impl Operation {
    /// Parses the JSON form of a receipt.
    pub fn from_json(line: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(line)
    }

    /// Returns the operation as a JSON object on one line.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns whether the receipt has this flag.
    pub fn has_flag(&self, name: &str) -> bool {
        self.flags.iter().any(|flag| flag == name)
    }
}
