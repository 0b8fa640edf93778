//! Tests of nested types, legacy lists and corrupt files. `tests/migration` exchanges files with pyarrow.

mod declared_sizes;

use crate::{Datum, Error, Reader, Writer};
use bytes::Bytes;
use parquet::data_type::Int32Type;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use quorate_value::text::{format_text, parse_text};
use quorate_value::{CqlType, Scalar};
use std::io::Write;
use std::sync::Arc;

/// Writes a file with one column, and two rows in each row group.
fn write(type_name: &str, literals: &[&str]) -> Result<Vec<u8>, Error> {
    let cql_type = CqlType::from_name(type_name).unwrap();
    let mut writer = Writer::new(vec![("v".to_owned(), cql_type.clone())])?;
    let mut bytes = Vec::new();
    for group in literals.chunks(2) {
        for text in group {
            let wire = (*text != "null").then(|| parse_text(&cql_type, text).unwrap());
            bytes.extend(writer.write(&[wire])?);
        }
        bytes.extend(writer.end_row_group()?);
    }
    bytes.extend(writer.finish()?.bytes);
    Ok(bytes)
}

fn read(bytes: &[u8], first: u64) -> Result<Vec<String>, Error> {
    let mut file = tempfile::tempfile()?;
    file.write_all(bytes)?;
    let mut reader = Reader::open(file)?;
    reader.select(0)?;
    reader.seek(first);
    let mut rows = Vec::new();
    while let Some(row) = reader.read()? {
        rows.push(show(&row[0]));
    }
    Ok(rows)
}

fn show(datum: &Datum) -> String {
    match datum {
        Datum::Null => "null".to_owned(),
        Datum::Scalar(value) => format_text(&value.scalar().into(), &value.encode()),
        Datum::Count(count, unit) => format!("{count} {unit:?}"),
        Datum::List(items) => format!(
            "[{}]",
            items.iter().map(show).collect::<Vec<_>>().join(", ")
        ),
        Datum::Struct(fields) => {
            let fields: Vec<_> = fields.iter().map(|(_, field)| show(field)).collect();
            format!("({})", fields.join(", "))
        }
    }
}

#[test]
fn nested_values_are_read_from_every_position() {
    let rows = [
        "[(1, [[2, 3], [], [4]]), (null, null), (5, [])]",
        "null",
        "[]",
        "[(null, [[]])]",
        "[(6, [[7]])]",
    ];
    let file = write("list<tuple<int, list<list<int>>>>", &rows).unwrap();
    for first in 0..=rows.len() {
        assert_eq!(read(&file, first as u64).unwrap(), rows[first..]);
    }
}

#[test]
fn map_is_read_as_a_list_of_entries() {
    let file = write(
        "map<tuple<int, int>, set<int>>",
        &["{(1): {}, (2, 3): {4, 5}}", "{}"],
    )
    .unwrap();
    assert_eq!(
        read(&file, 0).unwrap(),
        ["[((1, null), []), ((2, 3), [4, 5])]", "[]"]
    );
}

#[test]
fn empty_values_are_counted_or_refused() {
    let mut writer = Writer::new(vec![("v".to_owned(), Scalar::Int.into())]).unwrap();
    writer.write(&[Some(Bytes::new())]).unwrap();
    writer.write(&[None]).unwrap();
    assert_eq!(writer.empty_values().collect::<Vec<_>>(), [("v", 1)]);
    assert_eq!(
        read(&writer.finish().unwrap().bytes, 0).unwrap(),
        ["null", "null"]
    );
    let error = write("map<int, int>", &["{'': 1}"]).unwrap_err();
    assert!(error.0.starts_with("column v: Parquet cannot"), "{error}");
}

#[test]
fn row_groups_are_limited_by_bytes() {
    let mut writer = Writer::new(vec![("v".to_owned(), Scalar::Blob.into())]).unwrap();
    let row = [Some(Bytes::from(vec![0; 1 << 20]))];
    let flushed = (1..=40).find(|_| !writer.write(&row).unwrap().is_empty());
    assert_eq!(flushed, Some(32));
}

#[test]
fn legacy_lists_are_read() {
    let list = |child| format!("required group v (LIST) {{ {child} }}");
    for (field, level, expected) in [
        ("repeated int32 v;".to_owned(), 1, "[1, 2]"),
        (list("repeated int32 array;"), 1, "[1, 2]"),
        (
            list("repeated group bag { optional int32 array; }"),
            2,
            "[1, 2]",
        ),
        (
            list("repeated group array { required int32 x; }"),
            1,
            "[(1), (2)]",
        ),
        (
            list("repeated group v_tuple { required int32 x; }"),
            1,
            "[(1), (2)]",
        ),
        (
            list("repeated group array (LIST) { repeated int32 array; }"),
            2,
            "[[1], [2]]",
        ),
    ] {
        let schema = parse_message_type(&format!("message m {{ {field} }}")).unwrap();
        let mut file =
            SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::default()).unwrap();
        let mut group = file.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let typed = column.typed::<Int32Type>();
        typed
            .write_batch(&[1, 2], Some(&[level, level, 0]), Some(&[0, 1, 0]))
            .unwrap();
        column.close().unwrap();
        group.close().unwrap();
        let rows = read(&file.into_inner().unwrap(), 0).unwrap();
        assert_eq!(rows, [expected, "[]"], "{field}");
    }
}

#[test]
fn truncation_and_corrupt_data_are_detected() {
    let file = write("list<int>", &["[1, 2]", "null", "[3]"]).unwrap();
    let footer = u32::from_le_bytes(*file[..file.len() - 4].last_chunk().unwrap());
    let data_end = file.len() - 8 - footer as usize;
    for offset in 0..file.len() {
        assert!(read(&file[..offset], 0).is_err(), "{offset}");
        let mut changed = file.clone();
        changed[offset] ^= 4;
        // The footer has no checksum, but a change in it must not drop rows.
        if let Ok(rows) = read(&changed, 0) {
            assert!(offset >= data_end && rows.len() == 3, "{offset}");
        }
    }
}

#[test]
fn corrupt_row_group_can_be_skipped() {
    let mut file = write("int", &["1", "2", "3"]).unwrap();
    file[10] ^= 1;
    let error = read(&file, 0).unwrap_err();
    assert!(
        error
            .0
            .ends_with("checksum (the row group ends with row 2)"),
        "{error}"
    );
    assert_eq!(read(&file, 2).unwrap(), ["3"]);
}

#[test]
fn the_writer_reports_a_row_that_the_reader_refuses() {
    for (bytes, expected) in [
        (1, None),
        (crate::leaf_reader::ROW_BYTES_MAX + 1, Some("a row")),
    ] {
        let mut writer = Writer::new(vec![("v".to_owned(), Scalar::Blob.into())]).unwrap();
        writer.write(&[Some(vec![0; bytes].into())]).unwrap();
        assert_eq!(writer.finish().unwrap().oversized, expected);
    }
}
