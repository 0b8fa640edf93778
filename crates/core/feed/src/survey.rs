//! Determines the *ID watermark* of a feed: the time before which the log may delete the IDs of its changes (**CF7**).
//!
//! A *survey* asks every member for the oldest change of which it may have a copy. One survey is not enough, because a copy
//! can move from a node that has yet to answer to one that has answered, as a hint does.

use quorate_types::{Epoch, TableId};
use std::collections::BTreeMap;

/// The answers of all members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// The epoch at which it began.
    pub epoch: Epoch,
    /// For each log table, a feed time such that no answer has a copy of an earlier change.
    pub bounds: BTreeMap<TableId, u64>,
}

impl Survey {
    /// Takes the answer of a node, in the order of [`Self::bounds`]. A missing time counts as zero.
    pub fn on_answer(&mut self, copies_since: &[u64]) {
        for (index, bound) in self.bounds.values_mut().enumerate() {
            *bound = copies_since.get(index).copied().unwrap_or(0).min(*bound);
        }
    }

    /// Returns the watermark of a log, given the survey before this one and the epoch of the feed's last loss.
    pub fn watermark(&self, earlier: &Self, log: TableId, last_loss: Epoch) -> Option<u64> {
        // A node that has returned to an old disk may have copies that it did not have when it answered.
        if last_loss > earlier.epoch {
            return None;
        }
        self.bounds.get(&log).min(earlier.bounds.get(&log)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const LOG: TableId = TableId(Uuid::nil());

    fn survey(answers: &[&[u64]]) -> Survey {
        let mut survey = Survey {
            epoch: Epoch(5),
            bounds: [(LOG, 100)].into(),
        };
        for answer in answers {
            survey.on_answer(answer);
        }
        survey
    }

    #[test]
    fn watermark_is_the_lowest_answer_of_two_surveys() {
        let earlier = survey(&[&[90], &[u64::MAX]]);
        for (answer, expected) in [(&[95_u64][..], 90), (&[80][..], 80), (&[][..], 0)] {
            let watermark = survey(&[answer]).watermark(&earlier, LOG, Epoch(5));
            assert_eq!(watermark, Some(expected));
        }
    }

    #[test]
    fn survey_does_not_count_if_it_precedes_a_loss_or_lacks_the_feed() {
        let mut earlier = survey(&[]);
        assert_eq!(survey(&[]).watermark(&earlier, LOG, Epoch(6)), None);
        earlier.bounds.clear();
        assert_eq!(survey(&[]).watermark(&earlier, LOG, Epoch::NONE), None);
    }
}
