//! Parses the notation of a case: `EXPRESSION ARROW TYPE LITERAL`.
//!
//! An operand is a type and a literal between backticks. A type has no spaces.
//!
//! | Arrow | Meaning |
//! |---|---|
//! | `=>` | The result is the literal. `any` stands for a value that the server generates, and `error` for a refusal. |
//! | `~>` | The exact result does not fit the type. It is the literal outside a transaction, and an error inside. |

#[derive(Clone)]
pub(super) struct Case {
    /// The name of the function or operator.
    pub(super) name: String,
    pub(super) place: Place,
    /// The text before, between and after the operands.
    texts: Vec<String>,
    pub(super) operands: Vec<Value>,
    pub(super) result: Value,
    pub(super) expected: Expected,
}

/// The part of a statement in which an expression stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// The value of `SET`.
    Value,
    /// An item of `SET`, whose operand is the column.
    Assignment,
    /// The same for a number, which only a transaction allows.
    NumberAssignment,
    /// The select list, over two rows that both have the operand.
    Selector,
    /// The same for an aggregate, which a transaction refuses.
    Aggregate,
    /// A true condition of an LWT or a transaction.
    Test,
    /// A true restriction of a query.
    Filter,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Exact,
    Generated,
    Overflow,
    Error,
}

#[derive(Clone)]
pub(super) struct Value {
    pub(super) cql_type: String,
    pub(super) literal: String,
}

impl Value {
    fn parse(text: &str) -> Self {
        let (cql_type, literal) = text.split_once(' ').unwrap_or((text, "null"));
        let literal = match literal {
            "any" | "error" => "null",
            literal => literal,
        };
        Self {
            cql_type: cql_type.to_owned(),
            literal: literal.to_owned(),
        }
    }

    /// Returns the column that stores the values of this type.
    pub(super) fn column(&self) -> String {
        format!("v_{}", self.cql_type.replace(['<', ',', '>'], "_"))
    }

    pub(super) fn constant(&self) -> String {
        format!("(({}) {})", self.cql_type, self.literal)
    }
}

impl Case {
    /// Parses a case, and names it after the function with which it begins.
    pub(super) fn call(place: Place, line: &str) -> Self {
        let name = line.split('(').next().unwrap_or_default();
        Self::named(&name.to_lowercase(), place, line)
    }

    pub(super) fn named(name: &str, place: Place, line: &str) -> Self {
        let overflow = line.split_once(" ~> ");
        let (expression, result) = overflow
            .or_else(|| line.split_once(" => "))
            .unwrap_or((line, "int"));
        let expected = match result.rsplit(' ').next() {
            _ if overflow.is_some() => Expected::Overflow,
            Some("any") => Expected::Generated,
            Some("error") => Expected::Error,
            _ => Expected::Exact,
        };
        let parts = expression.split('`');
        Self {
            name: name.to_owned(),
            place,
            texts: parts.clone().step_by(2).map(str::to_owned).collect(),
            operands: parts.skip(1).step_by(2).map(Value::parse).collect(),
            result: Value::parse(result),
            expected,
        }
    }

    /// Returns the expression, with the text that `write` returns for each operand.
    pub(super) fn expression(&self, write: impl Fn(usize, &Value) -> String) -> String {
        let mut expression = String::new();
        for (index, text) in self.texts.iter().enumerate() {
            expression += text;
            if let Some(operand) = self.operands.get(index) {
                expression += &write(index, operand);
            }
        }
        expression
    }
}
