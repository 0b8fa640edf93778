//! The encoding of the `consistency` option. It extends a boolean of an older record, so that records without it
//! keep their bytes at every format level.

use super::wire::{Coded, Reader, Writer};
use super::{CorruptMetadata, corrupt};
use crate::{Level, Metadata, TableConsistency};
use std::collections::BTreeMap;

/// The bit of an extended boolean that announces the extension.
const EXTENDED: u8 = 2;

/// Writes `flag`, followed by `extension` unless that is the default.
pub(super) fn write_extended<T: Coded + Default + PartialEq>(
    flag: bool,
    extension: &T,
    out: &mut Writer,
) {
    if *extension == T::default() {
        flag.write(out);
    } else {
        (u8::from(flag) | EXTENDED).write(out);
        extension.write(out);
    }
}

/// Reads [`write_extended`].
pub(super) fn read_extended<T: Coded + Default + PartialEq>(
    reader: &mut Reader<'_>,
) -> Result<(bool, T), CorruptMetadata> {
    if reader.peek().is_none_or(|byte| (byte & !1) != EXTENDED) {
        return Ok((bool::read(reader)?, T::default()));
    }
    let (byte, extension) = (u8::read(reader)?, T::read(reader)?);
    if extension == T::default() {
        return corrupt("an option is announced but empty");
    }
    Ok((byte != EXTENDED, extension))
}

/// Checks that a state has no consistency options before the format level that introduces them.
pub(super) fn check(metadata: &Metadata) -> Result<(), CorruptMetadata> {
    let is_set = metadata.base_tables().any(|table| {
        table.options.consistency != TableConsistency::default()
            || metadata.pending_consistency(table).is_some()
    });
    if is_set && metadata.level < Level::CONSISTENCY {
        return corrupt(format!(
            "a consistency option at format level {}",
            metadata.level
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
