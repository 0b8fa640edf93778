//! Compiles syntax trees into typed expressions: resolves columns and functions, and assigns types to literals
//! and bind markers.
//!
//! There are two passes. `inference` annotates each node bottom-up with the type that follows from the node
//! itself (`InferredExpr`). The `Compiler` then walks the tree once top-down, with the type that each node's
//! `Receiver` expects.

mod call;
mod composite;
mod generic;
mod inference;
mod reference;
mod user;

pub(crate) use inference::InferredExpr;

use crate::error::{invalid, unsupported};
use crate::expr::{AggregateSpec, Expr, Slots, TimeKind, TimePart, TimesOf, Typed, operator_name};
use crate::names::{Names, native_type};
use crate::sizes::{parsed_text_bytes, type_bytes};
use crate::spec::Markers;
use crate::steps;
use crate::term::literal;
use inference::{
    Fit, InferredType, OperandError, arithmetic_op, element_of, is_assignable, operand_types,
};
use quorate_cluster::TableSchema;
use quorate_cql::ast::{ArithmeticOperator, BindMarker, CellMetadata, Expression, LiteralKind};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar, arithmetic_type, can_cast};

/// The maximum number of element and slice selections in one statement.
const ELEMENTS_MAX: usize = 256;

/// Compiles the expressions of one statement over one table.
pub(crate) struct Compiler<'a> {
    pub(crate) table: &'a TableSchema,
    names: &'a Names<'a>,
    pub(crate) markers: &'a mut Markers,
    /// The state of the selection; `None` when compiling terms, which cannot read columns.
    selection: Option<Selected>,
    inside_aggregate: bool,
}

/// The columns, aggregates and calls that the expressions of a selection use.
#[derive(Debug, Default)]
pub(crate) struct Selected {
    pub(crate) slots: Slots,
    /// The number of element and slice selections. Each one scans its whole collection.
    elements: usize,
    /// Whether the selection needs the cell times of collection elements.
    pub(crate) element_times: bool,
    pub(crate) aggregates: Vec<AggregateSpec>,
    /// The number of calls of user-defined functions and aggregates.
    pub(crate) user_calls: usize,
}

/// The name and expected type of the column or parameter that receives a value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Receiver<'a> {
    pub(crate) name: &'a str,
    pub(crate) cql_type: &'a CqlType,
}

impl<'a> Compiler<'a> {
    /// Creates a compiler for terms, which cannot refer to columns.
    pub(crate) fn for_terms(
        names: &'a Names<'a>,
        table: &'a TableSchema,
        markers: &'a mut Markers,
    ) -> Self {
        Self {
            names,
            table,
            markers,
            selection: None,
            inside_aggregate: false,
        }
    }

    /// Creates a compiler for selections, which can use columns and aggregates.
    pub(crate) fn for_selection(
        names: &'a Names<'a>,
        table: &'a TableSchema,
        markers: &'a mut Markers,
    ) -> Self {
        Self {
            selection: Some(Selected::default()),
            ..Self::for_terms(names, table, markers)
        }
    }

    /// Runs bottom-up type inference on an expression.
    pub(crate) fn infer<'e>(
        &self,
        written: &'e Expression,
    ) -> Result<InferredExpr<'e>, RequestError> {
        let reads_columns = self.selection.is_some();
        InferredExpr::new(written, self.table, self.names, reads_columns)
    }

    /// Returns the state of the selection compiled so far.
    pub(crate) fn selected(&mut self) -> &mut Selected {
        self.selection.get_or_insert_default()
    }

    /// Returns the final state of the selection.
    pub(crate) fn into_selected(self) -> Selected {
        self.selection.unwrap_or_default()
    }

    /// Compiles a term as a value for `receiver`.
    pub(crate) fn term(
        &mut self,
        term: &Expression,
        receiver: Receiver<'_>,
    ) -> Result<Expr, RequestError> {
        self.receive(&self.infer(term)?, receiver)
    }

    /// Marks a column as read, and returns its slot and type.
    fn slot(&mut self, name: &str) -> Result<(usize, CqlType), RequestError> {
        let found = self.table.position(name).zip(self.table.column(name));
        let (position, column) = found.ok_or_else(|| undefined_column(name, self.table))?;
        let selected = self.selection.get_or_insert_default();
        Ok((selected.slots.add(position), column.cql_type.clone()))
    }

    /// Compiles a node as a value of the receiver's type.
    pub(crate) fn receive(
        &mut self,
        node: &InferredExpr<'_>,
        receiver: Receiver<'_>,
    ) -> Result<Expr, RequestError> {
        steps::count();
        // Enforces the limit for the markers so far, and the deadline.
        self.names.budget.charge(0)?;
        if let Expression::Literal(literal) = node.written {
            self.names.budget.work(literal.text.len())?;
        }
        match (node.written, node.parts.as_slice()) {
            (Expression::Tuple(_), [of]) if !node.is_tuple_of_one(receiver.cql_type) => {
                self.receive(of, receiver)
            }
            (Expression::Literal(literal), _)
                if literal.kind == LiteralKind::String
                    && matches!(receiver.cql_type, CqlType::Tuple(_)) =>
            {
                self.names
                    .budget
                    .charge(parsed_text_bytes(receiver.cql_type, &literal.text))?;
                let value = composite::tuple_of_text(receiver.cql_type, &literal.text)?;
                Ok(Expr::Constant(Some(value)))
            }
            (Expression::Literal(_), _) if let CqlType::Tuple(components) = receiver.cql_type => {
                // A tuple of one component needs no parentheses.
                let component = components.first().ok_or_else(|| cannot_infer(node))?;
                let receiver_of_one = Receiver {
                    cql_type: component,
                    ..receiver
                };
                let only = self.receive(node, receiver_of_one)?;
                self.of_parts(receiver.cql_type, vec![only])
            }
            (Expression::Literal(literal), _) => literal::value(
                literal.kind,
                &literal.text,
                receiver.name,
                receiver.cql_type,
            )
            .map(|bytes| Expr::Constant(Some(bytes))),
            (Expression::Null, _) => Ok(Expr::Constant(None)),
            (Expression::Marker(marker), _) => {
                Ok(self.marker(marker, receiver.name, receiver.cql_type))
            }
            (
                Expression::List(_)
                | Expression::Set(_)
                | Expression::MapOrUserType(_)
                | Expression::Tuple(_),
                _,
            ) => self.composite(node, receiver),
            (Expression::Binary { operator, .. }, [left, right]) => {
                let typed = self.operation(left, *operator, right, Some(receiver.cql_type))?;
                Ok(assigned(typed, receiver.cql_type))
            }
            (Expression::Negate(_), [of]) if of.own.is_free() => {
                let negated = Receiver {
                    name: "arg0(system._negate)",
                    ..receiver
                };
                let of = self.receive(of, negated)?;
                Ok(self.negated(Typed {
                    expr: of,
                    cql_type: receiver.cql_type.clone(),
                }))
            }
            // All other expressions have their own type.
            _ => {
                let typed = self.typed(node, Some(receiver))?;
                if is_assignable(&typed.cql_type, receiver.cql_type) {
                    return Ok(assigned(typed, receiver.cql_type));
                }
                Err(cannot_assign(node, &typed, receiver))
            }
        }
    }

    /// Registers the marker of `IN ?`, which is bound to a list.
    pub(crate) fn list_marker(&mut self, marker: &BindMarker, column: &str, list: CqlType) -> Expr {
        let name = format!("in({})", column.trim_matches(['(', ')']));
        self.marker(marker, &name, &list);
        Expr::Elements(marker.index, list)
    }

    /// Registers a marker of this type.
    pub(crate) fn marker(&mut self, marker: &BindMarker, name: &str, cql_type: &CqlType) -> Expr {
        self.names
            .budget
            .count(self.table.name.len() + name.len() + type_bytes(cql_type));
        self.markers.add(marker, self.table, name, cql_type.clone());
        Expr::Marker(marker.index)
    }

    /// Compiles a node that determines its own type. `receiver` only helps to type operands that have none.
    pub(crate) fn typed(
        &mut self,
        node: &InferredExpr<'_>,
        receiver: Option<Receiver<'_>>,
    ) -> Result<Typed, RequestError> {
        steps::count();
        match (node.written, node.parts.as_slice()) {
            (Expression::Tuple(_), [of]) => self.typed(of, receiver),
            (Expression::Literal(literal), _) => {
                let cql_type = CqlType::Scalar(literal::own_type(literal));
                let receiver = Receiver {
                    name: "constant",
                    cql_type: &cql_type,
                };
                Ok(Typed {
                    expr: self.receive(node, receiver)?,
                    cql_type,
                })
            }
            (Expression::Column(name), _) => self.column(name),
            (Expression::Reference { row, column }, _) => self.reference(row, column.as_deref()),
            (Expression::CountRows, _) => self.count_rows(),
            (Expression::Function { name, .. }, arguments) => self.call(name, arguments, receiver),
            (Expression::CellMetadata { kind, .. }, [of]) => self.cell_metadata(*kind, of),
            (Expression::Cast { target, .. }, [of]) => self.cast(of, native_type(*target)),
            (Expression::TypeHint { .. }, [of]) => self.hint(node, of, receiver),
            (Expression::Field { field, .. }, [of]) => {
                let of_type = self.typed(of, None)?;
                let (index, cql_type) = field_of(of, &of_type.cql_type, field)?;
                Ok(Typed {
                    expr: Expr::Component(Box::new(of_type), index),
                    cql_type,
                })
            }
            (Expression::Element { .. }, [of, key])
                if matches!(of.written, Expression::Reference { .. }) =>
            {
                self.referenced_element(node, of, key)
            }
            (Expression::Element { .. }, [of, key]) => {
                let of = self.typed(of, None)?;
                self.count_elements()?;
                let (key_type, value_type) = elements(node, &of, "Element")?;
                let key = self.receive(key, in_selection(&key_type))?;
                Ok(Typed {
                    expr: Expr::Element(Box::new(of), Box::new(key)),
                    cql_type: value_type,
                })
            }
            (Expression::Slice { from, .. }, [of, bounds @ ..]) => {
                let of = self.typed(of, None)?;
                self.count_elements()?;
                let (key_type, _) = elements(node, &of, "Slice")?;
                let bounds = bounds
                    .iter()
                    .map(|bound| self.receive(bound, in_selection(&key_type)));
                let mut bounds = bounds.collect::<Result<Vec<_>, _>>()?.into_iter();
                let first = from.as_ref().and_then(|_| bounds.next());
                Ok(Typed {
                    cql_type: of.cql_type.clone(),
                    expr: Expr::Slice {
                        of: Box::new(of),
                        bounds: Box::new((first, bounds.next())),
                    },
                })
            }
            (Expression::Negate(_), [of]) => {
                let of = self.typed(of, receiver)?;
                let cql_type = of.cql_type.clone();
                if !cql_type.is_numeric() {
                    let numbers = Scalar::EVERY.into_iter().filter(|of| of.is_numeric());
                    let forms = numbers.map(|of| (of, of));
                    return Err(no_signature("_negate", "\"_negate\"", forms));
                }
                Ok(Typed {
                    expr: self.negated(of),
                    cql_type,
                })
            }
            (Expression::Binary { operator, .. }, [left, right]) => {
                self.operation(left, *operator, right, None)
            }
            (
                Expression::List(_)
                | Expression::Set(_)
                | Expression::MapOrUserType(_)
                | Expression::Tuple(_),
                _,
            ) if let InferredType::Resolved(cql_type) = &node.own => Ok(Typed {
                expr: self.receive(node, in_selection(cql_type))?,
                cql_type: cql_type.clone(),
            }),
            // Nulls, markers, and composites of only those have no type.
            _ => Err(cannot_infer(node)),
        }
    }

    fn count_elements(&mut self) -> Result<(), RequestError> {
        let selected = self.selection.get_or_insert_default();
        selected.elements += 1;
        if selected.elements > ELEMENTS_MAX {
            return Err(invalid(format!(
                "A statement may select at most {ELEMENTS_MAX} elements of collections"
            )));
        }
        Ok(())
    }

    fn cast(&mut self, node: &InferredExpr<'_>, target: Scalar) -> Result<Typed, RequestError> {
        let of = self.typed(node, None)?;
        if of.cql_type == target {
            return Ok(of);
        }
        let from = of.cql_type.scalar();
        if !from.is_some_and(|from| can_cast(from, target)) {
            let others = Scalar::EVERY.into_iter().filter(|from| *from != target);
            let mut known = others.filter(|from| can_cast(*from, target)).peekable();
            if known.peek().is_none() {
                return Err(invalid(format!("{node} cannot be cast to {target}")));
            }
            let name = format!("cast_as_{target}");
            return Err(no_signature(&name, &name, known.map(|from| (from, target))));
        }
        Ok(Typed {
            expr: Expr::Cast {
                of: Box::new(of),
                target,
                is_checked: self.is_checked(),
            },
            cql_type: target.into(),
        })
    }

    /// Compiles a column reference.
    pub(crate) fn column(&mut self, name: &str) -> Result<Typed, RequestError> {
        if self.selection.is_none() {
            return Err(invalid(format!(
                "Column references are not allowed here: {name}"
            )));
        }
        let (slot, cql_type) = self.slot(name)?;
        Ok(Typed {
            expr: Expr::Column(slot),
            cql_type,
        })
    }

    fn cell_metadata(
        &mut self,
        kind: CellMetadata,
        of: &InferredExpr<'_>,
    ) -> Result<Typed, RequestError> {
        let (column, part) = match (of.written, of.parts.as_slice()) {
            (Expression::Tuple(_), [of]) => return self.cell_metadata(kind, of),
            (
                Expression::Element { .. } | Expression::Slice { .. } | Expression::Field { .. },
                [column, ..],
            ) => (column, Some(of)),
            _ => (of, None),
        };
        let Expression::Column(name) = column.ungrouped() else {
            return Err(unsupported("selection", of));
        };
        let (slot, cql_type) = self.slot(name)?;
        let column = self.table.column(name);
        if column.is_some_and(quorate_cluster::Column::is_primary_key) {
            return Err(invalid(format!(
                "Cannot use selection function {} on PRIMARY KEY part {name}",
                kind.as_str()
            )));
        }
        let part = match part {
            None => TimePart::Whole,
            // Compiling the part as a selection also validates it.
            Some(part) => match self.typed(part, None)?.expr {
                Expr::Component(_, index) => TimePart::Field(index),
                Expr::Element(_, key) => TimePart::Key(*key),
                Expr::Slice { bounds, .. } => TimePart::Slice(bounds.0, bounds.1),
                _ => return Err(unsupported("selection", of)),
            },
        };
        let selected = self.selection.get_or_insert_default();
        selected.element_times |= cql_type.is_multi_cell();
        let times = TimesOf {
            kind: match kind {
                CellMetadata::WriteTime => TimeKind::WriteTime,
                CellMetadata::MaxWriteTime => TimeKind::MaxWriteTime,
                CellMetadata::Ttl => TimeKind::Ttl,
            },
            slot,
            cql_type,
            part,
        };
        Ok(Typed {
            cql_type: times.returns(),
            expr: Expr::Times(Box::new(times)),
        })
    }

    fn hint(
        &mut self,
        node: &InferredExpr<'_>,
        of: &InferredExpr<'_>,
        receiver: Option<Receiver<'_>>,
    ) -> Result<Typed, RequestError> {
        let InferredType::Resolved(cql_type) = &node.own else {
            return Err(cannot_infer(node));
        };
        if of.fit(cql_type) == Fit::No {
            return Err(invalid(if self.selection.is_some() {
                format!("Cannot assign value {node} to {node} of type {cql_type}")
            } else {
                format!("Cannot cast value {of} to type {cql_type}")
            }));
        }
        let name = receiver.map_or("[selection]", |receiver| receiver.name);
        let expr = self
            .receive(of, Receiver { name, cql_type })
            .map_err(|error| match of.ungrouped() {
                Expression::Literal(_) => error,
                _ => invalid(format!(
                    "Cannot assign value {of} to {node} of type {cql_type}"
                )),
            })?;
        Ok(Typed {
            expr,
            cql_type: cql_type.clone(),
        })
    }

    /// Compiles an arithmetic operation, with the unique pair of operand types that fits the operands and
    /// yields `wanted`.
    fn operation(
        &mut self,
        left: &InferredExpr<'_>,
        operator: ArithmeticOperator,
        right: &InferredExpr<'_>,
        wanted: Option<&CqlType>,
    ) -> Result<Typed, RequestError> {
        let op = arithmetic_op(operator);
        let sign = operator.as_str();
        let (of_left, of_right) = match operand_types(left, op, right, wanted) {
            Ok(types) => types,
            Err(refused) => {
                // Report an error inside an operand first.
                for operand in [left, right] {
                    if operand.own == InferredType::Unresolved {
                        self.typed(operand, None)?;
                    }
                }
                return Err(invalid(match refused {
                    OperandError::Unsupported
                        if self.is_checked()
                            && let Some(wanted) = wanted
                            && let Ok((a, b)) = operand_types(left, op, right, None)
                            && let Some(found) = arithmetic_type(op, a, b) =>
                    {
                        format!(
                            "{left} {sign} {right} has type {found}, but {wanted} is required; use CAST on an operand"
                        )
                    }
                    OperandError::Unsupported => format!(
                        "the '{sign}' operation is not supported between {left} and {right}"
                    ),
                    OperandError::Ambiguous => format!(
                        "Ambiguous '{sign}' operation with args {left} and {right}: use type hint to disambiguate, example '(int) ?'"
                    ),
                }));
            }
        };
        let mut operand = |node, index, cql_type: Scalar| {
            let name = format!("arg{index}(system._{})", operator_name(op));
            let cql_type = cql_type.into();
            let receiver = Receiver {
                name: if wanted.is_some() {
                    &name
                } else {
                    "[selection]"
                },
                cql_type: &cql_type,
            };
            let expr = self.receive(node, receiver)?;
            Ok::<_, RequestError>(Box::new(Typed { expr, cql_type }))
        };
        let (left, right) = (operand(left, 0, of_left)?, operand(right, 1, of_right)?);
        let returns = arithmetic_type(op, of_left, of_right);
        Ok(Typed {
            expr: Expr::Binary {
                op,
                left,
                right,
                is_checked: self.is_checked(),
            },
            cql_type: returns.unwrap_or(of_left).into(),
        })
    }
}

/// Returns the index and type of a UDT field.
fn field_of(
    of: &InferredExpr<'_>,
    of_type: &CqlType,
    field: &str,
) -> Result<(usize, CqlType), RequestError> {
    let CqlType::UserType(user_type) = of_type.unfrozen() else {
        return Err(invalid(format!(
            "Invalid field selection: {of} of type {of_type} is not a user type"
        )));
    };
    match user_type.field(field) {
        Some((index, cql_type)) => Ok((index, cql_type.clone())),
        None => Err(invalid(format!(
            "{of} of type {of_type} has no field {field}"
        ))),
    }
}

/// Returns the key and value types for an element or slice selection on `of`.
fn elements(
    node: &InferredExpr<'_>,
    of: &Typed,
    kind: &str,
) -> Result<(CqlType, CqlType), RequestError> {
    if let Some((key, value)) = element_of(&of.cql_type) {
        return Ok((key.clone(), value.clone()));
    }
    let selected = node.parts.first().map(ToString::to_string);
    let selected = selected.unwrap_or_default();
    Err(invalid(match (of.cql_type.unfrozen(), kind) {
        (CqlType::List(_), _) => {
            format!("{kind} selection is only allowed on sets and maps, but {selected} is a list")
        }
        (_, "Element") => format!(
            "Invalid element selection: {selected} is of type {} is not a collection",
            of.cql_type
        ),
        _ => format!(
            "Invalid slice selection: {selected} of type {} is not a collection",
            of.cql_type
        ),
    }))
}

/// Returns the receiver for a term of this type inside a selection.
const fn in_selection(cql_type: &CqlType) -> Receiver<'_> {
    Receiver {
        name: "[selection]",
        cql_type,
    }
}

/// Converts an [assignable](is_assignable) expression to the type `to`.
fn assigned(typed: Typed, to: &CqlType) -> Expr {
    let whole = match typed.cql_type.scalar() {
        Some(Scalar::Int) => Scalar::Int,
        Some(Scalar::Bigint | Scalar::Timestamp | Scalar::Counter) => Scalar::Bigint,
        _ => return typed.expr,
    };
    if *to != Scalar::Varint {
        return typed.expr;
    }
    // The fixed-width bytes are a valid varint but not the canonical one, so equal keys would differ.
    let of = Typed {
        cql_type: whole.into(),
        ..typed
    };
    Expr::Cast {
        of: Box::new(of),
        target: Scalar::Varint,
        is_checked: false,
    }
}

/// Returns the error for a call that matches no overload.
fn no_signature(
    name: &str,
    shown: &str,
    forms: impl Iterator<Item = (Scalar, Scalar)>,
) -> RequestError {
    let forms = forms.map(|(takes, gives)| format!("system.{shown} : ({takes}) -> {gives}"));
    invalid(format!(
        "Invalid call to function system.{name}, none of its type signatures match (known type signatures: {})",
        forms.collect::<Vec<_>>().join(", ")
    ))
}

fn cannot_assign(node: &InferredExpr<'_>, typed: &Typed, receiver: Receiver<'_>) -> RequestError {
    let what = match node.ungrouped() {
        Expression::Function { name, .. } => {
            let keyspace = node.user_keyspace.as_deref().unwrap_or("system");
            format!("result of function {keyspace}.{}", name.name)
        }
        Expression::Binary { .. } | Expression::Negate(_) => format!("result of operation {node}"),
        _ => {
            return invalid(format!(
                "Cannot assign value {node} to {} of type {}",
                receiver.name, receiver.cql_type
            ));
        }
    };
    invalid(format!(
        "Type error: cannot assign {what} (type {}) to {} (type {})",
        typed.cql_type, receiver.name, receiver.cql_type
    ))
}

fn cannot_infer(node: &InferredExpr<'_>) -> RequestError {
    invalid(format!(
        "Cannot infer type for term {node} in selection clause (try using a cast to force a type)"
    ))
}

pub(crate) fn undefined_column(name: &str, table: &TableSchema) -> RequestError {
    invalid(format!(
        "Undefined column name {name} in table {}",
        table.full_name()
    ))
}
