//! The encoding of timelines.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct, write_all};
use super::{CorruptMetadata, corrupt, versioned, with_version};
use crate::{Level, Lineage, Timeline, TimelineCause, TimelineId};
use bytes::Bytes;

impl Lineage {
    /// Encodes the lineage for a backup repository.
    pub fn encode(&self) -> Bytes {
        let mut out = with_version(Level::TIMELINES);
        self.write(&mut out);
        out.finish()
    }

    /// Reads [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CorruptMetadata> {
        let (_, mut reader) = versioned(bytes)?;
        let lineage = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(lineage)
    }
}

impl Coded for Lineage {
    fn write(&self, out: &mut Writer) {
        write_all(self.0.iter(), out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(Self(Vec::<Timeline>::read(reader)?.into()))
    }
}

impl Coded for TimelineId {
    fn write(&self, out: &mut Writer) {
        self.0.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        u64::read(reader).map(Self)
    }
}

coded_struct!(Timeline {
    id,
    began_secs,
    cause
});

coded_enum!(TimelineCause, "timeline cause" {
    1 => Run { host, uploaded, is_restart, disk },
    2 => Backup { closes_gap },
    3 => FailedBackup { backup },
    4 => Mark {},
});
