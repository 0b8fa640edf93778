//! The encoding of keyspaces and tables.

use super::wire::{
    Coded, Reader, Writer, coded_enum, coded_struct, read_extended, read_keyed, write_all,
    write_extended,
};
use super::{CorruptMetadata, corrupt};
use crate::schema::TableHead;
use crate::{
    Column, ColumnKind, Comparison, Constraint, DroppedColumn, DroppedColumns, Keyspace, Level,
    Mask, ReplicationStrategy, Subject, TableSchema,
};
use quorate_value::UserType;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key of a keyspace.
pub(super) fn name_of(keyspace: &Arc<Keyspace>) -> String {
    keyspace.name.clone()
}

impl Coded for Arc<Keyspace> {
    fn write(&self, out: &mut Writer) {
        self.name.write(out);
        self.replication.write(out);
        self.durable_writes.write(out);
        write_all(self.types.values(), out);
        write_all(self.tables.values(), out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let mut keyspace = Keyspace {
            name: Coded::read(reader)?,
            replication: Coded::read(reader)?,
            durable_writes: Coded::read(reader)?,
            types: read_keyed(reader, |user_type: &Arc<UserType>| user_type.name.clone())?,
            tables: read_keyed(reader, |table: &Arc<TableSchema>| table.name.clone())?,
        };
        // References to user types can be resolved only now that all types have been read.
        match keyspace.resolve_user_types(None) {
            Ok(()) => Ok(Self::new(keyspace)),
            Err(name) => corrupt(format!("unknown user type {name}")),
        }
    }
}

impl Coded for ReplicationStrategy {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::Simple { factor } => {
                1u8.write(out);
                factor.write(out);
            }
            Self::NetworkTopology { factors } => {
                2u8.write(out);
                factors.write(out);
            }
            Self::Local => 3u8.write(out),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Simple {
                factor: Coded::read(reader)?,
            }),
            2 => Ok(Self::NetworkTopology {
                factors: Coded::read(reader)?,
            }),
            3 => Ok(Self::Local),
            code => corrupt(format!("unknown replication strategy {code}")),
        }
    }
}

impl DroppedColumn {
    /// Returns the bytes that the column adds to a snapshot, which are the same at every format level.
    pub(crate) fn encoded_len(&self) -> usize {
        let mut out = Writer::new(Level::FIRST);
        self.write(&mut out);
        out.finish().len()
    }
}

impl Coded for DroppedColumns {
    fn write(&self, out: &mut Writer) {
        write_all(self.iter().collect::<Vec<_>>(), out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let mut columns = Self::default();
        for column in Vec::<DroppedColumn>::read(reader)? {
            columns.push(column);
        }
        Ok(columns)
    }
}

impl TableSchema {
    /// Encodes the table as if it had these dropped columns.
    pub(super) fn write_with(&self, dropped_columns: &DroppedColumns, out: &mut Writer) {
        #[cfg(test)]
        crate::testing::TABLES_ENCODED.with(|count| count.set(count.get() + 1));
        self.id.write(out);
        self.keyspace.write(out);
        self.name.write(out);
        self.epoch.write(out);
        self.truncated.write(out);
        self.next_column_id.write(out);
        write_all(self.columns(), out);
        dropped_columns.write(out);
        self.options.write(out);
        self.is_compact.write(out);
    }
}

impl Coded for Arc<TableSchema> {
    fn write(&self, out: &mut Writer) {
        self.write_with(&self.dropped_columns, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let id = Coded::read(reader)?;
        let keyspace = Coded::read(reader)?;
        let name = Coded::read(reader)?;
        let epoch = Coded::read(reader)?;
        let truncated = Coded::read(reader)?;
        let next_column_id = Coded::read(reader)?;
        let columns: Vec<Column> = Coded::read(reader)?;
        let head = TableHead {
            id,
            keyspace,
            name,
            epoch,
            truncated,
            next_column_id,
            dropped_columns: Coded::read(reader)?,
            options: Coded::read(reader)?,
            is_compact: Coded::read(reader)?,
            indexes: Vec::new(),
            view: None,
        };
        check_columns(&head, &columns)?;
        Ok(Self::new(TableSchema::new(head, columns)))
    }
}

/// Checks that column IDs are unique and allocated, names are unique, and keys are complete and in order.
pub(super) fn check_columns(head: &TableHead, columns: &[Column]) -> Result<(), CorruptMetadata> {
    let mut ids = BTreeSet::new();
    let dropped = head.dropped_columns.iter().map(|column| column.id);
    for id in columns.iter().map(|column| column.id).chain(dropped) {
        if id >= head.next_column_id || !ids.insert(id) {
            return corrupt(format!("table {}: invalid column id {}", head.name, id.0));
        }
    }
    let mut names = BTreeSet::new();
    let (mut partition, mut clustering) = (0, 0);
    for column in columns {
        let in_order = match column.kind {
            ColumnKind::PartitionKey(index) => {
                partition += 1;
                index + 1 == partition
            }
            ColumnKind::Clustering { index, .. } => {
                clustering += 1;
                index + 1 == clustering
            }
            ColumnKind::Static | ColumnKind::Regular => true,
        };
        if !in_order || !names.insert(&column.name) {
            return corrupt(format!(
                "table {}: invalid column '{}'",
                head.name, column.name
            ));
        }
    }
    if partition == 0 {
        return corrupt(format!("table {} has no partition key", head.name));
    }
    Ok(())
}

impl Coded for Column {
    fn write(&self, out: &mut Writer) {
        self.id.write(out);
        self.name.write(out);
        self.cql_type.write(out);
        self.kind.write(out);
        write_extended(self.mask.is_some(), &self.constraints, out);
        if let Some(mask) = &self.mask {
            mask.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let (id, name) = (Coded::read(reader)?, Coded::read(reader)?);
        let (cql_type, kind) = (Coded::read(reader)?, Coded::read(reader)?);
        let (has_mask, constraints) = read_extended(reader)?;
        let mask = has_mask.then(|| Mask::read(reader)).transpose()?;
        Ok(Self {
            id,
            name,
            cql_type,
            kind,
            mask,
            constraints,
        })
    }
}

coded_enum!(Constraint, "constraint" {
    1 => NotNull {},
    2 => Json {},
    3 => Compare { subject, comparison, bound, is_quoted },
});

coded_enum!(Subject, "constraint subject" {
    1 => Value {},
    2 => Length {},
    3 => OctetLength {},
    4 => Regexp {},
});

coded_enum!(Comparison, "comparison" {
    1 => Equal {},
    2 => NotEqual {},
    3 => Less {},
    4 => LessOrEqual {},
    5 => Greater {},
    6 => GreaterOrEqual {},
});

coded_struct!(Mask {
    function,
    arguments,
});

coded_struct!(DroppedColumn {
    name,
    cql_type,
    kind,
    id,
    dropped_at,
});

impl Coded for ColumnKind {
    fn write(&self, out: &mut Writer) {
        let index_of =
            |index: usize| u16::try_from(index).expect("a table has at most 65,535 columns");
        match *self {
            Self::PartitionKey(index) => {
                1u8.write(out);
                index_of(index).write(out);
            }
            Self::Clustering { index, descending } => {
                2u8.write(out);
                index_of(index).write(out);
                descending.write(out);
            }
            Self::Static => 3u8.write(out),
            Self::Regular => 4u8.write(out),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::PartitionKey(usize::from(u16::read(reader)?))),
            2 => Ok(Self::Clustering {
                index: usize::from(u16::read(reader)?),
                descending: Coded::read(reader)?,
            }),
            3 => Ok(Self::Static),
            4 => Ok(Self::Regular),
            code => corrupt(format!("unknown column kind {code}")),
        }
    }
}
