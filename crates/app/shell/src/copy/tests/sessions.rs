//! Script files and imports in a session with a mock node.

use super::{gzip, utf16};
use crate::mock::{MockNode, column, column_kinds, void};
use quorate_client::proto;
use quorate_client::proto::execute_request::Statement;
use quorate_client::proto::session_request::Request;
use quorate_client::proto::session_response::Response;
use std::sync::{Arc, Mutex};

/// The result of running a script file.
#[derive(Debug)]
struct Run {
    /// The executed statements, sorted.
    statements: Vec<String>,
    output: String,
    exit_code: u8,
}

/// Prepares a statement for a table with a clustering column `c` and a static column `s`.
fn prepared(cql: &str) -> proto::PrepareResponse {
    let columns = |names: &str| {
        names
            .split(", ")
            .map(|name| column(name, "int"))
            .collect::<Vec<_>>()
    };
    let mut response = proto::PrepareResponse {
        id: cql.as_bytes().to_vec().into(),
        idempotent: true,
        ..Default::default()
    };
    if let Some(names) = cql.split(['(', ')']).nth(1) {
        response.markers = columns(names);
        response.markers.push(column("[timestamp]", "bigint"));
    } else {
        response.result_columns = columns("k, c, s, v");
    }
    response
}

async fn run_script(script: impl AsRef<[u8]>) -> Run {
    let executed: Arc<Mutex<Vec<String>>> = Arc::default();
    let log = Arc::clone(&executed);
    let node = MockNode::start(move |request| {
        let statement = match request {
            Request::Prepare(prepare) => return Ok(Response::Prepare(prepared(&prepare.cql))),
            Request::Execute(execute) => execute.statement.clone().unwrap(),
            Request::Load(_) => panic!("unexpected load"),
            Request::Batch(_) => panic!("unexpected batch"),
        };
        log.lock().unwrap().push(match statement {
            Statement::Cql(cql) if cql.contains("system_schema") => {
                return Ok(column_kinds(&[
                    ("k", "partition_key"),
                    ("c", "clustering"),
                    ("s", "static"),
                ]));
            }
            Statement::Cql(cql) => cql,
            Statement::PreparedId(id) => String::from_utf8(id.to_vec()).unwrap(),
        });
        Ok(void())
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), script).unwrap();
    let (mut session, sink) = node.session(&[]);
    let result = session.run_file(file.path()).await;
    let error = result.as_ref().err().map_or_default(ToString::to_string);
    let mut statements = executed.lock().unwrap().clone();
    statements.sort();
    Run {
        statements,
        output: sink.take() + &error,
        exit_code: result.map_or_else(|error| error.exit_code(), |_| 0),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_run_in_any_detected_encoding_and_line_end() {
    let script = "-- menu\nSELECT 'café';\n";
    for bytes in [
        format!("\u{feff}{script}").into_bytes(),
        script.replace('\n', "\r").into_bytes(),
        script.replace('\n', "\r\n").into_bytes(),
        utf16(&format!("\u{feff}{script}"), u16::to_le_bytes),
        gzip(script.as_bytes()),
        b"SELECT 'caf\xe9';".to_vec(),
    ] {
        let run = run_script(bytes).await;
        assert_eq!(run.statements, ["SELECT 'café'"], "{run:?}");
        assert_eq!(run.exit_code, 0, "{run:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_scripts_fail_with_the_line_and_cause() {
    for (script, message) in [
        (
            &b"\n/* menu\nSELECT 1;\n"[..],
            ":2:Incomplete statement at end of file: a comment",
        ),
        (
            b"SELECT /* 1;\n",
            ":1:Incomplete statement at end of file: a comment",
        ),
        (
            b"SELECT 'a;\n",
            ":1:Incomplete statement at end of file: a string",
        ),
        (
            b"\nSELECT '\xf7\xe0\xe9';",
            ":2:the text is not valid UTF-8",
        ),
    ] {
        let run = run_script(script).await;
        assert!(
            run.statements.is_empty() && run.output.contains(message),
            "{run:?}"
        );
        assert_eq!(run.exit_code, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn import_writes_static_only_partitions_and_prints_warnings() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("data.csv");
    std::fs::write(&path, "k;c;s;v\n1;;7;\n;;;\n2;3;8;9\n").unwrap();
    let run = run_script(format!(
        "COPY shop.carts FROM '{0}' WITH ERRFILE = '{0}.err';",
        path.display()
    ))
    .await;
    assert_eq!(
        run.statements,
        [
            "INSERT INTO shop.carts (k, c, s, v) VALUES (?, ?, ?, ?) USING TIMESTAMP ?",
            "INSERT INTO shop.carts (k, s) VALUES (?, ?) USING TIMESTAMP ?"
        ],
        "{run:?}"
    );
    for expected in [
        "! Detected DELIMITER = ';'.",
        "! Warning: line 1",
        "2 rows imported",
    ] {
        assert!(run.output.contains(expected), "{run:?}");
    }
    assert_eq!(run.exit_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn error_messages_have_no_control_characters() {
    let run = run_script("COPY shop.carts FROM '/nowhere/\u{1b}[2J';").await;
    assert!(run.output.contains("/nowhere/\\x1b[2J"), "{run:?}");
}
