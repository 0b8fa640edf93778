//! Rows of `system_schema` and `system_virtual_schema`, for both user and system keyspaces.

use crate::rows::{
    TableBuilder, WireValue, bigint, blob, boolean, double, int, text, text_list, text_map,
    text_set, uuid,
};
use crate::tables::VIRTUAL_KEYSPACES;
use crate::{Snapshot, catalogue};
use quorate_cluster::{ColumnKind, Keyspace, TableSchema, view_where_cql};
use quorate_value::text::format_text;
use std::collections::BTreeMap;
use std::sync::Arc;

fn is_virtual(keyspace: &Keyspace) -> bool {
    VIRTUAL_KEYSPACES.contains(&keyspace.name.as_str())
}

/// The keyspaces that `system_schema` describes.
fn replicated<'a>(snapshot: &'a Snapshot<'_>) -> impl Iterator<Item = &'a Arc<Keyspace>> {
    let systems = catalogue::keyspaces_in(snapshot.metadata).iter();
    systems
        .filter(|keyspace| !is_virtual(keyspace))
        .chain(snapshot.metadata.keyspaces.values())
}

/// The tables that `system_schema` describes.
fn replicated_tables<'a>(snapshot: &'a Snapshot<'_>) -> impl Iterator<Item = &'a Arc<TableSchema>> {
    replicated(snapshot).flat_map(|keyspace| keyspace.tables.values())
}

/// The keyspaces that `system_virtual_schema` describes.
fn virtuals() -> impl Iterator<Item = &'static Arc<Keyspace>> {
    let systems = catalogue::keyspaces().iter();
    systems.filter(|keyspace| is_virtual(keyspace))
}

pub(super) fn keyspaces(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for keyspace in replicated(snapshot) {
        rows.put(&[
            ("keyspace_name", text(&keyspace.name)),
            ("durable_writes", boolean(keyspace.durable_writes)),
            ("replication", text_map(&keyspace.replication.options())),
        ]);
    }
}

pub(super) fn tables(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for table in replicated_tables(snapshot).filter(|table| table.view.is_none()) {
        let mut values = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("id", uuid(table.id.0)),
            ("flags", text_set(table.flags())),
        ];
        values.extend(options(table));
        rows.put(&values);
    }
}

pub(super) fn views(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (table, view) in snapshot.metadata.views() {
        let Some(base) = snapshot.metadata.table_by_id(view.base) else {
            continue;
        };
        let mut values = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("view_name", text(&table.name)),
            ("id", uuid(table.id.0)),
            ("base_table_id", uuid(base.id.0)),
            ("base_table_name", text(&base.name)),
            ("include_all_columns", boolean(view.has_all_columns)),
            ("where_clause", text(&view_where_cql(view, base))),
        ];
        values.extend(options(table));
        rows.put(&values);
    }
}

pub(super) fn built_views(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let views = snapshot.metadata.views();
    for (table, _) in views.filter(|(_, view)| view.unbuilt().is_none()) {
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("view_name", text(&table.name)),
            ("status_replicated", boolean(true)),
        ]);
    }
}

/// A view is built once for the whole ring, in the order of its base's tokens.
pub(super) fn view_builds(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (table, view) in snapshot.metadata.views() {
        if let Some(left) = view.unbuilt() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&table.name)),
                ("start_token", text(&i64::MIN.to_string())),
                ("end_token", text(&i64::MAX.to_string())),
                ("last_token", text(&left.start().to_string())),
            ]);
        }
    }
}

/// Fills `view_build_status`. Tools wait until it shows SUCCESS for every node.
pub(super) fn view_status(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (table, view) in snapshot.metadata.views() {
        let status = view.unbuilt().map_or("SUCCESS", |_| "STARTED");
        for node in snapshot.metadata.present_nodes() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&table.name)),
                ("host_id", uuid(node.host_id.0)),
                ("status", text(status)),
            ]);
        }
    }
}

fn options(table: &TableSchema) -> [(&'static str, WireValue); 21] {
    let options = &table.options;
    let policy = &options.additional_write_policy;
    let flush_period = options.memtable_flush_period_in_ms;
    [
        ("additional_write_policy", text(policy.text())),
        ("allow_auto_snapshot", boolean(options.allow_auto_snapshot)),
        (
            "bloom_filter_fp_chance",
            double(options.bloom_filter_fp_chance),
        ),
        ("caching", text_map(&options.caching)),
        ("cdc", boolean(options.cdc.is_some())),
        ("comment", text(&options.comment)),
        ("compaction", text_map(&options.compaction)),
        ("compression", text_map(&options.compression)),
        ("crc_check_chance", double(options.crc_check_chance)),
        // Options of old releases that drivers still look for.
        ("dclocal_read_repair_chance", double(0.0)),
        ("read_repair_chance", double(0.0)),
        ("default_time_to_live", int(options.default_time_to_live)),
        ("extensions", super::feeds::extensions(options)),
        ("gc_grace_seconds", int(options.gc_grace_seconds)),
        ("incremental_backups", boolean(options.incremental_backups)),
        ("max_index_interval", int(options.max_index_interval)),
        ("memtable", text(&options.memtable)),
        ("memtable_flush_period_in_ms", int(flush_period)),
        ("min_index_interval", int(options.min_index_interval)),
        ("read_repair", text(options.read_repair.name())),
        ("speculative_retry", text(options.speculative_retry.text())),
    ]
}

pub(super) fn columns(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for table in replicated_tables(snapshot) {
        put_columns(rows, table);
    }
}

fn put_columns(rows: &mut TableBuilder<'_>, table: &TableSchema) {
    // Drivers recognize the columns of a compact table without clustering columns by the kind
    // `static`.
    let is_static = table.is_compact && table.clustering().is_empty();
    for column in table.columns() {
        let kind = match column.kind {
            ColumnKind::Regular if is_static => ColumnKind::Static,
            kind => kind,
        };
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("column_name", text(&column.name)),
            ("clustering_order", text(column.kind.clustering_order())),
            ("column_name_bytes", blob(column.name.as_bytes())),
            ("kind", text(kind.name())),
            ("position", int(kind.position())),
            ("type", text(&column.cql_type.to_string())),
        ]);
    }
}

pub(super) fn column_masks(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let columns = replicated_tables(snapshot).flat_map(|table| {
        let columns = table.columns().iter();
        columns.map(move |column| (table, column))
    });
    for (table, column) in columns {
        let Some(mask) = &column.mask else {
            continue;
        };
        let arguments = mask.typed_arguments(&column.cql_type);
        let types = arguments.iter().map(|(of, _)| of.to_string());
        let values = arguments.iter().map(|(of, value)| {
            let shown = value.map(|value| format_text(of, value));
            shown.unwrap_or_default()
        });
        let nulls = arguments
            .iter()
            .map(|(_, value)| [u8::from(value.is_none())]);
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("column_name", text(&column.name)),
            ("function_keyspace", text("system")),
            ("function_name", text(&mask.function)),
            ("function_argument_types", text_list(types)),
            ("function_argument_values", text_list(values)),
            ("function_argument_nulls", text_list(nulls)),
        ]);
    }
}

pub(super) fn types(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let types = replicated(snapshot).flat_map(|keyspace| keyspace.types.values());
    for user_type in types {
        let fields = || user_type.fields.iter();
        let field_types: Vec<String> = fields().map(|(_, of)| of.to_string()).collect();
        rows.put(&[
            ("keyspace_name", text(&user_type.keyspace)),
            ("type_name", text(&user_type.name)),
            ("field_names", text_list(fields().map(|(name, _)| name))),
            ("field_types", text_list(&field_types)),
        ]);
    }
}

pub(super) fn dropped_columns(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for table in replicated_tables(snapshot) {
        let dropped = table.dropped_columns.iter();
        // If several dropped columns share a name, show the one dropped last.
        let by_name: BTreeMap<&str, _> = dropped.map(|column| (&*column.name, column)).collect();
        for column in by_name.into_values() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("column_name", text(&column.name)),
                ("dropped_time", bigint(column.dropped_at.div_euclid(1000))),
                ("kind", text(column.kind.name())),
                ("type", text(&column.cql_type.to_string())),
            ]);
        }
    }
}

pub(super) fn virtual_keyspaces(rows: &mut TableBuilder<'_>) {
    for keyspace in virtuals() {
        rows.put(&[("keyspace_name", text(&keyspace.name))]);
    }
}

pub(super) fn virtual_tables(rows: &mut TableBuilder<'_>) {
    for table in virtuals().flat_map(|keyspace| keyspace.tables.values()) {
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("comment", text(&table.options.comment)),
        ]);
    }
}

pub(super) fn virtual_columns(rows: &mut TableBuilder<'_>) {
    for table in virtuals().flat_map(|keyspace| keyspace.tables.values()) {
        put_columns(rows, table);
    }
}
