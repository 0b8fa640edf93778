//! Formats partition keys, and hides them from viewers who may not read them.

use quorate_cluster::{Login, Metadata, Resource, TableSchema};
use quorate_diagnostics::{Partition, Report};
use quorate_types::{Permission, TableId, Token};
use quorate_value::text::format_literal;
use quorate_value::{partition_key_components, quoted_name};

/// The longest text of a key. A longer one ends with `...`.
const KEY_TEXT_BYTES_MAX: usize = 256;

/// Describes a partition. `key` is the serialized partition key, unless that was too long to be kept.
pub(crate) fn describe_partition(
    table: &TableSchema,
    token: Token,
    key: Option<&[u8]>,
) -> Partition {
    Partition {
        keyspace: table.keyspace.clone(),
        table: table.name.clone(),
        table_id: table.id.to_string(),
        key: key.and_then(|key| key_text(table, key)),
        token: Some(token.value().to_string()),
    }
}

fn key_text(table: &TableSchema, key: &[u8]) -> Option<String> {
    let columns = table.partition_key();
    let values = partition_key_components(key, columns.len()).ok()?;
    let relations = columns.iter().zip(values).map(|(column, value)| {
        format!(
            "{} = {}",
            quoted_name(&column.name),
            format_literal(&column.cql_type, &value)
        )
    });
    let mut text = relations.collect::<Vec<_>>().join(" AND ");
    if text.len() > KEY_TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(KEY_TEXT_BYTES_MAX));
        text.push_str("...");
    }
    Some(text)
}

/// Removes the keys and tokens that `viewer` may not see. Without authentication, there is no viewer.
pub(crate) fn hide_keys(report: &mut Report, metadata: &Metadata, viewer: Option<&Login>) {
    if let Some(viewer) = viewer {
        report.hide_keys_unless(|partition| {
            let table = partition
                .table_id
                .parse()
                .ok()
                .and_then(|id| metadata.table_by_id(TableId(id)));
            table.is_some_and(|table| may_see_keys(metadata, viewer, table))
        });
    }
}

/// Returns whether a role has SELECT on a table, and UNMASK if its partition key is masked. A view has the
/// permissions and the masks of its base table.
pub(crate) fn may_see_keys(metadata: &Metadata, viewer: &Login, table: &TableSchema) -> bool {
    let Some(base) = metadata.table_by_id(table.view.as_ref().map_or(table.id, |view| view.base))
    else {
        return false;
    };
    let resource = Resource::Table {
        keyspace: base.keyspace.clone(),
        name: base.name.clone(),
    };
    let may = |permission| {
        metadata
            .roles
            .authorize(&viewer.role, permission, &resource)
            .is_ok()
    };
    let is_masked = table
        .partition_key()
        .iter()
        .any(|column| base.column(&column.name).unwrap_or(column).mask.is_some());
    metadata.roles.has_role_of(viewer)
        && may(Permission::Select)
        && (!is_masked || may(Permission::Unmask))
}
