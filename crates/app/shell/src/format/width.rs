//! Measures, wraps and escapes text for a terminal.
//!
//! Widths come from the Unicode tables: combining marks have width 0, and East Asian wide characters
//! and emoji have width 2. Text is measured one character at a time, so that [`width`] and [`fit`] agree.

use std::fmt::Write as _;
use unicode_width::UnicodeWidthChar;

/// Returns the display width of a character. A control character counts as one column.
fn width_of(character: char) -> usize {
    character.width().unwrap_or(1)
}

/// Returns the display width of text that has no control characters.
pub(crate) fn width(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        text.chars().map(width_of).sum()
    }
}

/// Returns whether a character is an invisible letter of one direction, which can reorder adjacent numbers.
pub(super) const fn is_direction_mark(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}')
}

/// Returns whether a character controls a terminal, ends the line or changes the direction of text.
pub(super) fn is_unprintable(character: char) -> bool {
    character.is_control()
        || is_direction_mark(character)
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters, so that the text stays on one line and cannot reorder its neighbours.
pub(crate) fn printable(text: String) -> String {
    escape(text, is_unprintable)
}

pub(super) fn escape(text: String, needs_escape: impl Fn(char) -> bool) -> String {
    if !text.contains(&needs_escape) {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match character {
            _ if !needs_escape(character) => out.push(character),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            control if control.is_control() => {
                // Writing to a string cannot fail.
                let _ = write!(out, "\\x{:02x}", u32::from(control));
            }
            other => out.extend(other.escape_unicode()),
        }
    }
    out
}

/// Like [`printable`], but keeps line feeds and tabs.
pub(crate) fn escape_controls(text: &str) -> String {
    escape(text.to_owned(), |character| {
        is_unprintable(character) && !matches!(character, '\n' | '\t')
    })
}

/// Wraps text to a width of `columns`, with at least one character per line. Breaks at a space unless
/// that would waste most of the line.
pub(crate) fn fit(text: &str, columns: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    let mut rest = text;
    while width(rest) > columns {
        let mut used = 0;
        let mut cut = rest.len();
        for (index, character) in rest.char_indices() {
            used += width_of(character);
            if used > columns && index > 0 {
                cut = index;
                break;
            }
        }
        let (head, _) = rest.split_at(cut);
        let blank = head.rfind(' ').map(|index| index + 1);
        let cut = blank.filter(|blank| *blank * 3 > cut).unwrap_or(cut);
        let (line, after) = rest.split_at(cut);
        lines.push(line.trim_end());
        rest = after;
    }
    if !rest.is_empty() || lines.is_empty() {
        lines.push(rest);
    }
    lines
}
