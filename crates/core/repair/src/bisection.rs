//! Narrows down the corrupt blocks of a range by repairing ever smaller parts of it.

use quorate_types::{Token, TokenRange};
use std::collections::VecDeque;

/// The number of comparisons that are spent on narrowing down the corrupt blocks of one range.
const COMPARISONS_MAX: usize = 32;

/// The parts of a range that have not been repaired, in breadth-first order.
#[derive(Debug)]
pub struct Bisection {
    parts: VecDeque<TokenRange>,
    /// The suspects that cannot be split.
    tokens: Vec<TokenRange>,
    comparisons_left: usize,
}

impl Bisection {
    /// Starts with the whole range.
    pub fn new(range: TokenRange) -> Self {
        Self::with_attempts(range, COMPARISONS_MAX)
    }

    /// Like [`Self::new`], with another limit on the number of parts that are tried.
    pub fn with_attempts(range: TokenRange, attempts: usize) -> Self {
        Self {
            parts: VecDeque::from([range]),
            tokens: Vec::new(),
            comparisons_left: attempts,
        }
    }

    /// Returns the next part to repair, or `None` when the search has ended.
    pub fn next_part(&mut self) -> Option<TokenRange> {
        self.comparisons_left = self.comparisons_left.checked_sub(1)?;
        self.parts.pop_front()
    }

    /// Splits the rest of a part whose repair failed on a corrupt block.
    pub fn on_corruption(&mut self, rest: TokenRange) {
        if rest == TokenRange::only(rest.end()) {
            return self.tokens.push(rest);
        }
        let middle = rest.start().midpoint(rest.end().value());
        self.parts
            .extend(TokenRange::new(rest.start(), Token::new(middle)));
        self.parts.extend(TokenRange::new(middle, rest.end()));
    }

    /// Returns the parts that may contain a corrupt block.
    pub fn into_suspects(mut self) -> VecDeque<TokenRange> {
        self.parts.extend(self.tokens);
        self.parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suspects(corrupt: &[Token]) -> VecDeque<TokenRange> {
        let mut bisection = Bisection::new(TokenRange::FULL);
        while let Some(part) = bisection.next_part() {
            if corrupt.iter().any(|token| part.contains(*token)) {
                bisection.on_corruption(part);
            }
        }
        bisection.into_suspects()
    }

    #[test]
    fn single_token_is_tried_once() {
        let token = TokenRange::only(Token::new(7));
        let mut bisection = Bisection::new(token);
        assert_eq!(bisection.next_part(), Some(token));
        bisection.on_corruption(token);
        assert_eq!(bisection.next_part(), None);
        assert_eq!(bisection.into_suspects(), [token]);
    }

    #[test]
    fn readable_range_has_no_suspects() {
        assert!(suspects(&[]).is_empty());
    }

    #[test]
    fn suspects_are_small_and_include_every_corrupt_token() {
        let corrupt = [-77, i64::MAX / 3].map(Token::new);
        let suspects = suspects(&corrupt);
        for token in corrupt {
            assert!(suspects.iter().any(|part| part.contains(token)));
        }
        assert!(suspects.iter().map(|part| part.fraction()).sum::<f64>() < 0.02);
    }
}
