//! Splits Rust source into the tokens that paths and items consist of.
//!
//! Comments, literals and most operators are dropped. Angle brackets are among them, so they form no groups.

/// The keywords that begin an item.
pub(crate) const ITEMS: &[&str] = &[
    "const", "enum", "fn", "impl", "mod", "static", "struct", "trait", "type", "use",
];

/// Returns the words, `::`, brackets and separators of a file.
pub(crate) fn tokenize(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let (length, is_token) = if let Some(length) = comment_or_literal_length(rest) {
            (length, false)
        } else if first.is_ascii_alphabetic() || first == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
            // `use<..>` lists the captures of an opaque type, and imports nothing.
            (end.unwrap_or(rest.len()), !rest.starts_with("use<"))
        } else if rest.starts_with("::") {
            (2, true)
        } else {
            (first.len_utf8(), "{}()[];,*#!".contains(first))
        };
        let (token, after) = rest.split_at(length);
        if is_token {
            tokens.push(token);
        }
        rest = after.trim_start();
    }
    tokens
}

/// Returns the length of the comment, string or character that `text` begins with.
fn comment_or_literal_length(text: &str) -> Option<usize> {
    let through = |start: usize, end: &str| Some(start + text.get(start..)?.find(end)? + end.len());
    match text.as_bytes() {
        [b'/', b'/', ..] => Some(through(2, "\n").unwrap_or(text.len())),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'"', contents @ ..] => {
            let mut is_escaped = false;
            let end = contents.iter().position(|&byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            end.map(|end| end + 2)
        }
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', ..] => {
            // A lifetime has no closing quote.
            let (at, third) = text.char_indices().nth(2)?;
            (third == '\'').then_some(at + 1)
        }
        [b'r', b'#' | b'"', ..] | [b'b' | b'c', b'r', b'#' | b'"', ..] => {
            let (_, after_prefix) = text.split_once('r')?;
            let hashes = after_prefix
                .bytes()
                .take_while(|&byte| byte == b'#')
                .count();
            let contents = after_prefix.get(hashes..)?.strip_prefix('"')?;
            let end = format!("\"{}", "#".repeat(hashes));
            through(text.len() - contents.len(), &end)
        }
        _ => None,
    }
}

fn is_opening(token: &str) -> bool {
    matches!(token, "{" | "(" | "[")
}

pub(crate) fn is_closing(token: &str) -> bool {
    matches!(token, "}" | ")" | "]")
}

/// Given the tokens after an opening bracket, returns those before and after the bracket that closes it.
pub(crate) fn split_group<'s, 't>(tokens: &'s [&'t str]) -> (&'s [&'t str], &'s [&'t str]) {
    let mut depth = 1_usize;
    let end = tokens.iter().position(|token| {
        depth += usize::from(is_opening(token));
        depth -= usize::from(is_closing(token));
        depth == 0
    });
    let (inside, rest) = tokens.split_at(end.unwrap_or(tokens.len()));
    (inside, rest.get(1..).unwrap_or_default())
}

/// Returns the tokens after the first item, field or statement.
pub(crate) fn skip_item<'s, 't>(mut tokens: &'s [&'t str]) -> &'s [&'t str] {
    let mut is_item = false;
    while let Some((&token, rest)) = tokens.split_first()
        && !is_closing(token)
    {
        is_item |= ITEMS.contains(&token);
        tokens = if is_opening(token) {
            split_group(rest).1
        } else {
            rest
        };
        // The commas of an item separate its generic parameters.
        if matches!(token, "{" | ";") || (token == "," && !is_item) {
            break;
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_literals_have_no_tokens() {
        let text = r##"a /* b */ "c\"{" d r#"e"{"# '{' '\'' 'é' f::g<'h> "\\" use<> // i"##;
        assert_eq!(tokenize(text), ["a", "d", "f", "::", "g", "h"]);
    }

    #[test]
    fn item_ends_with_its_body_and_field_with_its_comma() {
        assert_eq!(skip_item(&tokenize("fn a<B, C>() { {} } d")), ["d"]);
        assert_eq!(skip_item(&tokenize("a: (B, C), d")), ["d"]);
        assert_eq!(skip_item(&tokenize("a: B }")), ["}"]);
    }
}
