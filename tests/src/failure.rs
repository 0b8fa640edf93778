//! Prints and keeps the logs of a failed test's nodes.
//!
//! A test may have several clusters, and they are gone by the time its error is known. Each therefore leaves its logs
//! with the test's thread.

use std::cell::RefCell;
use std::path::PathBuf;

/// The number of lines of each log that a failed test prints.
const PRINTED_LINES_MAX: usize = 120;

struct NodeLog {
    host: String,
    text: String,
}

thread_local!(static LOGS: RefCell<Vec<NodeLog>> = const { RefCell::new(Vec::new()) });

/// Remembers a node's log until the test's outcome is known.
pub(crate) fn record_log(host: String, text: String) {
    LOGS.with_borrow_mut(|logs| logs.push(NodeLog { host, text }));
}

pub(crate) fn discard_logs() {
    LOGS.with_borrow_mut(Vec::clear);
}

/// Prints the end of each log, and saves the error and the whole logs in a temporary directory that stays.
pub(crate) fn report(error: &str) {
    // Print the error before the logs too, in case the output is truncated.
    eprintln!("failed: {error}");
    let logs = LOGS.take();
    for NodeLog { host, text } in &logs {
        let skipped = text.lines().count().saturating_sub(PRINTED_LINES_MAX);
        eprintln!("== log of {host} ({skipped} lines before) ==");
        for line in text.lines().skip(skipped) {
            eprintln!("{line}");
        }
    }
    match save(error, &logs) {
        Ok(directory) => eprintln!("the whole logs are in {}", directory.display()),
        Err(error) => eprintln!("failed to save the logs: {error}"),
    }
}

fn save(error: &str, logs: &[NodeLog]) -> std::io::Result<PathBuf> {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("test").replace("::", "-");
    let directory = tempfile::Builder::new()
        .prefix(&format!("quorate-failed-{test}-"))
        .tempdir()?
        .keep();
    std::fs::write(directory.join("error"), format!("{error}\n"))?;
    for NodeLog { host, text } in logs {
        std::fs::write(directory.join(format!("{host}.log")), text)?;
    }
    Ok(directory)
}
