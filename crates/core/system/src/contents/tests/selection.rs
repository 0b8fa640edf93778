//! Tests that a read generates only the rows that it needs, and misses none (**Y6**).

use super::{cluster, create_table, snapshot};
use crate::{
    SizeEstimate, Snapshot, contents, contents_for, estimated_tables, keyspaces, measured_tables,
    table,
};
use bytes::Bytes;
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::partition::read;
use quorate_data::{Bound, ReadCommand, ReadTarget, Slice};
use quorate_types::{Epoch, NowInSeconds, TokenRange};
use quorate_value::Scalar;
use quorate_value::ordered::encode_component;

fn command(table: &TableSchema, target: ReadTarget, rows: u32) -> ReadCommand {
    let mut command =
        ReadCommand::all_of((table.id, Epoch::NONE), target, NowInSeconds(1), 1 << 20);
    command.slices = vec![Slice::everything()];
    command.limits.rows = rows;
    command
}

fn in_shop(table: &TableSchema, names: &[&str], rows: u32) -> ReadCommand {
    let slice_of = |name: &&str| {
        let mut prefix = Vec::new();
        encode_component(&Scalar::Text.into(), name.as_bytes(), false, &mut prefix);
        Slice {
            start: Bound::starting(&prefix, true),
            end: Bound::ending(&prefix, true),
        }
    };
    ReadCommand {
        slices: names.iter().map(slice_of).collect(),
        ..command(table, ReadTarget::Partition(Bytes::from("shop")), rows)
    }
}

/// Adds 20 tables of two columns to `shop`.
fn many_tables() -> Metadata {
    (10..30).fold(cluster(), |metadata, length| {
        let columns = [("k", Scalar::Int), ("v", Scalar::Int)];
        let create = create_table("shop", &"t".repeat(length), &columns);
        metadata.apply(&create).unwrap().0
    })
}

/// Compares each page with that of the whole table. Returns the numbers of rows that were read and generated.
fn read_pages(snapshot: &Snapshot<'_>, mut command: ReadCommand) -> (usize, usize) {
    let whole = contents(command.table, snapshot).unwrap();
    let mut returned = 0;
    let mut generated = 0;
    loop {
        let commands = std::slice::from_ref(&command);
        let selected = contents_for(command.table, snapshot, Some(commands)).unwrap();
        let reply = read(&selected.rows, &command).unwrap();
        assert_eq!(reply, read(&whole, &command).unwrap(), "Y6: {command:?}");
        generated += selected.rows.len();
        for partition in &reply.partitions {
            returned += partition.entries.len();
        }
        if reply.stopped_at.is_none() {
            return (returned, generated);
        }
        command.after = reply.stopped_at;
    }
}

#[test]
fn every_system_table_pages_as_if_it_were_whole() {
    let metadata = cluster();
    let snapshot = snapshot(&metadata);
    for table in keyspaces().iter().flat_map(|known| known.tables.values()) {
        let mut scan = command(table, ReadTarget::Range(TokenRange::FULL), 7);
        read_pages(&snapshot, scan.clone());
        scan.limits.rows_per_partition = 2;
        scan.limits.rows = 3;
        read_pages(&snapshot, scan);
    }
}

#[test]
fn a_read_of_the_schema_generates_about_the_rows_that_it_returns() {
    let metadata = many_tables();
    let snapshot = snapshot(&metadata);
    let columns = table("system_schema", "columns").unwrap();
    assert_eq!(
        read_pages(&snapshot, in_shop(columns, &["hits"], 100)),
        (2, 2)
    );
    let mut reversed = in_shop(columns, &["hits", "missing", "orders"], 1);
    reversed.reversed = true;
    assert_eq!(read_pages(&snapshot, reversed).0, 6);
    let scan = command(columns, ReadTarget::Range(TokenRange::FULL), 10);
    let mut by_bytes = command(columns, ReadTarget::Partition(Bytes::from("shop")), 1_000);
    by_bytes.limits.reply_bytes = quorate_data::ReadBudget::new(300);
    for (paged, factor) in [(scan, 2), (by_bytes, 5)] {
        let (returned, generated) = read_pages(&snapshot, paged);
        assert!(
            returned > 40 && generated < factor * returned,
            "{returned}, {generated}"
        );
    }
}

#[test]
fn only_the_tables_of_a_page_are_sampled() {
    let metadata = many_tables();
    let mut snapshot = snapshot(&metadata);
    let host = snapshot.local.host_id;
    let estimates = table("system", "table_estimates").unwrap();
    let one = estimated_tables(
        estimates,
        &metadata,
        host,
        &[in_shop(estimates, &["orders"], 100)],
    );
    assert_eq!(one, [metadata.table("shop", "orders").unwrap().clone()]);

    // The node has two ranges, so the page of four rows and the row after it take three tables.
    let page = command(estimates, ReadTarget::Range(TokenRange::FULL), 4);
    let sampled = estimated_tables(estimates, &metadata, host, std::slice::from_ref(&page));
    assert_eq!(sampled.len(), 3);
    snapshot.sizes = sampled
        .iter()
        .map(|table| SizeEstimate {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            partitions: 5,
            partition_bytes_mean: 5,
        })
        .collect();
    let reply = read(&contents(estimates.id, &snapshot).unwrap(), &page).unwrap();
    assert_eq!(reply.partitions[0].entries.len(), 4);
    assert!(reply.stopped_at.is_some());

    let usage = table("system_views", "disk_usage").unwrap();
    let pages = [command(usage, ReadTarget::Range(TokenRange::FULL), 4)];
    assert_eq!(measured_tables(usage, &metadata, Some(&pages[..])).len(), 5);
    assert_eq!(measured_tables(usage, &metadata, None).len(), 22);
}
