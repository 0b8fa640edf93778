//! Tests of reading receipts in the forms that files have in practice, and of the overall verdict.

use super::receipts::check_stream;
use super::*;
use proto::verify_response::{History, Table};

fn receipt(kind: &str, guarantee: &str, start: i64, timestamp: i64) -> String {
    serde_json::json!({
        "outcome": "ok",
        "guarantees": [{"name": guarantee, "scope": "datacenter", "datacenter": "東京"}],
        "flags": [],
        "history": {
            "kind": kind, "row": "1f", "clock": "2e", "start_micros": start, "end_micros": start + 1,
            "clock_error_micros": null, "purge_horizon_micros": 0, "transient": false, "cells": [[-1, 0, timestamp]],
        },
    })
    .to_string()
}

fn write() -> String {
    receipt("write", "quorum_committed", 10, 7)
}

fn read(timestamp: i64) -> String {
    receipt("read", "read_after_write", 20, timestamp)
}

#[test]
fn violation_is_quoted_with_its_lines_in_every_encoding() {
    // The text spans several chunks.
    let plain = format!(
        "{}\n\n \n{}{}",
        write(),
        (read(7) + "\n").repeat(600),
        read(6)
    );
    for text in [
        format!("\u{feff}{plain}\n"),
        plain.replace('\n', "\r\n"),
        plain,
    ] {
        let utf16 =
            |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<_>>();
        for bytes in [
            text.as_bytes().to_vec(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            let outcome = check_stream(bytes.as_slice()).unwrap();
            assert!(!outcome.is_verified);
            assert_eq!(outcome.json["history"]["ok"], 600);
            assert_eq!(
                outcome.lines[1],
                format!("  earlier request (line 1): {}", write())
            );
            assert_eq!(outcome.lines[2], format!("  read (line 604): {}", read(6)));
        }
    }
}

#[test]
fn last_line_may_be_cut_at_any_byte() {
    let (whole, last) = (format!("{}\n{}\n", write(), read(7)), read(6));
    for length in 1..last.len() {
        let bytes = [whole.as_bytes(), last.as_bytes().split_at(length).0].concat();
        let outcome = check_stream(bytes.as_slice()).unwrap();
        assert!(outcome.is_verified);
        assert_eq!(outcome.json["truncated_line"], 3);
    }
}

#[test]
fn errors_name_the_line() {
    for (line, expected) in [
        ("{".to_owned(), "line 2 is incomplete"),
        ("a,b".to_owned(), "line 2 is not a JSON object"),
        (
            "{}".to_owned(),
            "line 2, column 2: not a valid receipt: missing field `outcome`",
        ),
        (write().replace("1f", "zz"), "expected a hexadecimal hash"),
        ("x".repeat(2 << 20), "line 2 is longer than 1 MiB"),
    ] {
        let text = format!("{}\n{line}\n{}\n", write(), read(7));
        let error = check_stream(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn file_with_nothing_to_check_is_not_verified() {
    let scan = r#"{"outcome":"ok","guarantees":[],"flags":[],"history":null}"#;
    for text in ["", "\n\n", "{", scan, &write(), &read(7)] {
        let outcome = check_stream(text.as_bytes()).unwrap();
        assert!(!outcome.is_verified);
        assert!(
            outcome.lines.concat().contains("nothing could be checked"),
            "{text}"
        );
    }
}

#[test]
fn loss_or_violation_fails_a_cluster_without_unverified_ranges() {
    for (lost_writes, violations) in [(0, 0), (1, 0), (0, 1)] {
        let outcome = cluster::outcome(
            &proto::VerifyResponse {
                tables: vec![Table::default()],
                history: Some(History {
                    violations,
                    ..History::default()
                }),
                partitions_read: 300,
                lost_writes,
                ..proto::VerifyResponse::default()
            },
            false,
        );
        assert_eq!(outcome.is_verified, lost_writes + violations == 0);
        assert_eq!(
            outcome.lines.concat().contains("Less than 1.00%"),
            lost_writes == 0
        );
    }
}
