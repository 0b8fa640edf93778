//! Computes the digests of long replies where they do not delay the other requests of a worker thread.

use crate::World;
use quorate_data::{DataReply, RowDigest};
use quorate_engine::{EngineError, ReadOrigin};
use quorate_types::NowInSeconds;

/// The number of entries whose digest a worker thread computes itself.
const INLINE_ENTRIES_MAX: usize = 512;

/// Returns whether a reply's digest should be computed by [`digest_long`].
#[inline]
pub(crate) fn is_long_reply(reply: &DataReply) -> bool {
    let counts = reply.partitions.iter().map(|one| one.entries.len());
    counts.sum::<usize>() > INLINE_ENTRIES_MAX
}

/// Returns a reply and its digest for a read at `now`.
pub(crate) async fn digest_long<W: World>(
    world: &W,
    origin: ReadOrigin,
    reply: DataReply,
    now: NowInSeconds,
) -> Result<Box<(DataReply, RowDigest)>, EngineError> {
    let work = move || {
        let digest = reply.digest_at(now);
        Box::new((reply, digest))
    };
    world.process_replies(origin, work).await
}
