//! Computes the characters that a class matches when case is ignored.
//!
//! The `regex` crates fold every code point of a class, which takes milliseconds for `\p{Any}`, and always by the rules
//! of Unicode. This module folds only the blocks that have cased letters, and counts its work.

use regex_syntax::ast::{Ast, ClassBracketed, ClassSet, ClassSetBinaryOpKind, ClassSetItem};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{self, Class, ClassUnicode, ClassUnicodeRange, HirKind};

const ASCII: &[(char, char)] = &[('\0', '\x7f')];
/// The blocks that contain all characters with another case.
const CASED: &[(char, char)] = &[
    ('A', '\u{58f}'),
    ('\u{10a0}', '\u{13ff}'),
    ('\u{1c80}', '\u{24ff}'),
    ('\u{2c00}', '\u{2d2f}'),
    ('\u{a640}', '\u{abbf}'),
    ('\u{fb00}', '\u{105bf}'),
    ('\u{10c80}', '\u{10d8f}'),
    ('\u{118a0}', '\u{118ff}'),
    ('\u{16e40}', '\u{16eff}'),
    ('\u{1e900}', '\u{1e95f}'),
];

/// The letters whose case is ignored.
#[derive(Clone, Copy)]
pub(super) enum Folding {
    None,
    Ascii,
    Unicode,
}

/// Evaluates the parts of a pattern that match one character.
pub(super) struct Evaluator<'a> {
    pattern: &'a str,
    letters: ClassUnicode,
    /// The number of characters and ranges that have been folded.
    pub(super) work: usize,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(pattern: &'a str, folding: Folding) -> Self {
        Self {
            pattern,
            letters: class_of(match folding {
                Folding::None => &[],
                Folding::Ascii => ASCII,
                Folding::Unicode => CASED,
            }),
            work: 0,
        }
    }

    /// Returns the characters that `item` matches. The parser limits the depth.
    pub(super) fn item(&mut self, item: &ClassSetItem) -> Result<ClassUnicode, Box<hir::Error>> {
        let is_negated = match item {
            ClassSetItem::Bracketed(bracketed) => {
                let mut class = self.set(&bracketed.kind)?;
                if bracketed.negated {
                    class.negate();
                }
                return Ok(class);
            }
            ClassSetItem::Union(parts) => {
                let mut ranges = Vec::new();
                for part in &parts.items {
                    ranges.extend_from_slice(self.item(part)?.ranges());
                }
                return Ok(ClassUnicode::new(ranges));
            }
            ClassSetItem::Ascii(class) => class.negated,
            ClassSetItem::Perl(class) => class.negated,
            ClassSetItem::Unicode(class) => class.is_negated(),
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) | ClassSetItem::Range(_) => false,
        };
        // Folding precedes negation, or else `\P{Ll}` would match every letter.
        let mut class = self.translate(item, is_negated)?;
        let mut others = self.letters.clone();
        others.intersect(&class);
        self.work += class.ranges().len();
        self.work += others.iter().map(ClassUnicodeRange::len).sum::<usize>();
        if others != self.letters {
            others.case_fold_simple();
            others.intersect(&self.letters);
            class.union(&others);
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn set(&mut self, set: &ClassSet) -> Result<ClassUnicode, Box<hir::Error>> {
        let operation = match set {
            ClassSet::Item(item) => return self.item(item),
            ClassSet::BinaryOp(operation) => operation,
        };
        let mut left = self.set(&operation.lhs)?;
        let right = self.set(&operation.rhs)?;
        match operation.kind {
            ClassSetBinaryOpKind::Intersection => left.intersect(&right),
            ClassSetBinaryOpKind::Difference => left.difference(&right),
            ClassSetBinaryOpKind::SymmetricDifference => left.symmetric_difference(&right),
        }
        Ok(left)
    }

    /// Returns the characters of `item`, or all others, with regard to case.
    fn translate(
        &self,
        item: &ClassSetItem,
        negated: bool,
    ) -> Result<ClassUnicode, Box<hir::Error>> {
        let tree = Ast::class_bracketed(ClassBracketed {
            span: *item.span(),
            negated,
            kind: ClassSet::Item(item.clone()),
        });
        let translated = Translator::new()
            .translate(self.pattern, &tree)
            .map_err(Box::new)?;
        Ok(match translated.into_kind() {
            HirKind::Class(Class::Unicode(class)) => class,
            HirKind::Literal(literal) => {
                let text = String::from_utf8_lossy(&literal.0).into_owned();
                let ranges = text
                    .chars()
                    .map(|character| ClassUnicodeRange::new(character, character));
                ClassUnicode::new(ranges.collect::<Vec<_>>())
            }
            _ => ClassUnicode::empty(),
        })
    }
}

fn class_of(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(
        ranges
            .iter()
            .map(|(start, end)| ClassUnicodeRange::new(*start, *end)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_character_outside_the_cased_blocks_has_another_case() {
        let mut uncased = class_of(CASED);
        uncased.negate();
        for range in uncased.ranges() {
            let class = class_of(&[(range.start(), range.end())]);
            let mut folded = class.clone();
            folded.case_fold_simple();
            assert_eq!(folded.ranges(), class.ranges());
        }
    }
}
