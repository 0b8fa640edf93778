//! Measures functions and files. Long ones are listed, but do not fail the check.
//!
//! This relies on rustfmt: a function ends at the first closing brace with its own indentation. Tests at the end of a
//! file do not count.

/// Functions with more lines than this are listed. A function should fit on a screen.
pub const FUNCTION_LINES_AIM: usize = 70;

/// Files with more lines than this, excluding tests, are listed.
pub const FILE_LINES_AIM: usize = 500;

/// The file without the test module at its end.
fn without_tests(text: &str) -> &str {
    text.split("\n#[cfg(test)]\nmod ").next().unwrap_or(text)
}

/// Returns the number of lines in a file, excluding its tests.
pub fn file_lines(text: &str) -> usize {
    without_tests(text).lines().count()
}

/// Returns the length, name and first line (counted from one) of each function in a file.
pub fn functions(text: &str) -> Vec<(usize, String, usize)> {
    let lines: Vec<&str> = without_tests(text).lines().collect();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(name) = function_name(line) else {
            continue;
        };
        let indent = line.len() - line.trim_start().len();
        let is_end = |candidate: &&str| {
            candidate.len() - candidate.trim_start().len() == indent
                && (candidate.trim() == "}" || candidate.trim_end().ends_with([';', '}']))
        };
        let end = lines.iter().skip(index).position(is_end);
        if let Some(offset) = end {
            found.push((offset + 1, name, index + 1));
        }
    }
    found
}

/// The name of the function that this line starts, if it does.
pub(crate) fn function_name(line: &str) -> Option<String> {
    let mut rest = line.trim_start();
    if rest.starts_with("pub(") {
        rest = rest.split_once(") ")?.1;
    }
    for word in ["pub ", "const ", "async ", "unsafe ", "extern \"C\" "] {
        rest = rest.strip_prefix(word).unwrap_or(rest);
    }
    let name: String = rest
        .strip_prefix("fn ")?
        .chars()
        .take_while(|c| c.is_alphanumeric() || *c == '_')
        .collect();
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "//! Text.\n\nfn one() {}\n\nimpl A {\n    pub async fn two(\n        a: u8,\n    ) \
                        {\n        if a > 0 {\n        }\n    }\n\n    fn three();\n}\n\n#[cfg(test)]\nmod tests {\n    fn four() {}\n}\n";

    #[test]
    fn functions_are_measured_without_tests() {
        let wanted = vec![
            (1, "one".into(), 3),
            (6, "two".into(), 6),
            (1, "three".into(), 13),
        ];
        assert_eq!(functions(TEXT), wanted);
    }

    #[test]
    fn files_are_measured_without_tests() {
        assert_eq!(file_lines(TEXT), 14);
        assert_eq!(file_lines("a\nb\n"), 2);
    }
}
