//! A cache of LWT outcomes, for retries and for `SETTLE`.

use quorate_data::paxos_state::{LwtOutcome, LwtOutcomes, RequestId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an outcome is kept.
const KEPT: Duration = Duration::from_mins(10);
/// The maximum number of outcomes.
const COUNT_MAX: usize = 262_144;

/// The outcomes of the requests decided on this node, ordered by request id and therefore by age.
#[derive(Debug, Default)]
pub struct OutcomeCache {
    outcomes: BTreeMap<RequestId, LwtOutcome>,
    remembers_since: u64,
}

impl OutcomeCache {
    /// Returns the time, in microseconds, before which the outcomes of request ids have expired.
    pub const fn oldest_kept(now_micros: u64) -> u64 {
        now_micros.saturating_sub(KEPT.as_micros() as u64)
    }

    /// Records outcomes, and evicts the oldest ones if they have expired or the cache is full.
    pub fn note(&mut self, outcomes: LwtOutcomes, now_micros: u64) {
        for (id, outcome) in outcomes {
            // At `LOCAL_SERIAL`, one datacenter can reject a request that another has applied.
            let known = self.outcomes.entry(id).or_insert(outcome);
            if outcome == LwtOutcome::Applied {
                *known = outcome;
            }
        }
        let oldest = Self::oldest_kept(now_micros);
        let is_over = |outcomes: &BTreeMap<RequestId, LwtOutcome>| {
            let first = outcomes.first_key_value();
            outcomes.len() > COUNT_MAX || first.is_some_and(|(id, _)| id.micros < oldest)
        };
        while is_over(&self.outcomes)
            && let Some((forgotten, _)) = self.outcomes.pop_first()
        {
            self.remembers_since = self.remembers_since.max(forgotten.micros);
        }
    }

    /// Returns the outcome of a request, if it is still cached.
    pub fn of(&self, request: RequestId) -> Option<LwtOutcome> {
        // Most requests are new, and a search for the greatest key is the slowest.
        let (newest, _) = self.outcomes.last_key_value()?;
        if request > *newest {
            return None;
        }
        self.outcomes.get(&request).copied()
    }

    /// Returns the time, in microseconds, of the newest request id that was evicted in this run.
    pub const fn remembers_since(&self) -> u64 {
        self.remembers_since
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn id(micros: u64) -> RequestId {
        RequestId {
            micros,
            unique: Uuid::nil(),
        }
    }

    #[test]
    fn oldest_outcomes_are_evicted_and_the_horizon_advances() {
        let mut known = OutcomeCache::default();
        known.note(
            vec![(id(10), LwtOutcome::Applied), (id(20), LwtOutcome::Refused)],
            30,
        );
        assert_eq!(
            (known.of(id(10)), known.remembers_since()),
            (Some(LwtOutcome::Applied), 0)
        );
        let later = KEPT.as_micros() as u64 + 15;
        known.note(vec![(id(later), LwtOutcome::Applied)], later);
        assert_eq!((known.of(id(10)), known.remembers_since()), (None, 10));
        assert_eq!(known.of(id(20)), Some(LwtOutcome::Refused));
    }
}
