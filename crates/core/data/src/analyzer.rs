//! Splits text into tokens for indexes with SASI's `DelimiterAnalyzer` or `StandardAnalyzer`, and matches LIKE
//! patterns against the tokens.

use crate::text::Pattern;
use rust_stemmers::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::panic;
use unicode_normalization::UnicodeNormalization;
use unicode_segmentation::UnicodeSegmentation;

/// Longer words are not indexed, as in Cassandra.
const WORD_CHARS_MAX: usize = 255;

/// The languages for which Cassandra has a stemmer. A position in this list is sent between nodes, so only append.
const LANGUAGES: [(&str, Algorithm); 15] = [
    ("en", Algorithm::English),
    ("da", Algorithm::Danish),
    ("de", Algorithm::German),
    ("es", Algorithm::Spanish),
    ("fi", Algorithm::Finnish),
    ("fr", Algorithm::French),
    ("hu", Algorithm::Hungarian),
    ("it", Algorithm::Italian),
    ("nl", Algorithm::Dutch),
    ("no", Algorithm::Norwegian),
    ("pt", Algorithm::Portuguese),
    ("ro", Algorithm::Romanian),
    ("ru", Algorithm::Russian),
    ("sv", Algorithm::Swedish),
    ("tr", Algorithm::Turkish),
];

/// A language with a stemmer and stop words. The default is English.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Language(u8);

impl Language {
    /// Returns the language of a locale such as `de` or `pt_BR`, if it is supported.
    pub fn of_locale(locale: &str) -> Option<Self> {
        let language = locale.split(['_', '-']).next()?;
        let position = Self::codes().position(|code| code.eq_ignore_ascii_case(language))?;
        Some(Self(position as u8))
    }

    /// Returns the ISO 639-1 codes of all supported languages.
    pub fn codes() -> impl Iterator<Item = &'static str> {
        LANGUAGES.iter().map(|(code, _)| *code)
    }

    fn resources(self) -> (&'static str, Algorithm) {
        let [english, ..] = LANGUAGES;
        LANGUAGES
            .get(usize::from(self.0))
            .copied()
            .unwrap_or(english)
    }
}

/// How an index splits text into tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Analyzer {
    /// The non-empty pieces between occurrences of a character.
    Delimiter(char),
    /// Words as defined by Unicode Standard Annex 29, in normalization form C.
    Standard {
        /// Converts words to lower case.
        lowercase: bool,
        /// Omits the most common words of the language.
        skip_stop_words: bool,
        /// Reduces words to their stems.
        stem: bool,
        /// The language of the stop words and stems.
        language: Language,
    },
}

/// Marks the code of a standard analyzer. It lies above all characters.
const STANDARD: u64 = 1 << 24;

impl Analyzer {
    /// Returns the tokens of a text in order, with repetitions. Bytes that are not UTF-8 have none.
    pub fn tokens(self, wire: &[u8]) -> Box<dyn Iterator<Item = Cow<'_, str>> + '_> {
        let text = str::from_utf8(wire).unwrap_or_default();
        match self {
            Self::Delimiter(delimiter) => {
                let pieces = text.split(delimiter).filter(|piece| !piece.is_empty());
                Box::new(pieces.map(Cow::Borrowed))
            }
            Self::Standard {
                lowercase,
                skip_stop_words,
                stem,
                language,
            } => {
                let (code, algorithm) = language.resources();
                let stop_words = skip_stop_words.then(|| stop_words::lookup(code)).flatten();
                let stemmer = stem.then(|| Stemmer::create(algorithm));
                let words = text.unicode_words();
                let words = words.filter(|word| word.chars().nth(WORD_CHARS_MAX).is_none());
                Box::new(words.filter_map(move |word| {
                    let mut word: String = word.nfc().collect();
                    if lowercase {
                        word = word.to_lowercase();
                    }
                    if stop_words.is_some_and(|all| all.contains(&word.as_str())) {
                        return None;
                    }
                    if let Some(stemmer) = &stemmer {
                        // Some of the library's stemmers panic on rare words. Such a word is its own stem.
                        let stemmed = panic::catch_unwind(|| stemmer.stem(&word).into_owned());
                        word = stemmed.unwrap_or(word);
                    }
                    (!word.is_empty()).then_some(Cow::Owned(word))
                }))
            }
        }
    }

    /// Returns the number that stands for the analyzer in read requests.
    pub(crate) fn code(self) -> u64 {
        match self {
            Self::Delimiter(delimiter) => delimiter.into(),
            Self::Standard {
                lowercase,
                skip_stop_words,
                stem,
                language,
            } => {
                let flags =
                    u64::from(lowercase) | u64::from(skip_stop_words) << 1 | u64::from(stem) << 2;
                STANDARD | u64::from(language.0) << 8 | flags
            }
        }
    }

    /// Reads [`Self::code`].
    pub(crate) fn from_code(code: u64) -> Option<Self> {
        if code < STANDARD {
            return char::from_u32(code as u32).map(Self::Delimiter);
        }
        let language = (code >> 8) as u8;
        let analyzer = Self::Standard {
            lowercase: code & 1 != 0,
            skip_stop_words: code & 2 != 0,
            stem: code & 4 != 0,
            language: Language(language),
        };
        (usize::from(language) < LANGUAGES.len() && analyzer.code() == code).then_some(analyzer)
    }
}

/// A LIKE restriction on a tokenized column. A text matches if any of its tokens matches any of the patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSearch {
    pub(crate) analyzer: Analyzer,
    pub(crate) patterns: Vec<Pattern>,
}

impl TokenSearch {
    /// The maximum number of distinct tokens in a search.
    pub const TOKENS_MAX: usize = 1_024;

    /// Analyzes the operand of LIKE. A `%` at its start or end applies to each token; elsewhere it is an ordinary
    /// character. Returns `None` if there are more than [`Self::TOKENS_MAX`] tokens.
    pub fn new(analyzer: Analyzer, written: &str) -> Option<Self> {
        let without_start = written.strip_prefix('%');
        let rest = without_start.unwrap_or(written);
        let without_end = rest.strip_suffix('%');
        let mut tokens = BTreeSet::new();
        for token in analyzer.tokens(without_end.unwrap_or(rest).as_bytes()) {
            tokens.insert(token);
            if tokens.len() > Self::TOKENS_MAX {
                return None;
            }
        }
        let wildcard = |stripped: Option<&str>| stripped.map(|_| String::new());
        let patterns = tokens.into_iter().map(|token| {
            let pieces = [
                wildcard(without_start),
                Some(token.into_owned()),
                wildcard(without_end),
            ];
            Pattern {
                pieces: pieces.into_iter().flatten().collect(),
            }
        });
        Some(Self {
            analyzer,
            patterns: patterns.collect(),
        })
    }

    /// Returns whether a text matches.
    pub fn matches(&self, wire: &[u8]) -> bool {
        // The patterns are sorted, and either all or none of them have wildcards.
        let is_exact = self
            .patterns
            .first()
            .is_some_and(|one| one.pieces.len() == 1);
        let fits = |token: &str| {
            if is_exact {
                self.patterns
                    .binary_search_by(|one| one.prefix().cmp(token))
                    .is_ok()
            } else {
                self.patterns.iter().any(|one| one.fits(token.as_bytes()))
            }
        };
        self.analyzer.tokens(wire).any(|token| fits(&token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standard(locale: &str) -> Analyzer {
        Analyzer::Standard {
            lowercase: true,
            skip_stop_words: true,
            stem: true,
            language: Language::of_locale(locale).unwrap(),
        }
    }

    #[test]
    fn analyzers_split_text_into_tokens() {
        for (analyzer, text, expected) in [
            (Analyzer::Delimiter('░'), "░a=B░░c d░", "a=B|c d"),
            (
                standard("en"),
                "They argued, in 3.5 Databases!",
                "argu|3.5|databas",
            ),
            (standard("de_CH"), "Die Ha\u{308}user", "haus"),
            (standard("en"), "東京 x", "東|京|x"),
        ] {
            let tokens: Vec<_> = analyzer.tokens(text.as_bytes()).collect();
            assert_eq!(tokens.join("|"), expected);
        }
    }

    #[test]
    fn every_language_has_stop_words_and_a_code() {
        for code in Language::codes() {
            assert!(stop_words::lookup(code).is_some(), "{code}");
            assert_eq!(
                Analyzer::from_code(standard(code).code()),
                Some(standard(code))
            );
        }
        assert_eq!(Analyzer::from_code(STANDARD | 0xFF00), None);
    }

    #[test]
    fn search_matches_any_token() {
        for (written, expected) in [
            ("error", true),
            ("err", false),
            ("err%", true),
            ("%ror", true),
            ("%rro%", true),
            ("nothing,error", true),
            ("a%20b", true),
            ("a%b", false),
            (",", false),
        ] {
            let search = TokenSearch::new(Analyzer::Delimiter(','), written).unwrap();
            assert_eq!(search.matches(b"a%20b,error"), expected, "{written}");
        }
    }
}
