//! Tests the images of changes, the expiry of rows, and the choice of columns.

use crate::change_decoding::{mutation, values_text};
use crate::support::TestDb;
use quorate_cluster::{ChosenColumns, TableSchema};
use quorate_data::Mutation;
use quorate_data::change::{Change, ChangeId, Images};
use quorate_data::field::{Field, Trailing};
use quorate_query::changes::{
    ChangeDecoder, ImageRead, PartitionChange, RawPartition, RoundImages, RowExpiry, RowImage,
    add_round_images,
};
use quorate_types::NowInSeconds;

fn database() -> TestDb {
    TestDb::with(&[
        "CREATE TABLE t (k int, c int, s int STATIC, v text, w int, PRIMARY KEY (k, c)) \
         WITH cdc = {'enabled': true, 'preimage': true, 'postimage': true}",
    ])
}

fn read_images(db: &TestDb, write: &Mutation) -> Images {
    let mut read = ImageRead::new(write, NowInSeconds(db.now));
    while let Some(mut command) = read.next_command() {
        command.purge_before_secs = 0;
        read.add(db.reply(&command)).unwrap();
    }
    read.finish()
}

/// Applies a statement, and returns its change.
fn apply(db: &mut TestDb, text: &str) -> Change {
    let write = mutation(db, text);
    let images = read_images(db, &write);
    db.apply(std::slice::from_ref(&write));
    Change {
        epoch: write.epoch,
        key: write.key,
        entries: write.entries,
        transaction: None,
        images: Trailing(Some(images)),
    }
}

fn table(db: &TestDb) -> &TableSchema {
    let id = db.metadata.feeds.by_table.keys().next().unwrap();
    db.metadata.table_by_id(*id).unwrap()
}

fn raw_event(db: &TestDb, change: &Change) -> RawPartition {
    let mut raw = RawPartition::new(change.key.clone(), change.entries.clone());
    let decoder = ChangeDecoder::with_masks(table(db), false);
    decoder.add_images(&mut raw, change).unwrap();
    raw
}

fn decode(db: &TestDb, change: &Change) -> PartitionChange {
    let decoder = ChangeDecoder::with_masks(table(db), false);
    decoder.decode(&raw_event(db, change)).unwrap()
}

/// Shows each row as `before > after`, with `-` for a row that does not exist and `?` for an unknown one.
fn shown(table: &TableSchema, change: &PartitionChange) -> String {
    let text = |image: Option<&RowImage>| match image.map(|image| &image.values) {
        None => "?".to_owned(),
        Some(None) => "-".to_owned(),
        Some(Some(values)) => values_text(table.columns(), values),
    };
    let rows: Vec<String> = change
        .rows
        .iter()
        .map(|row| {
            format!(
                "{} > {}",
                text(row.before.as_ref()),
                text(row.after.as_ref())
            )
        })
        .collect();
    rows.join(" / ")
}

#[test]
fn images_show_the_rows_that_a_write_sets_or_deletes() {
    let mut db = database();
    for (statement, expected) in [
        (
            "INSERT INTO t (k, c, v) VALUES (1, 1, 'a')",
            "- > 1 1 null a null",
        ),
        ("UPDATE t SET s = 9 WHERE k = 1", "- > 1 null 9 null null"),
        (
            "UPDATE t SET w = 5 WHERE k = 1 AND c = 1",
            "1 1 null a null > 1 1 null a 5",
        ),
        (
            "UPDATE t USING TIMESTAMP 1 SET w = 6 WHERE k = 1 AND c = 1",
            "1 1 null a 5 > 1 1 null a 5",
        ),
        (
            "UPDATE t SET w = 7 WHERE k = 1 AND c IN (2, 3)",
            "- > 1 2 null null 7 / - > 1 3 null null 7",
        ),
        (
            "DELETE w FROM t WHERE k = 1 AND c = 2",
            "1 2 null null 7 > -",
        ),
        ("DELETE FROM t WHERE k = 1 AND c > 1", "1 3 null null 7 > -"),
        (
            "INSERT INTO t (k, c) VALUES (1, 4) USING TIMESTAMP 1",
            "- > -",
        ),
        (
            "DELETE FROM t WHERE k = 1",
            "1 null 9 null null > - / 1 1 null a 5 > -",
        ),
        ("DELETE FROM t WHERE k = 1 AND c = 1", "- > -"),
    ] {
        let change = apply(&mut db, statement);
        let decoded = decode(&db, &change);
        assert_eq!(shown(table(&db), &decoded), expected, "{statement}");
        assert!(!decoded.lacks_images, "{statement}");
    }
}

#[test]
fn images_follow_the_options_and_are_masked() {
    let mut db = database();
    apply(&mut db, "INSERT INTO t (k, c, v) VALUES (1, 1, 'old')");
    let mut change = apply(&mut db, "UPDATE t SET w = 2 WHERE k = 1 AND c = 1");
    db.run("ALTER TABLE t ALTER v MASKED WITH mask_replace('x')")
        .unwrap();
    let masked = ChangeDecoder::with_masks(table(&db), true).decode(&raw_event(&db, &change));
    assert_eq!(
        shown(table(&db), &masked.unwrap()),
        "1 1 null x null > 1 1 null x 2"
    );

    db.run("ALTER TABLE t WITH cdc = {'preimage': false}")
        .unwrap();
    assert_eq!(
        shown(table(&db), &decode(&db, &change)),
        "? > 1 1 null old 2"
    );
    change.images = Trailing(None);
    let without = decode(&db, &change);
    assert_eq!(shown(table(&db), &without), "? > ?");
    assert!(without.lacks_images);
}

#[test]
fn images_of_a_large_deletion_end_early() {
    let mut db = database();
    let value = "x".repeat(100_000);
    for c in 0..15 {
        apply(
            &mut db,
            &format!("INSERT INTO t (k, c, v) VALUES (1, {c}, '{value}')"),
        );
    }
    let change = apply(&mut db, "DELETE FROM t WHERE k = 1");
    let decoded = decode(&db, &change);
    assert!(decoded.lacks_images);
    assert_eq!(decoded.rows.len(), 10);
}

#[test]
fn expiry_counts_the_columns_that_were_not_chosen() {
    let mut db = database();
    let now = db.now;
    let expiry = |first: u32, row: Option<u32>| {
        Some(RowExpiry {
            first: now + first,
            row: row.map(|secs| now + secs),
        })
    };
    for (statement, of_all, of_v) in [
        (
            "INSERT INTO t (k, c, v) VALUES (1, 1, 'a') USING TTL 50",
            expiry(50, Some(50)),
            expiry(50, Some(50)),
        ),
        (
            "UPDATE t USING TTL 20 SET w = 1 WHERE k = 1 AND c = 1",
            expiry(20, Some(50)),
            expiry(50, Some(50)),
        ),
        (
            "UPDATE t USING TTL 90 SET w = 1 WHERE k = 1 AND c = 1",
            expiry(50, Some(90)),
            expiry(50, Some(90)),
        ),
        (
            "UPDATE t SET w = 1 WHERE k = 1 AND c = 1",
            expiry(50, None),
            expiry(50, None),
        ),
        ("UPDATE t SET v = 'b' WHERE k = 1 AND c = 1", None, None),
    ] {
        let change = apply(&mut db, statement);
        let after = |change: &PartitionChange| change.rows[0].after.clone().unwrap();
        assert_eq!(after(&decode(&db, &change)).expiry, of_all, "{statement}");
        let chosen = ChosenColumns(["v".to_owned()].into())
            .apply(table(&db))
            .unwrap();
        let decoder = ChangeDecoder::with_masks(table(&db), false).choosing(&chosen);
        let image = after(&decoder.decode(&raw_event(&db, &change)).unwrap());
        assert_eq!(image.expiry, of_v, "{statement}");
        assert_eq!(image.values.unwrap().len(), 3);
    }
}

#[test]
fn chosen_column_must_exist_or_have_been_dropped() {
    let mut db = database();
    db.run("ALTER TABLE t DROP w").unwrap();
    let choose = |name: &str| ChosenColumns([name.to_owned()].into()).apply(table(&db));
    assert_eq!(choose("w").unwrap().columns().len(), 2);
    let error = choose("V").unwrap_err().to_string();
    assert!(error.contains("Undefined column name V"), "{error}");
}

/// Returns the merged writes of a round, with their changes.
fn round_of(db: &mut TestDb, statements: &[&str]) -> Mutation {
    let feed = db.metadata.feed_of(table(db).id).unwrap().id;
    let writes = (1..).zip(statements).map(|(micros, text)| {
        let mut write = mutation(db, text);
        feed.stamp_copy(&mut write, ChangeId::first_at(micros), None);
        write
    });
    writes.reduce(Mutation::merge).unwrap()
}

fn changes_of(rows: &Mutation) -> impl Iterator<Item = Change> {
    let entries = rows.entries.iter().filter(|entry| entry.is_change());
    entries.map(|entry| Change::parse(&entry.fragment).unwrap())
}

#[test]
fn change_of_a_round_sees_the_undecided_proposal_and_the_earlier_writes() {
    let mut db = database();
    apply(&mut db, "INSERT INTO t (k, c, v) VALUES (1, 1, 'stored')");
    let undecided = round_of(&mut db, &["UPDATE t SET w = 1 WHERE k = 1 AND c = 1"]);
    let statements = [
        "UPDATE t SET w = 2 WHERE k = 1 AND c = 1",
        "INSERT INTO t (k, c) VALUES (1, 2)",
        "DELETE FROM t WHERE k = 1 AND c > 0",
    ];
    let mut rows = round_of(&mut db, &statements);
    let stored = read_images(&db, &rows);
    let added = add_round_images(&mut rows, stored, &undecided.entries, usize::MAX);
    assert_eq!(added.unwrap(), RoundImages::Added);
    let images: Vec<_> = changes_of(&rows)
        .map(|change| shown(table(&db), &decode(&db, &change)))
        .collect();
    let expected = [
        "1 1 null stored 1 > 1 1 null stored 2",
        "- > 1 2 null null null",
        "1 1 null stored 2 > - / 1 2 null null null > -",
    ];
    assert_eq!(images, expected);
}

#[test]
fn round_without_room_is_split_until_its_only_change_can_lack_images() {
    let mut db = database();
    apply(&mut db, "INSERT INTO t (k, c, v) VALUES (1, 1, 'stored')");
    let update = "UPDATE t SET w = 2 WHERE k = 1 AND c = 1";
    let mut shared = round_of(&mut db, &[update, update]);
    let stored = read_images(&db, &shared);
    let added = add_round_images(&mut shared, stored.clone(), &[], stored.bytes());
    assert_eq!(added.unwrap(), RoundImages::TooLarge);

    let mut alone = round_of(&mut db, &[update]);
    let added = add_round_images(&mut alone, stored, &[], 0);
    assert_eq!(added.unwrap(), RoundImages::Added);
    assert!(decode(&db, &changes_of(&alone).next().unwrap()).lacks_images);
}

#[test]
fn row_that_exceeds_an_image_is_not_transferred() {
    let mut db = database();
    let value = "x".repeat(2 << 20);
    apply(
        &mut db,
        &format!("INSERT INTO t (k, c, v) VALUES (1, 1, '{value}')"),
    );
    let update = "UPDATE t SET w = 2 WHERE k = 1 AND c = 1";
    let write = mutation(&mut db, update);
    let mut read = ImageRead::new(&write, NowInSeconds(db.now));
    let mut reply = db.reply(&read.next_command().unwrap());
    assert!(reply.bytes() < 100, "{} bytes", reply.bytes());
    // The coordinator keeps this flag, but the merge of the test database does not.
    reply.is_partial = true;
    read.add(reply).unwrap();
    assert_eq!(read.next_command(), None);
    assert!(!read.finish().covers(&write.entries[0].suffix));
}
