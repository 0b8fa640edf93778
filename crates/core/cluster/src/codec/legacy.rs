//! Decodes snapshots and log entries in the legacy format (versions 1 and 2). Nothing encodes it.
//!
//! Only the structures whose layout has changed are read here. The others share their decoder with the
//! current format.

use super::wire::{Coded, Reader, read_keyed, read_keyed_with, read_list_with};
use super::{CorruptMetadata, check, corrupt, roles, schema};
use crate::legacy::cluster_id;
use crate::schema::TableHead;
use crate::{
    Column, ColumnDefinition, Keyspace, LegacyEntry, Level, Metadata, Node, NodeChange, Role,
    SchemaChange, TableChange, TableDefinition, TableSchema, Transformation, UserTypes,
};
use quorate_types::Epoch;
use std::sync::Arc;

const VERSION_WITHOUT_ROLES: u8 = 1;
const VERSION_WITH_ROLES: u8 = 2;

const INITIALIZE: u8 = 1;
const CREATE_TABLE: u8 = 7;
const ALTER_TABLE: u8 = 8;
const AUTHORED: u8 = 18;
const ADD_COLUMNS: u8 = 1;

type Decoded<T> = Result<T, CorruptMetadata>;

/// Returns whether an encoded snapshot or entry has a legacy version.
pub(super) const fn is_legacy(bytes: &[u8]) -> bool {
    matches!(bytes, [VERSION_WITHOUT_ROLES | VERSION_WITH_ROLES, ..])
}

/// Reads a legacy snapshot as a state of level 1.
pub(super) fn snapshot(bytes: &[u8]) -> Decoded<Metadata> {
    let reader = &mut Reader::new(Level::FIRST, bytes);
    let version = u8::read(reader)?;
    let mut metadata = Metadata::empty("");
    metadata.epoch = Coded::read(reader)?;
    metadata.schema_epoch = Coded::read(reader)?;
    metadata.cluster_name = Coded::read(reader)?;
    metadata.cluster_id = cluster_id(&metadata.cluster_name);
    metadata.nodes.by_id = read_keyed(reader, |node: &Node| node.host_id)?;
    metadata.keyspaces.by_name = read_keyed_with(reader, keyspace, schema::name_of)?;
    metadata.metadata_replicas.0 = Coded::read(reader)?;
    if version == VERSION_WITH_ROLES {
        metadata.roles = read_keyed_with(reader, role, roles::name_of)?.into();
    }
    reader.finish()?;
    check(&metadata)?;
    Ok(metadata.rebuilt())
}

fn keyspace(reader: &mut Reader<'_>) -> Decoded<Arc<Keyspace>> {
    Ok(Arc::new(Keyspace {
        name: Coded::read(reader)?,
        replication: Coded::read(reader)?,
        durable_writes: Coded::read(reader)?,
        types: UserTypes::new(),
        tables: read_keyed_with(reader, table, |table| table.name.clone())?,
    }))
}

fn table(reader: &mut Reader<'_>) -> Decoded<Arc<TableSchema>> {
    let id = Coded::read(reader)?;
    let keyspace = Coded::read(reader)?;
    let name = Coded::read(reader)?;
    let epoch = Coded::read(reader)?;
    let next_column_id = Coded::read(reader)?;
    let columns = read_list_with(reader, column)?;
    let head = TableHead {
        id,
        keyspace,
        name,
        epoch,
        next_column_id,
        dropped_columns: Coded::read(reader)?,
        options: Coded::read(reader)?,
        // TRUNCATE was recorded by each node's storage engine, not in the metadata.
        truncated: Epoch::NONE,
        is_compact: false,
        indexes: Vec::new(),
        view: None,
    };
    schema::check_columns(&head, &columns)?;
    Ok(Arc::new(TableSchema::new(head, columns)))
}

fn column(reader: &mut Reader<'_>) -> Decoded<Column> {
    Ok(Column {
        id: Coded::read(reader)?,
        name: Coded::read(reader)?,
        cql_type: Coded::read(reader)?,
        kind: Coded::read(reader)?,
        mask: None,
        constraints: Vec::new(),
    })
}

fn role(reader: &mut Reader<'_>) -> Decoded<Arc<Role>> {
    Ok(Arc::new(Role {
        name: Coded::read(reader)?,
        created: Epoch::NONE,
        can_login: Coded::read(reader)?,
        is_superuser: Coded::read(reader)?,
        member_of: Coded::read(reader)?,
        salted_hash: Coded::read(reader)?,
        permissions: Coded::read(reader)?,
        login_rules: crate::LoginRules::default(),
    }))
}

impl LegacyEntry {
    /// Decodes an entry. Returns `None` if its version is not a legacy one.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, CorruptMetadata> {
        if !is_legacy(bytes) {
            return Ok(None);
        }
        let reader = &mut Reader::new(Level::FIRST, bytes);
        u8::read(reader)?;
        let transformation = if skip_code(reader, AUTHORED)? {
            Transformation::Authored {
                author: Coded::read(reader)?,
                asked: Box::new(transformation(reader)?),
            }
        } else {
            transformation(reader)?
        };
        reader.finish()?;
        Ok(Some(Self(transformation)))
    }
}

/// Consumes the next byte if it is `code`, and returns whether it was.
fn skip_code(reader: &mut Reader<'_>, code: u8) -> Decoded<bool> {
    let matches = reader.peek() == Some(code);
    reader.take(usize::from(matches))?;
    Ok(matches)
}

/// Reads a transformation that has no author.
fn transformation(reader: &mut Reader<'_>) -> Decoded<Transformation> {
    if skip_code(reader, INITIALIZE)? {
        let cluster_name = String::read(reader)?;
        return Ok(Transformation::Nodes(NodeChange::Initialize {
            cluster_id: cluster_id(&cluster_name),
            cluster_name,
            first: Coded::read(reader)?,
            num_tokens: Coded::read(reader)?,
        }));
    }
    if skip_code(reader, CREATE_TABLE)? {
        return Ok(Transformation::Schema(SchemaChange::CreateTable {
            definition: table_definition(reader)?,
            if_not_exists: Coded::read(reader)?,
        }));
    }
    if skip_code(reader, ALTER_TABLE)? {
        return Ok(Transformation::Schema(SchemaChange::AlterTable {
            keyspace: Coded::read(reader)?,
            table: Coded::read(reader)?,
            change: table_change(reader)?,
            if_exists: Coded::read(reader)?,
        }));
    }
    match reader.peek() {
        Some(code @ AUTHORED..) => corrupt(format!("unknown legacy transformation {code}")),
        _ => Coded::read(reader),
    }
}

fn table_definition(reader: &mut Reader<'_>) -> Decoded<TableDefinition> {
    Ok(TableDefinition {
        id: Coded::read(reader)?,
        keyspace: Coded::read(reader)?,
        name: Coded::read(reader)?,
        columns: read_list_with(reader, column_definition)?,
        partition_key: Coded::read(reader)?,
        clustering: Coded::read(reader)?,
        clustering_order: Coded::read(reader)?,
        options: Coded::read(reader)?,
        is_compact: false,
    })
}

fn table_change(reader: &mut Reader<'_>) -> Decoded<TableChange> {
    if !skip_code(reader, ADD_COLUMNS)? {
        return Coded::read(reader);
    }
    Ok(TableChange::AddColumns {
        columns: read_list_with(reader, column_definition)?,
        if_not_exists: Coded::read(reader)?,
    })
}

fn column_definition(reader: &mut Reader<'_>) -> Decoded<ColumnDefinition> {
    Ok(ColumnDefinition {
        name: Coded::read(reader)?,
        cql_type: Coded::read(reader)?,
        is_static: Coded::read(reader)?,
        mask: None,
        constraints: Vec::new(),
    })
}
