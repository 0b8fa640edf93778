//! Grammar rules for expressions: selectors, which may read columns, and terms, which may not.
//!
//! Both share one grammar. The entry point ([`Parser::term`] or [`Parser::selector`]) decides
//! whether columns are allowed, for the expression and all its subexpressions.

use super::name::string_content;
use super::{Expected, Parsed, Parser};
use crate::ast::{ArithmeticOperator, CellMetadata, Expression, Literal, LiteralKind, Operator};
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// Parses a term: an expression without columns, in which a bare name is a function.
    pub(super) fn term(&mut self) -> Parsed<Expression> {
        self.expression(false)
    }

    /// Parses a selector: an expression that may read the columns of a row.
    pub(super) fn selector(&mut self) -> Parsed<Expression> {
        self.expression(true)
    }

    fn expression(&mut self, reads_columns: bool) -> Parsed<Expression> {
        let outside = std::mem::replace(&mut self.reads_columns, reads_columns);
        let expression = self.subexpression();
        self.reads_columns = outside;
        expression
    }

    /// Parses a subexpression, one nesting level deeper.
    fn subexpression(&mut self) -> Parsed<Expression> {
        self.nested(Self::sum)
    }

    fn sum(&mut self) -> Parsed<Expression> {
        let mut left = self.product()?;
        // `t + c` in SET prepends to the column; no other term holds a bare name.
        while self.reads_columns || !(self.at("+") && self.at_column_reference(1)) {
            let Some(operator) = self.accept_operator(&SUMS)? else {
                break;
            };
            left = binary(left, operator, self.product()?);
        }
        Ok(left)
    }

    fn product(&mut self) -> Parsed<Expression> {
        let mut left = self.signed()?;
        while let Some(operator) = self.accept_operator(&PRODUCTS)? {
            left = binary(left, operator, self.signed()?);
        }
        Ok(left)
    }

    fn signed(&mut self) -> Parsed<Expression> {
        if !self.at_literal() && self.accept("-") {
            let of = self.nested(Self::signed)?;
            return Ok(Expression::Negate(Box::new(of)));
        }
        let base = self.simple()?;
        if self.reads_columns {
            self.accessors(base)
        } else {
            Ok(base)
        }
    }

    /// Any number of `.field`, `[key]` and `[from..to]` after a value.
    fn accessors(&mut self, base: Expression) -> Parsed<Expression> {
        let mut expression = base;
        loop {
            if self.accept(".") {
                self.count_operator()?;
                expression = Expression::Field {
                    of: Box::new(expression),
                    field: self.identifier()?,
                };
            } else if self.accept("[") {
                self.count_operator()?;
                expression = self.element_or_slice(expression)?;
                self.expect("]")?;
            } else {
                return Ok(expression);
            }
        }
    }

    fn element_or_slice(&mut self, of: Expression) -> Parsed<Expression> {
        let of = Box::new(of);
        if self.accept("..") {
            return Ok(Expression::Slice {
                of,
                from: None,
                to: Some(Box::new(self.term()?)),
            });
        }
        let key = Box::new(self.term()?);
        if !self.accept("..") {
            return Ok(Expression::Element { of, key });
        }
        let to = if self.at("]") {
            None
        } else {
            Some(Box::new(self.term()?))
        };
        Ok(Expression::Slice {
            of,
            from: Some(key),
            to,
        })
    }

    fn simple(&mut self) -> Parsed<Expression> {
        if self.at_literal() {
            return self.literal().map(Expression::Literal);
        }
        if self.accept("NULL") {
            return Ok(Expression::Null);
        }
        if let Some(marker) = self.marker()? {
            return Ok(Expression::Marker(marker));
        }
        if self.at("[") {
            return self
                .enclosed("[", "]", Self::subexpression)
                .map(Expression::List);
        }
        if self.at("{") {
            return self.braced();
        }
        if self.at("(") {
            if let Some(type_name) = self.accept_type_hint() {
                let of = Box::new(self.nested(Self::simple)?);
                return Ok(Expression::TypeHint { type_name, of });
            }
            return self
                .parenthesised(Self::subexpression)
                .map(Expression::Tuple);
        }
        if self.reads_columns
            && let Some(call) = self.count_or_cell_metadata()?
        {
            return Ok(call);
        }
        if self.accept_all(&["CAST", "("]) {
            let of = Box::new(self.subexpression()?);
            self.expect("AS")?;
            let target = self.native_type()?;
            self.expect(")")?;
            return Ok(Expression::Cast { of, target });
        }
        if self.at_call(0).is_some() {
            let name = self.function_name()?;
            let arguments = self.enclosed("(", ")", Self::subexpression)?;
            return Ok(Expression::Function { name, arguments });
        }
        if self.at_reference(0) {
            return self.reference();
        }
        self.note(0, || Expected::Term);
        if self.reads_columns {
            self.column().map(Expression::Column)
        } else if self.in_transaction && self.at_name(0) && self.at_ahead(1, ".") {
            Err(self.reject(
                "A reference to a LET is allowed only in a written value, an IF condition or the final SELECT; \
                 the rows of a transaction must be known before it reads them",
            ))
        } else {
            self.no_viable()
        }
    }

    /// `count(*)`, `writetime(c)` and the like, when one comes next.
    fn count_or_cell_metadata(&mut self) -> Parsed<Option<Expression>> {
        if self.accept_all(&["COUNT", "(", "*", ")"]) {
            return Ok(Some(Expression::CountRows));
        }
        for kind in [
            CellMetadata::WriteTime,
            CellMetadata::MaxWriteTime,
            CellMetadata::Ttl,
        ] {
            if self.accept_all(&[kind.as_str(), "("]) {
                let column = Expression::Column(self.column()?);
                let of = Box::new(self.accessors(column)?);
                self.expect(")")?;
                return Ok(Some(Expression::CellMetadata { kind, of }));
            }
        }
        Ok(None)
    }

    /// Parses `(a, b)` in a position where only a tuple is valid.
    pub(super) fn tuple(&mut self) -> Parsed<Expression> {
        if !self.at("(") {
            return self.no_viable();
        }
        self.nested(|parser| parser.parenthesised(Self::term))
            .map(Expression::Tuple)
    }

    /// A set, a map or a user type value.
    fn braced(&mut self) -> Parsed<Expression> {
        if !self.reads_columns && self.at_name(1) && self.at_ahead(2, ":") {
            return self
                .enclosed("{", "}", Self::field_value)
                .map(Expression::MapOrUserType);
        }
        self.expect("{")?;
        if self.accept("}") {
            return Ok(Expression::Set(Vec::new()));
        }
        let first = self.subexpression()?;
        let braced = if self.accept(":") {
            let mut entries = vec![(first, self.subexpression()?)];
            while self.accept(",") {
                let key = self.subexpression()?;
                self.expect(":")?;
                entries.push((key, self.subexpression()?));
            }
            Expression::MapOrUserType(entries)
        } else {
            let mut elements = vec![first];
            while self.accept(",") {
                elements.push(self.subexpression()?);
            }
            Expression::Set(elements)
        };
        self.expect("}")?;
        Ok(braced)
    }

    fn field_value(&mut self) -> Parsed<(Expression, Expression)> {
        let field = self.identifier()?;
        self.expect(":")?;
        Ok((Expression::Column(field), self.subexpression()?))
    }

    /// Whether the token at lookahead `ahead` is a column rather than a function call or the row of a LET.
    pub(super) fn at_column_reference(&self, ahead: usize) -> bool {
        let cast = self.at_ahead(ahead, "CAST") && self.at_ahead(ahead + 1, "(");
        self.at_column(ahead) && !cast && self.at_call(ahead).is_none() && !self.at_reference(ahead)
    }

    /// One of `operators`, when one comes next.
    fn accept_operator(
        &mut self,
        operators: &[ArithmeticOperator],
    ) -> Parsed<Option<ArithmeticOperator>> {
        let found = operators
            .iter()
            .copied()
            .find(|operator| self.accept(operator.as_str()));
        if found.is_some() {
            self.count_operator()?;
        }
        Ok(found)
    }

    /// `=`, `!=`, `<`, `<=`, `>` or `>=`.
    pub(super) fn comparison(&mut self) -> Parsed<Operator> {
        const COMPARISONS: [Operator; 6] = [
            Operator::Equal,
            Operator::NotEqual,
            Operator::Less,
            Operator::LessOrEqual,
            Operator::Greater,
            Operator::GreaterOrEqual,
        ];
        match COMPARISONS
            .into_iter()
            .find(|operator| self.accept(operator.as_str()))
        {
            Some(operator) => Ok(operator),
            None => self.no_viable(),
        }
    }

    /// Whether the token at lookahead `ahead` is a number, which a minus sign may precede.
    pub(super) fn at_unsigned_number(&self, ahead: usize) -> bool {
        let number = matches!(
            self.kind(ahead),
            Some(TokenKind::Integer | TokenKind::Float | TokenKind::Duration)
        );
        number || self.at_ahead(ahead, "NAN") || self.at_ahead(ahead, "INFINITY")
    }

    /// Whether a literal comes next, its sign included.
    pub(super) fn at_literal(&self) -> bool {
        let signed = self.at("-") && self.adjacent() && self.at_unsigned_number(1);
        let plain = matches!(
            self.kind(0),
            Some(TokenKind::String | TokenKind::Boolean | TokenKind::Uuid | TokenKind::Hex)
        );
        signed || plain || self.at_unsigned_number(0)
    }

    /// A literal.
    pub(super) fn literal(&mut self) -> Parsed<Literal> {
        if !self.at_literal() {
            self.note(0, || Expected::Literal);
            return self.no_viable();
        }
        let sign = if self.accept("-") { "-" } else { "" };
        let word = self.word(0);
        let literal = match self.kind(0) {
            Some(TokenKind::String) => Literal::string(string_content(word)),
            Some(TokenKind::Integer) => Literal::new(LiteralKind::Integer, format!("{sign}{word}")),
            Some(TokenKind::Float) => Literal::new(LiteralKind::Float, format!("{sign}{word}")),
            Some(TokenKind::Duration) => {
                Literal::new(LiteralKind::Duration, format!("{sign}{word}"))
            }
            Some(TokenKind::Boolean) => Literal::new(LiteralKind::Boolean, word),
            Some(TokenKind::Uuid) => Literal::new(LiteralKind::Uuid, word),
            Some(TokenKind::Hex) => Literal::new(LiteralKind::Hex, word),
            // The sign of a NaN is not observable, so it is dropped.
            _ if self.at("NAN") => Literal::new(LiteralKind::Float, "NaN"),
            _ => Literal::new(LiteralKind::Float, format!("{sign}Infinity")),
        };
        self.position += 1;
        Ok(literal)
    }

    /// Parses an integer literal or a bind marker, as in LIMIT and USING.
    pub(super) fn integer_or_marker(&mut self) -> Parsed<Expression> {
        if let Some(marker) = self.marker()? {
            return Ok(Expression::Marker(marker));
        }
        let integer = self.kind(0) == Some(TokenKind::Integer)
            || (self.at_literal() && self.kind(1) == Some(TokenKind::Integer) && self.at("-"));
        if !integer {
            self.note(0, || Expected::Integer);
            return self.no_viable();
        }
        self.literal().map(Expression::Literal)
    }
}

/// Operators that bind loosest.
const SUMS: [ArithmeticOperator; 2] = [ArithmeticOperator::Add, ArithmeticOperator::Subtract];

/// Operators that bind tighter.
const PRODUCTS: [ArithmeticOperator; 3] = [
    ArithmeticOperator::Multiply,
    ArithmeticOperator::Divide,
    ArithmeticOperator::Remainder,
];

fn binary(left: Expression, operator: ArithmeticOperator, right: Expression) -> Expression {
    Expression::Binary {
        left: Box::new(left),
        operator,
        right: Box::new(right),
    }
}
