//! Rows of `system_views`: a node's clients, gossip state, settings, log and superseded writes.

use crate::Snapshot;
use crate::rows::{
    TableBuilder, bigint, boolean, double, inet, int, port, text, text_map, text_or_null,
};
use quorate_diagnostics::Report;
use std::collections::BTreeMap;

pub(super) fn clients(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for client in &snapshot.clients {
        let ssl = client.ssl.as_ref();
        rows.put(&[
            ("address", inet(client.address.ip())),
            ("port", port(client.address.port())),
            ("client_options", text_map(&client.options)),
            ("connection_stage", text(&client.stage.to_ascii_lowercase())),
            ("driver_name", text_or_null(client.driver_name.as_ref())),
            (
                "driver_version",
                text_or_null(client.driver_version.as_ref()),
            ),
            ("hostname", text_or_null(client.hostname.as_ref())),
            ("keyspace_name", text_or_null(client.keyspace.as_ref())),
            ("protocol_version", int(client.protocol_version.into())),
            ("request_count", bigint(client.request_count)),
            (
                "ssl_cipher_suite",
                text_or_null(ssl.map(|ssl| &ssl.cipher_suite)),
            ),
            ("ssl_enabled", boolean(ssl.is_some())),
            ("ssl_protocol", text_or_null(ssl.map(|ssl| &ssl.protocol))),
            ("username", text_or_null(client.username.as_ref())),
        ]);
    }
}

/// The gossip application states that have a column, each with the column for its version.
const GOSSIP_COLUMNS: [(&str, &str); 10] = [
    ("dc", "dc_version"),
    ("host_id", "host_id_version"),
    (
        "internal_address_and_port",
        "internal_address_and_port_version",
    ),
    ("load", "load_version"),
    ("native_address_and_port", "native_address_and_port_version"),
    ("rack", "rack_version"),
    ("release_version", "release_version_version"),
    ("rpc_ready", "rpc_ready_version"),
    ("schema", "schema_version"),
    ("status_with_port", "status_with_port_version"),
];

pub(super) fn gossip_info(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for node in &snapshot.gossip {
        let mut values = vec![
            ("address", inet(node.address.ip())),
            ("port", port(node.address.port())),
            ("hostname", text(&node.hostname)),
            ("generation", int(node.generation)),
            ("heartbeat", int(node.heartbeat)),
        ];
        for (name, version_name) in GOSSIP_COLUMNS {
            if let Some(fact) = node.facts.iter().find(|fact| fact.name == name) {
                values.push((name, text(&fact.value)));
                values.push((version_name, int(fact.version)));
            }
        }
        rows.put(&values);
    }
}

pub(super) fn settings(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (name, value) in &snapshot.settings {
        rows.put(&[("name", text(name)), ("value", text(value))]);
    }
}

pub(super) fn superseded_writes(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for write in &snapshot.superseded {
        let Some(table) = snapshot.metadata.table_by_id(write.table) else {
            continue;
        };
        rows.put(&[
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("detected_at", bigint(write.detected_millis)),
            ("partition_token", bigint(write.token.value())),
            ("write_timestamp", bigint(write.written)),
            ("winning_timestamp", bigint(write.winner)),
        ]);
    }
}

pub(super) fn cql_metrics(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.put(&[
        ("name", text("prepared_statements_count")),
        ("value", double(snapshot.prepared_count as f64)),
    ]);
    for unmeasured in [
        "prepared_statements_evicted",
        "prepared_statements_executed",
        "prepared_statements_ratio",
        "regular_statements_executed",
    ] {
        rows.put(&[("name", text(unmeasured))]);
    }
}

pub(super) fn system_logs(rows: &mut TableBuilder<'_>, report: &Report) {
    let mut counts = BTreeMap::<u64, i32>::new();
    for entry in report.logs.iter().flat_map(|log| &log.entries) {
        let earlier = counts.entry(entry.time_ms).or_default();
        rows.put(&[
            ("timestamp", bigint(entry.time_ms)),
            ("order_in_millisecond", int(*earlier)),
            ("level", text(&entry.level)),
            ("logger", text(&entry.target)),
            ("message", text(&entry.message)),
        ]);
        *earlier += 1;
    }
}
