//! Plots the probability of a stale read against the time since the write, and draws the plot in the terminal.

use quorate_cli::terminal::printable;
use quorate_client::proto;
use quorate_client::proto::staleness_response::Table;
use std::fmt::Write;

/// The labels of the logarithmic time axis, one for each power of ten.
pub(super) const TIME_LABELS: [&str; 6] = ["0.1 ms", "1 ms", "10 ms", "100 ms", "1 s", "10 s"];
pub(super) const DECADES: usize = TIME_LABELS.len() - 1;
/// The delay at the first label.
const FIRST_MICROS: u32 = 100;
pub(super) const TIME_TITLE: &str = "Time since the write was acknowledged";
/// The number of intervals between the labels of the probability axis.
pub(super) const INTERVALS: usize = 4;
/// The possible upper ends of the probability axis, in percent. Each divides evenly into the intervals.
const TOPS: [f64; 8] = [1.0, 2.0, 4.0, 8.0, 20.0, 40.0, 60.0, 80.0];

const COLUMNS_PER_DECADE: usize = 12;
const ROWS_PER_INTERVAL: usize = 3;
const MARKS: [char; 7] = ['*', 'o', '+', 'x', '#', '=', '~'];

/// One curve of a plot.
pub(super) struct Series {
    pub(super) name: String,
    /// Each point's position on the time axis, from 0 to 1, and its probability in percent.
    pub(super) points: Vec<(f64, f64)>,
}

impl Series {
    fn new(prefix: &str, curve: &proto::StalenessCurve) -> Self {
        let shown = curve
            .points
            .iter()
            .filter(|point| point.delay_micros >= FIRST_MICROS);
        let points = shown.map(|point| {
            let decades = (f64::from(point.delay_micros) / f64::from(FIRST_MICROS)).log10();
            (decades / DECADES as f64, point.probability * 100.0)
        });
        Self {
            name: printable(&format!(
                "{prefix}write {}, read {}",
                curve.write_level, curve.read_level
            )),
            points: points.collect(),
        }
    }

    /// Returns the probability, in percent, of the point nearest to a position on the time axis.
    fn percent_at(&self, position: f64) -> f64 {
        let distance = |point: &(f64, f64)| (point.0 - position).abs();
        let nearest = self
            .points
            .iter()
            .min_by(|left, right| distance(left).total_cmp(&distance(right)));
        nearest.map_or(0.0, |point| point.1)
    }
}

/// Curves with common axes.
pub(super) struct Plot {
    pub(super) title: String,
    pub(super) series: Vec<Series>,
    /// The upper end of the probability axis, in percent.
    pub(super) top: f64,
}

impl Plot {
    /// Returns `None` if no series has points.
    fn new(table: &str, series: impl Iterator<Item = Series>) -> Option<Self> {
        let series: Vec<_> = series.filter(|series| !series.points.is_empty()).collect();
        let highest = series
            .iter()
            .flat_map(|series| &series.points)
            .map(|point| point.1)
            .reduce(f64::max)?;
        Some(Self {
            title: printable(&format!("Probability of a stale read in {table}")),
            series,
            top: TOPS
                .into_iter()
                .find(|top| *top >= highest)
                .unwrap_or(100.0),
        })
    }

    /// Plots the measured staleness of each pair of levels.
    pub(super) fn of_levels(table: &Table) -> Option<Self> {
        let series = table.levels.iter().map(|curve| Series::new("", curve));
        Self::new(&format!("{}.{}", table.keyspace, table.table), series)
    }

    /// Plots the staleness before and after a change.
    pub(super) fn of_change(table: &str, response: &proto::WhatIfResponse) -> Option<Self> {
        let sides = [("before: ", &response.before), ("after: ", &response.after)].into_iter();
        Self::new(
            table,
            sides.filter_map(|(prefix, side)| {
                Some(Series::new(prefix, side.as_ref()?.curve.as_ref()?))
            }),
        )
    }

    /// Returns the label that is `interval` intervals above zero.
    pub(super) fn probability_label(&self, interval: usize) -> String {
        format!("{}%", self.top * interval as f64 / INTERVALS as f64)
    }

    /// Returns whether any curve rises above zero.
    pub(super) fn has_stale_reads(&self) -> bool {
        self.series
            .iter()
            .flat_map(|series| &series.points)
            .any(|point| point.1 > 0.0)
    }

    /// Draws the plot in ASCII, within 80 columns.
    pub(super) fn to_text(&self) -> String {
        let mut text = format!("{}\n", self.title);
        for row in (0..=INTERVALS * ROWS_PER_INTERVAL).rev() {
            let label = row
                .is_multiple_of(ROWS_PER_INTERVAL)
                .then(|| self.probability_label(row / ROWS_PER_INTERVAL));
            let cells: String = (0..=DECADES * COLUMNS_PER_DECADE)
                .map(|column| self.mark(row, column))
                .collect();
            let _ = writeln!(
                text,
                "{:>6} |{}",
                label.unwrap_or_default(),
                cells.trim_end()
            );
        }
        let axis = format!("{:-<COLUMNS_PER_DECADE$}", "+").repeat(DECADES);
        let labels = TIME_LABELS
            .map(|label| format!("{label:<COLUMNS_PER_DECADE$}"))
            .concat();
        let _ = writeln!(
            text,
            "        {axis}+\n        {}\n        {TIME_TITLE}",
            labels.trim_end()
        );
        for (series, mark) in self.series.iter().zip(MARKS) {
            let _ = writeln!(text, "        {mark} {}", series.name);
        }
        text
    }

    /// Returns the character of a cell. Curves that overlap alternate, so that none is hidden.
    fn mark(&self, row: usize, column: usize) -> char {
        let position = column as f64 / (DECADES * COLUMNS_PER_DECADE) as f64;
        let row_of = |series: &Series| {
            (series.percent_at(position) / self.top * (INTERVALS * ROWS_PER_INTERVAL) as f64)
                .round() as usize
        };
        let here = self
            .series
            .iter()
            .zip(MARKS)
            .filter(|(series, _)| row_of(series) == row);
        let marks: Vec<char> = here.map(|(_, mark)| mark).collect();
        marks.into_iter().cycle().nth(column).unwrap_or(' ')
    }
}
