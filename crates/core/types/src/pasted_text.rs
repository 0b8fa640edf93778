//! Explains the characters that make a configuration file invalid after a copy from a web page or a word processor.

/// Returns the cause of a syntax error in `line` if it is one that a reader can overlook. Does not quote the line, which
/// may contain a secret.
pub fn paste_problem(line: &str) -> Option<String> {
    if line.trim_start().starts_with("```") {
        return Some("the line is a Markdown code fence; delete it".to_owned());
    }
    // Any character is valid in a string or a comment.
    let syntax = line.split(['"', '\'', '#']).next()?;
    syntax.chars().find_map(|character| {
        let code = u32::from(character);
        match character {
            '\u{2018}'..='\u{201f}' => Some(format!("the line has a typographic quote (U+{code:04X}); replace it with \"")),
            '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                Some(format!("the line has an invisible character (U+{code:04X}); delete it"))
            }
            _ if character.is_whitespace() && !character.is_ascii() => Some(format!(
                "the line has a no-break space or another special space (U+{code:04X}); replace it with an ordinary space"
            )),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_characters_are_named_outside_strings() {
        for (line, cause) in [
            ("```toml", "Markdown"),
            ("rack =\u{a0}\"r1\"", "U+00A0"),
            ("rack = \u{201c}r1\u{201d}", "typographic quote"),
            ("\u{200b}rack = 1", "invisible"),
        ] {
            assert!(paste_problem(line).unwrap().contains(cause), "{line}");
        }
        assert_eq!(paste_problem("rack = \"r\u{a0}1"), None);
    }
}
