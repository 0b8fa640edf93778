//! Warms a server up until its cost per request is steady.

use anyhow::bail;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(30);
/// The largest ratio between the costs of two consecutive periods that counts as steady.
const RATIO_MAX: f64 = 1.05;
const PERIODS_MAX: usize = 40;

/// Calls `cost` for half a minute at a time, until two consecutive results agree within 5%. Returns the first result.
///
/// # Errors
/// `cost` fails, or does not become steady within 20 minutes.
pub fn until_steady(
    name: &str,
    mut cost: impl FnMut(Duration) -> anyhow::Result<f64>,
) -> anyhow::Result<f64> {
    let first = cost(PERIOD)?;
    let mut costs = vec![first];
    while costs.len() < PERIODS_MAX {
        costs.push(cost(PERIOD)?);
        if matches!(costs[..], [.., a, b] if a.max(b) <= a.min(b) * RATIO_MAX) {
            eprintln!("    {name} is warm: {costs:.1?}");
            return Ok(first);
        }
    }
    bail!("the cost of {name} did not become steady: {costs:.1?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warming_ends_with_the_first_pair_that_agrees() {
        let mut costs = [200.0, 100.0, 106.0, 102.0, 1.0].into_iter();
        until_steady("a", |_| Ok(costs.next().unwrap())).unwrap();
        assert_eq!(costs.len(), 1);
        let mut costs = [1.0, 2.0].into_iter().cycle();
        assert!(until_steady("b", |_| Ok(costs.next().unwrap())).is_err());
    }
}
