//! Measures, wraps and escapes text for a terminal.
//!
//! A short list of ranges approximates the Unicode width tables: combining marks have width 0, and East
//! Asian wide characters and emoji have width 2. A wrong width only misaligns a table.

use std::fmt::Write as _;

/// Returns the display width of a character.
const fn width_of(character: char) -> usize {
    match character as u32 {
        0x0300..=0x036F
        | 0x0483..=0x0489
        | 0x0591..=0x05BD
        | 0x064B..=0x065F
        | 0x0E34..=0x0E3A
        | 0x1AB0..=0x1AFF
        | 0x1DC0..=0x1DFF
        | 0x200B..=0x200F
        | 0x2028..=0x202E
        | 0x20D0..=0x20FF
        | 0xFE00..=0xFE0F
        | 0xFE20..=0xFE2F
        | 0xFEFF => 0,
        0x1100..=0x115F
        | 0x2E80..=0x303E
        | 0x3041..=0x33FF
        | 0x3400..=0x4DBF
        | 0x4E00..=0x9FFF
        | 0xA000..=0xA4CF
        | 0xAC00..=0xD7A3
        | 0xF900..=0xFAFF
        | 0xFE30..=0xFE6F
        | 0xFF00..=0xFF60
        | 0xFFE0..=0xFFE6
        | 0x1F300..=0x1F64F
        | 0x1F680..=0x1F6FF
        | 0x1F900..=0x1FAFF
        | 0x2_0000..=0x3_FFFD => 2,
        _ => 1,
    }
}

/// Returns the display width of text that has no control characters.
pub(crate) fn width(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        text.chars().map(width_of).sum()
    }
}

/// Escapes control characters, so that the text stays on one line.
pub(crate) fn printable(text: String) -> String {
    if !text.chars().any(char::is_control) {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match character {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            control if control.is_control() => {
                // Writing to a string cannot fail.
                let _ = write!(out, "\\x{:02x}", u32::from(control));
            }
            other => out.push(other),
        }
    }
    out
}

/// Escapes control characters other than line feeds and tabs, so that a terminal does not act on
/// them.
pub(crate) fn escape_controls(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            out.push_str(&printable(character.to_string()));
        } else {
            out.push(character);
        }
    }
    out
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
