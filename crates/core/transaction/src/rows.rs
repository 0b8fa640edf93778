//! The rows that a transaction has read, which travel between its steps in encoded form.

use bytes::Bytes;
use quorate_data::DataReply;
use quorate_types::RequestError;

/// Decodes the replies to the reads of a transaction's partitions.
///
/// # Errors
/// A server error if a reply is corrupt.
pub fn decode_rows(encoded: &[Vec<Bytes>]) -> Result<Vec<Vec<DataReply>>, RequestError> {
    let decode = |replies: &Vec<Bytes>| {
        replies
            .iter()
            .cloned()
            .map(DataReply::decode)
            .collect::<Result<_, _>>()
    };
    let rows: Result<_, _> = encoded.iter().map(decode).collect();
    rows.map_err(|corruption| {
        RequestError::Server(format!(
            "cannot decode the rows of a transaction: {corruption}"
        ))
    })
}
