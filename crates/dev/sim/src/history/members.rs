//! The leases and the progress of a named consumer's members.

use std::collections::BTreeMap;

#[derive(Debug, Clone)]
struct Lease {
    streams: Vec<u8>,
    end_micros: u64,
}

/// The beliefs of all members, which are checked as they arise.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberHistory {
    leases: BTreeMap<String, Lease>,
    /// The highest offset of each stream up to which a member has processed it, or else that of its first assignment.
    processed: BTreeMap<u8, u64>,
    /// The violations, unless a fault excuses them.
    pub(crate) findings: Vec<String>,
}

impl MemberHistory {
    /// Records an assignment of streams with their offsets. It must skip no change, and share no stream (**CF8**).
    pub(crate) fn note_lease(
        &mut self,
        member: &str,
        offsets: &[(u8, u64)],
        end_micros: u64,
        now_micros: u64,
    ) {
        self.leases
            .retain(|other, lease| other != member && lease.end_micros > now_micros);
        for (stream, offset) in offsets {
            let processed = *self.processed.entry(*stream).or_insert(*offset);
            if *offset > processed {
                self.findings.push(format!(
                    "member {member} begins stream {stream} at {offset}, but only {processed} changes were processed"
                ));
            }
            let holder = self
                .leases
                .iter()
                .find(|(_, lease)| lease.streams.contains(stream));
            if end_micros > now_micros
                && let Some((other, _)) = holder
            {
                self.findings.push(format!(
                    "the members {member} and {other} hold stream {stream} at {now_micros}"
                ));
            }
        }
        let streams = offsets.iter().map(|(stream, _)| *stream).collect();
        self.leases.insert(
            member.to_owned(),
            Lease {
                streams,
                end_micros,
            },
        );
    }

    pub(crate) fn note_processed(&mut self, offsets: &[(u8, u64)]) {
        for (stream, offset) in offsets {
            let processed = self.processed.entry(*stream).or_default();
            *processed = (*processed).max(*offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_stream_and_skipped_change_are_findings() {
        let mut history = MemberHistory::default();
        history.note_lease("a", &[(0, 0)], 10, 1);
        history.note_processed(&[(0, 4)]);
        history.note_lease("b", &[(0, 4)], 20, 10);
        assert_eq!(history.findings, [""; 0]);

        history.note_lease("c", &[(0, 5)], 30, 15);
        let [skipped, shared] = history.findings.as_slice() else {
            panic!("{:?}", history.findings);
        };
        assert!(skipped.contains("only 4 changes"), "{skipped}");
        assert!(shared.contains("c and b hold stream 0"), "{shared}");
    }
}
