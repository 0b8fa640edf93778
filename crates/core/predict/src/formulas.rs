//! Closed formulas for quorums. All of them assume that replicas fail, reply and are chosen independently.

const HOURS_PER_YEAR: f64 = 8_766.0;

/// Returns the binomial coefficient, which is zero if `chosen` exceeds `total`.
fn combinations(total: u32, chosen: u32) -> f64 {
    let factor = |index| f64::from(total.saturating_sub(index)) / f64::from(index + 1);
    (0..chosen).map(factor).product()
}

/// Returns the probability that exactly `failed` replicas are down, if each is down with probability `down`.
pub(crate) fn exactly_down(replicas: u32, failed: u32, down: f64) -> f64 {
    let up = replicas.saturating_sub(failed);
    combinations(replicas, failed) * down.powi(failed as i32) * (1.0 - down).powi(up as i32)
}

/// Returns the probability that a random read quorum shares no replica with any of `writes` random write quorums.
pub(crate) fn quorums_miss(replicas: u32, read: u32, write: u32, writes: i32) -> f64 {
    if read + write > replicas {
        return 0.0;
    }
    (combinations(replicas - write, read) / combinations(replicas, read)).powi(writes)
}

/// Returns the mean wait for the first `needed` of `replicas` exponentially distributed replies, as a multiple of
/// the mean wait for one given replica.
pub(crate) fn mean_wait(replicas: u32, needed: u32) -> f64 {
    let outstanding = replicas.saturating_sub(needed) + 1..=replicas;
    outstanding.map(|count| 1.0 / f64::from(count)).sum()
}

/// Returns how often per year a replica set loses all its copies before one is rebuilt.
pub(crate) fn losses_per_year(replicas: u32, node_losses_per_year: f64, rebuild_hours: f64) -> f64 {
    let during_rebuild = node_losses_per_year * rebuild_hours / HOURS_PER_YEAR;
    f64::from(replicas) * node_losses_per_year * during_rebuild.powi(replicas as i32 - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::assert_near;

    #[test]
    fn formulas_give_the_known_values() {
        let two_of_three = exactly_down(3, 0, 0.01) + exactly_down(3, 1, 0.01);
        assert_near(two_of_three, 0.999_702, 1e-12);
        assert_near(quorums_miss(10, 3, 6, 1), 1.0 / 30.0, 1e-12);
        assert_near(quorums_miss(10, 3, 6, 2), 1.0 / 900.0, 1e-12);
        assert_near(mean_wait(3, 2), 1.0 / 3.0 + 0.5, 1e-12);
        assert_near(losses_per_year(3, 0.04, 24.0), 1.4e-9, 5e-11);
    }

    #[test]
    fn miss_probability_matches_the_enumeration_of_all_quorums() {
        for replicas in 1..=7 {
            for read in 1..=replicas {
                for write in 1..=replicas {
                    let sets = (0_u32..1 << replicas).filter(|set| set.count_ones() == read);
                    let misses = sets.clone().filter(|set| set.trailing_zeros() >= write);
                    let expected = misses.count() as f64 / sets.count() as f64;
                    assert_near(quorums_miss(replicas, read, write, 1), expected, 1e-12);
                }
            }
        }
    }
}
