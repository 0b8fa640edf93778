//! Rewrites a pattern so that the `regex` crates give it the meaning that it has in Java, and so in Cassandra.

use regex_syntax::ParserBuilder;
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, Flag};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};
use std::ops::Range;

/// The characters that `.` matches in Java.
const NOT_LINE_END: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// Returns the rewritten pattern. An invalid pattern stays invalid.
pub(super) fn from_java(pattern: &str) -> String {
    let pattern = with_ascii_classes(pattern);
    let mut edits = Vec::new();
    if let Ok(tree) = Parser::new().parse(&pattern) {
        collect_edits(&tree, &pattern, &mut Flags::default(), &mut edits);
    }
    let mut result = String::new();
    let mut copied = 0;
    for (range, replacement) in edits {
        result += pattern.get(copied..range.start).unwrap_or_default();
        result += &replacement;
        copied = range.end;
    }
    result + pattern.get(copied..).unwrap_or_default()
}

/// Gives `\d`, `\s` and `\w` the meaning that they have in Cassandra, and bases word boundaries on that `\w`.
fn with_ascii_classes(pattern: &str) -> String {
    let (mut result, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            None => result.push(character),
            Some('d') => result += "[0-9]",
            Some('D') => result += "[^0-9]",
            Some('s') => result += "[[:space:]]",
            Some('S') => result += "[^[:space:]]",
            Some('w') => result += "[[:word:]]",
            Some('W') => result += "[^[:word:]]",
            Some('b') => result += r"(?-u:\b)",
            Some('B') => result += r"(?-u:\B)",
            // These would be word boundaries.
            Some('<') => result += r"\x3c",
            Some('>') => result += r"\x3e",
            Some(escaped) => result.extend([character, escaped]),
        }
    }
    result
}

/// The flags that are on at a place in a pattern.
#[derive(Clone, Default)]
struct Flags(Vec<Flag>);

impl Flags {
    fn has(&self, flag: Flag) -> bool {
        self.0.contains(&flag)
    }

    fn update(&mut self, written: &ast::Flags) {
        use Flag::{CaseInsensitive, DotMatchesNewLine, IgnoreWhitespace, Unicode};
        self.0 = [
            CaseInsensitive,
            DotMatchesNewLine,
            IgnoreWhitespace,
            Unicode,
        ]
        .into_iter()
        .filter(|flag| written.flag_state(*flag).unwrap_or(self.has(*flag)))
        .collect();
    }
}

/// Appends the replacements for a part of the pattern, from left to right. The parser limits the depth.
fn collect_edits(
    tree: &Ast,
    pattern: &str,
    flags: &mut Flags,
    edits: &mut Vec<(Range<usize>, String)>,
) {
    let range = tree.span().start.offset..tree.span().end.offset;
    let mut collect_each = |parts: &[Ast], flags: &mut Flags| {
        for part in parts {
            collect_edits(part, pattern, flags, edits);
        }
    };
    match tree {
        Ast::Flags(set) => flags.update(&set.flags),
        Ast::Concat(concat) => collect_each(&concat.asts, flags),
        Ast::Alternation(alternation) => collect_each(&alternation.asts, flags),
        Ast::Repetition(repetition) => collect_edits(&repetition.ast, pattern, flags, edits),
        Ast::Group(group) => {
            let mut inner = flags.clone();
            if let Some(written) = group.flags() {
                inner.update(written);
            }
            collect_edits(&group.ast, pattern, &mut inner, edits);
        }
        Ast::Dot(_) if !flags.has(Flag::DotMatchesNewLine) => {
            edits.push((range, NOT_LINE_END.to_owned()));
        }
        // Java ignores the case of other letters only with the flag `u`.
        Ast::Literal(_) | Ast::ClassUnicode(_) | Ast::ClassBracketed(_)
            if flags.has(Flag::CaseInsensitive) && !flags.has(Flag::Unicode) =>
        {
            let folded = pattern
                .get(range.clone())
                .and_then(|atom| with_ascii_folding(atom, flags));
            edits.extend(folded.map(|folded| (range, folded)));
        }
        _ => {}
    }
}

/// Returns a pattern that matches a character as `atom` does, and ignores its case only if it is ASCII.
fn with_ascii_folding(atom: &str, flags: &Flags) -> Option<String> {
    let characters = |ignores_case: bool| {
        let mut parser = ParserBuilder::new()
            .case_insensitive(ignores_case)
            .ignore_whitespace(flags.has(Flag::IgnoreWhitespace))
            .build();
        match parser.parse(atom).ok()?.into_kind() {
            HirKind::Class(Class::Unicode(class)) => Some(class),
            HirKind::Class(Class::Bytes(class)) => class.to_unicode_class(),
            HirKind::Literal(literal) => {
                let character = str::from_utf8(&literal.0).ok()?.chars().next()?;
                Some(ClassUnicode::new([ClassUnicodeRange::new(
                    character, character,
                )]))
            }
            _ => None,
        }
    };
    let ascii = ClassUnicode::new([ClassUnicodeRange::new('\0', '\x7f')]);
    let mut class = characters(true)?;
    class.intersect(&ascii);
    let mut others = characters(false)?;
    others.difference(&ascii);
    class.union(&others);
    Some(format!("(?-ix:{})", Hir::class(Class::Unicode(class))))
}
