//! Tests the decoding of the writes in a change feed, their masks, and the lookup of their current rows.

use crate::support::TestDb;
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_data::{DataReply, Mutation, ReadBudget, ReadCommand, ReadTarget, Slice};
use quorate_query::changes::{
    CellChange, ChangeDecoder, Element, Lookup, PagePlan, PartitionChange, RangeBound,
    RawPartition, clipped_to_page, lacks,
};
use quorate_query::{Found, Plan, RowPlan};
use quorate_types::NowInSeconds;
use quorate_value::CqlType;
use quorate_value::text::format_text;

fn database() -> TestDb {
    TestDb::with(&[
        "CREATE TYPE pair (x int, y text)",
        "CREATE TABLE t (k int, a int, b int, s int STATIC, l list<int>, m map<text, int>, n set<decimal>, u pair, v text, PRIMARY KEY (k, a, b)) WITH CLUSTERING ORDER BY (a ASC, b DESC) AND cdc = true",
    ])
}

/// Returns the mutation of a statement without applying it.
pub(crate) fn mutation(db: &mut TestDb, text: &str) -> Mutation {
    db.micros += 1;
    let plan = db.prepare(text).unwrap().plan;
    let writes = db.in_context(&[], |context| match &plan {
        Plan::Rows(RowPlan::Modify(modify)) => modify.bind(context, &Found::default()),
        Plan::Rows(RowPlan::Batch(batch)) => batch.bind(context, &Found::default()),
        _ => panic!("{text} is not a write"),
    });
    writes.unwrap().mutations.remove(0)
}

fn decode<'a>(
    db: &'a TestDb,
    write: &Mutation,
) -> (&'a TableSchema, ChangeDecoder<'a>, PartitionChange) {
    let table = db.metadata.table_by_id(write.table).unwrap();
    let decoder = ChangeDecoder::new(&db.metadata, table, db.actor);
    let raw = RawPartition::new(write.key.clone(), write.entries.clone());
    let change = decoder.decode(&raw).unwrap();
    (table, decoder, change)
}

fn value_text(cql_type: &CqlType, value: Option<&Bytes>) -> String {
    value.map_or("null".to_owned(), |value| format_text(cql_type, value))
}

pub(crate) fn values_text(columns: &[Column], values: &[Option<Bytes>]) -> String {
    let texts = columns
        .iter()
        .zip(values)
        .map(|(column, value)| value_text(&column.cql_type, value.as_ref()));
    texts.collect::<Vec<_>>().join(" ")
}

fn cell_text(column: &Column, cell: &CellChange) -> String {
    let (element, value_type) = match (&cell.element, &column.cql_type) {
        (Element::Whole, whole) => (String::new(), whole),
        (Element::Key(key), CqlType::Map(of_key, value)) => {
            (format!("[{}]", format_text(of_key, key)), &**value)
        }
        (Element::Key(key), CqlType::Set(element)) => {
            (format!("[{}]", format_text(element, key)), &**element)
        }
        (Element::Position(_), CqlType::List(element)) => ("[]".to_owned(), &**element),
        (Element::Field(index), CqlType::UserType(of)) => {
            (format!(".{}", of.fields[*index].0), &of.fields[*index].1)
        }
        other => panic!("the element does not suit its column: {other:?}"),
    };
    format!(
        "{}{element}={}",
        column.name,
        value_text(value_type, cell.value.as_ref())
    )
}

fn shown(db: &TestDb, write: &Mutation) -> String {
    let (table, _, change) = decode(db, write);
    let mut words = vec![values_text(table.partition_key(), &change.key)];
    words.extend(change.deleted_at.map(|_| "deleted".to_owned()));
    for range in &change.ranges {
        let [start, end] =
            [&range.start, &range.end].map(|bound| values_text(table.clustering(), &bound.prefix));
        let open = if range.start.is_inclusive { '[' } else { '(' };
        let close = if range.end.is_inclusive { ']' } else { ')' };
        words.push(format!("{open}{start}..{end}{close}"));
    }
    for row in &change.rows {
        words.push(
            row.clustering
                .as_ref()
                .map_or("static:".to_owned(), |values| {
                    format!("<{}>", values_text(table.clustering(), values))
                }),
        );
        words.extend(row.deleted_at.map(|_| "deleted".to_owned()));
        words.extend(row.marker.map(|_| "inserted".to_owned()));
        words.extend(
            row.cells
                .iter()
                .map(|cell| cell_text(&table.columns()[cell.column], cell)),
        );
    }
    words.join(" ")
}

/// Checks each line `statement => change`. `ROW` stands for the key of one row.
fn check(db: &mut TestDb, script: &str) {
    for line in script.lines() {
        let (statement, expected) = line.split_once(" => ").unwrap();
        let write = mutation(db, &statement.replace("ROW", "k = 1 AND a = 2 AND b = 3"));
        assert_eq!(shown(db, &write), expected, "{statement}");
    }
}

fn lookup(db: &TestDb, write: &Mutation) -> ReadCommand {
    ReadCommand {
        slices: Lookup::new(&write.key, &write.entries).slices_after(None),
        ..ReadCommand::all_of(
            (write.table, write.epoch),
            ReadTarget::Partition(write.key.clone()),
            NowInSeconds(db.now),
            u32::MAX,
        )
    }
}

fn current(db: &TestDb, write: &Mutation) -> String {
    let (table, decoder, _) = decode(db, write);
    let now = NowInSeconds(db.now);
    let mut raw = RawPartition::new(write.key.clone(), write.entries.clone());
    for stored in &db.reply(&lookup(db, write)).partitions {
        raw = raw.with_current(&decoder.live_rows(&stored.entries, now).unwrap(), now);
    }
    let change = decoder.decode(&raw).unwrap();
    let rows = change.rows.iter().map(|row| {
        row.current.as_ref().map_or("absent".to_owned(), |values| {
            values_text(table.columns(), values)
        })
    });
    rows.collect::<Vec<_>>().join(" / ")
}

#[test]
fn change_has_only_the_written_cells_and_elements() {
    check(
        &mut database(),
        "INSERT INTO t (k, a, b) VALUES (1, 2, 3) => 1 <2 3> inserted
         UPDATE t SET s = 4, v = null WHERE ROW => 1 static: s=4 <2 3> v=null
         UPDATE t SET v = '' WHERE ROW => 1 <2 3> v=
         UPDATE t SET l = [7, 6], m = {'p': 1} WHERE ROW => 1 <2 3> l=null l[]=7 l[]=6 m=null m[p]=1
         UPDATE t SET l = l + [5], m = m - {'p'} WHERE ROW => 1 <2 3> l[]=5 m[p]=null
         UPDATE t SET n = n + {1.50}, n = n - {2} WHERE ROW => 1 <2 3> n[1.50]=1.50 n[2]=null
         UPDATE t SET u.y = 'z', u.x = null WHERE ROW => 1 <2 3> u.x=null u.y=z",
    );
}

#[test]
fn deletions_have_their_bounds_in_clustering_order() {
    check(
        &mut database(),
        "DELETE FROM t WHERE k = 1 => 1 deleted
         DELETE FROM t WHERE ROW => 1 <2 3> deleted
         DELETE FROM t WHERE k = 1 AND a = 2 => 1 [2..2]
         DELETE FROM t WHERE k = 1 AND a > 2 => 1 (2..]
         DELETE FROM t WHERE k = 1 AND a < 2 => 1 [..2)
         DELETE FROM t WHERE k = 1 AND a = 2 AND b > 3 AND b <= 9 => 1 [2 9..2 3)
         DELETE FROM t WHERE k = 1 AND a = 2 AND b < 9 => 1 (2 9..2]",
    );
}

#[test]
fn keys_keep_their_written_form_and_cells_their_times() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int, j text, c decimal, m map<decimal, int>, PRIMARY KEY ((k, j), c))",
    ]);
    let write = mutation(
        &mut db,
        "INSERT INTO t (k, j, c, m) VALUES (1, 'j', 2.50, {1.0: 3}) USING TIMESTAMP 77 AND TTL 9",
    );
    assert_eq!(shown(&db, &write), "1 j <2.50> inserted m=null m[1.0]=3");
    let cells = decode(&db, &write).2.rows.remove(0).cells;
    let times: Vec<_> = cells
        .iter()
        .map(|cell| (cell.timestamp, cell.expiring.map(|it| it.expiry)))
        .collect();
    assert_eq!(times, [(76, None), (77, Some(db.now + 9))]);
}

#[test]
fn dropped_column_is_omitted_even_after_it_is_added_again() {
    let mut db = database();
    let write = mutation(
        &mut db,
        "UPDATE t SET l = [1], v = 'x' WHERE k = 1 AND a = 2 AND b = 3",
    );
    for statement in ["ALTER TABLE t DROP l", "ALTER TABLE t ADD l list<int>"] {
        db.ok(statement);
        assert_eq!(shown(&db, &write), "1 <2 3> v=x");
    }
}

#[test]
fn masks_hide_keys_bounds_elements_and_current_rows() {
    let mut db = database();
    for column in ["k", "b", "m", "n", "u"] {
        db.ok(&format!("ALTER TABLE t ALTER {column} MASKED WITH DEFAULT"));
    }
    db.ok("ALTER TABLE t ALTER v MASKED WITH mask_inner(1, null)");
    db.ok("CREATE ROLE clerk WITH LOGIN = true");
    db.actor = Some("clerk");
    check(
        &mut db,
        "UPDATE t SET m = {'p': 1, 'q': 2}, l = l + [5] WHERE ROW => 0 <2 0> l[]=5 m={}
         UPDATE t SET m = m - {'p'}, n = n + {1, 2} WHERE ROW => 0 <2 0> m={} n={}
         UPDATE t SET u.x = 5 WHERE ROW => 0 <2 0> u={x: 0, y: '****'}
         DELETE FROM t WHERE k = 1 AND a = 2 AND b < 9 => 0 (2 0..2]",
    );
    let write = mutation(
        &mut db,
        "UPDATE t USING TTL 9 SET v = 'secret' WHERE k = 1 AND a = 2 AND b = 3",
    );
    db.apply(std::slice::from_ref(&write));
    assert_eq!(shown(&db, &write), "0 <2 0> v=s*****");
    assert_eq!(current(&db, &write), db.rows("SELECT * FROM t"));
    db.ok("GRANT UNMASK ON t TO clerk");
    assert_eq!(shown(&db, &write), "1 <2 3> v=secret");
}

#[test]
fn lookup_finds_a_missing_write_and_the_rows_that_survive_a_deletion() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int, c int, s int STATIC, v int, w int, PRIMARY KEY (k, c))",
    ]);
    for (statement, is_new, expected) in [
        ("UPDATE t SET s = 9 WHERE k = 1", true, "1 null 9 null null"),
        (
            "UPDATE t SET v = 5 WHERE k = 1 AND c IN (1, 2)",
            true,
            "1 1 null 5 null / 1 2 null 5 null",
        ),
        (
            "UPDATE t SET w = 6 WHERE k = 1 AND c = 2",
            true,
            "1 2 null 5 6",
        ),
        (
            "UPDATE t USING TIMESTAMP 1 SET w = 7 WHERE k = 1 AND c = 2",
            false,
            "1 2 null 5 6",
        ),
        ("DELETE v FROM t WHERE k = 1 AND c = 1", true, "absent"),
        (
            "BEGIN BATCH USING TIMESTAMP 2 DELETE FROM t WHERE k = 1 AND c < 2; DELETE FROM t WHERE k = 1 AND c > 0; APPLY BATCH",
            true,
            "1 2 null 5 6",
        ),
        (
            "DELETE FROM t USING TIMESTAMP 3 WHERE k = 1",
            true,
            "1 null 9 null null / 1 2 null 5 6",
        ),
        ("DELETE FROM t WHERE k = 1", true, ""),
        (
            "UPDATE t USING TIMESTAMP 4 SET w = 7 WHERE k = 1 AND c = 2",
            false,
            "absent",
        ),
    ] {
        let write = mutation(&mut db, statement);
        let command = lookup(&db, &write);
        assert_eq!(
            lacks(&command, &db.reply(&command), &write),
            is_new,
            "{statement}"
        );
        db.apply(std::slice::from_ref(&write));
        assert!(!lacks(&command, &db.reply(&command), &write), "{statement}");
        assert_eq!(current(&db, &write), expected, "{statement}");
    }
}

#[test]
fn each_page_of_a_lookup_is_compared_with_its_own_part_of_the_write() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c))"]);
    let update =
        |rows| format!("UPDATE t USING TIMESTAMP 5 SET v = 1 WHERE k = 1 AND c IN ({rows})");
    let write = mutation(&mut db, &update("1, 2, 3, 4"));
    for (stored, expected) in [("1, 2, 4", 1), ("3", 0)] {
        let stored = mutation(&mut db, &update(stored));
        db.apply(std::slice::from_ref(&stored));
        let mut command = lookup(&db, &write);
        command.limits.reply_bytes = ReadBudget::new(1);
        let mut lacking_pages = 0;
        loop {
            let reply = db.reply(&command);
            lacking_pages += usize::from(lacks(&command, &reply, &write));
            command.after = reply.stopped_at;
            if command.after.is_none() {
                break;
            }
        }
        assert_eq!(lacking_pages, expected);
    }
}

#[test]
fn current_row_has_the_values_that_select_returns() {
    let mut db = database();
    let write = mutation(
        &mut db,
        "UPDATE t SET l = [7, 6], m = {'p': 1, 'q': 2}, n = {1.50, 2}, u.y = 'z', v = 'x' WHERE k = 1 AND a = 2 AND b = 3",
    );
    db.apply(std::slice::from_ref(&write));
    db.ok("UPDATE t SET m = m - {'p'} WHERE k = 1 AND a = 2 AND b = 3");
    assert_eq!(current(&db, &write), db.rows("SELECT * FROM t"));
}

/// Returns an update of the first rows of partition 1.
fn update_of(db: &mut TestDb, rows: usize) -> Mutation {
    let numbers: Vec<String> = (0..rows).map(|number| number.to_string()).collect();
    let numbers = numbers.join(", ");
    mutation(
        db,
        &format!("UPDATE t SET v = 1 WHERE k = 1 AND c IN ({numbers})"),
    )
}

#[test]
fn lookup_of_many_rows_names_each_of_them_in_one_read() {
    let mut db = TestDb::with(&["CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c))"]);
    let write = update_of(&mut db, 9_000);
    let lookup = Lookup::new(&write.key, &write.entries);
    let mut counts = Vec::new();
    let mut after = None;
    while counts.is_empty() || after.is_some() {
        counts.push(lookup.slices_after(after.as_ref()).len());
        let mut reply = DataReply::default();
        lookup.continue_reply(after.as_ref(), &mut reply);
        after = reply.stopped_at;
    }
    assert_eq!(counts, [8_192, 808]);
}

#[test]
fn page_of_a_scan_ends_by_the_null_columns_of_its_current_rows() {
    let columns: Vec<String> = (0..1_000).map(|number| format!("c{number} int")).collect();
    let columns = columns.join(", ");
    let create = format!("CREATE TABLE t (k int, c int, v int, {columns}, PRIMARY KEY (k, c))");
    let mut db = TestDb::with(&[&create]);
    let write = update_of(&mut db, 1_000);
    db.apply(std::slice::from_ref(&write));
    let plan = PagePlan::new(&decode(&db, &write).1, false);
    for (has_current, expected_pages) in [(false, 1), (true, 2)] {
        let mut command = lookup(&db, &write);
        let mut pages = Vec::new();
        while pages.is_empty() || command.after.is_some() {
            let mut reply = db.reply(&command);
            plan.cut(&mut reply, command.after.as_ref(), has_current);
            pages.push(reply.partitions.remove(0).entries);
            command.after = reply.stopped_at;
        }
        assert_eq!(pages.len(), expected_pages);
        assert_eq!(pages.concat(), write.entries);
    }
}

/// Reads a partition in pages of one row, and returns them as a rescan delivers them.
fn clipped_pages(db: &TestDb, write: &Mutation) -> Vec<PartitionChange> {
    let (table, decoder, _) = decode(db, write);
    let mut command = lookup(db, write);
    command.slices = vec![Slice::everything()];
    command.purge_before_secs = 0;
    command.limits.rows = 1;
    let mut pages = Vec::new();
    loop {
        let reply = db.reply(&command);
        for stored in &reply.partitions {
            let (after, stopped_at) = (command.after.as_ref(), reply.stopped_at.as_ref());
            let entries = clipped_to_page(table, stored, after, stopped_at);
            let raw = RawPartition::new(write.key.clone(), entries);
            pages.push(decoder.decode(&raw).unwrap());
        }
        command.after = reply.stopped_at;
        if command.after.is_none() {
            return pages;
        }
    }
}

#[test]
fn deletions_of_a_page_spare_the_rows_of_other_pages() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c))",
        "DELETE FROM t USING TIMESTAMP 1 WHERE k = 1",
        "DELETE FROM t USING TIMESTAMP 2 WHERE k = 1 AND c >= 0 AND c <= 9",
    ]);
    let write = mutation(&mut db, "UPDATE t SET v = 1 WHERE k = 1 AND c IN (1, 2)");
    db.apply(std::slice::from_ref(&write));
    let pages = clipped_pages(&db, &write);
    let text = |bound: &RangeBound| match bound.prefix.first() {
        Some(Some(value)) if bound.is_inclusive => value[3].to_string(),
        Some(Some(value)) => format!("({})", value[3]),
        _ => String::new(),
    };
    let mut ranges = Vec::new();
    for page in &pages {
        assert_eq!(page.deleted_at, None);
        for range in &page.ranges {
            ranges.push(format!("{}..{}", text(&range.start), text(&range.end)));
        }
    }
    assert_eq!(
        ranges,
        ["..1", "0..1", "(1)..2", "(1)..2", "(2)..", "(2)..9"]
    );
    let static_row = &pages[0].rows[0];
    assert!(static_row.clustering.is_none());
    assert_eq!(static_row.deleted_at, Some(1));
}

#[test]
fn deletion_is_not_repeated_after_the_only_row_of_a_partition() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int PRIMARY KEY, v int)",
        "DELETE FROM t USING TIMESTAMP 1 WHERE k = 1",
    ]);
    let write = mutation(&mut db, "UPDATE t SET v = 1 WHERE k = 1");
    db.apply(std::slice::from_ref(&write));
    for page in clipped_pages(&db, &write) {
        assert!(page.ranges.is_empty());
        assert!(page.deleted_at.is_none() || !page.rows.is_empty());
    }
}

#[test]
fn altered_user_type_is_a_schema_change_of_the_feed() {
    let mut db = database();
    db.ok("ALTER TYPE pair ADD z int");
    assert_eq!(
        db.metadata.table("ks", "t").unwrap().epoch,
        db.metadata.epoch
    );
    check(&mut db, "UPDATE t SET u.z = 4 WHERE ROW => 1 <2 3> u.z=4");
    db.ok("DROP TABLE t");
    db.ok("DROP TYPE pair");
}

#[test]
fn log_is_read_only_and_counters_and_views_have_no_feed() {
    let mut db = database();
    db.ok("CREATE TABLE base (k int PRIMARY KEY, v int) WITH cdc = true");
    db.ok("CREATE MATERIALIZED VIEW by_v AS SELECT * FROM base WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)");
    for (statement, expected) in [
        (
            "DELETE FROM t_scylla_cdc_log WHERE \"cdc$stream_id\" = 0x00",
            "is read-only",
        ),
        ("TRUNCATE t_scylla_cdc_log", "is read-only"),
        ("DROP TABLE t_scylla_cdc_log", "is read-only"),
        (
            "ALTER TABLE t_scylla_cdc_log WITH cdc = true",
            "is read-only",
        ),
        ("CREATE INDEX ON t_scylla_cdc_log (v)", "is read-only"),
        (
            "CREATE TABLE c (k int PRIMARY KEY, n counter) WITH cdc = true",
            "cannot have both counters and a change feed",
        ),
        (
            "ALTER MATERIALIZED VIEW by_v WITH cdc = true",
            "A materialized view cannot have a change feed",
        ),
    ] {
        let error = db.error(statement);
        assert!(error.contains(expected), "{statement}: {error}");
    }
}
