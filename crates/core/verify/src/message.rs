//! The internode messages of a verification. They are rare, so they are encoded as JSON.

use crate::{Cause, HistoryPage, Losses};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A request to one node.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the age of the oldest delivery watermark.
    Delivery,
    /// Asks for the gaps of these tables.
    Gaps(Vec<Uuid>),
    /// Asks for the sampled history of these tables, from a position back.
    History(Vec<Uuid>, u64),
    /// Asks for the recorded losses of some tables. Sent from format level 5.
    Losses {
        /// The tables.
        tables: Vec<Uuid>,
        /// Whether to delete the records first.
        accept: bool,
    },
    /// Passes on recorded losses. Sent from format level 5.
    StoreLosses {
        /// The epoch that the recipient needs to know the tables.
        epoch: u64,
        /// The records.
        losses: Losses,
    },
}

/// The reply to the [`Request`] of the same name.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The oldest delivery watermark.
    Delivery {
        /// Its age, if there is a watermark for every node.
        age_micros: Option<u64>,
        /// The node that holds it back.
        node: Uuid,
        /// The condition of that node.
        cause: Cause,
    },
    /// The ranges with a gap.
    Gaps {
        /// The epoch of the placement of replicas that defines the ranges.
        layout: u64,
        /// For each requested table, the last tokens of the ranges.
        tables: Vec<Vec<(i64, Cause)>>,
    },
    /// A page of the history.
    History(HistoryPage),
    /// The recorded losses.
    Losses(Losses),
    /// The records are durable.
    StoreLosses,
}

/// Encodes a request or a reply.
pub fn encode(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).unwrap_or_default().into()
}

/// Decodes the result of [`encode`].
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(bytes)
}
