//! Converts a metadata log file from the legacy format, in memory.
//!
//! ```text
//! legacy file   = records: length (4) · record
//! legacy entry  = id of the proposal (16) · transformation
//! ```
//!
//! The conversion puts the cluster id in front of every decided or accepted value and changes nothing
//! else, so all nodes derive the same bytes for a slot and Paxos continues where it stopped. The file is
//! replaced by the next ordinary write of the log, which is atomic.

use crate::membership::metadata_log::records::{LogFile, decode_records};
use bytes::Bytes;
use quorate_cluster::LegacyEntry;
use quorate_paxos::Record;
use quorate_types::ClusterId;

const PROPOSAL_ID_BYTES: usize = 16;

/// Returns the converted log, or `None` if `bytes` are not a legacy log file.
///
/// `cluster` is the id in the node's snapshot. A node without a snapshot has the founding entry.
pub(super) fn convert(bytes: Bytes, mut cluster: ClusterId) -> Option<LogFile> {
    let mut records = decode_records(bytes).ok()?;
    for value in records.iter_mut().filter_map(value_of) {
        // A node that was upgraded first can have proposed a current value to this node's legacy build.
        if value.starts_with(cluster.0.as_bytes()) {
            continue;
        }
        let entry = LegacyEntry::decode(value.get(PROPOSAL_ID_BYTES..)?).ok()??;
        cluster = entry.founded_cluster().unwrap_or(cluster);
        *value = [cluster.0.as_bytes().as_slice(), value].concat().into();
    }
    (!records.is_empty()).then(|| LogFile::from_records(records))
}

fn value_of(record: &mut Record) -> Option<&mut Bytes> {
    match record {
        Record::Entry { value, .. } => Some(value),
        Record::Acceptor { state, .. } => state.accepted.as_mut().map(|(_, value)| value),
        Record::Floor { .. } => None,
    }
}

#[cfg(test)]
mod tests;
