//! The encoding of the records of nodes that range movements have gone on without.

use super::wire::{Coded, Reader, Writer, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{Absences, MissedRanges};
use quorate_types::{Token, TokenRange};

coded_struct!(Absences {
    excused,
    handovers,
    gains,
    ceilings
});

impl Coded for MissedRanges {
    fn write(&self, out: &mut Writer) {
        self.host.write(out);
        self.movement.write(out);
        self.tables.write(out);
        let bounds = self.ranges.iter().map(|range| (range.start(), range.end()));
        bounds.collect::<Vec<_>>().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let host = Coded::read(reader)?;
        let movement = Coded::read(reader)?;
        let tables = Coded::read(reader)?;
        let bounds: Vec<(i64, Token)> = Coded::read(reader)?;
        let ranges: Option<Vec<TokenRange>> = bounds
            .into_iter()
            .map(|(start, end)| TokenRange::new(start, end))
            .collect();
        let Some(ranges) = ranges else {
            return corrupt("a range that a node has missed is empty");
        };
        Ok(Self {
            host,
            movement,
            tables,
            ranges,
        })
    }
}
