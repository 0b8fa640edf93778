//! Derives the metrics of feeds from this node's reports.

use crate::metrics::catalogue;
use crate::metrics::samples::{LabeledValues, Samples};
use quorate_diagnostics::FeedReport;

pub(super) fn write(feeds: &[FeedReport], samples: &mut Samples) {
    let mut put = |metric, join: fn(f64, f64) -> f64, value: fn(&FeedReport) -> f64| {
        let mut values = LabeledValues::default();
        for feed in feeds {
            values.put([&feed.keyspace, &feed.table], value(feed), join);
        }
        values.read(samples, metric);
    };
    let sum = |total, value| total + value;
    put(&catalogue::FEED_OUTBOX_AGE, f64::max, |feed| {
        feed.outbox_age_secs as f64
    });
    put(&catalogue::FEED_OUTBOX_BYTES, sum, |feed| {
        feed.outbox_bytes as f64
    });
    put(&catalogue::FEED_OUTBOX_FULL, f64::max, |feed| {
        f64::from(!feed.full_nodes.is_empty())
    });
    put(&catalogue::FEED_BLOCKED, sum, |feed| {
        feed.blocked_streams.into()
    });
    put(&catalogue::FEED_PUBLISHED, sum, |feed| {
        feed.published as f64
    });
    put(&catalogue::FEED_DELIVERED, sum, |feed| {
        feed.delivered as f64
    });
    put(&catalogue::FEED_CONSUMERS, sum, |feed| {
        feed.consumers as f64
    });
    put(&catalogue::FEED_CONSUMER_LAG, f64::max, |feed| {
        feed.consumer_lag_secs as f64
    });
    put(
        &catalogue::FEED_CONSUMER_LAG_SHARE,
        f64::max,
        FeedReport::consumer_lag_share,
    );
}
