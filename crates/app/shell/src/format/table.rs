//! The table format, as in cqlsh.
//!
//! Numbers are right-aligned and other values left-aligned. If the screen is too narrow, the widest
//! columns shrink first and their values wrap. If the columns would become too narrow, the expanded
//! format is used instead. A value is truncated only if it needs more than [`LINES_MAX`] lines.

use super::expanded::Expanded;
use super::{Cell, Kind, Printer, Screen, Style, cells, fit, width, write_count};
use quorate_cli::table::{Alignment, Border, widen};
use quorate_client::{ColumnSpec, Row};
use std::io;
use std::io::Write;

/// The minimum width to which a column shrinks.
const COLUMNS_MIN: usize = 10;

/// The maximum number of lines of a wrapped value.
const LINES_MAX: usize = 8;

/// Prints tables.
pub(super) struct Table {
    screen: Screen,
    /// The column widths, based on the pages so far.
    widths: Vec<usize>,
    has_header: bool,
    /// The fallback printer, set once the table does not fit.
    expanded: Option<Expanded>,
}

impl Table {
    pub(super) const fn new(screen: Screen) -> Self {
        Self {
            screen,
            widths: Vec::new(),
            has_header: false,
            expanded: None,
        }
    }

    fn write_header(&self, out: &mut dyn Write, columns: &[ColumnSpec]) -> io::Result<()> {
        let names: Vec<Cell> = columns
            .iter()
            .map(|column| Cell {
                text: self.screen.printable(column.name.clone()),
                kind: Kind::Other,
                alignment: Alignment::Left,
            })
            .collect();
        self.write_lines(out, &names, Some(Style::Header))?;
        let rules: Vec<String> = self.widths.iter().map(|w| "-".repeat(w + 2)).collect();
        writeln!(out, "{}", rules.join("+"))
    }

    /// Writes cells, in as many lines as the tallest needs.
    fn write_lines(
        &self,
        out: &mut dyn Write,
        cells: &[Cell],
        style: Option<Style>,
    ) -> io::Result<()> {
        let pieces: Vec<Vec<String>> = cells
            .iter()
            .zip(&self.widths)
            .map(|(cell, columns)| lines_of(&cell.text, *columns))
            .collect();
        let height = pieces.iter().map(Vec::len).max().unwrap_or(1);
        for line in 0..height {
            let parts = cells.iter().zip(&pieces).map(|(cell, lines)| {
                let piece = lines.get(line).map_or("", String::as_str);
                let style = style.unwrap_or(Style::of(cell.kind));
                quorate_cli::table::Cell {
                    text: style.paint(piece, self.screen.color),
                    width: width(piece),
                    alignment: cell.alignment,
                }
            });
            out.write_all(Border::CQLSH.line(&self.widths, parts).as_bytes())?;
        }
        Ok(())
    }
}

fn lines_of(text: &str, columns: usize) -> Vec<String> {
    if width(text) <= columns {
        return vec![text.to_owned()];
    }
    let lines = fit(text, columns);
    let is_cut = lines.len() > LINES_MAX;
    let mut lines: Vec<String> = lines
        .into_iter()
        .take(LINES_MAX)
        .map(str::to_owned)
        .collect();
    if is_cut && let Some(last) = lines.last_mut() {
        last.pop();
        last.push('…');
    }
    lines
}

/// Shrinks the widths to fit the screen. Returns false if the minimum widths do not fit.
fn shrink(widths: &mut [usize], screen: usize) -> bool {
    // Each column needs a space on both sides and a separator.
    let frame = 3 * widths.len();
    let least: usize = widths.iter().map(|w| (*w).min(COLUMNS_MIN)).sum();
    if least + frame > screen {
        return false;
    }
    let mut total: usize = widths.iter().sum();
    while total + frame > screen {
        let Some(widest) = widths.iter_mut().max() else {
            return true;
        };
        *widest -= 1;
        total -= 1;
    }
    true
}

impl Printer for Table {
    fn page(
        &mut self,
        out: &mut dyn Write,
        columns: &[ColumnSpec],
        rows: &[Row],
    ) -> io::Result<()> {
        if let Some(expanded) = &mut self.expanded {
            return expanded.page(out, columns, rows);
        }
        let shown: Vec<Vec<Cell>> = rows
            .iter()
            .map(|row| cells(row, self.screen).collect())
            .collect();
        let is_new = self.screen.is_paged || !self.has_header;
        let mut widths: Vec<usize> = columns.iter().map(|column| width(&column.name)).collect();
        for row in &shown {
            widen(&mut widths, row.iter().map(|cell| width(&cell.text)));
        }
        if !is_new {
            widen(&mut widths, self.widths.iter().copied());
        }
        if let Some(screen) = self.screen.columns
            && !shrink(&mut widths, screen)
        {
            let expanded = self.expanded.insert(Expanded::new(self.screen));
            return expanded.page(out, columns, rows);
        }
        self.widths = widths;
        if is_new {
            self.has_header = true;
            writeln!(out)?;
            self.write_header(out, columns)?;
        }
        for row in &shown {
            self.write_lines(out, row, None)?;
        }
        Ok(())
    }

    fn end(&mut self, out: &mut dyn Write, rows: Option<u64>) -> io::Result<()> {
        write_count(out, rows)
    }
}
