//! The file in which a node records how far it has archived its commit log.

use crate::World;
use crate::context::state_files;
use crate::context::world::BlobError;
use bytes::{Buf, BufMut, Bytes};
use quorate_backup::LogPoint;
use quorate_types::Epoch;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cursor {
    /// `Archive::since` of the archive that `next` continues, or `Epoch::NONE` after a gap.
    pub(super) since: Epoch,
    /// The start of the next object.
    pub(super) next: Option<LogPoint>,
    /// The end of the last uploaded object.
    pub(super) uploaded: Option<LogPoint>,
}

impl Cursor {
    /// An unreadable file counts as a gap.
    pub(super) fn load(world: &impl World) -> Self {
        let stored = state_files::ARCHIVE.load(world, Self::decode);
        stored.ok().flatten().unwrap_or_default()
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let since = Epoch(bytes.try_get_u64().ok()?);
        let mut point = || {
            Some(LogPoint {
                secs: bytes.try_get_u32().ok()?,
                position: bytes.try_get_u64().ok()?,
            })
        };
        let next = point();
        let [next, uploaded] =
            [next, point().or(next)].map(|point| point.filter(|point| point.secs > 0));
        Some(Self {
            since,
            next,
            uploaded,
        })
    }

    pub(super) async fn persist(self, world: &impl World) -> Result<(), BlobError> {
        let mut bytes = self.since.0.to_be_bytes().to_vec();
        let mut points = vec![self.next, self.uploaded];
        points.dedup();
        for point in points {
            bytes.put_u32(point.map_or(0, |point| point.secs));
            bytes.put_u64(point.map_or(0, |point| point.position));
        }
        world
            .persist_blob(state_files::ARCHIVE.name, bytes.into())
            .await
    }
}
