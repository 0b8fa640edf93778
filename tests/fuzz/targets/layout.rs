//! The shell's detection of a file's encoding, format, delimiter, header and notation.
//! The modules are included by path, because the shell and the driver would bring in gRPC and TLS.

#![no_main]
#![allow(unused, reason = "the shell has other users of these modules")]
#![allow(unexpected_cfgs, reason = "the driver has optional features")]

// The items below replace those of the driver.
extern crate self as quorate_client;

use client::value::Value;
use quorate_fuzz as _;
use quorate_value::CqlType;

const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ColumnKind {
    PartitionKey,
    Clustering,
    Static,
    Regular,
}

#[path = "../../../crates/app/client/src"]
mod client {
    #[macro_use]
    mod tuples;
    pub(crate) mod value;
}

#[path = "../../../crates/app/shell/src/format"]
mod format {
    mod dialect;
    mod width;

    pub(crate) use dialect::Dialect;
    pub(crate) use width::printable;
}

mod script {
    pub(crate) const COMMAND_BYTES_MAX: usize = 1 << 20;
}

#[path = "../../../crates/app/shell/src/vocabulary.rs"]
mod vocabulary;
#[path = "../../../crates/app/shell/src/words.rs"]
mod words;

libfuzzer_sys::fuzz_target!(|data: &[u8]| copy::check(data));

#[path = "../../../crates/app/shell/src/copy"]
mod copy {
    mod column;
    mod command;
    mod csv;
    mod decode;
    mod escape_detection;
    mod escapes;
    mod header;
    mod input;
    mod json;
    mod layout;
    mod open;
    mod options;
    mod parts;
    mod record;
    mod record_source;
    mod row;
    mod separators;
    mod values;

    use crate::ColumnKind::{PartitionKey, Regular};
    use column::Column;
    use command::CopyCommand;
    use quorate_value::{CqlType, Scalar};
    use std::io::Cursor;

    const COMMANDS: [&str; 8] = [
        "COPY t FROM 'f'",
        "COPY t FROM 'f' WITH HEADER = true",
        "COPY t FROM 'f' WITH HEADER = false AND TRIM = true",
        "COPY t (name, id) FROM 'f'",
        "COPY t (name, id) FROM 'f' WITH HEADER = true AND SKIPROWS = 2",
        "COPY t FROM 'f' WITH SKIPCOLS = 'name' AND COMMENT = '#'",
        "COPY t FROM 'f' WITH FORMAT = 'cqlsh' AND SKIPROWS = 1",
        "COPY t FROM 'f.jsonl'",
    ];

    /// The first byte selects the command.
    pub(crate) fn check(data: &[u8]) {
        let Some((selector, input)) = data.split_first() else {
            return;
        };
        let command =
            CopyCommand::parse(COMMANDS[usize::from(*selector) % COMMANDS.len()]).unwrap();
        let table = [
            ("id", Scalar::Int.into(), PartitionKey),
            ("name", Scalar::Text.into(), Regular),
            ("price", Scalar::Double.into(), Regular),
            ("day", Scalar::Timestamp.into(), Regular),
            ("tags", CqlType::list(Scalar::Text), Regular),
        ]
        .map(|(name, cql_type, kind)| Column {
            name: name.to_owned(),
            cql_type,
            kind,
        });
        let Ok(mut opened) = open::open(Box::new(Cursor::new(input.to_vec())), &command, &table)
        else {
            return;
        };
        for _ in 0..layout::SAMPLE_RECORDS {
            let Ok(Some(record)) = opened.records.next() else {
                break;
            };
            if let Ok(Some(row)) = opened.converter.convert(&record) {
                assert_eq!(row.values.len(), opened.converter.columns.len());
                for (value, column) in row.values.iter().zip(&opened.converter.columns) {
                    value.to_wire(&column.cql_type).unwrap();
                }
            }
        }
    }
}
