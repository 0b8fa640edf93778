//! Checks a file of receipts.
//!
//! The checker keeps only a compact form of each receipt, so the lines of a violation are read a second time.

use super::lines::Line;
use super::{Outcome, history, lines};
use anyhow::{Context, anyhow};
use quorate_client::proto::verify_response as wire;
use quorate_verify::{Checker, Operation, Report};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

/// Checks a file, or standard input for `-`.
pub(super) fn check_file(path: &Path) -> anyhow::Result<Outcome> {
    if path == Path::new("-") {
        return check_stream(io::stdin().lock()).context("cannot check standard input");
    }
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let checked = if file.metadata()?.is_file() {
        check(&file, &file)
    } else {
        check_stream(file)
    };
    checked.with_context(|| format!("cannot check {}", path.display()))
}

/// Checks input that can be read only once.
pub(super) fn check_stream(input: impl Read) -> anyhow::Result<Outcome> {
    let copy = tempfile::tempfile()
        .context("cannot create a temporary file; set TMPDIR to a writable directory")?;
    check(Tee(input, &copy), &copy)
}

/// A reader that copies its input to a file.
struct Tee<'a, R>(R, &'a File);

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1
            .write_all(buffer.split_at(count).0)
            .map_err(|error| io::Error::other(format!("cannot write a temporary file: {error}")))?;
        Ok(count)
    }
}

fn check(input: impl Read, mut copy: &File) -> anyhow::Result<Outcome> {
    let mut checker = Checker::default();
    // A line that ends too early is an error unless it turns out to be the last one.
    let mut truncated = None;
    lines::for_each(input, |line| {
        if let Some(number) = truncated {
            return Err(anyhow!(
                "line {number} is incomplete; expected one whole receipt on each line, as `jq -c` prints it"
            ));
        }
        if !line.text.starts_with('{') {
            return Err(anyhow!(
                "line {} is not a JSON object; expected one receipt on each line",
                line.number
            ));
        }
        match Operation::from_json(line.text) {
            Ok(operation) => checker.add(line.number, &operation),
            Err(error) if error.is_eof() => truncated = Some(line.number),
            Err(error) => return Err(malformed(line, &error)),
        }
        Ok(())
    })?;
    let report = checker.finish();
    let mut quoted = BTreeMap::new();
    if !report.examples.is_empty() {
        copy.rewind()?;
        lines::for_each(copy, |Line { number, text }| {
            if report
                .examples
                .iter()
                .any(|it| it.earlier == number || it.read == number)
            {
                quoted.insert(
                    number,
                    wire::Operation {
                        location: format!("line {number}"),
                        receipt: text.to_owned(),
                    },
                );
            }
            Ok(())
        })?;
    }
    Ok(outcome(&report, &quoted, truncated))
}

fn malformed(line: Line<'_>, error: &serde_json::Error) -> anyhow::Error {
    // The parser sees one line at a time, so its own line number is always 1.
    let message = error.to_string();
    let reason = message
        .rsplit_once(" at line ")
        .map_or(message.as_str(), |parts| parts.0);
    anyhow!(
        "line {}, column {}: not a valid receipt: {reason:.200}",
        line.number,
        error.column()
    )
}

fn outcome(
    report: &Report,
    quoted: &BTreeMap<u64, wire::Operation>,
    truncated: Option<u64>,
) -> Outcome {
    let history = wire::History::from_report(report, |line| quoted.get(&line).cloned());
    let mut lines = history::violations(&history);
    lines.extend(history::counts("Receipts", &history));
    for (label, number) in [
        ("    failed or indeterminate", report.unsuccessful),
        ("    not a plain request for one row", report.unrecorded),
        ("    no earlier write of the row is known", report.unordered),
        ("    a tombstone may have been purged", report.purgeable),
    ] {
        lines.extend((number > 0).then(|| history::count(label, number)));
    }
    lines.push(String::new());
    let stale = report.stale_reads;
    if stale.stale > 0 {
        lines.push(format!(
            "Age of stale reads: median {:.1?}, largest {:.1?}. Most versions missed: {}.",
            stale.median_age, stale.max_age, stale.max_versions_missed
        ));
    }
    lines.extend(
        truncated.map(|number| format!("The last line, {number}, is incomplete and was ignored.")),
    );
    let is_verified = report.violations == 0 && report.checked() > 0;
    let verdict = if is_verified {
        "Verified: every checked read kept the guarantees of its receipt."
    } else if report.violations > 0 {
        "NOT VERIFIED: a read broke the guarantee of its receipt."
    } else {
        "NOT VERIFIED: nothing could be checked. That takes the receipts of a write of one row and of a later read of it."
    };
    lines.push(verdict.to_owned());
    let json = json!({
        "verified": is_verified,
        "history": history::to_json(&history),
        "unchecked": {
            "unsuccessful": report.unsuccessful,
            "unrecorded": report.unrecorded,
            "unordered": report.unordered,
            "purgeable": report.purgeable,
        },
        "max_age_micros": stale.max_age.as_micros() as u64,
        "max_versions_missed": stale.max_versions_missed,
        "truncated_line": truncated,
    });
    Outcome {
        is_verified,
        lines,
        json,
    }
}
