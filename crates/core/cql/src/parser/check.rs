//! Grammar rules for column constraints.

use super::{Parsed, Parser};
use crate::ast::Check;

impl Parser<'_> {
    /// `CHECK condition AND …`, when it comes next.
    pub(super) fn checks(&mut self) -> Parsed<Vec<Check>> {
        if self.accept("CHECK") {
            self.conjunction(Self::check)
        } else {
            Ok(Vec::new())
        }
    }

    fn check(&mut self) -> Parsed<Check> {
        if self.accept_all(&["NOT", "NULL"]) {
            return Ok(Check::NotNull);
        }
        let name = self.identifier()?;
        let is_call = self.accept("(");
        if is_call && !self.accept(")") {
            if self.kind(0).is_none() {
                return self.no_viable();
            }
            return Err(Self::reject_at(
                self.position,
                "A constraint function takes no arguments, as in LENGTH() < 4",
            ));
        }
        if !["=", "!=", "<", "<=", ">", ">="]
            .iter()
            .any(|symbol| self.at(symbol))
        {
            return Ok(Check::Function(name, None));
        }
        let (operator, bound) = (self.comparison()?, self.literal()?);
        Ok(if is_call {
            Check::Function(name, Some((operator, bound)))
        } else {
            Check::Value(name, operator, bound)
        })
    }
}
