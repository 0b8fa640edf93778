//! Compiles MASKED WITH into a masking function and its constant arguments. Also evaluates other constants
//! that are stored in the schema.

use crate::error::{invalid, refused};
use crate::expr::{Expr, Scope};
use crate::function::{AggregateKind, Generic, is_native};
use crate::names::Names;
use crate::spec::Markers;
use crate::term::{Bound, IdSource};
use crate::typing::{Compiler, Receiver};
use bytes::Bytes;
use quorate_cluster::{ColumnDefinition, Mask, TableDefinition, TableSchema};
use quorate_cql::ast::{ColumnMask, Expression, QualifiedName};
use quorate_types::{Epoch, RequestError, TableId};
use quorate_value::{CqlType, Scalar};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Compiles the mask of a column of a table in `keyspace`.
pub(super) fn compile(
    written: &ColumnMask,
    (column, cql_type): (&str, &CqlType),
    keyspace: &str,
    names: &Names<'_>,
) -> Result<Mask, RequestError> {
    let default = QualifiedName {
        keyspace: None,
        name: "mask_default".to_owned(),
    };
    let (name, others) = match written {
        ColumnMask::Default => (&default, &[][..]),
        ColumnMask::Function { name, arguments } => (name, &arguments[..]),
    };
    let call = |arguments| Expression::Function {
        name: name.clone(),
        arguments,
    };
    let shown = call(others.to_vec());
    let table = table_of(column, cql_type, keyspace)?;
    let is_system = name.keyspace.as_ref().is_none_or(|of| of == "system");
    if !is_system || !Generic::from_name(&name.name).is_some_and(Generic::is_mask) {
        return Err(no_mask(&shown, name, is_system, column, &table));
    }
    let mut markers = Markers::default();
    let mut compiler = Compiler::for_selection(names, &table, &mut markers);
    let value = Expression::Column(column.to_owned());
    let whole = call([&[value], others].concat());
    let typed = compiler.typed(&compiler.infer(&whole)?, None)?;
    if typed.cql_type != *cql_type {
        return Err(invalid(format!(
            "Masking function {shown} return type is {}. This is different to the type of the masked column {column} of type {cql_type}. Masking functions can only be attached to table columns if they return the same data type as the masked column.",
            typed.cql_type
        )));
    }
    let Expr::Call { arguments, .. } = typed.expr else {
        return Err(invalid(format!("{shown} is not a function call")));
    };
    let others = arguments.iter().skip(1);
    if !others.clone().all(Expr::is_pure) {
        return Err(invalid(format!(
            "The arguments of masking function {shown} must be constants"
        )));
    }
    Ok(Mask {
        function: name.name.clone(),
        arguments: others
            .map(|other| value_of(other, names))
            .collect::<Result<_, _>>()?,
    })
}

/// Evaluates a constant term of a schema statement, for a receiver with this name and type.
pub(super) fn constant(
    written: &Expression,
    (name, cql_type): (&str, &CqlType),
    keyspace: &str,
    names: &Names<'_>,
) -> Result<Option<Bytes>, RequestError> {
    let table = table_of(name, &Scalar::Int.into(), keyspace)?;
    let mut markers = Markers::default();
    let mut compiler = Compiler::for_terms(names, &table, &mut markers);
    let term = compiler.term(written, Receiver { name, cql_type })?;
    if !term.is_pure() {
        return Err(invalid(format!("{name} must be a constant")));
    }
    value_of(&term, names)
}

fn value_of(constant: &Expr, names: &Names<'_>) -> Result<Option<Bytes>, RequestError> {
    let mut scope = Scope {
        markers: &[],
        json: &[],
        now_millis: 0,
        budget: names.budget,
        ids: &mut NoIds,
        runner: None,
    };
    Ok(match constant.term(&mut scope)? {
        Bound::Value(value) => Some(value),
        Bound::Null | Bound::Unset => None,
    })
}

/// Returns a temporary table with a key and this column, against which the function is type-checked.
fn table_of(column: &str, cql_type: &CqlType, keyspace: &str) -> Result<TableSchema, RequestError> {
    let key = format!("key of {column}");
    let defined = |name: &str, cql_type: CqlType| ColumnDefinition {
        name: name.to_owned(),
        cql_type,
        is_static: false,
        mask: None,
        constraints: Vec::new(),
    };
    let definition = TableDefinition {
        id: TableId(Uuid::nil()),
        keyspace: keyspace.to_owned(),
        name: "masked".to_owned(),
        columns: vec![
            defined(&key, Scalar::Int.into()),
            defined(column, cql_type.clone()),
        ],
        partition_key: vec![key],
        clustering: Vec::new(),
        clustering_order: Vec::new(),
        options: BTreeMap::new(),
        is_compact: false,
    };
    TableSchema::from_definition(&definition, Epoch::NONE).map_err(refused)
}

fn no_mask(
    shown: &Expression,
    name: &QualifiedName,
    is_system: bool,
    column: &str,
    table: &TableSchema,
) -> RequestError {
    invalid(
        if is_system && AggregateKind::from_name(&name.name).is_some() {
            format!("Aggregate function {shown} cannot be used for masking table columns")
        } else if is_system && is_native(&name.name, table) {
            format!("Not-masking function {shown} cannot be used for masking table columns")
        } else {
            format!(
                "Unable to find masking function for {column}, no declared function matches the signature {shown}"
            )
        },
    )
}

/// An id source for constant terms, which never generate UUIDs.
pub(super) struct NoIds;

impl IdSource for NoIds {
    fn uuid(&mut self) -> Uuid {
        Uuid::nil()
    }

    fn time_uuid(&mut self) -> Uuid {
        Uuid::nil()
    }
}
