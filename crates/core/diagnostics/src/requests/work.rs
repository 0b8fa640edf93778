//! Estimates how much of a request's duration was waiting rather than its own work.
//!
//! Timing the work itself would cost every request several readings of the clock on each replica. The estimate uses
//! the counts that reads report anyway. Its allowances are generous, so time that it calls waiting rarely was work.

/// The allowance for any request.
const MICROS_PER_REQUEST: u64 = 200;
/// The allowance for each row or tombstone that it examined.
const MICROS_PER_ENTRY: u64 = 50;

/// Returns the part of a duration that examining `entries` rows and tombstones does not explain.
pub const fn waiting_micros(duration_micros: u64, entries: u64) -> u64 {
    let allowance = entries
        .saturating_mul(MICROS_PER_ENTRY)
        .saturating_add(MICROS_PER_REQUEST);
    duration_micros.saturating_sub(allowance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_scan_worked_and_equally_slow_lookup_waited() {
        assert_eq!(waiting_micros(1_600_000, 60_001), 0);
        assert_eq!(waiting_micros(1_600_000, 1), 1_599_750);
    }
}
