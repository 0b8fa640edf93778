//! Compares the extracts in the promises of a round ([`quorate_data::read::Extractor`]).
//!
//! The leader's extract stands for the quorum only if every replica has read the same whole rows and tombstones.
//! Otherwise an omitted tombstone could hide a value of another replica, and the leader must merge the whole rows.

use crate::ReplicaPromise;
use quorate_data::DataReply;
use quorate_data::read::{ExtractSummary, RoundRead, Selection};

/// Returns the indexes of the reads whose extracts differ among the promises. Also discards the replies to probes, whose
/// timestamps the prepare phase has checked.
pub fn disputed_reads(reads: &[RoundRead], promises: &mut [ReplicaPromise]) -> Vec<usize> {
    let mut disputed = Vec::new();
    for (index, read) in reads.iter().enumerate() {
        match read.selection {
            Selection::Whole => {}
            Selection::Timestamp => replace_reply(promises, index, &DataReply::default()),
            Selection::Columns(_) => {
                let mut digests = promises.iter().map(|promise| {
                    let summary = ExtractSummary::of(promise.rows.get(index)?)?;
                    Some(summary.digest)
                });
                let own = digests.next().flatten();
                if digests.any(|digest| digest != own) {
                    disputed.push(index);
                }
            }
        }
    }
    disputed
}

/// Makes `reply` the reply of every replica to one read.
pub fn replace_reply(promises: &mut [ReplicaPromise], index: usize, reply: &DataReply) {
    for promise in promises {
        if let Some(own) = promise.rows.get_mut(index) {
            own.clone_from(reply);
        }
    }
}
