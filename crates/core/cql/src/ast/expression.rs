//! Syntax nodes for expressions: literals, bind markers, columns, collections, calls and
//! arithmetic.

use super::{NativeType, QualifiedName, TypeName};
use std::cmp::Ordering;

/// An expression.
///
/// In selections and GROUP BY, an expression may read the columns of a row. Everywhere else it is a
/// *term*, in which the parser rejects columns, their elements and fields, and cell metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expression {
    /// A column.
    Column(String),
    /// `a.v` in a transaction: a column of the row that a LET has named. A field or an element of it is an
    /// [`Expression::Field`] or [`Expression::Element`], in terms too.
    Reference {
        /// The name of the LET.
        row: String,
        /// The column, or `None` for the row itself. That occurs only as a whole operand or selector.
        column: Option<String>,
    },
    /// A constant.
    Literal(Literal),
    /// `null`
    Null,
    /// `?` or `:name`
    Marker(BindMarker),
    /// `[a, b]`: a list, or a vector when the receiver is one.
    List(Vec<Expression>),
    /// `{a, b}`; `{}` is this too and may mean an empty map.
    Set(Vec<Expression>),
    /// `{k: v, …}`, never empty: a map, or a user type when its keys are bare names. Those are
    /// [`Expression::Column`]s, in terms too.
    MapOrUserType(Vec<(Expression, Expression)>),
    /// `(a, b)`, never empty. With one component it is either a tuple of one or a value in
    /// parentheses; the expected type decides which.
    Tuple(Vec<Expression>),
    /// `count(*)`
    CountRows,
    /// `f(a, b)`, also `token(…)` and `count(c)`.
    Function {
        /// The function; without a keyspace it is a native one or the session keyspace's.
        name: QualifiedName,
        /// Its arguments.
        arguments: Vec<Expression>,
    },
    /// `writetime(c)`, `maxwritetime(c)` or `ttl(c)`.
    CellMetadata {
        /// The metadata to read.
        kind: CellMetadata,
        /// A column, or an element, slice or field of one.
        of: Box<Expression>,
    },
    /// `(int)t`: declares the type of a value without converting it.
    TypeHint {
        /// The declared type.
        type_name: TypeName,
        /// The value.
        of: Box<Expression>,
    },
    /// `CAST(t AS int)`: converts a value to another type.
    Cast {
        /// The value.
        of: Box<Expression>,
        /// The target type.
        target: NativeType,
    },
    /// `c.field`
    Field {
        /// A user type value.
        of: Box<Expression>,
        /// Its field.
        field: String,
    },
    /// `c[key]`
    Element {
        /// A collection.
        of: Box<Expression>,
        /// Map key, set element or list index: a term.
        key: Box<Expression>,
    },
    /// `c[from..to]`
    Slice {
        /// A set or map.
        of: Box<Expression>,
        /// First key, inclusive; at least one bound is there. Both are terms.
        from: Option<Box<Expression>>,
        /// Last key, inclusive.
        to: Option<Box<Expression>>,
    },
    /// `-t`; a minus directly before a number belongs to the literal instead.
    Negate(Box<Expression>),
    /// `a + b` and the like, left-associative; parentheses appear as an [`Expression::Tuple`] of one.
    Binary {
        /// Left operand.
        left: Box<Expression>,
        /// The operator.
        operator: ArithmeticOperator,
        /// Right operand.
        right: Box<Expression>,
    },
}

impl Expression {
    /// Returns whether the outermost operator is `+` or `-`.
    pub(crate) const fn is_sum(&self) -> bool {
        matches!(
            self,
            Self::Binary {
                operator: ArithmeticOperator::Add | ArithmeticOperator::Subtract,
                ..
            }
        )
    }
}

/// A constant: its kind and its text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Literal {
    /// The lexical kind.
    pub kind: LiteralKind,
    /// The text: for a string, its content without quotes; `NaN`, `Infinity` and `-Infinity` in
    /// that spelling; anything else as written (a blob with its `0x`).
    pub text: String,
}

impl Literal {
    /// Creates a literal of the given kind.
    pub fn new(kind: LiteralKind, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: text.into(),
        }
    }

    /// A string literal with this content.
    pub fn string(text: impl Into<String>) -> Self {
        Self::new(LiteralKind::String, text)
    }
}

/// The lexical kind of a literal. Its CQL type is determined later, from the receiving column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LiteralKind {
    /// `'text'` or `$$text$$`
    String,
    /// `42`, `-1`
    Integer,
    /// `1.5`, `1e3`, `NaN`, `Infinity`
    Float,
    /// `true`, `FALSE`
    Boolean,
    /// `550e8400-e29b-41d4-a716-446655440000`
    Uuid,
    /// `0xcafe`; an odd number of digits is refused later, where its type is known.
    Hex,
    /// `1h30m`, `P1Y2M`
    Duration,
}

impl LiteralKind {
    /// The kind's name in messages: `Invalid STRING constant (x) for …`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::String => "STRING",
            Self::Integer => "INTEGER",
            Self::Float => "FLOAT",
            Self::Boolean => "BOOLEAN",
            Self::Uuid => "UUID",
            Self::Hex => "HEX",
            Self::Duration => "DURATION",
        }
    }
}

/// A placeholder for a value that is bound when the statement is executed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindMarker {
    /// Its position among the statement's markers, from 0.
    pub index: usize,
    /// Its name, folded, when written `:name`. Two markers may share a name.
    pub name: Option<String>,
}

/// A function that reads the metadata of a cell instead of its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CellMetadata {
    /// `writetime`
    WriteTime,
    /// `maxwritetime`
    MaxWriteTime,
    /// `ttl`
    Ttl,
}

impl CellMetadata {
    /// The function's name, lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::WriteTime => "writetime",
            Self::MaxWriteTime => "maxwritetime",
            Self::Ttl => "ttl",
        }
    }
}

/// Arithmetic between two operands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArithmeticOperator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Remainder,
}

impl ArithmeticOperator {
    /// The operator as written.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
        }
    }
}

/// A comparison operator of a WHERE or IF clause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operator {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
    /// `LIKE`
    Like,
    /// `CONTAINS`
    Contains,
    /// `CONTAINS KEY`
    ContainsKey,
    /// `NOT CONTAINS`
    NotContains,
    /// `NOT CONTAINS KEY`
    NotContainsKey,
}

impl Operator {
    /// Returns the operator as it appears in CQL and in error messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::Like => "LIKE",
            Self::Contains => "CONTAINS",
            Self::ContainsKey => "CONTAINS KEY",
            Self::NotContains => "NOT CONTAINS",
            Self::NotContainsKey => "NOT CONTAINS KEY",
        }
    }

    /// Returns whether operands in this order satisfy the operator. Operators that do not compare never hold.
    pub fn holds_for(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
            Self::Like
            | Self::Contains
            | Self::ContainsKey
            | Self::NotContains
            | Self::NotContainsKey => false,
        }
    }

    /// Whether it bounds a range: `<`, `<=`, `>`, `>=`.
    pub fn is_slice(self) -> bool {
        matches!(
            self,
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual
        )
    }
}

/// The right side of IN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InValues {
    /// `(a, b, …)`, possibly empty.
    List(Vec<Expression>),
    /// `?` or `:name`: one marker for the whole list.
    Marker(BindMarker),
}
