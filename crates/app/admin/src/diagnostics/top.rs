//! The `top` command: selects the lists of a view, and redraws them in a terminal.
//!
//! It changes no terminal mode, so nothing needs to be restored when a signal ends the process.

use super::args::{TopArgs, View};
use super::client::{Client, Query};
use super::{format, nodes, requests, tables};
use crate::Output;
use quorate_cli::table::display_width;
use quorate_cli::terminal::printable;
use quorate_diagnostics::{Report, ReportQuery, Section};
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;
use tonic::Code;

/// The number of entries in a list that is printed once.
pub(super) const ROWS_DEFAULT: usize = 20;
const INTERVAL: Duration = Duration::from_secs(2);
/// The time after which the screen is marked as out of date.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// The lines of a list besides its entries: a blank line, the title and the header.
const LIST_OVERHEAD: usize = 3;

const CURSOR_HOME: &str = "\x1b[H";
const ERASE_LINE: &str = "\x1b[2K";
const ERASE_BELOW: &str = "\x1b[J";

/// A titled list of the entries of one section.
struct List {
    section: Section,
    title: &'static str,
    count: fn(&Report) -> usize,
    format: fn(&Report, usize) -> String,
}

const NODES: List = List {
    section: Section::Nodes,
    title: "Nodes",
    count: |report| report.nodes.len(),
    format: nodes::list,
};
const TABLES: List = List {
    section: Section::Tables,
    title: "Tables",
    count: |report| report.tables.len(),
    format: tables::list,
};
const STATEMENTS: List = List {
    section: Section::Statements,
    title: "Statements, with rows scanned/returned per call",
    count: |report| report.statements.len(),
    format: requests::statements,
};
const BRIEF_STATEMENTS: List = List {
    format: requests::brief_statements,
    ..STATEMENTS
};
const HOT: List = List {
    section: Section::HotPartitions,
    title: "Hot partitions",
    count: |report| report.hot_partitions.len(),
    format: tables::hot_partitions,
};
const LARGE: List = List {
    section: Section::LargePartitions,
    title: "Large partitions",
    count: |report| report.large_partitions.len(),
    format: tables::large_partitions,
};
const SLOW: List = List {
    section: Section::SlowQueries,
    title: "Slow queries",
    count: |report| report.slow_queries.len(),
    format: requests::slow_queries,
};
const RUNNING: List = List {
    section: Section::RunningQueries,
    title: "Running queries",
    count: |report| report.running_queries.len(),
    format: requests::running_queries,
};
const CLIENTS: List = List {
    section: Section::Clients,
    title: "Clients",
    count: |report| report.clients.len(),
    format: requests::clients,
};

impl List {
    fn text(&self, report: &Report, limit: usize) -> String {
        let (title, count) = (self.title, (self.count)(report));
        let is_truncated = report
            .truncated
            .iter()
            .any(|name| name == self.section.name());
        let extent = match count {
            0 => return format!("{title}: none\n"),
            _ if is_truncated => format!(" (first {})", count.min(limit)),
            _ if count > limit => format!(" (first {limit} of {count})"),
            _ => String::new(),
        };
        format!("{title}{extent}\n{}", (self.format)(report, limit))
    }
}

fn lists(view: Option<View>) -> &'static [List] {
    match view {
        None => &[NODES, BRIEF_STATEMENTS, HOT, CLIENTS],
        Some(View::Nodes) => &[NODES],
        Some(View::Tables) => &[TABLES],
        Some(View::Statements) => &[STATEMENTS],
        Some(View::Partitions) => &[HOT, LARGE],
        Some(View::Slow) => &[SLOW],
        Some(View::Running) => &[RUNNING],
        Some(View::Clients) => &[CLIENTS],
    }
}

/// Returns the query of a view. Text is shortened locally, so that a low limit does not change a statement's share.
pub(super) fn query(args: &TopArgs, output: Output) -> Query {
    let names: Vec<_> = lists(args.view)
        .iter()
        .map(|list| list.section.name())
        .collect();
    let query = Query::new(&names.join(","));
    match args.limit {
        Some(limit)
            if output == Output::Json || u32::from(limit) > ReportQuery::default().limit =>
        {
            query.with("limit", &limit)
        }
        _ => query,
    }
}

/// Formats a view. With a `height`, the lists share that number of lines.
pub(super) fn text(report: &Report, args: &TopArgs, height: Option<usize>) -> String {
    let lists = lists(args.view);
    let lines = |limit: usize| -> usize {
        lists
            .iter()
            .map(|list| LIST_OVERHEAD + (list.count)(report).min(limit))
            .sum()
    };
    let limit = match (args.limit, height) {
        (Some(limit), _) => usize::from(limit),
        (None, Some(height)) => (1..height)
            .rfind(|limit| lines(*limit) <= height)
            .unwrap_or(1),
        (None, None) => ROWS_DEFAULT,
    };
    let texts: Vec<_> = lists.iter().map(|list| list.text(report, limit)).collect();
    texts.join("\n")
}

/// Formats `toppartitions`.
pub(super) fn partitions(report: &Report) -> String {
    [HOT, LARGE]
        .map(|list| list.text(report, ROWS_DEFAULT))
        .join("\n")
}

pub(super) fn can_redraw() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

/// Redraws a view until the process is interrupted or its role loses access. It outlasts a restart of the node.
pub(super) async fn watch(
    client: &mut Client,
    args: &TopArgs,
    mut report: Report,
) -> anyhow::Result<ExitCode> {
    let mut failure: Option<String> = None;
    loop {
        let (height, width) = console::Term::stdout().size();
        let screen = screen(
            &report,
            args,
            failure.as_deref(),
            height.into(),
            width.into(),
        );
        io::stdout().write_all(screen.as_bytes())?;
        io::stdout().flush()?;
        tokio::time::sleep(INTERVAL).await;
        let refresh = client.report(query(args, Output::Text));
        failure = match tokio::time::timeout(REFRESH_TIMEOUT, refresh).await {
            Ok(Ok(reply)) => {
                report = reply.value;
                None
            }
            Ok(Err(status))
                if matches!(
                    status.code(),
                    Code::Unauthenticated | Code::PermissionDenied
                ) =>
            {
                return Err(status.into());
            }
            Ok(Err(status)) => Some(status.message().to_owned()),
            Err(_) => Some("the node does not answer".to_owned()),
        };
    }
}

/// Returns the output that replaces the screen. The last line stays free for the cursor.
pub(super) fn screen(
    report: &Report,
    args: &TopArgs,
    failure: Option<&str>,
    height: usize,
    width: usize,
) -> String {
    let height = height.saturating_sub(1);
    let mut heading = vec![format!(
        "{} from {}. Press Ctrl-C to exit.",
        format::time(report.collected_millis),
        report.node
    )];
    heading.extend(failure.map(|cause| format!("OUT OF DATE, retrying: {cause}")));
    heading.extend(format::warnings(report));
    let body = text(report, args, Some(height.saturating_sub(heading.len())));
    let lines = heading
        .iter()
        .map(String::as_str)
        .chain([""])
        .chain(body.lines());
    let mut screen = CURSOR_HOME.to_owned();
    for line in lines.take(height) {
        screen.extend([ERASE_LINE, &clip(&printable(line), width), "\n"]);
    }
    screen + ERASE_BELOW
}

/// Shortens a line to `width` columns, and marks the cut with `>`.
fn clip(line: &str, width: usize) -> String {
    if display_width(line) <= width {
        return line.to_owned();
    }
    let mut used = 0;
    let kept = line.chars().take_while(|character| {
        used += display_width(character.encode_utf8(&mut [0; 4]));
        used < width
    });
    kept.chain(['>']).collect()
}
