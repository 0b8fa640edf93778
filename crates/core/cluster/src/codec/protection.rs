//! The encoding of the records about masks, grants and auditing.

use super::CorruptMetadata;
use super::wire::{Coded, Reader, Writer, coded_shared, coded_struct};
use crate::metadata::protection::{MaskedColumn, Origins, Removal, Removals, RemovedTable};
use crate::{PositionKey, Protection, Secret};
use quorate_types::TableId;
use std::collections::BTreeSet;
use std::sync::Arc;

type TableIds = BTreeSet<TableId>;

coded_shared!(Origins, PositionKey, Removal, Removals, TableIds);

coded_struct!(Protection {
    key,
    always_sealed,
    origins,
    removals
});

coded_struct!(PositionKey { created, secret });

coded_struct!(Removal {
    epoch,
    tables,
    objects
});

coded_struct!(RemovedTable {
    id,
    keyspace,
    name,
    columns
});

coded_struct!(MaskedColumn {
    id,
    name,
    kind,
    cql_type,
    mask
});

impl Coded for Secret {
    fn write(&self, out: &mut Writer) {
        for byte in self.0 {
            byte.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        reader.take_array().map(Self)
    }
}
