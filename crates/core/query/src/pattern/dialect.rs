//! Rewrites a pattern so that the `regex` crates give it the meaning that it has in Java, and so in Cassandra.

use super::folding::{Evaluator, Folding};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetItem, Flag};
use regex_syntax::hir::ClassUnicode;
use std::fmt::Write as _;

/// The characters that `.` matches in Java.
const NOT_LINE_END: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// A folded class with more ranges than this is written as its difference from the original.
const LISTED_RANGES_MAX: usize = 64;

/// A pattern in which no letter depends on the flag `i`.
pub(super) struct Rewritten {
    pub(super) text: String,
    /// The number of characters and ranges that were folded.
    pub(super) work: usize,
}

/// The reason why a pattern is not rewritten.
pub(super) enum Refusal {
    Syntax(String),
    TooMuchFolding,
}

/// Returns the rewritten pattern, which may still be invalid.
pub(super) fn from_java(pattern: &str, work_max: usize) -> Result<Rewritten, Refusal> {
    let pattern = with_ascii_classes(pattern);
    let tree = Parser::new()
        .parse(&pattern)
        .map_err(|error| Refusal::Syntax(error.kind().to_string()))?;
    let mut rewriter = Rewriter {
        pattern: &pattern,
        copied: 0,
        text: String::new(),
        work: 0,
        work_max,
    };
    rewriter.rewrite(&tree, &mut Flags::default())?;
    Ok(Rewritten {
        text: rewriter.text + pattern.get(rewriter.copied..).unwrap_or_default(),
        work: rewriter.work,
    })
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

/// Copies a pattern from left to right, and replaces some of its parts.
struct Rewriter<'a> {
    pattern: &'a str,
    /// The length of the part of `pattern` that `text` stands for.
    copied: usize,
    text: String,
    work: usize,
    work_max: usize,
}

impl Rewriter<'_> {
    /// Rewrites a part of the pattern. The parser limits the depth.
    fn rewrite(&mut self, tree: &Ast, flags: &mut Flags) -> Result<(), Refusal> {
        let ignores_case = flags.has(Flag::CaseInsensitive);
        match tree {
            Ast::Flags(set) => flags.update(&set.flags),
            Ast::Concat(concat) => self.rewrite_each(&concat.asts, flags)?,
            Ast::Alternation(alternation) => self.rewrite_each(&alternation.asts, flags)?,
            Ast::Repetition(repetition) => self.rewrite(&repetition.ast, flags)?,
            Ast::Group(group) => {
                let mut inner = flags.clone();
                if let Some(written) = group.flags() {
                    inner.update(written);
                }
                self.rewrite(&group.ast, &mut inner)?;
            }
            Ast::Dot(span) if !flags.has(Flag::DotMatchesNewLine) => {
                self.replace(span, NOT_LINE_END);
            }
            Ast::Literal(literal) if ignores_case => {
                self.fold(&ClassSetItem::Literal((**literal).clone()), flags)?;
            }
            Ast::ClassUnicode(class) if ignores_case => {
                self.fold(&ClassSetItem::Unicode((**class).clone()), flags)?;
            }
            Ast::ClassBracketed(class) if ignores_case => {
                self.fold(&ClassSetItem::Bracketed(class.clone()), flags)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn rewrite_each(&mut self, parts: &[Ast], flags: &mut Flags) -> Result<(), Refusal> {
        parts.iter().try_for_each(|part| self.rewrite(part, flags))
    }

    fn replace(&mut self, span: &ast::Span, replacement: &str) {
        let unchanged = self.pattern.get(self.copied..span.start.offset);
        self.text += unchanged.unwrap_or_default();
        self.text += replacement;
        self.copied = span.end.offset;
    }

    /// Replaces a character or class by a class of all its cases.
    fn fold(&mut self, atom: &ClassSetItem, flags: &Flags) -> Result<(), Refusal> {
        // Java ignores the case of other letters only with the flag `u`.
        let folding = if flags.has(Flag::Unicode) {
            Folding::Unicode
        } else {
            Folding::Ascii
        };
        let folded = self.characters(atom, folding)?;
        let span = atom.span();
        let class = if folded.ranges().len() <= LISTED_RANGES_MAX {
            listed(&folded)
        } else {
            let plain = self.characters(atom, Folding::None)?;
            let difference = |from: &ClassUnicode, other: &ClassUnicode| {
                let mut class = from.clone();
                class.difference(other);
                listed(&class)
            };
            let written = self.pattern.get(span.start.offset..span.end.offset);
            format!(
                "[[{}{}--{}]{}]",
                written.unwrap_or_default(),
                // The span can end within a comment.
                if flags.has(Flag::IgnoreWhitespace) {
                    "\n"
                } else {
                    ""
                },
                difference(&plain, &folded),
                difference(&folded, &plain)
            )
        };
        self.replace(span, &format!("(?u-i:{class})"));
        Ok(())
    }

    fn characters(
        &mut self,
        atom: &ClassSetItem,
        folding: Folding,
    ) -> Result<ClassUnicode, Refusal> {
        let mut evaluator = Evaluator::new(self.pattern, folding);
        let class = evaluator
            .item(atom)
            .map_err(|error| Refusal::Syntax(error.kind().to_string()))?;
        self.work += evaluator.work;
        if self.work > self.work_max {
            return Err(Refusal::TooMuchFolding);
        }
        Ok(class)
    }
}

/// Returns a class in brackets that lists its ranges.
fn listed(class: &ClassUnicode) -> String {
    if class.ranges().is_empty() {
        return "[a&&b]".to_owned();
    }
    let mut text = "[".to_owned();
    for range in class.ranges() {
        let [start, end] = [range.start(), range.end()].map(u32::from);
        _ = write!(text, r"\x{{{start:x}}}-\x{{{end:x}}}");
    }
    text + "]"
}
