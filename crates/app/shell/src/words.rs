//! Splits a shell command into words, using the CQL tokenizer.

use crate::vocabulary::is_among;
use quorate_cql::{TokenKind, tokenize, tokens};

/// A word of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Word {
    /// The text without quotes, in its original case.
    pub(crate) text: String,
    /// The quote character, if the word was quoted.
    pub(crate) quote: Option<char>,
}

/// Splits a command into words. Adjacent tokens, as in a path or a negative number, form one word.
/// Parentheses, commas and `=` are always separate words.
pub(crate) fn words(text: &str) -> Vec<Word> {
    let mut words: Vec<Word> = Vec::new();
    let mut end = None;
    for token in tokenize(text) {
        let piece = text.get(token.range.clone()).unwrap_or_default();
        let (quote, content) = match token.kind {
            TokenKind::Comment => continue,
            TokenKind::String if piece.starts_with('$') => {
                (Some('\''), piece.trim_matches('$').to_owned())
            }
            TokenKind::String => (Some('\''), unquoted(piece, '\'')),
            TokenKind::QuotedIdentifier => (Some('"'), unquoted(piece, '"')),
            _ => (None, piece.to_owned()),
        };
        let stands_alone = |text: &str| matches!(text, "(" | ")" | "," | "=" | ";");
        let joined = end == Some(token.range.start) && quote.is_none() && !stands_alone(piece);
        match words.last_mut() {
            Some(last) if joined && last.quote.is_none() && !stands_alone(&last.text) => {
                last.text.push_str(&content);
            }
            _ => words.push(Word {
                text: content,
                quote,
            }),
        }
        end = Some(token.range.end);
    }
    words
}

/// Returns whether a statement may contain a password, even if it has a syntax error.
pub(crate) fn may_have_password(cql: &str) -> bool {
    let words = || tokens(cql).filter_map(|token| cql.get(token.range));
    let has = |list: &str| words().any(|word| is_among(word, list));
    let begins_role = words()
        .next()
        .is_some_and(|verb| is_among(verb, "CREATE ALTER"))
        && words()
            .nth(1)
            .is_some_and(|object| is_among(object, "ROLE USER"));
    begins_role && cql.contains(['\'', '"', '$']) || has("PASSWORD") && has("ROLE USER WITH")
}

/// Returns the content of a quoted token.
pub(crate) fn unquoted(piece: &str, quote: char) -> String {
    let inner = piece.strip_prefix(quote).unwrap_or(piece);
    let inner = inner.strip_suffix(quote).unwrap_or(inner);
    inner.replace(&format!("{quote}{quote}"), &quote.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_paths_together_and_symbols_apart() {
        let texts = |text| -> Vec<String> { words(text).into_iter().map(|w| w.text).collect() };
        assert_eq!(
            texts("COPY ks.t(a,\"B\") TO 'x y'"),
            ["COPY", "ks.t", "(", "a", ",", "B", ")", "TO", "x y"]
        );
        assert_eq!(
            texts("a=-1 and ../x/y.cql"),
            ["a", "=", "-1", "and", "../x/y.cql"]
        );
    }
}
