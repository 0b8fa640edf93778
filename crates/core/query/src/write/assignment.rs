//! Compilation steps that INSERT, UPDATE and DELETE share: assignments, USING, and the checks for counters and
//! conditions.

use super::Assigned;
use super::change::Change;
use crate::error::invalid;
use crate::expr::Expr;
use crate::restrict::{ClusteringRestriction, Restriction, Where};
use crate::typing::{Compiler, Receiver, undefined_column};
use quorate_cluster::{Column, TableSchema};
use quorate_cql::ast::{Expression, Using};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar, UserType};

/// Rejects USING TIMESTAMP and USING TTL on counter tables, because counters manage their own timestamps.
pub(super) fn check_counter_using(table: &TableSchema, using: &Using) -> Result<(), RequestError> {
    let given = match using {
        _ if !table.is_counter() => return Ok(()),
        Using {
            timestamp: Some(_), ..
        } => "timestamp",
        Using { ttl: Some(_), .. } => "TTL",
        Using { .. } => return Ok(()),
    };
    Err(invalid(format!(
        "Cannot provide custom {given} for counter updates"
    )))
}

/// Checks that a conditional statement selects one row or partition, and has no timestamp. It uses the
/// timestamp of its Paxos round.
pub(super) fn check_conditional(
    clause: &Where,
    using: &Using,
    what: &str,
) -> Result<(), RequestError> {
    if using.timestamp.is_some() {
        return Err(invalid(
            "Cannot provide custom timestamp for conditional updates",
        ));
    }
    if clause.partitions.has_in() {
        return Err(invalid(format!(
            "IN on the partition key is not supported with conditional {what}"
        )));
    }
    let is_in =
        |restricted: &ClusteringRestriction| matches!(restricted.restriction, Restriction::In(_));
    if clause.clustering.iter().any(is_in) {
        return Err(invalid(format!(
            "IN on the clustering key columns is not supported with conditional {what}"
        )));
    }
    Ok(())
}

pub(super) fn assigned(
    compiler: &mut Compiler<'_>,
    column: &Column,
    value: &Expression,
) -> Result<Assigned, RequestError> {
    let receiver = Receiver {
        name: &column.name,
        cql_type: &column.cql_type,
    };
    let value = compiler.term(value, receiver)?;
    Ok(Assigned {
        column: column.id,
        change: Change::whole(&column.cql_type, value),
    })
}

/// Compiles USING TIMESTAMP and USING TTL.
pub(super) fn using(
    compiler: &mut Compiler<'_>,
    using: &Using,
) -> Result<(Option<Expr>, Option<Expr>), RequestError> {
    if using.timestamp.is_some() && compiler.table.is_transactional() {
        return Err(invalid(format!(
            "Cannot provide custom timestamp for the transactional table {}: its writes are ordered by their commits",
            compiler.table.full_name()
        )));
    }
    crate::timeout::declare(using.timeout.as_ref(), compiler)?;
    let mut term = |term: &Option<Expression>, name, scalar: Scalar| match term {
        None => Ok(None),
        Some(term) => {
            let cql_type = &scalar.into();
            compiler.term(term, Receiver { name, cql_type }).map(Some)
        }
    };
    Ok((
        term(&using.timestamp, "[timestamp]", Scalar::Bigint)?,
        term(&using.ttl, "[ttl]", Scalar::Int)?,
    ))
}

pub(super) fn find<'t>(table: &'t TableSchema, name: &str) -> Result<&'t Column, RequestError> {
    table
        .column(name)
        .ok_or_else(|| undefined_column(name, table))
}

/// Compiles the index of a list element.
pub(super) fn list_index(
    compiler: &mut Compiler<'_>,
    column: &Column,
    index: &Expression,
) -> Result<Expr, RequestError> {
    let receiver = Receiver {
        name: &format!("idx({})", column.name),
        cql_type: &Scalar::Int.into(),
    };
    compiler.term(index, receiver)
}

/// Compiles a map key or set element.
pub(super) fn element_key(
    compiler: &mut Compiler<'_>,
    column: &Column,
    key_type: &CqlType,
    key: &Expression,
) -> Result<Expr, RequestError> {
    let name = &format!("key({})", column.name);
    let receiver = Receiver {
        name,
        cql_type: key_type,
    };
    compiler.term(key, receiver)
}

/// Returns the index and type of a field of a UDT column.
pub(super) fn field_of<'t>(
    column: &Column,
    user_type: &'t UserType,
    field: &str,
) -> Result<(usize, &'t CqlType), RequestError> {
    user_type.field(field).ok_or_else(|| {
        invalid(format!(
            "UDT column {} does not have a field named {field}",
            column.name
        ))
    })
}
