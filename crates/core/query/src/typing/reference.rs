//! Compiles the references of a transaction, and the comparisons that contain them.

use super::inference::{InferredExpr, is_assignable};
use super::{Compiler, Receiver, assigned, elements};
use crate::error::invalid;
use crate::expr::{Expr, Typed, can_overflow};
use bytes::Bytes;
use quorate_cql::ast::Expression;
use quorate_types::RequestError;
use quorate_value::{ArithmeticOp, CqlType, Scalar, arithmetic_type};

impl Compiler<'_> {
    /// Compiles `row.column`.
    pub(super) fn reference(&self, row: &str, column: Option<&str>) -> Result<Typed, RequestError> {
        let mut references = self.names.references.borrow_mut();
        let (slot, cql_type) = references.column_slot(row, column)?;
        Ok(Typed {
            expr: Expr::Reference(slot),
            cql_type,
        })
    }

    /// Compiles `row.column[key]`.
    pub(super) fn referenced_element(
        &mut self,
        node: &InferredExpr<'_>,
        of: &InferredExpr<'_>,
        key: &InferredExpr<'_>,
    ) -> Result<Typed, RequestError> {
        let (whole, column) = (Box::new(self.typed(of, None)?), marker_name(of.written));
        if let Some(element) = of.referenced_list_element() {
            let receiver = Receiver {
                name: &format!("idx({column})"),
                cql_type: &Scalar::Int.into(),
            };
            return Ok(Typed {
                expr: Expr::At(whole, Box::new(self.receive(key, receiver)?)),
                cql_type: element.clone(),
            });
        }
        let (key_type, cql_type) = elements(node, &whole, "Element")?;
        let receiver = Receiver {
            name: &format!("key({column})"),
            cql_type: &key_type,
        };
        Ok(Typed {
            expr: Expr::Element(whole, Box::new(self.receive(key, receiver)?)),
            cql_type,
        })
    }

    /// Returns whether an integer overflow is an error. It is in a transaction.
    pub(super) fn is_checked(&self) -> bool {
        self.names.in_transaction.get()
    }

    /// Compiles `-of`.
    pub(super) fn negated(&self, of: Typed) -> Expr {
        let scalar = of.cql_type.scalar();
        if !scalar.is_some_and(can_overflow) || !self.is_checked() {
            return Expr::Negate(Box::new(of));
        }
        let zero = Typed {
            expr: Expr::Constant(Some(Bytes::from_static(&[0]))),
            cql_type: Scalar::Tinyint.into(),
        };
        Expr::Binary {
            op: ArithmeticOp::Subtract,
            left: Box::new(zero),
            right: Box::new(of),
            is_checked: true,
        }
    }

    /// Compiles the operands of a comparison to one type. `referring` contains a reference, and `other` may.
    pub(crate) fn compared(
        &mut self,
        referring: &Expression,
        other: &Expression,
    ) -> Result<(Expr, Expr, CqlType), RequestError> {
        let (first, second) = (self.infer(referring)?, self.infer(other)?);
        let a = self.typed(&first, None)?;
        if other.referenced_row().is_none() {
            let receiver = Receiver {
                name: &marker_name(referring),
                cql_type: &a.cql_type,
            };
            return Ok((a.expr, self.receive(&second, receiver)?, a.cql_type));
        }
        let b = self.typed(&second, None)?;
        if let Some((one, another)) = a.cql_type.scalar().zip(b.cql_type.scalar())
            && one.is_numeric()
            && let Some(wider) = arithmetic_type(ArithmeticOp::Add, one, another)
        {
            return Ok((widened(a, wider), widened(b, wider), wider.into()));
        }
        let common = [(&a, &b), (&b, &a)]
            .into_iter()
            .find(|(from, to)| is_assignable(&from.cql_type, &to.cql_type));
        let Some(cql_type) = common.map(|(_, to)| to.cql_type.clone()) else {
            return Err(invalid(format!(
                "Cannot compare {first} of type {} with {second} of type {}",
                a.cql_type, b.cql_type
            )));
        };
        Ok((assigned(a, &cql_type), assigned(b, &cql_type), cql_type))
    }
}

fn widened(number: Typed, target: Scalar) -> Expr {
    if number.cql_type == target {
        return number.expr;
    }
    Expr::Cast {
        of: Box::new(number),
        target,
        is_checked: false,
    }
}

/// Returns the name of a marker that is compared with `operand`.
fn marker_name(operand: &Expression) -> String {
    match operand {
        Expression::Reference {
            column: Some(column),
            ..
        } => column.clone(),
        Expression::Element { of, .. } => format!("value({})", marker_name(of)),
        Expression::Field { of, field } => format!("{}.{field}", marker_name(of)),
        _ => "[condition]".to_owned(),
    }
}
