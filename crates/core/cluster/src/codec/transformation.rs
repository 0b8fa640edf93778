//! The encoding of transformations.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{
    ColumnDefinition, MovementChange, NodeChange, Property, QueuedChange, RoleChange, SchemaChange,
    TableChange, TableDefinition, Transformation, TypeChange, Undated, ViewChange,
};

/// The code of [`Transformation::Authored`].
const AUTHORED: u8 = 18;
/// The code of [`Transformation::Dated`].
const DATED: u8 = 85;

coded_enum!(Transformation, "transformation" {
    10 => CreateFirstSuperuser { name, salted_hash },
    18 => Authored { author, asked },
    61 => ChangeSetting { name, value },
    85 => Dated { micros, secret, undated },
    87 => CaughtUp { host, tables },
} 1..=3 | 23 | 27 | 30 => Nodes, 4..=9 | 19..=22 | 31..=32 | 40..=41 | 49..=50 => Schema, 11..=17 | 116..=120 => Role, 96..=101 => Login, 24..=26 | 28..=29 | 76..=78 | 91..=92 => Movement, 45..=48 | 95 => View, 51..=60 | 62..=64 | 88 => Backup, 70..=72 => Drain, 73..=75 | 86 => Feed);

coded_enum!(NodeChange, "node change" {
    1 => Initialize { cluster_id, cluster_name, first, num_tokens },
    2 => Join { node, num_tokens },
    3 => Update { host_id, internode, client, native, datacenter, rack, build },
    23 => Replace { node, dead },
    27 => Relieve { absent, by },
    30 => Finalize { level },
});

coded_enum!(MovementChange, "movement change" {
    24 => Start { leaving, dead, late },
    25 => Report { movement, step, host },
    26 => Abort { movement },
    28 => Pause { movement, is_paused },
    29 => Reposition { positions, planned },
    76 => Postpone { movement },
    77 => StartQueued { change },
    78 => CancelQueued { changes },
    91 => Excuse { movement, host, micros, after },
    92 => HandedOver { host, through, planned },
});

coded_enum!(QueuedChange, "queued change" {
    1 => Replication { keyspace },
    2 => Mode { table },
    3 => Consistency { table },
});

coded_enum!(SchemaChange, "schema change" {
    4 => CreateKeyspace { name, replication, durable_writes, if_not_exists },
    5 => AlterKeyspace { name, replication, durable_writes, if_exists },
    6 => DropKeyspace { name, if_exists },
    7 => CreateTable { definition, if_not_exists },
    8 => AlterTable { keyspace, table, change, if_exists },
    9 => DropTable { keyspace, table, if_exists },
    19 => CreateType { keyspace, name, fields, if_not_exists },
    20 => AlterType { keyspace, name, change, if_exists },
    21 => DropType { keyspace, name, if_exists },
    22 => Truncate { table },
    31 => CreateRoutine { routine, or_replace, if_not_exists },
    32 => DropRoutine { kind, name, if_exists },
    40 => CreateIndex { definition, if_not_exists },
    41 => DropIndex { keyspace, table, name, if_exists },
    49 => PrepareTruncate { table },
    50 => FinishTruncate { table, prepared, commit },
});

coded_enum!(RoleChange, "role change" {
    11 => Create { name, can_login, is_superuser, salted_hash, if_not_exists },
    12 => Alter { name, can_login, is_superuser, salted_hash, if_exists },
    13 => Drop { name, if_exists },
    14 => GrantRole { role, grantee },
    15 => RevokeRole { role, grantee },
    16 => GrantPermissions { role, resource, permissions },
    17 => RevokePermissions { role, resource, permissions },
} 116..=120 => ServiceLevel);

coded_enum!(ViewChange, "view change" {
    45 => Create { definition, if_not_exists },
    46 => Alter { keyspace, name, options, if_exists },
    47 => Drop { keyspace, name, if_exists },
    48 => Built { view, created, through },
    95 => BuiltWithout { view, created, through, absent },
});

coded_enum!(TypeChange, "type change" {
    1 => AddField { name, cql_type, if_not_exists },
    2 => RenameFields { renames, if_exists },
});

/// The transformation inside `Authored`. Only one level is allowed, so that input cannot cause unbounded recursion.
impl Coded for Box<Transformation> {
    fn write(&self, out: &mut Writer) {
        Transformation::write(self, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        if reader.peek() == Some(AUTHORED) {
            return corrupt("an entry has two authors");
        }
        Undated::read(reader).map(|undated| undated.0)
    }
}

impl Coded for Undated {
    fn write(&self, out: &mut Writer) {
        Transformation::write(&self.0, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        if reader.peek() == Some(DATED) {
            return corrupt("a dated entry is inside another entry");
        }
        Ok(Self(Box::new(Transformation::read(reader)?)))
    }
}

coded_struct!(TableDefinition {
    id,
    keyspace,
    name,
    columns,
    partition_key,
    clustering,
    clustering_order,
    options,
    is_compact,
});

coded_struct!(ColumnDefinition {
    name,
    cql_type,
    is_static + constraints,
    mask,
});

impl Coded for TableChange {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::AddColumns {
                columns,
                if_not_exists,
            } => {
                1u8.write(out);
                columns.write(out);
                if_not_exists.write(out);
            }
            Self::DropColumns {
                names,
                if_exists,
                at_micros,
            } => {
                2u8.write(out);
                names.write(out);
                if_exists.write(out);
                at_micros.write(out);
            }
            Self::RenameColumns { renames, if_exists } => {
                3u8.write(out);
                renames.write(out);
                if_exists.write(out);
            }
            Self::SetOptions(properties) => {
                4u8.write(out);
                properties.write(out);
            }
            Self::ConstrainColumn {
                name,
                constraints,
                if_exists,
            } => {
                6u8.write(out);
                name.write(out);
                constraints.write(out);
                if_exists.write(out);
            }
            Self::MaskColumn {
                name,
                mask,
                if_exists,
            } => {
                5u8.write(out);
                name.write(out);
                mask.write(out);
                if_exists.write(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::AddColumns {
                columns: Coded::read(reader)?,
                if_not_exists: Coded::read(reader)?,
            }),
            2 => Ok(Self::DropColumns {
                names: Coded::read(reader)?,
                if_exists: Coded::read(reader)?,
                at_micros: Coded::read(reader)?,
            }),
            3 => Ok(Self::RenameColumns {
                renames: Coded::read(reader)?,
                if_exists: Coded::read(reader)?,
            }),
            4 => Ok(Self::SetOptions(Coded::read(reader)?)),
            5 => Ok(Self::MaskColumn {
                name: Coded::read(reader)?,
                mask: Coded::read(reader)?,
                if_exists: Coded::read(reader)?,
            }),
            6 => Ok(Self::ConstrainColumn {
                name: Coded::read(reader)?,
                constraints: Coded::read(reader)?,
                if_exists: Coded::read(reader)?,
            }),
            code => corrupt(format!("unknown table change {code}")),
        }
    }
}

impl Coded for Property {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::Text { text, quoted } => {
                1u8.write(out);
                quoted.write(out);
                text.write(out);
            }
            Self::Map(map) => {
                2u8.write(out);
                map.write(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Text {
                quoted: Coded::read(reader)?,
                text: Coded::read(reader)?,
            }),
            2 => Ok(Self::Map(Coded::read(reader)?)),
            code => corrupt(format!("unknown property kind {code}")),
        }
    }
}
