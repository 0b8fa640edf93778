//! How texts are compared beyond their bytes: without regard to case or accents, and with the patterns of LIKE.

use std::borrow::Cow;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// What is done to both sides before texts are compared, in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Folding {
    /// Each letter becomes lower case.
    pub lowers: bool,
    /// Unicode's normal form C.
    pub normalizes: bool,
    /// Latin letters lose their accents, and ligatures fall apart.
    pub to_ascii: bool,
}

/// Letters that are not made of another one and an accent.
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
    /// Texts stay as they are.
    pub const NONE: Self = Self::from_byte(0);

    /// The text as it is compared. Bytes that are no text stay as they are.
    pub fn apply(self, wire: &[u8]) -> Cow<'_, [u8]> {
        let text = (self != Self::NONE).then(|| str::from_utf8(wire).ok());
        match text.flatten() {
            Some(text) => Cow::Owned(self.fold(text).into_bytes()),
            None => Cow::Borrowed(wire),
        }
    }

    fn fold(self, text: &str) -> String {
        // Letter by letter: what a text begins with must not depend on how it goes on, as a final sigma does.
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

/// What has no likeness in ASCII stays, with its marks.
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

/// What LIKE looks for: `%` stands for any text, all else for itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    /// What stands before, between and after the `%`; at least one.
    pub(crate) pieces: Vec<String>,
}

impl Pattern {
    /// The pattern as it was written, for texts that are folded so.
    pub fn new(written: &str, folding: Folding) -> Self {
        let last = written.matches('%').count();
        let pieces = written.split('%').enumerate();
        let pieces = pieces.filter(|(at, piece)| !piece.is_empty() || [0, last].contains(at));
        Self {
            pieces: pieces.map(|(_, piece)| folding.fold(piece)).collect(),
        }
    }

    /// What every text that fits begins with.
    pub(crate) fn prefix(&self) -> &str {
        self.pieces.first().map_or("", String::as_str)
    }

    /// Whether a folded text fits; in a time that grows with the lengths of both, not with their product.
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
    fn patterns_fit() {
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
