//! Shows progress on standard error: a status line on a terminal, and periodic lines otherwise.
//!
//! Tokens are evenly distributed, so the scanned share of the ring estimates the scanned share of a table.

use indicatif::{HumanCount, ProgressBar, ProgressStyle, WeakProgressBar};
use quorate_cli::terminal::{note, printable};
use quorate_cli::units::{Seconds, Size};
use quorate_types::TokenRange;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Write;
use std::time::Duration;
use tokio::time::Instant;

const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between status lines without a terminal, and between notes about retries.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The progress display of a run. One table is scanned at a time.
#[derive(Default)]
pub(crate) struct Progress {
    /// The tables in the order of their scans, with their estimated sizes.
    tables: RefCell<Vec<(String, u64)>>,
    scan: RefCell<Scan>,
    bar: RefCell<WeakProgressBar>,
    retry_noted: Cell<Option<Instant>>,
}

/// The progress of one table in this run.
#[derive(Default)]
struct Scan {
    label: String,
    /// The last token that has been read from each range.
    positions: BTreeMap<TokenRange, i64>,
    /// The share of the ring that was unread when this run began the scan.
    unread_at_start: f64,
    /// The size of the following tables as a multiple of this table's, if there are estimates.
    following: Option<f64>,
    rows: u64,
    bytes: u64,
    retries: u64,
}

impl Progress {
    /// Adds a table to the sequence of scans. Its size is zero if unknown.
    pub(crate) fn plan(&self, table: String, bytes: u64) {
        self.tables.borrow_mut().push((table, bytes));
    }

    /// Begins a scan of the given ranges, each of which has been read up to a token.
    pub(crate) fn begin(&self, verb: &str, table: &str, positions: &[(TokenRange, i64)]) {
        let tables = self.tables.borrow();
        let index = tables.iter().take_while(|(name, _)| name != table).count();
        let mut sizes = tables.iter().skip(index).map(|(_, bytes)| *bytes as f64);
        let own = sizes.next().unwrap_or_default();
        let mut scan = Scan {
            label: format!("[{}/{}] {verb} {table}", index + 1, tables.len()),
            positions: positions.iter().copied().collect(),
            following: Some(sizes.sum::<f64>() / own).filter(|ratio| ratio.is_normal()),
            ..Scan::default()
        };
        scan.unread_at_start = scan.unread();
        self.scan.replace(scan);
    }

    /// Counts a page. `token` is the position that it reached, if known.
    pub(crate) fn advance(&self, range: TokenRange, token: i64, rows: usize, bytes: usize) {
        let mut scan = self.scan.borrow_mut();
        scan.positions.insert(range, token);
        scan.rows += rows as u64;
        scan.bytes += bytes as u64;
    }

    /// Displays the current scan until the future is dropped.
    pub(crate) async fn display(&self) -> Infallible {
        let bar = ProgressBar::no_length();
        if let Ok(style) = ProgressStyle::with_template("{msg}") {
            bar.set_style(style);
        }
        self.bar.replace(bar.downgrade());
        let started = Instant::now();
        let line = || self.scan.borrow().line(started.elapsed());
        loop {
            if bar.is_hidden() {
                note(&line());
                tokio::time::sleep(LINE_INTERVAL).await;
            } else {
                bar.set_message(printable(&line()));
                tokio::time::sleep(REDRAW_INTERVAL).await;
            }
        }
    }

    /// Prints one escaped line above the status line.
    pub(crate) fn note(&self, line: &str) {
        match self.bar.borrow().upgrade() {
            Some(bar) => bar.suspend(|| note(line)),
            None => note(line),
        }
    }

    /// Counts a retry, and prints its cause unless another one was printed recently.
    pub(crate) fn retrying(&self, cause: &str) {
        self.scan.borrow_mut().retries += 1;
        if self
            .retry_noted
            .get()
            .is_none_or(|last| last.elapsed() >= LINE_INTERVAL)
        {
            self.retry_noted.set(Some(Instant::now()));
            self.note(cause);
        }
    }
}

impl Scan {
    fn unread(&self) -> f64 {
        let rests = self
            .positions
            .iter()
            .filter_map(|(range, token)| TokenRange::new(*token, range.end()));
        rests.map(TokenRange::fraction).sum()
    }

    fn line(&self, elapsed: Duration) -> String {
        let (unread, seconds) = (self.unread(), elapsed.as_secs_f64().max(0.001));
        let mut line = format!("{}: {}%", self.label, ((1.0 - unread) * 100.0) as u8);
        if self.rows > 0 {
            let rate = |count: u64| (count as f64 / seconds) as u64;
            let _ = write!(
                line,
                ", {} rows, {} rows/s, {}/s",
                HumanCount(self.rows),
                HumanCount(rate(self.rows)),
                Size(rate(self.bytes))
            );
        }
        if unread < self.unread_at_start {
            let time = |share: f64| {
                Seconds((share * seconds / (self.unread_at_start - unread)).round() as u64)
            };
            let _ = write!(line, ", {} left", time(unread));
            if let Some(following) = self.following {
                let _ = write!(line, " ({} for all tables)", time(unread + following));
            }
        }
        if self.retries > 0 {
            let _ = write!(line, ", retries: {}", self.retries);
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_of_a_resumed_scan_uses_only_the_speed_of_this_run() {
        let progress = Progress::default();
        let line = || progress.scan.borrow().line(Duration::from_secs(10));
        progress.plan("ks.a".to_owned(), 100);
        progress.plan("ks.b".to_owned(), 200);
        progress.begin("copying", "ks.a", &[(TokenRange::FULL, 0)]);
        assert_eq!(line(), "[1/2] copying ks.a: 50%");
        progress.advance(TokenRange::FULL, 1 << 62, 20_000, 10 << 20);
        assert_eq!(
            line(),
            "[1/2] copying ks.a: 75%, 20,000 rows, 2,000 rows/s, 1.0 MiB/s, 10 s left (1 min 30 s for all tables)"
        );
    }
}
