//! Compares the rescans of a cursor with the repair watermarks of the base table. [`Repairs`] has the rules.

use super::FeedService;
use super::log::Log;
use crate::World;
use futures_util::future::try_join_all;
use quorate_cluster::{Metadata, TableSchema};
use quorate_feed::{Cursor, FeedError, Repairs, Request};
use quorate_types::{RequestError, TableId};

/// Returns for each range of this node the start of its last repair, or zero, and its watermark.
pub(super) fn of_ranges<W: World>(
    service: &FeedService<W>,
    metadata: &Metadata,
    table: &TableSchema,
) -> Vec<Repairs> {
    let grace_secs = service.replica.watermarks.grace_secs(table);
    let ranges = metadata.ranges_of(table).into_iter();
    ranges
        .filter(|(_, replicas)| replicas.contains(service.context.me()))
        .map(|(range, _)| {
            let watermark = service.replica.watermarks.newest(table.id, range);
            // The sum is the start of the repair, unless `gc_grace_seconds` has been raised since.
            let started_secs = watermark.purge_before_secs.saturating_add(grace_secs);
            Repairs {
                repaired_secs: started_secs.min(watermark.received_at.0).into(),
                purge_before_secs: watermark.purge_before_secs.into(),
            }
        })
        .collect()
}

/// Returns this node's answer to a survey.
pub(super) fn of_table<W: World>(service: &FeedService<W>, table: TableId) -> Repairs {
    let metadata = service.context.current_metadata();
    let (Some(schema), Some(feed)) = (metadata.table_by_id(table), metadata.feed_of(table)) else {
        return Repairs::NONE;
    };
    // A single replica has all deletions.
    if metadata.can_purge_by_age(schema) {
        return Repairs::NONE;
    }
    let mut all = Repairs::NONE;
    for mut range in of_ranges(service, &metadata, schema) {
        // The first repair of a new table must not end its rescans, and the time of its creation is unknown.
        if range.repaired_secs == 0 {
            range.repaired_secs = feed.id.began_micros.unwrap_or(0) / 1_000_000;
        }
        all = all.merge(range);
    }
    all
}

/// Asks the replicas that answer.
async fn survey<W: World>(log: &Log<'_, W>) -> Result<Repairs, RequestError> {
    let (service, table) = (log.service, log.base.id);
    let mut hosts = log.replicas();
    hosts.retain(|host| log.answers(table, *host));
    let answers = hosts.into_iter().map(|host| async move {
        let request = Request::survey(log.metadata.epoch, vec![table]);
        match service.ask(host, request).await {
            Ok(reply) => Ok(reply.repairs.0),
            Err(_) if !log.answers(table, host) => Ok(Vec::new()),
            Err(failure) => Err(RequestError::Overloaded(format!(
                "a rescan needs node {}, which is not ready: {}",
                service.context.cluster.named(host),
                failure.message
            ))),
        }
    });
    let answers = try_join_all(answers).await?;
    Ok(answers
        .into_iter()
        .flatten()
        .fold(Repairs::NONE, Repairs::merge))
}

/// Gives a cursor the limit for its first rescan, which is also safe for later ones, or removes it after the last.
pub(super) async fn update_limit<W: World>(
    log: &Log<'_, W>,
    cursor: &mut Cursor,
) -> Result<(), RequestError> {
    if cursor.rescans.0.is_empty() {
        cursor.watermark_max_secs.0 = 0;
    } else if cursor.watermark_max_secs.0 == 0 {
        let repairs = survey(log).await?;
        let now_secs = log.service.context.clock.now_in_seconds().0;
        let grace_secs = log.service.replica.watermarks.grace_secs(log.base);
        cursor.watermark_max_secs.0 = repairs.watermark_max(now_secs.into(), grace_secs.into());
    }
    Ok(())
}

/// Fails if the pages of a rescan may have lacked tombstones. Watermarks only rise, so one check after the last suffices.
pub(super) async fn check_limit<W: World>(
    log: &Log<'_, W>,
    watermark_max_secs: u64,
) -> Result<(), FeedError> {
    // A rescan has no limit yet during the page that has added it.
    if watermark_max_secs > 0 && survey(log).await?.purge_before_secs > watermark_max_secs {
        return Err(FeedError::RescanExpired);
    }
    Ok(())
}
