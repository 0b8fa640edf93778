//! Compiles and evaluates the conditions of a transaction. A comparison with a null column is false, even with `!=`.

use crate::error::invalid;
use crate::expr::{Expr, Scope};
use crate::names::Names;
use crate::spec::Markers;
use crate::term::Bound;
use crate::typing::Compiler;
use quorate_cql::ast::{Expression, Operator, TransactionCondition};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};

/// One condition of IF.
#[derive(Debug, Clone)]
pub(super) struct Condition {
    /// The condition without its literals.
    pub(super) text: String,
    test: Test,
}

#[derive(Debug, Clone)]
enum Test {
    IsNull {
        of: Expr,
        is_negated: bool,
    },
    Compare {
        operands: [Expr; 2],
        operator: Operator,
        cql_type: CqlType,
    },
}

impl Condition {
    pub(super) fn new(
        written: &TransactionCondition,
        names: &Names<'_>,
        markers: &mut Markers,
    ) -> Result<Self, RequestError> {
        let text = written.redacted();
        let row = match written {
            TransactionCondition::IsNull { of, .. } => of.referenced_row(),
            TransactionCondition::Compare { left, right, .. } => {
                left.referenced_row().or_else(|| right.referenced_row())
            }
        };
        let row =
            row.ok_or_else(|| invalid(format!("The condition {text} does not refer to a LET")))?;
        let table = names.references.borrow().table(row)?;
        let mut compiler = Compiler::for_terms(names, &table, markers);
        let test = match written {
            TransactionCondition::IsNull { of, is_negated } => Test::IsNull {
                of: if let Expression::Reference { column: None, .. } = of {
                    Expr::Reference(names.references.borrow_mut().row_slot(row)?)
                } else {
                    let node = compiler.infer(of)?;
                    compiler.typed(&node, None)?.expr
                },
                is_negated: *is_negated,
            },
            TransactionCondition::Compare {
                left,
                operator,
                right,
            } => {
                let (operands, cql_type) = if left.referenced_row().is_some() {
                    let (left, right, cql_type) = compiler.compared(left, right)?;
                    ([left, right], cql_type)
                } else {
                    let (right, left, cql_type) = compiler.compared(right, left)?;
                    ([left, right], cql_type)
                };
                if operator.is_slice() && cql_type.contains(Scalar::Duration) {
                    return Err(invalid(format!(
                        "Slice conditions ( {operator} ) are not supported on durations"
                    )));
                }
                Test::Compare {
                    operands,
                    operator: *operator,
                    cql_type,
                }
            }
        };
        Ok(Self { text, test })
    }

    /// Checks the operands that need no stored row. Comparing with null is a mistake, because it is never true.
    pub(super) fn check_values(&self, scope: &mut Scope<'_>) -> Result<(), RequestError> {
        let Test::Compare { operands, .. } = &self.test else {
            return Ok(());
        };
        for operand in operands.iter().filter(|operand| !operand.reads_row()) {
            match operand.term(scope)? {
                Bound::Value(_) => {}
                Bound::Unset => return Err(invalid("Invalid 'unset' value in condition")),
                Bound::Null => {
                    return Err(invalid(format!(
                        "Invalid comparison with null in the condition {}: use IS NULL or IS NOT NULL",
                        self.text
                    )));
                }
            }
        }
        Ok(())
    }

    pub(super) fn holds(&self, scope: &mut Scope<'_>) -> Result<bool, RequestError> {
        let ([left, right], operator, cql_type) = match &self.test {
            Test::IsNull { of, is_negated } => {
                return Ok(matches!(of.term(scope)?, Bound::Value(_)) == *is_negated);
            }
            Test::Compare {
                operands,
                operator,
                cql_type,
            } => (operands, operator, cql_type),
        };
        let (Bound::Value(left), Bound::Value(right)) = (left.term(scope)?, right.term(scope)?)
        else {
            return Ok(false);
        };
        scope.budget.work(left.len() + right.len())?;
        scope.budget.arithmetic(cql_type)?;
        Ok(operator.holds_for(cql_type.compare(&left, &right)))
    }
}
