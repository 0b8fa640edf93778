//! Compares the rescans of a cursor with the repair watermarks of the base table. [`Repairs`] has the rules.

use super::log::Log;
use crate::World;
use futures_util::future::try_join_all;
use quorate_feed::{Cursor, FeedError, Repairs, Request};
use quorate_types::RequestError;

/// Asks the replicas that answer.
async fn survey<W: World>(log: &Log<'_, W>) -> Result<Repairs, RequestError> {
    let (service, table) = (log.service, log.base.id);
    let mut hosts = log.replicas();
    hosts.retain(|host| log.answers(table, *host));
    let answers = hosts.into_iter().map(|host| async move {
        let request = Request::survey(log.metadata.epoch, vec![table]);
        match service.peers.ask(host, request).await {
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
