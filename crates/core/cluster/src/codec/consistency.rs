//! The encoding of the `consistency` option. It extends a boolean of an older record, so that records without it
//! keep their bytes at every format level.

use super::wire::{Coded, Reader, Writer};
use super::{CorruptMetadata, corrupt};
use crate::{Level, TableConsistency, Topology};
use std::collections::BTreeMap;

/// Checks that a state has no consistency options before the format level that introduces them.
pub(super) fn check(topology: Topology<'_>) -> Result<(), CorruptMetadata> {
    let is_set = topology.keyspaces.base_tables().any(|table| {
        table.options.consistency != TableConsistency::default()
            || topology.pending_consistency(table).is_some()
    });
    if is_set && topology.level < Level::CONSISTENCY {
        return corrupt(format!(
            "a consistency option at format level {}",
            topology.level
        ));
    }
    Ok(())
}

impl Coded for TableConsistency {
    fn write(&self, out: &mut Writer) {
        self.to_map().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let map: BTreeMap<String, String> = Coded::read(reader)?;
        Self::from_map(&map).map_err(CorruptMetadata)
    }
}
