//! Derives the metrics of feeds from this node's reports.

use crate::metrics::catalogue;
use crate::metrics::samples::{LabeledValues, Samples};
use quorate_diagnostics::{ConsumerReport, FeedReport};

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
    put(&catalogue::FEED_EXPIRED_READS, sum, |feed| {
        feed.expired_reads as f64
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
    write_named_consumers(feeds, samples);
}

fn write_named_consumers(feeds: &[FeedReport], samples: &mut Samples) {
    let mut put = |metric, value: fn(&FeedReport, &ConsumerReport) -> f64| {
        let mut values = LabeledValues::default();
        for feed in feeds {
            for consumer in &feed.named_consumers {
                let labels = [&*feed.keyspace, &*feed.table, &*consumer.name];
                values.put(labels, value(feed, consumer), f64::max);
            }
        }
        values.read(samples, metric);
    };
    put(&catalogue::FEED_NAMED_LAG, |_, consumer| {
        consumer.lag_secs as f64
    });
    put(&catalogue::FEED_NAMED_LAG_SHARE, |_, consumer| {
        consumer.lag_share()
    });
    put(&catalogue::FEED_NAMED_STOPPED, |feed, consumer| {
        f64::from(consumer.is_stopped(feed.ttl_secs))
    });
}
