//! Tests of whole sessions against a scripted node: scripts, paging, errors and COPY.

use crate::errors::ShellError;
use crate::interrupt::Interrupts;
use crate::mock::{MockNode, Sink, carts, column, column_kinds, int, rows, session, text, void};
use crate::session::{Flow, Session};
use quorate_client::proto::execute_request::Statement;
use quorate_client::proto::session_request::Request;
use quorate_client::proto::session_response::Response;
use quorate_client::proto::value::Kind;
use quorate_client::{ConsistencyLevel, RequestError, proto};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};

async fn run(session: &mut Session, script: &str) -> Result<Flow, ShellError> {
    session.run_script(script, "<stdin>").await
}

fn invalid(message: &str) -> RequestError {
    RequestError::Invalid(message.to_owned())
}

/// Responds by statement text: two pages for `SELECT two`, a receipt for EXPLAIN, an error for `bad`.
fn answer_text(request: &Request) -> Result<Response, RequestError> {
    let Request::Execute(execute) = request else {
        return Err(invalid("only text"));
    };
    let Some(Statement::Cql(cql)) = &execute.statement else {
        return Err(invalid("only text"));
    };
    let options = execute.options.clone().unwrap_or_default();
    let is_first = options.paging_state.is_empty();
    let mut response = match cql.as_str() {
        "SELECT two" if is_first => rows(vec![vec![int(1), text("tea"), int(2)]], "more"),
        "SELECT two" => rows(vec![vec![int(22), proto::Value { kind: None }, int(3)]], ""),
        "EXPLAIN CONSISTENCY any" => {
            let mut explained = rows(vec![vec![text("guarantee"), text("all of it")]], "");
            if let Some(proto::execute_response::Result::Rows(rows)) = &mut explained.result {
                rows.columns = vec![column("name", "text"), column("value", "text")];
            }
            explained
        }
        "held" => proto::ExecuteResponse {
            applied: Some(true),
            ..Default::default()
        },
        "refuted" => proto::ExecuteResponse {
            applied: Some(false),
            ..rows(vec![vec![int(1), text("tea"), int(2)]], "")
        },
        "bad" => return Err(invalid("no such thing")),
        "lost" => {
            return Err(RequestError::ConditionalUnknown {
                level: ConsistencyLevel::Serial,
                received: 1,
                block_for: 2,
                ticket: "0xabcd".to_owned(),
            });
        }
        "SETTLE 0xabcd" => rows(vec![vec![text("settled")]], ""),
        "few" => {
            return Err(RequestError::Unavailable {
                level: ConsistencyLevel::Quorum,
                required: 2,
                alive: 1,
                datacenter: None,
            });
        }
        _ => proto::ExecuteResponse {
            warnings: vec![format!("consistency {}", options.consistency)],
            ..Default::default()
        },
    };
    if options.receipt {
        response.receipt = Some(proto::Receipt {
            guarantee: "what was promised".to_owned(),
            ..Default::default()
        });
    }
    Ok(Response::Execute(response))
}

#[tokio::test(flavor = "multi_thread")]
async fn all_pages_of_a_script_are_one_table() {
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&[]);
    assert_eq!(
        run(&mut session, "SELECT two;").await.unwrap(),
        Flow::Continue
    );
    assert_eq!(
        sink.take(),
        "\n k | item | v\n---+------+---\n 1 | tea  | 2\n 22 | null | 3\n\n(2 rows)\n"
    );
    run(&mut session, "EXPAND ON\nSELECT two;").await.unwrap();
    assert!(sink.take().contains("@ Row 2"));
    run(&mut session, "FORMAT json\nSELECT two;").await.unwrap();
    assert_eq!(
        sink.take(),
        "! Format set to json.\n\
         {\"k\": 1, \"item\": \"tea\", \"v\": 2}\n\
         {\"k\": 22, \"item\": null, \"v\": 3}\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn gset_stores_one_row_and_echo_prints_it() {
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&[]);
    run(&mut session, "refuted \\gset cart_").await.unwrap();
    assert!(!sink.take().contains("tea"));
    run(
        &mut session,
        "\\echo 'it''s' :cart_v of :cart_item; -- done",
    )
    .await
    .unwrap();
    assert_eq!(sink.take(), "it's 2 of tea; -- done\n");

    for (script, error) in [
        ("SELECT two \\gset", "returned several"),
        ("held \\gset", "returned none"),
        ("\\gset", "ends a statement"),
        ("\\! true", "only at the prompt"),
    ] {
        assert_eq!(run(&mut session, script).await.unwrap_err().exit_code(), 2);
        let output = sink.take();
        assert!(output.contains(error), "{script}: {output}");
    }
    assert!(!session.variables.contains_key("k"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_format_shows_whether_a_transaction_was_applied() {
    let node = MockNode::start(answer_text);
    for (format, held, refuted) in [
        (
            "table",
            "Transaction applied.\n",
            "(1 rows)\nTransaction not applied: a condition did not hold.\n",
        ),
        (
            "json",
            "{\"[applied]\": true}\n",
            "\"v\": 2}\n{\"[applied]\": false}\n",
        ),
        ("csv", "[applied]\ntrue\n", "1,tea,2\n[applied]\nfalse\n"),
    ] {
        let (mut session, sink) = node.session(&["--format", format]);
        run(&mut session, "held;").await.unwrap();
        assert_eq!(sink.take(), held);
        run(&mut session, "refuted;").await.unwrap();
        let output = sink.take();
        assert!(output.ends_with(refuted), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_stops_at_first_error_without_continue_on_error() {
    let node = MockNode::start(answer_text);
    let script = "CONSISTENCY QUORUM\n\nbad;\nCONSISTENCY ALL\nfew;";
    let (mut session, sink) = node.session(&[]);
    let error = run(&mut session, script).await.unwrap_err();
    assert_eq!(error.exit_code(), 2);
    assert_eq!(
        sink.take(),
        "Consistency level set to QUORUM.\n\
         ! <stdin>:3:InvalidRequest: Error from server: code=2200 [Invalid query] \
         message=\"no such thing\"\n"
    );
    let (mut session, sink) = node.session(&["--continue-on-error"]);
    run(&mut session, script).await.unwrap();
    assert!(session.has_failed);
    let output = sink.take();
    assert!(output.contains("Consistency level set to ALL."), "{output}");
    assert!(
        output.contains(
            "<stdin>:5:Unavailable: Error from server: code=1000 [Unavailable exception] \
             message=\"Cannot achieve consistency level QUORUM\" \
             info={'required_replicas': 2, 'alive_replicas': 1, 'consistency': 'QUORUM'}"
        ),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_unknown_outcome_can_be_settled() {
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&["--continue-on-error"]);
    run(&mut session, "settle;\nlost;\nany;\nSettle;")
        .await
        .unwrap();
    let output = sink.take();
    assert!(output.contains("no LWT in this session"), "{output}");
    assert!(output.contains("SETTLE 0xabcd"), "{output}");
    assert!(
        output.contains("this statement was applied: lost"),
        "{output}"
    );
    assert!(output.contains("settled"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn shell_settings_apply_to_later_statements() {
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&["--consistency", "ONE"]);
    run(&mut session, "any;").await.unwrap();
    assert_eq!(sink.take(), "\nWarnings :\nconsistency 2\n\n");
    run(
        &mut session,
        "consistency all\nany;\nRECEIPT ON\nany;\nSHOW VERSION",
    )
    .await
    .unwrap();
    let output = sink.take();
    assert!(output.contains("Warnings :\nconsistency 6"), "{output}");
    assert!(
        output.contains("guarantee    what was promised"),
        "{output}"
    );
    assert!(output.contains("Quorate 9.9"), "{output}");
    run(&mut session, "RECEIPT OFF\nEXPLAIN CONSISTENCY any;")
        .await
        .unwrap();
    let output = sink.take();
    assert_eq!(output, "Receipts are off.\n\nguarantee    all of it\n\n");
    run(&mut session, "TRACING ON\nany;").await.unwrap();
    assert!(sink.take().contains("Request trace"));
}

#[tokio::test(flavor = "multi_thread")]
async fn receipt_log_gets_one_line_for_each_page_until_it_is_turned_off() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("receipts.jsonl");
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&[]);
    let script = format!(
        "RECEIPT LOG '{}'\nSELECT two;\nRECEIPT LOG OFF\nany;",
        path.display()
    );
    run(&mut session, &script).await.unwrap();
    assert!(!sink.take().contains("what was promised"));
    let log = std::fs::read_to_string(&path).unwrap();
    assert_eq!(log.lines().count(), 2, "{log}");
    for line in log.lines() {
        let receipt: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(receipt["guarantee"], "what was promised");
    }
    std::fs::write(&path, "{").unwrap();
    assert!(run(&mut session, &script).await.is_err());
    assert!(sink.take().contains("last line is incomplete"));
    let script = format!("RECEIPT LOG '{}'", folder.path().display());
    assert!(run(&mut session, &script).await.is_err());
    assert!(sink.take().contains("Could not open"));
}

#[test]
fn source_runs_files_and_rejects_recursion() {
    // The shell runs on the main thread, whose stack is four times as large as a test's.
    let thread = std::thread::Builder::new().stack_size(8 << 20);
    thread.spawn(check_source).unwrap().join().unwrap();
}

#[tokio::main]
async fn check_source() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.cql");
    std::fs::write(&path, "any;\nEXIT\nbad;").unwrap();
    let node = MockNode::start(answer_text);
    let (mut session, _) = node.session(&[]);
    let script = format!("SOURCE '{}'\nbad;", path.display());
    assert_eq!(run(&mut session, &script).await.unwrap(), Flow::Exit);
    std::fs::write(&path, format!("SOURCE '{}'", path.display())).unwrap();
    let (mut session, sink) = node.session(&[]);
    assert!(run(&mut session, &script).await.is_err());
    let output = sink.take();
    assert!(output.contains("include each other"), "{output}");
    assert_eq!(output.lines().count(), 1, "said once: {output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn captured_results_are_in_the_file_and_nowhere_else() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("out.txt");
    let node = MockNode::start(answer_text);
    let (mut session, sink) = node.session(&[]);
    let script = format!(
        "CAPTURE '{}'\nSELECT two;\nCAPTURE OFF\nCAPTURE",
        path.display()
    );
    run(&mut session, &script).await.unwrap();
    let output = sink.take();
    assert!(
        output.starts_with("Now capturing") && !output.contains("tea"),
        "{output}"
    );
    assert!(
        output.ends_with("Currently not capturing query output.\n"),
        "{output}"
    );
    assert!(std::fs::read_to_string(&path).unwrap().contains("(2 rows)"));
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_failure_is_reported_with_exit_code_one() {
    let port = quorate_mock::ReservedPort::any();
    let address = port.address().to_string();
    let (mut session, sink) = session(&address, &[]);
    let error = run(&mut session, "HELP\nSELECT 1;\nSELECT 2;")
        .await
        .unwrap_err();
    assert_eq!(error.exit_code(), 1);
    let output = sink.take();
    assert!(
        output.contains("! Connection error: NoHostAvailable"),
        "{output}"
    );
    assert_eq!(output.matches("NoHostAvailable").count(), 1, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_final_statement_is_not_run() {
    let node = MockNode::start(|_| panic!("nothing is to be asked"));
    let (mut session, sink) = node.session(&[]);
    assert!(
        run(&mut session, "DELETE FROM t WHERE k = 1")
            .await
            .is_err()
    );
    assert_eq!(
        sink.take(),
        "! <stdin>:1:Incomplete statement at end of file\n"
    );
}

/// The write timestamp and values of each row, by key.
type Written = BTreeMap<i64, (i64, Vec<Option<Kind>>)>;

/// A table that COPY writes to: the latest row of each key.
#[derive(Clone, Default)]
struct Table {
    rows: Arc<Mutex<Written>>,
    requests: Arc<Mutex<Vec<usize>>>,
}

impl Table {
    /// Handles a request of COPY FROM. `check` may reject a write, given the number of earlier writes
    /// and the write's keys.
    fn answer(
        &self,
        request: &Request,
        check: impl Fn(usize, &[i64]) -> Result<(), RequestError>,
    ) -> Result<Response, RequestError> {
        use proto::batch_request::statement::Statement as Entry;
        let writes: Vec<Vec<proto::Value>> = match request {
            Request::Prepare(prepare) => return Ok(Response::Prepare(prepared(&prepare.cql))),
            Request::Execute(execute) => match &execute.statement {
                Some(Statement::PreparedId(id)) => vec![ordered(id, &execute.values)],
                Some(Statement::Cql(_)) => return Ok(column_kinds(&[("k", "partition_key")])),
                other => panic!("{other:?}"),
            },
            Request::Load(_) => panic!("unexpected load"),
            Request::Batch(batch) => batch
                .statements
                .iter()
                .map(|statement| match &statement.statement {
                    Some(Entry::PreparedId(id)) => ordered(id, &statement.values),
                    other => panic!("{other:?}"),
                })
                .collect(),
        };
        let keys: Vec<i64> = writes.iter().map(|values| number(&values[0])).collect();
        let before = {
            let mut requests = self.requests.lock().unwrap();
            requests.push(keys.len());
            requests.len() - 1
        };
        check(before, &keys)?;
        for values in writes {
            let (timestamp, cells) = values.split_last().unwrap();
            let (key, timestamp) = (number(&cells[0]), number(timestamp));
            let cells = cells.iter().map(|value| value.kind.clone()).collect();
            let mut rows = self.rows.lock().unwrap();
            let known = rows.entry(key).or_default();
            if timestamp > known.0 {
                *known = (timestamp, cells);
            }
        }
        Ok(void())
    }

    fn start(
        &self,
        check: impl Fn(usize, &[i64]) -> Result<(), RequestError> + Send + Sync + 'static,
    ) -> MockNode {
        let table = self.clone();
        MockNode::start(move |request| table.answer(request, &check))
    }

    fn values(&self, key: i64) -> Vec<Option<Kind>> {
        self.rows.lock().unwrap()[&key].1.clone()
    }
}

fn number(value: &proto::Value) -> i64 {
    match value.kind {
        Some(Kind::Integer(number)) => number,
        _ => panic!("{value:?}"),
    }
}

/// The columns that an INSERT names.
fn inserted(cql: &str) -> Vec<&str> {
    let (_, names) = cql.split_once('(').unwrap();
    names.split_once(')').unwrap().0.split(", ").collect()
}

/// An INSERT's values in the order of the table's columns, and the timestamp.
fn ordered(id: &[u8], values: &[proto::Value]) -> Vec<proto::Value> {
    let names = inserted(std::str::from_utf8(id).unwrap());
    let places = carts().into_iter().map(|column| {
        let place = names.iter().position(|name| *name == column.name);
        place.unwrap()
    });
    places
        .chain([names.len()])
        .map(|place| values[place].clone())
        .collect()
}

/// Prepares a statement, using its text as its ID.
fn prepared(cql: &str) -> proto::PrepareResponse {
    let reads = cql.starts_with("SELECT");
    let (mut markers, mut key) = (Vec::new(), Vec::new());
    if !reads {
        for name in inserted(cql) {
            if name == "k" {
                key.push(markers.len() as u32);
            }
            markers.extend(carts().into_iter().filter(|column| column.name == name));
        }
        markers.push(column("[timestamp]", "bigint"));
    }
    proto::PrepareResponse {
        id: bytes::Bytes::copy_from_slice(cql.as_bytes()),
        markers,
        result_columns: if reads { carts() } else { Vec::new() },
        partition_key_markers: key,
        idempotent: true,
        reads,
        conditional: false,
        marker_digest: 0,
    }
}

fn copy(folder: &Path, data: &str, more: &str) -> String {
    let path = folder.join("data.csv");
    std::fs::write(&path, data).unwrap();
    format!(
        "COPY shop.carts FROM '{}' WITH HEADER = TRUE AND ERRFILE = '{}' {more};",
        path.display(),
        folder.join("rejects.err").display()
    )
}

fn rejects(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("rejects.err")).unwrap_or_default()
}

fn has_checkpoint(folder: &Path) -> bool {
    folder.join("import_shop_carts.resume").exists()
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_retries_transient_failures() {
    let folder = tempfile::tempdir().unwrap();
    let table = Table::default();
    let failures = Mutex::new(BTreeMap::new());
    let node = table.start(move |before, keys| {
        let error = match before % 14 {
            6 => RequestError::Unavailable {
                level: ConsistencyLevel::Quorum,
                required: 2,
                alive: 1,
                datacenter: None,
            },
            13 => RequestError::Overloaded("busy".to_owned()),
            _ => return Ok(()),
        };
        // The order of requests varies. Without a limit, one could fail on all of its attempts.
        let mut failures = failures.lock().unwrap();
        let count = failures.entry(keys[0]).or_insert(0);
        *count += 1;
        if *count <= 2 { Err(error) } else { Ok(()) }
    });
    let (mut session, sink) = node.session(&[]);
    let mut data = "item,k,v\n".to_owned();
    for row in 0..2_000 {
        // Ten rows of one key near each other; the last one counts.
        writeln!(data, "tea {row},{},{row}", row / 10).unwrap();
    }
    run(&mut session, &copy(folder.path(), &data, ""))
        .await
        .unwrap();
    let output = sink.take();
    assert!(
        output.contains("Starting copy of shop.carts with columns [item, k, v]."),
        "{output}"
    );
    assert!(
        output.contains("2000 rows imported from 1 files in "),
        "{output}"
    );
    assert!(output.contains(" seconds (0 skipped)."), "{output}");
    assert!(output.contains("requests were retried."), "{output}");
    assert_eq!(table.rows.lock().unwrap().len(), 200);
    let last = Some(Kind::Text("tea 1999".to_owned()));
    assert_eq!(table.values(199)[1], last);
    assert!(!has_checkpoint(folder.path()) && rejects(folder.path()).is_empty());
    assert!(
        table.requests.lock().unwrap().iter().any(|rows| *rows > 1),
        "batches"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_writes_rows_before_unclosed_quote() {
    let folder = tempfile::tempdir().unwrap();
    let table = Table::default();
    let node = table.start(|_, _| Ok(()));
    let (mut session, sink) = node.session(&[]);
    let data = format!("k,item,v\n1,tea,2\n2,\"{}", "x".repeat(70 << 20));
    let refused = run(&mut session, &copy(folder.path(), &data, "")).await;
    assert!(refused.is_err());
    let output = sink.take();
    assert!(
        output.contains("A closing quote may be missing") && output.contains("line 3"),
        "{output}"
    );
    assert_eq!(table.rows.lock().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_keeps_last_duplicate_and_reads_empty_fields_as_null() {
    let folder = tempfile::tempdir().unwrap();
    let table = Table::default();
    let node = table.start(|_, _| Ok(()));
    let (mut session, _) = node.session(&[]);
    let mut data = "k,item,v\n".to_owned();
    for row in 0..3_000 {
        writeln!(data, "{},tea {row},", row % 7).unwrap();
    }
    run(&mut session, &copy(folder.path(), &data, ""))
        .await
        .unwrap();
    for key in 0..7 {
        let last = (0..3_000).rev().find(|row| row % 7 == key).unwrap();
        let item = Some(Kind::Text(format!("tea {last}")));
        assert_eq!(table.values(key), [Some(Kind::Integer(key)), item, None]);
    }
}

/// **CL2**, **CS1**.
#[tokio::test(flavor = "multi_thread")]
async fn copy_from_saves_failed_rows_to_error_file() {
    let folder = tempfile::tempdir().unwrap();
    let table = Table::default();
    let node = table.start(|_, keys| {
        if keys.contains(&13) {
            return Err(invalid("13 is refused"));
        }
        Ok(())
    });
    let (mut session, sink) = node.session(&[]);
    let data = "k,item,v\n13,a,1\n14,b,x\n15,c\n16,d,4\n13,e,5\n16,f,6\n";
    let error = run(&mut session, &copy(folder.path(), data, ""))
        .await
        .unwrap_err();
    assert_eq!(error.exit_code(), 2);
    let output = sink.take();
    assert!(output.contains("2 rows imported from 1 files"), "{output}");
    assert!(output.contains("Failed to import 4 rows"), "{output}");
    assert!(
        output.contains("line 3, column v: invalid input"),
        "{output}"
    );
    let rejects = rejects(folder.path());
    assert!(rejects.starts_with("k,item,v\n# line "), "{rejects}");
    for expected in [
        "# line 2: InvalidRequest: Error from server: code=2200 [Invalid query] message=\"13 is refused\"\n13,a,1\n",
        "# line 3, column v: invalid input for type int: 'x'\n14,b,x\n",
        "# line 4: expected 3 fields, but found 2 in '15,c'.\n15,c\n",
        "\n13,e,5\n",
    ] {
        assert!(rejects.contains(expected), "{rejects}");
    }
    assert_eq!(table.values(16)[2], Some(Kind::Integer(6)));
    assert!(
        !has_checkpoint(folder.path()),
        "what failed is put aside, so the load is done"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_resumes_after_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let data: Vec<String> = (0..4_000).map(|key| format!("{key},tea,{key}\n")).collect();
    let data = format!("k,item,v\n{}", data.concat());
    let first = Table::default();
    let node = first.start(|_, keys| {
        if keys[0] >= 2_500 {
            Err(invalid("full"))
        } else {
            Ok(())
        }
    });
    let (mut session, sink) = node.session(&[]);
    let script = copy(folder.path(), &data, "AND MAXINSERTERRORS = 10");
    assert!(run(&mut session, &script).await.is_err());
    let output = sink.take();
    assert!(
        output.contains("Exceeded maximum number of insert errors 10"),
        "{output}"
    );
    assert!(has_checkpoint(folder.path()));

    let second = Table::default();
    let node = second.start(|_, _| Ok(()));
    let (mut session, sink) = node.session(&[]);
    let script = copy(folder.path(), &data, "AND RESUME = TRUE");
    run(&mut session, &script).await.unwrap();
    let output = sink.take();
    let (_, resumed) = output.split_once("Resuming after ").unwrap();
    let resumed: i64 = resumed.split(' ').next().unwrap().parse().unwrap();
    assert!(resumed >= 2_500, "{output}");
    assert!(output.contains(&format!("({resumed} skipped)")), "{output}");
    assert!(!has_checkpoint(folder.path()));
    let rejected = rejects(folder.path());
    let (first, second) = (first.rows.lock().unwrap(), second.rows.lock().unwrap());
    assert_eq!(
        second.keys().next(),
        Some(&resumed),
        "nothing before is sent again"
    );
    for key in 0..4_000 {
        let is_somewhere = first.contains_key(&key)
            || second.contains_key(&key)
            || rejected.contains(&format!("\n{key},tea,{key}\n"));
        assert!(is_somewhere, "row {key} is lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_copy_from_reports_its_counts_and_can_be_resumed() {
    let folder = tempfile::tempdir().unwrap();
    let data: Vec<String> = (0..4_000).map(|key| format!("{key},tea,{key}\n")).collect();
    let data = format!("k,item,v\nNA,tea,0\n{}", data.concat());
    let table = Table::default();
    let interrupts = Interrupts::default();
    let keyboard = interrupts.clone();
    let node = table.start(move |earlier_writes, _| {
        if earlier_writes == 100 {
            keyboard.request_stop();
        }
        Ok(())
    });
    let (mut session, sink) = node.session(&["--continue-on-error"]);
    session.interrupts = interrupts;
    let script = copy(folder.path(), &data, "") + "\nTIMING ON";
    let error = run(&mut session, &script).await.unwrap_err();
    assert_eq!(error.exit_code(), 130);
    assert!(!session.settings.timing, "the script ends");
    let output = sink.take();
    for expected in [
        "rows imported",
        "Failed to import 1 rows",
        "rejects.err",
        "RESUME = TRUE",
    ] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    assert!(has_checkpoint(folder.path()));

    let script = copy(folder.path(), &data, "AND RESUME = TRUE");
    run(&mut session, &script).await.unwrap();
    assert_eq!(table.rows.lock().unwrap().len(), 4_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_honors_skiprows_and_maxrows() {
    let folder = tempfile::tempdir().unwrap();
    let table = Table::default();
    let node = table.start(|_, _| Ok(()));
    let (mut session, sink) = node.session(&[]);
    let data: Vec<String> = (0..100).map(|key| format!("{key},tea,1\n")).collect();
    let data = format!("k,item,v\n{}", data.concat());
    let script = copy(folder.path(), &data, "AND SKIPROWS = 10 AND MAXROWS = 5");
    run(&mut session, &script).await.unwrap();
    assert!(sink.take().contains("5 rows imported from 1 files"));
    let keys: Vec<i64> = table.rows.lock().unwrap().keys().copied().collect();
    assert_eq!(keys, [10, 11, 12, 13, 14]);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_to_reads_every_range_and_page_once() {
    // A row for each range, in two pages.
    let seen: Arc<Mutex<Vec<(i64, i64)>>> = Arc::default();
    let asked = Arc::clone(&seen);
    let node = MockNode::start(move |request| {
        let Request::Execute(execute) = request else {
            let Request::Prepare(prepare) = request else {
                return Err(invalid("no batches"));
            };
            assert_eq!(
                prepare.cql,
                "SELECT k, item, v FROM shop.carts WHERE token(k) > ? AND token(k) <= ?"
            );
            let mut prepared = prepared(&prepare.cql);
            prepared.markers = vec![column("token", "bigint"), column("token", "bigint")];
            return Ok(Response::Prepare(prepared));
        };
        let range = (number(&execute.values[0]), number(&execute.values[1]));
        let is_first = execute.options.as_ref().unwrap().paging_state.is_empty();
        if is_first {
            asked.lock().unwrap().push(range);
        }
        let item = text(if is_first { "a\"b" } else { "" });
        let row = vec![int(range.0 >> 59), item, proto::Value { kind: None }];
        let state = if is_first { "more" } else { "" };
        Ok(Response::Execute(rows(vec![row], state)))
    });
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("out.csv");
    let (mut session, sink) = node.session(&[]);
    let script = format!(
        "COPY shop.carts (k, item, v) TO '{}' WITH HEADER = TRUE AND NULL = 'NA'",
        path.display()
    );
    run(&mut session, &script).await.unwrap();
    let output = sink.take();
    assert!(
        output.contains("64 rows exported to 1 files in "),
        "{output}"
    );
    let text = std::fs::read_to_string(&path).unwrap();
    let mut lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.remove(0), "k,item,v");
    assert_eq!(lines.len(), 64);
    assert!(
        lines.contains(&"-16,\"a\\\"b\",NA") && lines.contains(&"0,,NA"),
        "{text}"
    );
    let mut ranges = seen.lock().unwrap().clone();
    ranges.sort_unstable();
    assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0));
    let (mut session, sink): (Session, Sink) = node.session(&[]);
    run(&mut session, "COPY shop.carts (k, item, v) TO STDOUT")
        .await
        .unwrap();
    let data = sink.take();
    assert_eq!(data.lines().filter(|line| line.ends_with(',')).count(), 64);
}
