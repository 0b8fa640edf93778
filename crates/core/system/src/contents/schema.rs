//! Rows of `system_schema` and `system_virtual_schema`, for both user and system keyspaces.

use crate::rows::{
    TableBuilder, WireValue, bigint, blob, boolean, double, int, table_key, text, text_list,
    text_map, text_set, uuid,
};
use crate::tables::VIRTUAL_KEYSPACES;
use crate::{Snapshot, catalogue};
use quorate_cluster::{
    Column, ColumnKind, Keyspace, Mask, Metadata, TableSchema, View, view_where_cql,
};
use quorate_value::text::format_text;
use std::collections::BTreeMap;
use std::sync::Arc;

fn is_virtual(keyspace: &Keyspace) -> bool {
    VIRTUAL_KEYSPACES.contains(&keyspace.name.as_str())
}

/// The keyspaces that `system_schema` describes, with their names.
pub(super) fn replicated(metadata: &Metadata) -> impl Iterator<Item = (&String, &Keyspace)> {
    let systems = catalogue::keyspaces_in(metadata).iter();
    systems
        .filter(|keyspace| !is_virtual(keyspace))
        .chain(metadata.keyspaces.values())
        .map(|keyspace| (&keyspace.name, keyspace.as_ref()))
}

/// The keyspaces that `system_virtual_schema` describes, with their names.
fn virtuals() -> impl Iterator<Item = (&'static String, &'static Keyspace)> {
    let systems = catalogue::keyspaces().iter();
    systems
        .filter(|keyspace| is_virtual(keyspace))
        .map(|keyspace| (&keyspace.name, keyspace.as_ref()))
}

/// Calls `fill` for the tables that are needed, if the primary key begins with the names of a keyspace and a table.
pub(super) fn each_table<'k>(
    rows: &mut TableBuilder<'_>,
    keyspaces: impl Iterator<Item = (&'k String, &'k Keyspace)>,
    mut fill: impl FnMut(&mut TableBuilder<'_>, &Arc<TableSchema>),
) {
    rows.partitions(keyspaces, |rows, keyspace| {
        let tables = keyspace.tables.iter();
        let tables = tables.map(|(name, table)| (name.as_str(), table));
        rows.groups(&[], tables, |rows, table| fill(rows, table));
    });
}

/// Like [`each_table`], for materialized views.
fn each_view(
    rows: &mut TableBuilder<'_>,
    metadata: &Metadata,
    mut fill: impl FnMut(&mut TableBuilder<'_>, &TableSchema, &View),
) {
    each_table(rows, replicated(metadata), |rows, table| {
        if let Some(view) = &table.view {
            fill(rows, table, view);
        }
    });
}

pub(super) fn keyspaces(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.partitions(replicated(snapshot.metadata), |rows, keyspace| {
        rows.put(&[
            ("keyspace_name", text(&keyspace.name)),
            ("durable_writes", boolean(keyspace.durable_writes)),
            ("replication", text_map(&keyspace.replication.options())),
        ]);
    });
}

pub(super) fn tables(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_table(rows, replicated(snapshot.metadata), |rows, table| {
        if table.view.is_some() {
            return;
        }
        let mut values = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("id", uuid(table.id.0)),
            ("flags", text_set(table.flags())),
        ];
        values.extend(options(table));
        rows.put(&values);
    });
}

pub(super) fn views(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_view(rows, snapshot.metadata, |rows, table, view| {
        let Some(base) = snapshot.metadata.table_by_id(view.base) else {
            return;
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
    });
}

pub(super) fn built_views(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_view(rows, snapshot.metadata, |rows, table, view| {
        if view.unbuilt().is_none() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&table.name)),
                ("status_replicated", boolean(true)),
            ]);
        }
    });
}

/// A view is built once for the whole ring, in the order of its base's tokens.
pub(super) fn view_builds(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_view(rows, snapshot.metadata, |rows, table, view| {
        if let Some(left) = view.unbuilt() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&table.name)),
                ("start_token", text(&i64::MIN.to_string())),
                ("end_token", text(&i64::MAX.to_string())),
                ("last_token", text(&left.start().to_string())),
            ]);
        }
    });
}

/// Fills `view_build_status`. Tools wait until it shows SUCCESS for every node.
pub(super) fn view_status(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let views = snapshot.metadata.keyspaces.directory().views();
    let views = views.map(|(table, view)| (table_key(&table.keyspace, &table.name), (table, view)));
    rows.partitions(views, |rows, (table, view)| {
        let status = view.unbuilt().map_or("SUCCESS", |_| "STARTED");
        for node in snapshot.metadata.present_nodes() {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("view_name", text(&table.name)),
                ("host_id", uuid(node.host_id.0)),
                ("status", text(status)),
            ]);
        }
    });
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
    each_table(rows, replicated(snapshot.metadata), |rows, table| {
        put_columns(rows, table);
    });
}

fn by_name(table: &TableSchema) -> impl Iterator<Item = (&str, &Column)> {
    table
        .columns_by_name()
        .map(|column| (column.name.as_str(), column))
}

fn put_columns(rows: &mut TableBuilder<'_>, table: &TableSchema) {
    // Drivers recognize the columns of a compact table without clustering columns by the kind
    // `static`.
    let is_static = table.is_compact && table.clustering().is_empty();
    rows.groups(&[table.name.as_str()], by_name(table), |rows, column| {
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
    });
}

pub(super) fn column_masks(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_table(rows, replicated(snapshot.metadata), |rows, table| {
        let masked = by_name(table)
            .filter_map(|(name, column)| Some((name, (column, column.mask.as_ref()?))));
        rows.groups(&[table.name.as_str()], masked, |rows, (column, mask)| {
            put_mask(rows, table, column, mask);
        });
    });
}

fn put_mask(rows: &mut TableBuilder<'_>, table: &TableSchema, column: &Column, mask: &Mask) {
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

pub(super) fn types(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.partitions(replicated(snapshot.metadata), |rows, keyspace| {
        let types = keyspace.types.iter();
        let types = types.map(|(name, user_type)| (name.as_str(), user_type));
        rows.groups(&[], types, |rows, user_type| {
            let fields = || user_type.fields.iter();
            let field_types: Vec<String> = fields().map(|(_, of)| of.to_string()).collect();
            rows.put(&[
                ("keyspace_name", text(&user_type.keyspace)),
                ("type_name", text(&user_type.name)),
                ("field_names", text_list(fields().map(|(name, _)| name))),
                ("field_types", text_list(&field_types)),
            ]);
        });
    });
}

pub(super) fn dropped_columns(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    each_table(rows, replicated(snapshot.metadata), |rows, table| {
        let dropped = table.dropped_columns.iter();
        // If several dropped columns share a name, show the one dropped last.
        let latest: BTreeMap<&str, _> = dropped.map(|column| (&*column.name, column)).collect();
        rows.groups(&[table.name.as_str()], latest, |rows, column| {
            rows.put(&[
                ("keyspace_name", text(&table.keyspace)),
                ("table_name", text(&table.name)),
                ("column_name", text(&column.name)),
                ("dropped_time", bigint(column.dropped_at.div_euclid(1000))),
                ("kind", text(column.kind.name())),
                ("type", text(&column.cql_type.to_string())),
            ]);
        });
    });
}

pub(super) fn virtual_keyspaces(rows: &mut TableBuilder<'_>) {
    for (name, _) in virtuals() {
        rows.put(&[("keyspace_name", text(name))]);
    }
}

pub(super) fn virtual_tables(rows: &mut TableBuilder<'_>) {
    each_table(rows, virtuals(), |rows, table| {
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("comment", text(&table.options.comment)),
        ]);
    });
}

pub(super) fn virtual_columns(rows: &mut TableBuilder<'_>) {
    each_table(rows, virtuals(), |rows, table| put_columns(rows, table));
}
