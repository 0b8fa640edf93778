//! Tests the precision and the size of garbage summaries.

use super::*;
use quorate_data::key::{partition_prefix, row_suffix};
use quorate_data::{Expiring, Liveness, Row};
use quorate_types::Token;

const ROWS: u32 = 10_000;

/// Summarizes rows of equal size that were written in second 100. Half expire at 1,000 to 5,999, and half much later.
fn mixed_ttls() -> (GarbageSummary, Samples) {
    let mut builder = SummaryBuilder::default();
    for number in 0..ROWS {
        let shuffled = number * 7_919 % ROWS;
        let expiry = shuffled
            + if shuffled < ROWS / 2 {
                1_000
            } else {
                300_000_000
            };
        let row = Row {
            liveness: Some(Liveness {
                timestamp: 1,
                expiring: Some(Expiring {
                    ttl: expiry - 100,
                    expiry,
                }),
            }),
            ..Row::default()
        };
        let mut key = partition_prefix(Token::new(number.into()), &[1; 200]);
        key.extend_from_slice(&row_suffix(&[0x38]));
        builder.add(&key, Some(&row.encode()[..]));
    }
    builder.finish()
}

#[test]
fn expired_share_is_a_close_lower_bound() {
    let (summary, _) = mixed_ttls();
    for expired in (0..=ROWS / 2).step_by(100) {
        let now = NowInSeconds(999 + expired);
        let estimate = summary.purgeable_bytes(now, 101, 0) as f64 / summary.bytes as f64;
        let actual = f64::from(expired) / f64::from(ROWS);
        assert!(
            (actual - 0.05..=actual).contains(&estimate),
            "{estimate} for {actual}"
        );
        assert_eq!(summary.purgeable_bytes(now, 100, 0), 0);
    }
    assert_eq!(
        summary.purgeable_bytes(NowInSeconds(u32::MAX), 101, 0),
        summary.bytes
    );
}

#[test]
fn summary_is_bounded_and_decodes_only_if_complete() {
    let (summary, samples) = mixed_ttls();
    assert!((32..64).contains(&samples.0.len()));
    assert!(summary.tombstones.0.len() <= 64);
    let bytes = summary.encode(&samples);
    for length in (0..bytes.len()).step_by(7) {
        assert_eq!(GarbageSummary::decode(&bytes[..length]), None);
    }
    assert_eq!(GarbageSummary::decode(&bytes), Some((summary, samples)));
}
