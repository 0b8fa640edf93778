//! The binary encoding of metadata snapshots and transformations, which the metadata log stores and sends.
//! `docs/formats/metadata.md` specifies it.
//!
//! Equal values have equal encodings. Derived data (ring, placements, lookup tables) is not written. The code that
//! stores the bytes is responsible for checksums.
//!
//! # Invariants
//!
//! * **MC1** Decoding never panics, and never allocates for a count that the input does not back.
//! * **MC2** A decoded state satisfies the state's invariants: IDs are unique and keys are complete.

mod absences;
mod backups;
mod catch_up;
mod consistency;
mod feeds;
mod indexes;
mod legacy;
mod logins;
mod options;
mod protection;
mod roles;
mod routines;
mod schema;
mod sections;
mod service_levels;
mod tagged;
mod timelines;
mod transactions;
mod transformation;
mod types;
mod views;
mod wire;

use crate::{
    BackupChange, DroppedColumns, FeedChange, LayoutEpochs, Level, Metadata, Movement,
    MovementChange, MovementStep, Node, NodeChange, NodePosition, NodeState, PendingJoin, Refused,
    RoleChange, SchemaChange, TableSchema, Transformation,
};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use wire::{Coded, Reader, Writer, coded_struct};

/// The number of encoding versions before the first format level. Each level uses the next version.
const VERSIONS_BEFORE: u8 = 8;

const fn version_of(level: Level) -> u8 {
    VERSIONS_BEFORE.saturating_add(level.0)
}

impl Level {
    /// Returns the level that the version byte of an encoded snapshot or entry names, which may be newer
    /// than this build's. Returns `None` for versions that precede levels.
    pub fn of_encoded(bytes: &[u8]) -> Option<Self> {
        let level = Self(bytes.first()?.saturating_sub(VERSIONS_BEFORE));
        (level >= Self::FIRST).then_some(level)
    }
}

/// The bytes are not valid metadata, or have an unsupported version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("corrupt metadata: {0}")]
pub struct CorruptMetadata(pub String);

impl From<CorruptMetadata> for Refused {
    fn from(error: CorruptMetadata) -> Self {
        Self::Invalid(format!("cannot read the saved schema: {}", error.0))
    }
}

impl Metadata {
    /// Encodes a snapshot. Equal states have equal encodings.
    pub fn encode(&self) -> Bytes {
        let mut out = self.write_without_sections();
        sections::write(self, &mut out);
        out.finish()
    }

    /// Returns the length of a snapshot without its optional sections, except that the logins count as roles. It does
    /// not encode unchanged tables.
    pub(crate) fn encoded_len_without_sections(&self) -> usize {
        let mut rest = self.clone();
        for keyspace in rest.keyspaces.values_mut() {
            *keyspace = keyspace.with_tables([]);
        }
        rest.write_without_sections().finish().len()
            + self.keyspaces.encoded_len_of_tables(self.level)
            + logins::encoded_len(&self.logins, self.level)
    }

    fn write_without_sections(&self) -> Writer {
        let mut out = with_version(self.level);
        self.epoch.0.write(&mut out);
        self.schema_epoch.0.write(&mut out);
        self.cluster_id.write(&mut out);
        self.cluster_name.write(&mut out);
        wire::write_all(self.nodes.values(), &mut out);
        wire::write_all(self.keyspaces.values(), &mut out);
        self.metadata_replicas.write(&mut out);
        wire::write_all(self.roles.values(), &mut out);
        self.movement.write(&mut out);
        self.nodes.waiting.write(&mut out);
        self.layout.write(&mut out);
        if self.level >= Level::INDEXES {
            indexes::write(&self.keyspaces, &mut out);
        }
        if self.level >= Level::ROUTINES {
            wire::write_all(self.routines.values(), &mut out);
        }
        if self.level >= Level::VIEWS {
            views::write(&self.keyspaces, &mut out);
        }
        if self.level >= Level::PREPARED_TRUNCATE {
            self.truncating.write(&mut out);
        }
        out
    }

    /// Reads a snapshot in any released format.
    pub fn decode(bytes: &[u8]) -> Result<Self, CorruptMetadata> {
        if legacy::is_legacy(bytes) {
            return legacy::snapshot(bytes);
        }
        let (level, ref mut reader) = versioned(bytes)?;
        let mut metadata = Self::empty("");
        metadata.level = level;
        metadata.epoch.0 = Coded::read(reader)?;
        metadata.schema_epoch.0 = Coded::read(reader)?;
        metadata.cluster_id = Coded::read(reader)?;
        metadata.cluster_name = Coded::read(reader)?;
        metadata.nodes.by_id = wire::read_keyed(reader, |node: &Node| node.host_id)?;
        metadata.keyspaces.by_name = wire::read_keyed(reader, schema::name_of)?;
        metadata.metadata_replicas.0 = Coded::read(reader)?;
        metadata.roles = wire::read_keyed(reader, roles::name_of)?.into();
        metadata.movement = Coded::read(reader)?;
        metadata.nodes.waiting = Coded::read(reader)?;
        metadata.layout = Coded::read(reader)?;
        if level >= Level::INDEXES {
            indexes::read(&mut metadata.keyspaces, reader)?;
        }
        if level >= Level::ROUTINES {
            metadata.routines = routines::read(&metadata.keyspaces, reader)?;
        }
        if level >= Level::VIEWS {
            views::read(&mut metadata.keyspaces, reader)?;
        }
        if level >= Level::PREPARED_TRUNCATE {
            metadata.truncating.0 = Coded::read(reader)?;
        }
        sections::read(&mut metadata, reader)?;
        reader.finish()?;
        check(&metadata)?;
        Ok(metadata.rebuilt())
    }
}

impl TableSchema {
    /// Returns the bytes that the table adds to a snapshot of `level`, including the index and view sections.
    pub(crate) fn encoded_len(self: &Arc<Self>, level: Level) -> usize {
        let mut out = Writer::new(level);
        self.write_with(&DroppedColumns::default(), &mut out);
        if !self.indexes.is_empty() {
            self.id.write(&mut out);
            self.indexes.write(&mut out);
        }
        if let Some(view) = self.view.as_deref() {
            self.id.write(&mut out);
            view.write(&mut out);
        }
        out.finish().len() + self.dropped_columns.encoded_len()
    }
}

impl Transformation {
    /// Encodes the transformation as a log entry. The bytes do not depend on the level of the cluster.
    pub fn encode(&self) -> Bytes {
        let mut out = with_version(self.level());
        self.write(&mut out);
        out.finish()
    }

    /// Reads [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CorruptMetadata> {
        let (level, mut reader) = versioned(bytes)?;
        let transformation = Self::read(&mut reader)?;
        reader.finish()?;
        if transformation.level() != level {
            return corrupt(format!("the entry does not match its format level {level}"));
        }
        Ok(transformation)
    }

    /// Returns the lowest format level whose builds apply this transformation as this build does.
    fn level(&self) -> Level {
        match self {
            Self::Nodes(NodeChange::Initialize { first, .. }) => Level::of_build(&first.build),
            Self::Nodes(NodeChange::Finalize { level }) => *level,
            Self::Schema(SchemaChange::CreateRoutine { .. } | SchemaChange::DropRoutine { .. }) => {
                Level::ROUTINES
            }
            Self::Role(
                RoleChange::GrantPermissions { resource, .. }
                | RoleChange::RevokePermissions { resource, .. },
            ) if resource.is_of_functions() => Level::ROUTINES,
            Self::Schema(SchemaChange::CreateIndex { .. } | SchemaChange::DropIndex { .. }) => {
                Level::INDEXES
            }
            Self::Movement(
                MovementChange::Postpone { .. }
                | MovementChange::StartQueued { .. }
                | MovementChange::CancelQueued { .. },
            ) => Level::MOVEMENT_QUEUE,
            Self::Movement(MovementChange::Excuse { .. } | MovementChange::HandedOver { .. }) => {
                Level::ABSENCES
            }
            Self::Login(_) => Level::LOGIN_RULES,
            Self::View(_) => Level::VIEWS,
            Self::Role(RoleChange::ServiceLevel(_)) => Level::SERVICE_LEVELS,
            Self::Backup(BackupChange::BeginTimeline { .. } | BackupChange::CloseGap { .. }) => {
                Level::TIMELINES
            }
            Self::CaughtUp { .. } | Self::Backup(BackupChange::LeaveOut { .. }) => Level::CATCH_UP,
            Self::Backup(BackupChange::StartJob { job, .. })
                if matches!(job.task, crate::Task::Delete { .. }) =>
            {
                Level::BACKUP_DELETION
            }
            Self::Backup(_) => Level::BACKUPS,
            Self::Feed(FeedChange::RaiseIdWatermarks { .. }) => Level::FEED_TIMES,
            Self::Feed(_) => Level::FEEDS,
            Self::Dated { undated, .. } => undated.0.level().max(Level::FEED_TIMES),
            Self::Drain(_) => Level::TRANSACTIONS,
            Self::ChangeSetting { .. } => Level::LIVE_SETTINGS,
            Self::Schema(
                SchemaChange::PrepareTruncate { .. } | SchemaChange::FinishTruncate { .. },
            ) => Level::PREPARED_TRUNCATE,
            Self::Authored { asked, .. } => asked.level(),
            _ => Level::FIRST,
        }
    }
}

fn corrupt<T>(message: impl Into<String>) -> Result<T, CorruptMetadata> {
    Err(CorruptMetadata(message.into()))
}

/// Returns a writer that holds the version byte of `level`.
fn with_version(level: Level) -> Writer {
    let mut out = Writer::new(level);
    version_of(level).write(&mut out);
    out
}

/// Reads the version byte, and returns its format level and a reader for the rest.
fn versioned(bytes: &[u8]) -> Result<(Level, Reader<'_>), CorruptMetadata> {
    let Some((version, rest)) = bytes.split_first() else {
        return corrupt("the data is empty");
    };
    let Some(level) = Level::of_encoded(bytes) else {
        return corrupt(format!("unknown format version {version}"));
    };
    if level > Level::NEWEST {
        return corrupt(format!(
            "it has format level {level}, but this build reads levels up to {}: upgrade this node",
            Level::NEWEST
        ));
    }
    Ok((level, Reader::new(level, rest)))
}

/// Checks the invariants that span nodes and tables (**MC2**).
fn check(metadata: &Metadata) -> Result<(), CorruptMetadata> {
    for host_id in &metadata.metadata_replicas.0 {
        if !metadata.nodes.contains_key(host_id) {
            return corrupt(format!("metadata replica {host_id} is not a known node"));
        }
    }
    // A replacement node shares the tokens of the node that it replaces, so check each layout separately.
    let pending = metadata.nodes.pending_nodes(metadata.movement.as_ref());
    for nodes in [&metadata.nodes, &pending] {
        let mut tokens = BTreeSet::new();
        let nodes = nodes.values().filter(|node| node.state.owns_ranges());
        for token in nodes.flat_map(|node| &node.tokens) {
            if !tokens.insert(token) {
                return corrupt(format!("token {token} has two owners"));
            }
        }
    }
    let mut ids = BTreeSet::new();
    for keyspace in metadata.keyspaces.values() {
        for table in keyspace.tables.values() {
            if table.keyspace != keyspace.name {
                return corrupt(format!(
                    "table {} is stored under another keyspace",
                    table.full_name()
                ));
            }
            if !ids.insert(table.id) {
                return corrupt(format!("table id {} is used by two tables", table.id));
            }
        }
    }
    if metadata.level < Level::RATE_LIMITS && metadata.keyspaces.has_rate_limits() {
        return corrupt(format!("a rate limit at format level {}", metadata.level));
    }
    feeds::check(&metadata.feeds)?;
    logins::check(&metadata.logins, &metadata.roles, metadata.level)?;
    consistency::check(metadata.topology())?;
    roles::check(&metadata.roles)
}

coded_struct!(Node {
    host_id,
    internode,
    client,
    native,
    datacenter,
    rack,
    state,
    tokens,
    build,
});

coded_struct!(Movement {
    id,
    step,
    replication,
    positions,
    dead,
    waits_for,
    is_paused + consistency,
});

coded_struct!(NodePosition { rack, tokens });

coded_struct!(PendingJoin {
    num_tokens,
    replaces,
});

coded_struct!(LayoutEpochs {
    changed,
    writes,
    reads,
    aborted,
});

impl Coded for Level {
    fn write(&self, out: &mut Writer) {
        self.0.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        u8::read(reader).map(Self)
    }
}

impl Coded for MovementStep {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::Copying => 1,
            Self::Settling => 2,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Copying),
            2 => Ok(Self::Settling),
            code => corrupt(format!("unknown movement step {code}")),
        }
    }
}

impl Coded for NodeState {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::Joining => 1,
            Self::Normal => 2,
            Self::Leaving => 3,
            Self::Left => 4,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Joining),
            2 => Ok(Self::Normal),
            3 => Ok(Self::Leaving),
            4 => Ok(Self::Left),
            code => corrupt(format!("unknown node state {code}")),
        }
    }
}

#[cfg(test)]
mod tests;
