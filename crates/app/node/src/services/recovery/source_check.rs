//! Checks that the replicas that seem healthy can restore a table's damaged ranges (**RC3**).
//!
//! A replica learns of a bad block only by reading it, and the refill skips a source where that source is corrupt. So
//! the sources are compared with each other before anything is discarded. Afterwards, each has every quorum write.

use super::error::RecoveryError;
use super::handover::can_read;
use super::sources::Sources;
use super::{RANGES_AT_ONCE, RETRY_PAUSE, Recovery};
use crate::World;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_repair::{first_part, remainder};
use quorate_types::{TableId, TokenRange};

/// The number of consecutive attempts without progress after which the rebuild is postponed.
const ATTEMPTS_MAX: u32 = 3;

impl<W: World> Recovery<W> {
    /// Brings the sources in sync in the damaged ranges. It runs behind the fence, so that it sees every write that
    /// this node has acknowledged. A source that finds corruption gossips it, and the next rebuild is a handover.
    pub(super) async fn check_sources(
        &self,
        table: TableId,
        damaged: &[TokenRange],
    ) -> Result<(), RecoveryError> {
        stream::iter(self.parts_to_fetch(table, damaged))
            .map(|range| self.check_range(table, range))
            .buffer_unordered(RANGES_AT_ONCE)
            .try_collect()
            .await
    }

    async fn check_range(&self, table: TableId, range: TokenRange) -> Result<(), RecoveryError> {
        let (mut left, mut attempts) = (Some(range), 0);
        while let Some(rest) = left {
            let outcome = self.check_first_part(table, rest, &mut left).await;
            attempts = if left == Some(rest) { attempts + 1 } else { 0 };
            match outcome {
                Err(RecoveryError::Replica(failure)) if failure.is_corruption() => {
                    return Err(RecoveryError::SourceCorrupt);
                }
                Err(RecoveryError::Replica(_)) if attempts < ATTEMPTS_MAX => {
                    self.service.context.world.sleep(RETRY_PAUSE).await;
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Compares the first part of `range` that has one set of replicas, and sets `left` to what remains.
    async fn check_first_part(
        &self,
        table: TableId,
        range: TokenRange,
        left: &mut Option<TokenRange>,
    ) -> Result<(), RecoveryError> {
        let context = &self.service.context;
        let metadata = context.current_metadata();
        let Some((part, set)) = first_part(&metadata, table, range) else {
            *left = None;
            return Ok(());
        };
        if !set.contains(context.me()) {
            *left = remainder(range, part, None);
            return Ok(());
        }
        let sources = Sources::of(context, table, &set);
        if !sources.allow_discarding() {
            return Err(RecoveryError::NoRecipients);
        }
        let mut session = self.session(table, metadata.epoch, sources.healthy());
        session
            .hosts
            .retain(|host| *host != context.me() && !context.fencing.is_corrupt(*host, table));
        // A repair of one replica reads nothing.
        if let [only] = session.hosts[..]
            && !can_read(&session, only, part).await?
        {
            return Err(RecoveryError::SourceCorrupt);
        }
        let mut left_of_part = Some(part);
        let outcome = session.repair(&mut left_of_part, None).await;
        *left = remainder(range, part, left_of_part);
        Ok(outcome.map(drop)?)
    }
}
