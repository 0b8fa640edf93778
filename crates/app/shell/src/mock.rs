//! Test fixtures: a scripted in-process node, and a session whose output is captured.

use crate::ShellArgs;
use crate::output::Output;
use crate::session::Session;
use clap::Parser;
use quorate_client::proto::session_request::Request;
use quorate_client::proto::session_response::Response;
use quorate_client::{Access, RequestError, proto};
use quorate_mock::{Action, MockCluster};
use std::io;
use std::io::Write;
use std::sync::{Arc, Mutex};

/// A mock cluster of one node.
pub(crate) struct MockNode(MockCluster);

impl MockNode {
    pub(crate) fn start(
        answer: impl Fn(&Request) -> Result<Response, RequestError> + Send + Sync + 'static,
    ) -> Self {
        Self(MockCluster::start(1, move |_, request| {
            answer(request).map_or_else(Action::Refuse, Action::Answer)
        }))
    }

    /// Creates a non-interactive session for this node.
    pub(crate) fn session(&self, args: &[&str]) -> (Session, Sink) {
        session(&self.0.address(0), args)
    }
}

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    shell: ShellArgs,
}

/// Creates a non-interactive session for `address`.
pub(crate) fn session(address: &str, args: &[&str]) -> (Session, Sink) {
    let args = ["shell", "--host", address]
        .into_iter()
        .chain(args.iter().copied());
    let mut args = Cli::parse_from(args).shell;
    // No test of a session is about these timeouts. They only turn a hang into a failure.
    args.connect_timeout = quorate_mock::HANG_LIMIT;
    args.request_timeout = quorate_mock::HANG_LIMIT;
    let sink = Sink::default();
    let errors = Box::new(Prefixed(sink.clone()));
    let output = Output::into_writers(Box::new(sink.clone()), errors);
    (Session::new(&args, Access::default(), output, false), sink)
}

/// The captured output of a session. Writes to standard error are prefixed with `! `.
#[derive(Clone, Default)]
pub(crate) struct Sink(Arc<Mutex<Vec<u8>>>);

impl Sink {
    /// Returns and clears the output so far.
    pub(crate) fn take(&self) -> String {
        String::from_utf8(std::mem::take(&mut self.0.lock().unwrap())).unwrap()
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Prefixed(Sink);

impl Write for Prefixed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        let marked = if text == "\n" {
            text.into_owned()
        } else {
            format!("! {text}")
        };
        self.0.write_all(marked.as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn column(name: &str, type_name: &str) -> proto::Column {
    proto::Column {
        keyspace: "shop".to_owned(),
        table: "carts".to_owned(),
        name: name.to_owned(),
        r#type: type_name.to_owned(),
        user_types: Vec::new(),
    }
}

/// The columns of `shop.carts`.
pub(crate) fn carts() -> Vec<proto::Column> {
    vec![
        column("k", "int"),
        column("item", "text"),
        column("v", "int"),
    ]
}

pub(crate) fn int(number: i64) -> proto::Value {
    proto::Value {
        kind: Some(proto::value::Kind::Integer(number)),
    }
}

pub(crate) fn text(text: &str) -> proto::Value {
    proto::Value {
        kind: Some(proto::value::Kind::Text(text.to_owned())),
    }
}

pub(crate) fn void() -> Response {
    Response::Execute(proto::ExecuteResponse::default())
}

/// Returns a page of `shop.carts`. A non-empty paging state means that more pages follow.
pub(crate) fn rows(rows: Vec<Vec<proto::Value>>, paging_state: &str) -> proto::ExecuteResponse {
    let rows = rows.into_iter().map(|values| proto::Row { values });
    proto::ExecuteResponse {
        result: Some(proto::execute_response::Result::Rows(proto::Rows {
            columns: carts(),
            rows: rows.collect(),
            paging_state: paging_state.as_bytes().to_vec().into(),
        })),
        ..Default::default()
    }
}

/// The answer to COPY's query of `system_schema.columns`.
pub(crate) fn column_kinds(kinds: &[(&str, &str)]) -> Response {
    let kinds = kinds
        .iter()
        .map(|(name, kind)| vec![text(name), text(kind)]);
    let mut response = rows(kinds.collect(), "");
    if let Some(proto::execute_response::Result::Rows(rows)) = &mut response.result {
        rows.columns = vec![column("column_name", "text"), column("kind", "text")];
    }
    Response::Execute(response)
}
