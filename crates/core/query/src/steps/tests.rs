//! Tests that planning worst-case statements of 64 KiB takes a few steps per byte, however they are nested.

use super::taken;
use crate::{Plan, prepare};
use quorate_cluster::{Metadata, Node, NodeChange, NodeState, Transformation};
use quorate_types::{ClusterId, Endpoint, HostId, Token};
use std::collections::BTreeSet;
use uuid::Uuid;

const TEXT_BYTES: usize = 64 << 10;
/// At 100 ns for a step, which is slow, 64 KiB take 33 ms.
const STEPS_PER_BYTE: usize = 5;
/// Close to the parser's nesting limit, given that some forms nest twice per level.
const DEPTH: usize = 31;
/// The number of non-key columns of the table `wide`.
const COLUMNS: usize = 4_000;

/// The keyspace `k` with the tables `t` and `wide`.
fn metadata() -> Metadata {
    let address = Endpoint {
        host: "10.0.0.1".to_owned(),
        port: 7000,
    };
    let first = Node {
        host_id: HostId(Uuid::from_u128(1)),
        internode: address.clone(),
        client: address,
        native: None,
        datacenter: "dc1".to_owned(),
        rack: "r1".to_owned(),
        state: NodeState::Normal,
        tokens: BTreeSet::from([Token::new(0)]),
        build: String::new(),
    };
    let initialization = Transformation::Nodes(NodeChange::Initialize {
        cluster_id: ClusterId(Uuid::from_u128(1)),
        cluster_name: "c".to_owned(),
        first,
        num_tokens: 1,
    });
    let mut metadata = Metadata::empty("c").apply(&initialization).unwrap().0;
    let wide: Vec<String> = (0..COLUMNS).map(|n| format!("c{n} int")).collect();
    let wide = wide.join(", ");
    for text in [
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE t (k int PRIMARY KEY, v int, w text)",
        &format!("CREATE TABLE wide (k int PRIMARY KEY, {wide})"),
    ] {
        let Plan::Schema(plan) = prepare(text, &metadata, Some("k")).unwrap().plan else {
            panic!("{text}");
        };
        let id = Uuid::from_u128(text.len() as u128);
        metadata = metadata.apply(&plan.transformation(id, 0)).unwrap().0;
    }
    metadata
}

/// Repeats `part` with `separator` as often as the text size allows.
fn repeated(before: &str, part: &str, separator: &str, after: &str) -> String {
    let capacity = TEXT_BYTES - before.len() - after.len();
    let count = capacity / (part.len() + separator.len());
    format!("{before}{}{after}", vec![part; count].join(separator))
}

/// Wraps `inner` in `open` and `close`, `DEPTH` times.
fn nested(open: &str, inner: &str, close: &str) -> String {
    format!("{}{inner}{}", open.repeat(DEPTH), close.repeat(DEPTH))
}

#[test]
fn planning_takes_a_few_steps_for_each_byte_of_a_statement() {
    let metadata = metadata();
    let select = |part: &str| repeated("SELECT ", part, ", ", " FROM t");
    let write = |value: &str| repeated("UPDATE t SET v = 1 WHERE k IN (", value, ", ", ")");
    let numbered = |each: fn(usize) -> String| (0..COLUMNS).map(each).collect::<Vec<_>>();
    let columns = numbered(|n| format!("c{n}")).join(", ");
    let chain = vec!["v"; 128].join(" + ");
    for text in [
        select(&nested("abs(", "v", ")")),
        select(&nested("abs(", "-(int)?", ")")),
        select(&nested("to_json(", "v", ")")),
        select(&nested("(int)abs(", "?", ")")),
        select(&nested("(", "v", ")")),
        select(&nested("(1 + ", "v", ")")),
        select(&nested("(", "v", " * 2)")),
        select(&nested("-(", "v", ")")),
        select(&nested("cast(", "v", " as int)")),
        select(&nested("abs(cast(", "v", " as bigint))")),
        select("to_json(1)"),
        select(&chain),
        select("v"),
        write("1"),
        write("?"),
        write(&nested("abs(", "?", ")")),
        write(&nested("(1 + ", "(int) ?", ")")),
        write(&nested("abs(1 + ", "(int) ?", ")")),
        repeated(
            "BEGIN BATCH ",
            "DELETE FROM t WHERE k = ?",
            "; ",
            " APPLY BATCH",
        ),
        format!("SELECT {columns} FROM wide"),
        "SELECT * FROM wide".to_owned(),
        format!(
            "INSERT INTO wide (k, {columns}) VALUES (0{})",
            ", 1".repeat(COLUMNS)
        ),
        format!(
            "UPDATE wide SET {} WHERE k = 0",
            numbered(|n| format!("c{n} = 1")).join(", ")
        ),
        format!(
            "SELECT k FROM wide WHERE {} ALLOW FILTERING",
            numbered(|n| format!("c{n} = 1")).join(" AND ")
        ),
    ] {
        assert!(text.len() <= TEXT_BYTES, "{}", text.len());
        let steps = taken(|| {
            let prepared = prepare(&text, &metadata, Some("k"));
            assert!(prepared.is_ok(), "{prepared:?}");
        });
        let beginning = text.get(..100).unwrap_or(&text);
        assert!(
            steps <= (STEPS_PER_BYTE * TEXT_BYTES) as u64,
            "{steps} steps for {beginning}…"
        );
    }
}
