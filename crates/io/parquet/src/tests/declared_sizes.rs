//! Files that are assembled byte by byte: absurd sizes, and the irregularities of some writers.

use super::read;
use crate::thrift::{BINARY, I32, I64, STOP, STRUCT, push_field, push_structs, push_varint};
use std::io::Write;

const HUGE: usize = (1 << 31) - 1;
const INT32: usize = 1;
const INT96: usize = 3;
const BYTE_ARRAY: usize = 6;
const REQUIRED: usize = 0;
const REPEATED: usize = 2;
const SEVEN: [u8; 4] = [7, 0, 0, 0];

fn integers(out: &mut Vec<u8>, kind: u8, fields: &[(u16, usize)]) {
    for (id, number) in fields {
        push_field(out, *id, kind);
        push_varint(out, number * 2);
    }
}

fn varints(numbers: &[usize]) -> Vec<u8> {
    let mut out = Vec::new();
    for number in numbers {
        push_varint(&mut out, *number);
    }
    out
}

fn page(kind: u16, values: usize, encoding: usize, size: usize, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    integers(
        &mut out,
        I32,
        &[(1, kind.into()), (2, size), (3, body.len())],
    );
    push_field(&mut out, 5 + kind, STRUCT);
    integers(&mut out, I32, &[(1, values), (2, encoding), (3, 3), (4, 3)]);
    out.extend([STOP, STOP]);
    out.extend(body);
    out
}

/// Returns the levels of one list.
fn list_levels(elements: usize) -> Vec<u8> {
    let runs = [
        varints(&[2, 0, (elements - 1) * 2, 1]),
        varints(&[elements * 2, 1]),
    ];
    runs.map(|run| [&(run.len() as u32).to_le_bytes()[..], &run].concat())
        .concat()
}

/// Reads a file of one row and one leaf. Its total of rows and its dictionary offset are zero, and its
/// column chunk has a list in place of the length of a Bloom filter.
fn read_file(
    depth: usize,
    physical: usize,
    repetition: usize,
    codec: usize,
    pages: &[u8],
) -> String {
    let mut footer = Vec::new();
    push_structs(&mut footer, 2, depth + 1);
    for level in 0..=depth {
        let fields = if level < depth {
            [(3, REQUIRED), (5, 1)]
        } else {
            [(1, physical), (3, repetition)]
        };
        integers(&mut footer, I32, &fields);
        push_field(&mut footer, 4, BINARY);
        footer.extend([1, b'v', STOP]);
    }
    integers(&mut footer, I64, &[(3, 0)]);
    push_structs(&mut footer, 4, 1);
    integers(&mut footer, I64, &[(3, 1)]);
    push_structs(&mut footer, 1, 1);
    push_field(&mut footer, 3, STRUCT);
    integers(&mut footer, I32, &[(4, codec)]);
    integers(&mut footer, I64, &[(7, pages.len()), (9, 4), (11, 0)]);
    push_structs(&mut footer, 15, 1);
    footer.extend([STOP; 5]);
    let length = (footer.len() as u32).to_le_bytes();
    let file = [b"PAR1", pages, &footer, &length, b"PAR1"].concat();
    read(&file, 0).map_or_else(|error| error.0, |rows| rows.concat())
}

#[test]
fn irregular_footer_and_empty_page_are_read() {
    let pages = [page(0, 0, 0, 0, &[]), page(0, 1, 0, 4, &SEVEN)].concat();
    assert_eq!(read_file(1, INT32, REQUIRED, 0, &pages), "7");
}

#[test]
fn schema_depth_is_limited() {
    let nested = |depth| read_file(depth, INT32, REQUIRED, 0, &page(0, 1, 0, 4, &SEVEN));
    assert!(nested(250).contains("(7)"));
    for depth in [251, 50_000] {
        assert_eq!(
            nested(depth),
            "the schema is nested more than 250 levels deep"
        );
    }
}

#[test]
fn absurd_sizes_are_refused_before_they_are_allocated() {
    const MEMORY: &str = "need more than 512 MiB";
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&[0; 1_000]).unwrap();
    let lengths = |count, first: usize| varints(&[1 << 30, 1, count, first * 2, 0, 0]);
    let long_prefixes = [
        list_levels(10_000),
        lengths(10_000, 1 << 20),
        lengths(10_000, 0),
    ];
    let many_suffixes = [lengths(2, 0), lengths(HUGE, 0)];
    for (repetition, codec, pages, expected) in [
        (REQUIRED, 0, page(2, HUGE, 0, 4, &SEVEN), MEMORY),
        (REQUIRED, 1, page(0, 1, 0, HUGE, &SEVEN), MEMORY),
        (
            REQUIRED,
            2,
            page(0, 1, 0, 4, &gzip.finish().unwrap()),
            "declared size",
        ),
        (
            REPEATED,
            0,
            page(0, HUGE, 0, 0, &list_levels(HUGE)),
            "more than 2097152 values",
        ),
        (
            REQUIRED,
            0,
            page(0, HUGE, 6, 0, &lengths(HUGE, 0)),
            "delta-encoded strings",
        ),
        (
            REQUIRED,
            0,
            page(0, 2, 7, 0, &many_suffixes.concat()),
            "invalid structure",
        ),
        (
            REPEATED,
            0,
            page(0, 10_000, 7, 0, &long_prefixes.concat()),
            MEMORY,
        ),
    ] {
        let message = read_file(1, BYTE_ARRAY, repetition, codec, &pages);
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

#[test]
fn legacy_lz4_is_read_in_every_framing() {
    let block = lz4_flex::block::compress(&SEVEN);
    let hadoop = [&[0, 0, 0, 4, 0, 0, 0, block.len() as u8], &block[..]].concat();
    let mut frame = lz4_flex::frame::FrameEncoder::new(Vec::new());
    frame.write_all(&SEVEN).unwrap();
    for body in [block, hadoop, frame.finish().unwrap()] {
        assert_eq!(
            read_file(1, INT32, REQUIRED, 5, &page(0, 1, 0, 4, &body)),
            "7"
        );
    }
}

#[test]
fn int96_that_overflowed_in_spark_is_restored() {
    const DAY_MICROS: i64 = 86_400_000_000;
    let millis = 9_089_380_393_200_000_i64;
    let julian = (millis * 1_000).wrapping_add(2_440_588 * DAY_MICROS);
    let mut body = (julian % DAY_MICROS * 1_000).to_le_bytes().to_vec();
    body.extend(((julian / DAY_MICROS) as i32).to_le_bytes());
    let expected = super::show(&crate::Datum::Scalar(quorate_value::Value::Timestamp(
        millis,
    )));
    assert_eq!(
        read_file(1, INT96, REQUIRED, 0, &page(0, 1, 0, 12, &body)),
        expected
    );
}
