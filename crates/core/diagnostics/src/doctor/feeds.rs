//! The checks for change feeds that do not keep up, and for consumers whose cursors are about to expire.

use super::text::{listed, period, shortened, size};
use super::{CONSUMER_LAG_SHARE, Findings, OUTBOX_AGE_SECS};
use crate::{ConsumerReport, FeedBlocker, FeedReport, Report};

/// The age from which an outbox is reported if a stream is known to be blocked.
const BLOCKED_AGE_SECS: u64 = 10;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    for feed in &report.feeds {
        let table = format!("{}.{}", feed.keyspace, feed.table);
        backlog(feed, &table, findings);
        consumers(feed, &table, findings);
        for consumer in &feed.named_consumers {
            named_consumer(feed, consumer, &table, findings);
        }
    }
}

fn backlog(feed: &FeedReport, table: &str, findings: &mut Findings) {
    let (cause, advice, command) = diagnose(feed);
    let message = format!(
        "The change feed is {} behind, with about {} change{} ({}) in the outboxes of all replicas. {cause}",
        period(feed.outbox_age_secs),
        feed.outbox_changes,
        if feed.outbox_changes == 1 { "" } else { "s" },
        size(feed.outbox_bytes)
    );
    if !feed.full_nodes.is_empty() {
        let message = format!(
            "The disk is filling on {}, where the table's unpublished changes exceed a quarter of the free disk space. {message}",
            listed(&feed.full_nodes)
        );
        let advice = format!(
            "Add disk space, or let the feed catch up, before the disk is full and refuses all writes. {advice}"
        );
        findings
            .critical("feed_outbox_full", table, message)
            .fix(advice, command);
    } else if feed.blocked_by.is_some() && feed.outbox_age_secs >= BLOCKED_AGE_SECS {
        findings
            .warning("feed_stalled", table, message)
            .fix(advice, command);
    } else if feed.outbox_age_secs > OUTBOX_AGE_SECS {
        findings
            .warning("feed_backlog", table, message)
            .fix(advice, command);
    }
}

/// Returns the cause of a backlog, the advice and the command.
fn diagnose(feed: &FeedReport) -> (String, &'static str, &'static str) {
    let blocked = |reason: &str, advice| {
        let cause = format!(
            "{} of its {} streams cannot publish, because {reason}.",
            feed.blocked_streams, feed.streams
        );
        (cause, advice, "quorate admin status")
    };
    let start_nodes = "Start, reconnect or replace the nodes that are down. To list them:";
    match (feed.blocked_by, &feed.error) {
        (Some(FeedBlocker::TooFewNodes), _) => blocked(
            "there are too few nodes for a majority of the keyspace's replication factor",
            "Add nodes, or lower the replication factor. To list the nodes:",
        ),
        (Some(FeedBlocker::NoLogMajority), _) => blocked(
            "the log lacks a majority of its replicas, counted over all datacenters unless the cdc option names one",
            start_nodes,
        ),
        (Some(FeedBlocker::NoReadQuorum), _) => {
            blocked("a range of the table lacks a read quorum", start_nodes)
        }
        (Some(FeedBlocker::Other) | None, error) => (
            match error {
                Some(error) => format!(
                    "Publication fails: {}.",
                    shortened(error.trim_end_matches('.'))
                ),
                None => "No stream reports an error.".to_owned(),
            },
            "Look for a node that is down, slow or overloaded, or reduce the rate of writes. To compare the nodes:",
            "quorate admin top nodes --once",
        ),
    }
}

fn consumers(feed: &FeedReport, table: &str, findings: &mut Findings) {
    if let Some(node) = &feed.consumer_node
        && feed.consumer_lag_share() > CONSUMER_LAG_SHARE
    {
        let message = format!(
            "A consumer of the change feed, connected to {node}, is {} behind. Its cursor expires when it is {} behind.",
            period(feed.consumer_lag_secs),
            period(feed.consumer_lag_max_secs())
        );
        let advice = "Speed the consumer up, or reduce the rate of writes. A higher ttl in the cdc option applies only to later changes. To list the clients:";
        findings
            .warning("feed_consumer_lagging", table, message)
            .fix(advice, "quorate admin top clients --once");
    }
}

fn named_consumer(
    feed: &FeedReport,
    consumer: &ConsumerReport,
    table: &str,
    findings: &mut Findings,
) {
    let name = &consumer.name;
    let subject = format!("{table} {name}");
    let command = format!("quorate admin consumers list {table}");
    let lag = format!(
        "is {} behind. Its changes expire when it is {} behind.",
        period(consumer.lag_secs),
        period(consumer.retention_secs)
    );
    if consumer.expired {
        let message =
            format!("Changes that the consumer {name} had not acknowledged have expired.");
        let advice = "Rebuild its output, and reset it to an initial scan. If it is no longer needed, drop it. To reset it:";
        findings
            .critical("feed_consumer_expired", &subject, message)
            .fix(
                advice,
                format!("quorate admin consumers reset {table} {name} --initial-scan"),
            );
    } else if consumer.is_stopped(feed.ttl_secs) {
        let message = format!("The consumer {name} has no running member, and {lag}");
        let advice = "Start a member. If the consumer is no longer needed, drop it, because its changes take disk space. To list the consumers:";
        findings
            .warning("feed_consumer_stopped", &subject, message)
            .fix(advice, command);
    } else if consumer.lag_share() > CONSUMER_LAG_SHARE {
        let message = format!("The consumer {name} {lag}");
        let advice = "Start more members, speed them up, or keep its changes for longer with `quorate admin consumers retain`. To list the members:";
        findings
            .warning("feed_consumer_lagging", &subject, message)
            .fix(advice, command);
    }
}
