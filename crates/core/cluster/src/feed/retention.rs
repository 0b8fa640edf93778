//! The retention periods of a change feed. A change keeps the `ttl` under which it was published.
//!
//! All times are feed times, in microseconds since 1970.

/// The time for which a sequencer may still use a `ttl` after it was altered.
const SWITCH_MICROS: u64 = 15_000_000;
/// The time by which the rows of a change can outlive its `ttl`, with a margin.
const GRACE_MICROS: u64 = 60_000_000;

/// A `ttl` that a feed has had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierTtl {
    /// The retention period.
    pub ttl_secs: u32,
    /// The time at which it was altered.
    pub until_micros: u64,
}

/// The current and earlier retention periods of a feed.
#[derive(Debug, Clone, Copy)]
pub struct Retention<'f> {
    /// The current one.
    pub ttl_secs: u32,
    pub(super) earlier: &'f [EarlierTtl],
}

fn micros(secs: u32) -> u64 {
    u64::from(secs) * 1_000_000
}

impl Retention<'_> {
    /// Returns the shortest `ttl` of the changes from a time on. A consumer at that time needs all of them.
    pub fn shortest_since(self, time: u64) -> u32 {
        self.earlier
            .iter()
            .filter(|period| period.until_micros.saturating_add(SWITCH_MICROS) > time)
            .map(|period| period.ttl_secs)
            .fold(self.ttl_secs, u32::min)
    }

    /// Returns whether a change that was published at `time` may have expired.
    pub fn may_have_expired(self, time: u64, now: u64) -> bool {
        time < now.saturating_sub(micros(self.shortest_since(time)))
    }

    /// Returns the earliest time whose changes are within both their own `ttl` and the current one.
    pub fn oldest_micros(self, now: u64) -> u64 {
        let mut oldest = now.saturating_sub(micros(self.ttl_secs));
        for period in self.earlier {
            let kept_from = oldest.max(now.saturating_sub(micros(period.ttl_secs)));
            if kept_from < period.until_micros {
                return kept_from;
            }
            oldest = oldest.max(period.until_micros);
        }
        oldest
    }

    /// Returns a time before which all changes have expired.
    pub fn expired_before(self, now: u64) -> u64 {
        let start_of = |ttl_secs| now.saturating_sub(micros(ttl_secs) + GRACE_MICROS);
        self.earlier
            .iter()
            .filter(|period| {
                start_of(period.ttl_secs) < period.until_micros.saturating_add(SWITCH_MICROS)
            })
            .map(|period| start_of(period.ttl_secs))
            .fold(start_of(self.ttl_secs), u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The `ttl` was 3,600 until the second 10,000, and 100 until 11,000.
    const LOWERED_AND_RAISED: Retention<'static> = Retention {
        ttl_secs: 86_400,
        earlier: &[
            EarlierTtl {
                ttl_secs: 3_600,
                until_micros: 10_000_000_000,
            },
            EarlierTtl {
                ttl_secs: 100,
                until_micros: 11_000_000_000,
            },
        ],
    };

    #[test]
    fn consumer_depends_on_the_shortest_ttl_after_its_position() {
        let ttls = [9_000, 10_500, 11_010, 11_020]
            .map(|second| LOWERED_AND_RAISED.shortest_since(micros(second)));
        assert_eq!(ttls, [100, 100, 100, 86_400]);
    }

    #[test]
    fn oldest_time_follows_the_ttl_of_its_own_changes() {
        for (now, oldest) in [(12_000, 8_400), (14_000, 11_000), (100_000, 13_600)] {
            assert_eq!(
                LOWERED_AND_RAISED.oldest_micros(micros(now)),
                micros(oldest)
            );
        }
    }

    #[test]
    fn lowered_ttl_does_not_expire_earlier_changes() {
        let lowered = Retention {
            ttl_secs: 100,
            earlier: &LOWERED_AND_RAISED.earlier[..1],
        };
        assert_eq!(lowered.expired_before(micros(12_000)), micros(8_340));
        assert_eq!(lowered.expired_before(micros(14_000)), micros(13_840));
    }
}
