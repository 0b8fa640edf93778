//! Text comparison: case and accent folding, and LIKE patterns.

use std::borrow::Cow;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// The normalization steps that are applied, in this order, to both sides of a text comparison.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Folding {
    /// Converts each letter to lower case.
    pub lowers: bool,
    /// Applies Unicode normalization form C.
    pub normalizes: bool,
    /// Removes accents from Latin letters and splits ligatures.
    pub to_ascii: bool,
}

/// ASCII replacements for characters that do not decompose into a base letter and an accent.
const LETTERS: [(char, &str); 20] = [
    ('ß', "ss"),
    ('ẞ', "SS"),
    ('æ', "ae"),
    ('Æ', "AE"),
    ('œ', "oe"),
    ('Œ', "OE"),
    ('ø', "o"),
    ('Ø', "O"),
    ('đ', "d"),
    ('Đ', "D"),
    ('ð', "d"),
    ('Ð', "D"),
    ('þ', "th"),
    ('Þ', "TH"),
    ('ł', "l"),
    ('Ł', "L"),
    ('ħ', "h"),
    ('Ħ', "H"),
    ('ı', "i"),
    ('’', "'"),
];

impl Folding {
    /// No normalization.
    pub const NONE: Self = Self::from_byte(0);

    /// Returns the normalized text. Bytes that are not UTF-8 are returned unchanged.
    pub fn apply(self, wire: &[u8]) -> Cow<'_, [u8]> {
        let text = (self != Self::NONE).then(|| str::from_utf8(wire).ok());
        match text.flatten() {
            Some(text) => Cow::Owned(self.fold(text).into_bytes()),
            None => Cow::Borrowed(wire),
        }
    }

    fn fold(self, text: &str) -> String {
        // Convert each letter separately: a prefix must not depend on the text after it, as a final sigma would.
        let lower = |letter| if letter == 'ς' { 'σ' } else { letter };
        let mut text = if self.lowers {
            let letters = text.chars().flat_map(char::to_lowercase);
            letters.map(lower).collect()
        } else {
            text.to_owned()
        };
        if self.normalizes && !text.is_ascii() {
            text = text.nfc().collect();
        }
        if self.to_ascii && !text.is_ascii() {
            text = to_ascii(&text);
        }
        text
    }

    pub(crate) fn to_byte(self) -> u8 {
        u8::from(self.lowers) | u8::from(self.normalizes) << 1 | u8::from(self.to_ascii) << 2
    }

    pub(crate) const fn from_byte(byte: u8) -> Self {
        Self {
            lowers: byte & 1 != 0,
            normalizes: byte & 2 != 0,
            to_ascii: byte & 4 != 0,
        }
    }
}

/// Transliterates text to ASCII. A character without an ASCII equivalent is kept, with its combining marks.
fn to_ascii(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_combining_mark(letter) && out.ends_with(|last: char| last.is_ascii()) {
            continue;
        }
        let start = out.len();
        for part in letter.nfkd().filter(|part| !is_combining_mark(*part)) {
            match LETTERS.iter().find(|(known, _)| *known == part) {
                Some((_, ascii)) => out.push_str(ascii),
                None => out.push(part),
            }
        }
        let made = out.get(start..).unwrap_or_default();
        if made.is_empty() || !made.is_ascii() {
            out.truncate(start);
            out.push(letter);
        }
    }
    out
}

/// A LIKE pattern. `%` matches any text, and every other character matches itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    /// The literal text before, between and after the `%` wildcards. There is at least one piece.
    pub(crate) pieces: Vec<String>,
}

impl Pattern {
    /// Parses a pattern and normalizes it with `folding`.
    pub fn new(written: &str, folding: Folding) -> Self {
        let last = written.matches('%').count();
        let pieces = written.split('%').enumerate();
        let pieces = pieces.filter(|(at, piece)| !piece.is_empty() || [0, last].contains(at));
        Self {
            pieces: pieces.map(|(_, piece)| folding.fold(piece)).collect(),
        }
    }

    /// Returns the literal prefix of every matching text.
    pub(crate) fn prefix(&self) -> &str {
        self.pieces.first().map_or("", String::as_str)
    }

    /// Returns whether a normalized text matches. The time is linear in the lengths of the text and the pattern.
    pub fn fits(&self, wire: &[u8]) -> bool {
        let Ok(text) = str::from_utf8(wire) else {
            return false;
        };
        let [first, between @ .., last] = self.pieces.as_slice() else {
            return text == self.prefix();
        };
        let rest = text.strip_prefix(first.as_str());
        let rest = rest.and_then(|rest| rest.strip_suffix(last.as_str()));
        let mut between = between.iter();
        let found = rest.and_then(|rest| {
            between.try_fold(rest, |rest, piece| {
                let fits = piece.len() <= rest.len();
                Some(fits.then(|| rest.split_once(piece.as_str()))??.1)
            })
        });
        found.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_folded() {
        for (byte, text, folded) in [
            (0, "Straße", "Straße"),
            (1, "ÄRGER ΟΔΟΣ οδος", "ärger οδοσ οδοσ"),
            (2, "e\u{301}", "é"),
            (
                4,
                "Straße, Œuvre, e\u{301}é, ﬁn",
                "Strasse, OEuvre, ee, fin",
            ),
            (4, "й 한 が и\u{306}", "й 한 が и\u{306}"),
            (7, "ÉCOLE", "ecole"),
        ] {
            let made = Folding::from_byte(byte).apply(text.as_bytes());
            assert_eq!(str::from_utf8(&made), Ok(folded));
        }
    }

    #[test]
    fn like_patterns_match() {
        for (written, text, fits) in [
            ("ab", "ab", true),
            ("ab", "abc", false),
            ("ab%", "ab", true),
            ("%bc", "abc", true),
            ("%b%", "abc", true),
            ("%%b%%", "ac", false),
            ("a%a", "a", false),
            ("a%b%b%c", "abbc", true),
            ("a%b%b%c", "abc", false),
            ("a_c", "abc", false),
        ] {
            let pattern = Pattern::new(written, Folding::NONE);
            assert_eq!(pattern.fits(text.as_bytes()), fits, "{written} {text}");
        }
    }
}
