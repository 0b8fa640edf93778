//! Displays the progress of COPY: a bar on a terminal, and periodic lines otherwise.

use indicatif::{ProgressBar, ProgressStyle};
use std::io;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// The interval between progress lines if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The interval between updates of the bar.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Shows progress on standard error.
pub(super) struct Progress {
    bar: Option<ProgressBar>,
    started: Instant,
    every: Duration,
    last: Instant,
    last_rows: u64,
}

/// The progress at one point in time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Point {
    pub(super) rows: u64,
    /// The position, in the unit of the total given to [`Progress::new`].
    pub(super) position: u64,
    pub(super) failed: u64,
    pub(super) retries: u64,
}

impl Progress {
    /// Creates a display. `total` counts bytes or token ranges, and is `None` if unknown.
    pub(super) fn new(total: Option<u64>, every: Option<Duration>) -> Self {
        let is_terminal = io::stderr().is_terminal();
        let started = Instant::now();
        Self {
            bar: is_terminal.then(|| bar(total)),
            started,
            every: every.unwrap_or(if is_terminal {
                REDRAW_INTERVAL
            } else {
                LINE_INTERVAL
            }),
            last: started,
            last_rows: 0,
        }
    }

    /// Returns the time since the start.
    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Updates the display if the interval has elapsed.
    pub(super) fn show(&mut self, point: Point) -> io::Result<()> {
        let since = self.last.elapsed();
        if since < self.every {
            return Ok(());
        }
        let rate = per_second(point.rows - self.last_rows.min(point.rows), since);
        let mean = per_second(point.rows, self.elapsed());
        self.last = Instant::now();
        self.last_rows = point.rows;
        match &self.bar {
            Some(bar) => {
                bar.set_position(point.position);
                // The rate of one short interval would jump between zero and a whole group.
                bar.set_message(bar_text(point, mean));
                Ok(())
            }
            None => writeln!(io::stderr(), "{}", text(point, rate, mean)),
        }
    }

    /// Hides the bar while `print` runs.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    /// Removes the bar.
    pub(super) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}

/// Creates a bar whose message is cut at the width of the terminal, so that the line never wraps.
fn bar(total: Option<u64>) -> ProgressBar {
    let (bar, template) = match total {
        Some(total) => (
            ProgressBar::new(total),
            "{percent:>3}% [{bar:10}] {eta:>3} left, {wide_msg}",
        ),
        None => (ProgressBar::no_length(), "{spinner} {wide_msg}"),
    };
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style.progress_chars("=> ")),
        Err(_) => bar,
    }
}

fn per_second(rows: u64, time: Duration) -> u64 {
    (rows as f64 / time.as_secs_f64().max(0.001)) as u64
}

fn text(point: Point, rate: u64, mean: u64) -> String {
    let mut text = format!(
        "Processed: {} rows; Rate: {} rows/s; Avg. rate: {} rows/s",
        grouped(point.rows),
        grouped(rate),
        grouped(mean)
    );
    if point.retries > 0 {
        text.push_str("; ");
        text.push_str(&grouped(point.retries));
        text.push_str(" retries");
    }
    if point.failed > 0 {
        text.push_str("; ");
        text.push_str(&grouped(point.failed));
        text.push_str(" failed");
    }
    text
}

/// Returns the message of the bar, with the most important figures first.
fn bar_text(point: Point, rate: u64) -> String {
    let mut figures = vec![format!("{} rows", grouped(point.rows))];
    if point.failed > 0 {
        figures.push(format!("{} failed", grouped(point.failed)));
    }
    figures.push(format!("{}/s", grouped(rate)));
    if point.retries > 0 {
        figures.push(format!("{} retries", grouped(point.retries)));
    }
    figures.join(", ")
}

/// Formats a number with thousands separators.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_shows_counts_and_rates() {
        let point = Point {
            rows: 1_234_567,
            ..Point::default()
        };
        assert_eq!(
            text(point, 999, 1_000),
            "Processed: 1,234,567 rows; Rate: 999 rows/s; Avg. rate: 1,000 rows/s"
        );
        let with_failures = Point {
            retries: 2,
            failed: 1,
            ..point
        };
        assert!(text(with_failures, 0, 0).ends_with("; 2 retries; 1 failed"));
        assert_eq!(
            bar_text(with_failures, 25_000),
            "1,234,567 rows, 1 failed, 25,000/s, 2 retries"
        );
    }

    #[test]
    fn rate_is_finite_for_zero_elapsed_time() {
        assert_eq!(per_second(5, Duration::ZERO), 5_000);
    }
}
