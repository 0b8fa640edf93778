//! Aligned text tables for the shell, the admin tool and the benchmarks.
//!
//! [`plain`] and [`markdown`] format a whole table. The shell prints a result page by page, and wraps and
//! colours its cells, so it uses the parts directly: [`widen`] computes the column widths, and a [`Border`]
//! formats one line of [`Cell`]s at a time.

use unicode_width::UnicodeWidthChar;

/// The minimum width of a Markdown column, which leaves room for the rule `---:`.
const MARKDOWN_WIDTH_MIN: usize = 4;

/// The alignment of a cell in its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alignment {
    /// Padding follows the text.
    Left,
    /// Padding precedes the text.
    Right,
}

/// The text of one column on one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cell {
    /// The text, which may contain escape sequences for colours.
    pub text: String,
    /// The display width of the text.
    pub width: usize,
    /// The alignment of the text.
    pub alignment: Alignment,
}

impl Cell {
    /// Creates a cell from text without escape sequences.
    fn new(text: &str, alignment: Alignment) -> Self {
        Self {
            text: text.to_owned(),
            width: display_width(text),
            alignment,
        }
    }
}

/// The characters around and between the cells of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Border {
    left: &'static str,
    separator: &'static str,
    right: &'static str,
}

impl Border {
    /// Vertical bars between the cells, as in cqlsh.
    pub const CQLSH: Self = Self {
        left: " ",
        separator: " | ",
        right: "",
    };
    const PLAIN: Self = Self {
        left: "",
        separator: "  ",
        right: "",
    };
    const MARKDOWN: Self = Self {
        left: "| ",
        separator: " | ",
        right: " |",
    };

    /// Formats one line, padding each cell to the width of its column. The line ends with a line feed and
    /// has no trailing spaces.
    pub fn line(self, widths: &[usize], cells: impl IntoIterator<Item = Cell>) -> String {
        let mut line = self.left.to_owned();
        for (index, (cell, width)) in cells.into_iter().zip(widths).enumerate() {
            if index > 0 {
                line.push_str(self.separator);
            }
            let padding = " ".repeat(width.saturating_sub(cell.width));
            line.extend(match cell.alignment {
                Alignment::Left => [cell.text, padding],
                Alignment::Right => [padding, cell.text],
            });
        }
        line.push_str(self.right);
        line.truncate(line.trim_end().len());
        line.push('\n');
        line
    }
}

/// Returns the number of terminal columns that text occupies. Combining marks have width 0, East Asian wide
/// characters and emoji have width 2, and a control character counts as 1.
pub fn display_width(text: &str) -> usize {
    text.chars()
        .map(|character| character.width().unwrap_or(1))
        .sum()
}

/// Widens the columns so that a row with these cell widths fits. Cells beyond the last column are ignored.
pub fn widen(widths: &mut [usize], row: impl IntoIterator<Item = usize>) {
    for (width, cell) in widths.iter_mut().zip(row) {
        *width = cell.max(*width);
    }
}

/// Formats rows under a header, with two spaces between columns, as nodetool does. Each column is as wide
/// as its widest cell.
pub fn plain<const N: usize>(
    header: [(&str, Alignment); N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut lines = vec![header.map(|(title, _)| title.to_owned())];
    lines.extend(rows);
    let mut widths = [0; N];
    for line in &lines {
        widen(&mut widths, line.iter().map(|text| display_width(text)));
    }
    let lines = lines.iter().map(|line| {
        let cells = line.iter().zip(header);
        let cells = cells.map(|(text, (_, alignment))| Cell::new(text, alignment));
        Border::PLAIN.line(&widths, cells)
    });
    lines.collect()
}

/// Formats a Markdown table whose first column is left-aligned and whose other columns are right-aligned.
/// Each column is as wide as its longest cell in bytes.
pub fn markdown(header: &[&str], rows: &[Vec<String>]) -> String {
    let header: Vec<String> = header.iter().map(|&title| title.to_owned()).collect();
    let mut widths = vec![MARKDOWN_WIDTH_MIN; header.len()];
    for row in rows.iter().chain([&header]) {
        widen(&mut widths, row.iter().map(String::len));
    }
    let alignments = || std::iter::once(Alignment::Left).chain(std::iter::repeat(Alignment::Right));
    let rule = widths.iter().zip(alignments());
    let rule = rule.map(|(&width, alignment)| match alignment {
        Alignment::Left => "-".repeat(width),
        Alignment::Right => "-".repeat(width - 1) + ":",
    });
    let rule: Vec<String> = rule.collect();
    let lines = [&header, &rule].into_iter().chain(rows).map(|row| {
        let cells = row.iter().zip(alignments());
        let cells = cells.map(|(text, alignment)| Cell::new(text, alignment));
        Border::MARKDOWN.line(&widths, cells)
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let header = [
            ("name", Alignment::Left),
            ("n", Alignment::Right),
            ("last", Alignment::Left),
        ];
        let rows = [["a", "7", "x"], ["longer name", "1000", ""]];
        assert_eq!(
            plain(header, rows.map(|row| row.map(str::to_owned))),
            "\
name            n  last
a               7  x
longer name  1000
"
        );
    }

    #[test]
    fn wide_characters_and_combining_marks_are_aligned() {
        let header = [("dc", Alignment::Left), ("n", Alignment::Right)];
        let rows = [["東京", "1"], ["e\u{301}", "2"]];
        assert_eq!(
            plain(header, rows.map(|row| row.map(str::to_owned))),
            "dc    n\n東京  1\ne\u{301}     2\n"
        );
    }

    #[test]
    fn markdown_aligns_all_columns_but_the_first_to_the_right() {
        let rows = [vec!["write".to_owned(), "1.5".to_owned(), "2".to_owned()]];
        assert_eq!(
            markdown(&["what", "n", "CPU µs"], &rows),
            "\
| what  |    n |  CPU µs |
| ----- | ---: | ------: |
| write |  1.5 |       2 |
"
        );
    }

    #[test]
    fn padding_uses_the_display_width_of_a_cell() {
        let coloured = Cell {
            text: "\u{1b}[32m12\u{1b}[0m".to_owned(),
            width: 2,
            alignment: Alignment::Right,
        };
        let cells = [coloured, Cell::new("a", Alignment::Left)];
        assert_eq!(
            Border::CQLSH.line(&[4, 3], cells),
            "   \u{1b}[32m12\u{1b}[0m | a\n"
        );
    }
}
