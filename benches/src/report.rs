//! The command line of a benchmark program, and its tables.

use anyhow::Context;
use std::num::NonZeroU64;
use std::process::Command;
use std::time::Duration;

/// One run of a benchmark, with the filters from its command line.
#[derive(Debug)]
pub struct Run {
    /// A section runs if its name matches one of these filters. Without filters, every section runs.
    wanted: Vec<String>,
}

impl Run {
    /// Parses the command line, and prints the date, commit and machine load. Returns `None` if the
    /// program was started as a test rather than by `cargo bench`.
    pub fn begin(name: &str) -> Option<Self> {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        if !arguments.iter().any(|argument| argument == "--bench") {
            print(&format!(
                "run with: cargo bench -p quorate-benches --bench {name}\n"
            ));
            return None;
        }
        let words = arguments
            .into_iter()
            .filter(|argument| !argument.starts_with('-'));
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load: Vec<&str> = load.split_whitespace().take(1).collect();
        let cores = std::thread::available_parallelism().map_or(0, usize::from);
        print(&format!(
            "\n## {name}\n\n{}, commit {}, {cores} cores, load average {} at the start\n",
            command_output("date", &["-u", "+%Y-%m-%d %H:%M UTC"]),
            command_output("git", &["rev-parse", "--short", "HEAD"]),
            load.concat(),
        ));
        Some(Self {
            wanted: words.collect(),
        })
    }

    /// Returns the measurement time for each kind of request: `QUORATE_BENCH_SECONDS`, or else
    /// `default`.
    ///
    /// # Errors
    /// The variable is not a number.
    pub fn seconds(&self, default: u64) -> anyhow::Result<Duration> {
        let wanted = std::env::var("QUORATE_BENCH_SECONDS").ok();
        let seconds = wanted.map_or(Ok(default), |text| text.parse())?;
        Ok(Duration::from_secs(seconds))
    }

    /// Returns the number of rows to load: `QUORATE_BENCH_ROWS`, or else `default`.
    ///
    /// # Errors
    /// The variable is not a positive number.
    pub fn rows(&self, default: u64) -> anyhow::Result<u64> {
        let wanted = std::env::var("QUORATE_BENCH_ROWS").ok();
        let rows = wanted.map_or(Ok(default), |text| text.parse().map(NonZeroU64::get));
        rows.context("QUORATE_BENCH_ROWS must be a positive number")
    }

    /// Returns whether the filters select `name`, which is a measurement or the section that begins a
    /// measurement's name.
    pub fn wants(&self, name: &str) -> bool {
        let begins = |word: &str| {
            let rest = word.strip_prefix(name);
            rest.is_some_and(|rest| rest.starts_with(' '))
        };
        let asks = |word: &String| name.contains(word.as_str()) || begins(word);
        self.wanted.is_empty() || self.wanted.iter().any(asks)
    }

    /// Returns whether a filter explicitly selects `name`. Slow sections run only in that case.
    pub fn names(&self, name: &str) -> bool {
        !self.wanted.is_empty() && self.wants(name)
    }
}

fn command_output(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    text.unwrap_or_else(|_| "unknown".to_owned())
}

/// A Markdown table.
#[derive(Debug)]
pub struct Table {
    title: String,
    columns: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates an empty table. The first column is text and the others are numbers.
    pub fn new(title: &str, columns: &[&'static str]) -> Self {
        Self {
            title: title.to_owned(),
            columns: columns.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Adds a row, and echoes it to standard error to show progress.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let cells: Vec<String> = cells.into_iter().collect();
        eprintln!("    {}", cells.join("  "));
        self.rows.push(cells);
    }

    /// Writes the table to standard output.
    pub fn print(&self) {
        print(&self.to_markdown());
    }

    /// Writes the table without padding, as the manual has it.
    pub fn print_for_manual(&self) {
        let rule = "--:|".repeat(self.columns.len().saturating_sub(1));
        print(&format!(
            "\n### {}\n\n| {} |\n|---|{rule}",
            self.title,
            self.columns.join(" | ")
        ));
        for row in &self.rows {
            print(&format!("| {} |", row.join(" | ")));
        }
    }

    fn to_markdown(&self) -> String {
        let table = quorate_cli::table::markdown(&self.columns, &self.rows);
        format!("\n### {}\n\n{table}", self.title)
    }
}

#[expect(
    clippy::print_stdout,
    reason = "the tables are what these programs are for"
)]
fn print(text: &str) {
    println!("{text}");
}

/// Returns the microseconds per operation, for `count` operations in `time`.
pub fn micros(time: Duration, count: u64) -> f64 {
    time.as_secs_f64() * 1e6 / count.max(1) as f64
}

/// Formats the rate of `count` operations in `time`, per second.
pub fn per_second(count: u64, time: Duration) -> String {
    let rate = count as f64 / time.as_secs_f64().max(1e-9);
    if rate >= 10_000.0 {
        format!("{:.1}k", rate / 1e3)
    } else {
        format!("{rate:.0}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_markdown_with_numbers_to_the_right() {
        let mut table = Table::new("T", &["what", "µs"]);
        table.row(["write".to_owned(), "1.5".to_owned()]);
        let expected = "\n### T\n\n| what  |   µs |\n| ----- | ---: |\n| write |  1.5 |\n";
        assert_eq!(table.to_markdown(), expected);
    }

    #[test]
    fn filter_selects_its_measurement_and_section() {
        let run = Run {
            wanted: vec!["three read ONE 16".to_owned()],
        };
        assert!(run.wants("three") && run.wants("three read ONE 16"));
        assert!(!run.wants("one") && !run.wants("three read ONE 1"));
    }

    #[test]
    fn no_filter_selects_all_but_explicit_sections() {
        let run = Run { wanted: Vec::new() };
        assert!(run.wants("large") && !run.names("large"));
    }

    #[test]
    fn large_rates_are_abbreviated() {
        assert_eq!(per_second(30_000, Duration::from_secs(2)), "15.0k");
        assert_eq!(per_second(10, Duration::from_secs(2)), "5");
    }
}
