//! `USING TIMEOUT`. A node needs its value before it binds the statement, so it is not part of the plan.

use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::spec::ColumnSpec;
use crate::term::{Bound, BoundValue, convert};
use crate::typing::{Compiler, Receiver};
use quorate_cluster::ServiceLevelOption;
use quorate_cql::ast::{Expression, Modification, Returning, RowStatement, Statement};
use quorate_types::RequestError;
use quorate_value::{Duration as CqlDuration, Scalar};
use std::time::Duration;

/// The timeout that a statement gives itself.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StatementTimeout {
    Fixed(Duration),
    /// The value of the bind marker with this index.
    Marker(usize),
}

/// Records the type of the clause's bind marker, if it has one.
pub(crate) fn declare(
    term: Option<&Expression>,
    compiler: &mut Compiler<'_>,
) -> Result<(), RequestError> {
    let Some(marker @ Expression::Marker(_)) = term else {
        return Ok(());
    };
    let receiver = Receiver {
        name: "[timeout]",
        cql_type: &Scalar::Duration.into(),
    };
    compiler.term(marker, receiver).map(drop)
}

/// Converts the timeout of a statement or of a service level to milliseconds.
pub(crate) fn timeout_millis(written: CqlDuration) -> Result<u32, RequestError> {
    written
        .elapsed()
        .filter(|length| length.subsec_nanos().is_multiple_of(1_000_000))
        .and_then(|length| u32::try_from(length.as_millis()).ok())
        .filter(|millis| ServiceLevelOption::Timeout.range().contains(millis))
        .ok_or_else(|| {
            invalid(format!(
                "A timeout must be a whole number of milliseconds between 1ms and 1h (got {written})"
            ))
        })
}

fn checked(written: CqlDuration) -> Result<Duration, RequestError> {
    Ok(Duration::from_millis(timeout_millis(written)?.into()))
}

impl StatementTimeout {
    /// Returns the timeout of a statement. The parts of a batch or a transaction cannot have their own.
    pub(crate) fn of(statement: &Statement) -> Result<Option<Self>, RequestError> {
        let rows = match statement {
            Statement::Rows(rows) => rows,
            Statement::Explain(inner) | Statement::ExplainConsistency(inner) => {
                return Self::of(inner);
            }
            _ => return Ok(None),
        };
        let has_timeout = |part: &Modification| part.using().timeout.is_some();
        let term = match rows {
            RowStatement::Select(select) => select.timeout.as_ref(),
            RowStatement::Insert(insert) => insert.using.timeout.as_ref(),
            RowStatement::Update(update) => update.using.timeout.as_ref(),
            RowStatement::Delete(delete) => delete.using.timeout.as_ref(),
            RowStatement::Batch(batch) => {
                if batch.statements.iter().any(has_timeout) {
                    return Err(invalid(
                        "The statements of a batch cannot have USING TIMEOUT; write BEGIN BATCH USING TIMEOUT",
                    ));
                }
                batch.using.timeout.as_ref()
            }
            RowStatement::Transaction(transaction) => {
                let is_in_select = matches!(
                    &transaction.returning,
                    Some(Returning::Rows(select)) if select.timeout.is_some()
                );
                if is_in_select || transaction.statements.iter().any(has_timeout) {
                    return Err(invalid(
                        "No USING TIMEOUT clause allowed within a transaction",
                    ));
                }
                None
            }
        };
        match term {
            None => Ok(None),
            Some(Expression::Marker(marker)) => Ok(Some(Self::Marker(marker.index))),
            Some(Expression::Literal(literal)) => {
                let written = CqlDuration::parse(&literal.text).map_err(of_value)?;
                Ok(Some(Self::Fixed(checked(written)?)))
            }
            Some(_) => Err(invalid("TIMEOUT requires a duration or a bind marker")),
        }
    }

    /// Returns the timeout of one execution. An unset marker gives none, and binding reports a missing value.
    pub(crate) fn evaluate(
        self,
        markers: &[ColumnSpec],
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Option<Duration>, RequestError> {
        let index = match self {
            Self::Fixed(timeout) => return Ok(Some(timeout)),
            Self::Marker(index) => index,
        };
        let Some(marker) = markers.get(index) else {
            return Ok(None);
        };
        let position = match names {
            Some(names) => names.iter().position(|name| *name == marker.name),
            None => (values.len() == markers.len()).then_some(index),
        };
        let Some(value) = position.and_then(|position| values.get(position)) else {
            return Ok(None);
        };
        match convert(value, &marker.name, &marker.cql_type, &Budget::default())? {
            Bound::Unset => Ok(None),
            Bound::Null => Err(invalid("Invalid null value of timeout")),
            Bound::Value(bytes) => {
                checked(CqlDuration::from_wire(&bytes).map_err(of_value)?).map(Some)
            }
        }
    }
}
