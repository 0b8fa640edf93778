//! The two uses of wall clocks: measuring their offsets, and noticing that the monotonic clock has stood still.

use quorate_types::Monotonic;
use std::time::Duration;

/// The smallest jump that counts as a suspension.
const JUMP_MICROS_MIN: i64 = 100_000;

/// Returns an upper bound on the offset between two wall clocks, from the four times of a round trip in microseconds.
pub fn offset_bound((sent, received): (i64, i64), (arrived, replied): (i64, i64)) -> Duration {
    Duration::from_micros(arrived.abs_diff(sent).max(replied.abs_diff(received)))
}

/// Detects a suspension of a virtual machine by its hypervisor, during which only the wall clock advances.
#[derive(Debug, Default)]
pub struct SuspendDetector {
    offset: Option<i64>,
}

impl SuspendDetector {
    /// Returns whether the wall clock has jumped forward since the last call. `before` and `after` are the monotonic
    /// times around `wall_micros`. The second is needed only to tell a jump from a pause between the readings.
    pub fn observe(
        &mut self,
        before: Monotonic,
        wall_micros: i64,
        after: impl FnOnce() -> Monotonic,
    ) -> bool {
        let last = self.offset;
        let mut has_jumped = |time: Monotonic| {
            let offset = *self
                .offset
                .insert(wall_micros.saturating_sub_unsigned(time.0));
            last.is_some_and(|last| offset.saturating_sub(last) >= JUMP_MICROS_MIN)
        };
        has_jumped(before) && has_jumped(after())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_between_the_readings_is_not_a_suspension() {
        let mut detector = SuspendDetector::default();
        let readings = [
            (0, 0, 0),
            (0, 500_000, 500_000),
            (600_000, 600_000, 600_000),
            (600_000, 900_000, 600_000),
        ];
        let jumps = readings.map(|(before, wall, after)| {
            detector.observe(Monotonic(before), wall, || Monotonic(after))
        });
        assert_eq!(jumps, [false, false, false, true]);
    }

    proptest::proptest! {
        #[test]
        fn bound_exceeds_the_offset_by_at_most_one_message_delay(
            offset in -999..999_i64, out in 0..99_i64, wait in 0..9_999_i64, back in 0..99_i64,
        ) {
            let bound = offset_bound((0, out + wait + back), (offset + out, offset + out + wait));
            let excess = bound.as_micros() as i64 - offset.abs();
            proptest::prop_assert!((0..=out.max(back)).contains(&excess));
        }
    }
}
