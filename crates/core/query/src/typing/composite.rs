//! Compiles literals of lists, sets, maps, tuples, user-defined types (UDTs) and vectors.
//!
//! Unlike in Cassandra, bind markers may appear anywhere inside them.

use super::inference::{Fit, InferredExpr, field_name, is_user_type};
use super::{Compiler, Receiver};
use crate::error::{invalid, of_value};
use crate::expr::{Expr, compose};
use bytes::Bytes;
use quorate_cql::ast::Expression;
use quorate_types::RequestError;
use quorate_value::text::parse_text;
use quorate_value::{CqlType, UserType, encode_parts};

impl Compiler<'_> {
    /// Compiles a composite literal as a value of the receiver's type.
    pub(super) fn composite(
        &mut self,
        node: &InferredExpr<'_>,
        receiver: Receiver<'_>,
    ) -> Result<Expr, RequestError> {
        let wanted = receiver.cql_type.unfrozen();
        let kind = kind_of(node, receiver)?;
        if let (CqlType::UserType(user_type), Expression::MapOrUserType(entries)) =
            (wanted, node.written)
        {
            return self.fields(node, entries, user_type, receiver);
        }
        let mut parts = Vec::with_capacity(node.parts.len());
        for (index, part) in node.parts.iter().enumerate() {
            let Some(part_type) = wanted.part_type(index) else {
                return Err(wrong_count(node, receiver));
            };
            let role = match wanted {
                CqlType::Map(..) if index.is_multiple_of(2) => "key",
                _ => "value",
            };
            if part.fit(part_type) == Fit::No {
                let what = match wanted {
                    CqlType::Tuple(_) => format!("component {index}"),
                    _ => format!("{role} {part}"),
                };
                return Err(invalid(format!(
                    "Invalid {kind} literal for {}: {what} is not of type {part_type}",
                    receiver.name
                )));
            }
            let name = match wanted {
                CqlType::Tuple(_) => format!("{}[{index}]", receiver.name),
                _ => format!("{role}({})", receiver.name),
            };
            let receiver = Receiver {
                name: &name,
                cql_type: part_type,
            };
            parts.push(self.receive(part, receiver)?);
        }
        if matches!(wanted, CqlType::Vector(_, dimensions) if parts.len() != usize::from(*dimensions))
        {
            return Err(wrong_count(node, receiver));
        }
        self.of_parts(receiver.cql_type, parts)
    }

    /// Compiles a UDT literal. Omitted fields are null.
    fn fields(
        &mut self,
        node: &InferredExpr<'_>,
        entries: &[(Expression, Expression)],
        user_type: &UserType,
        receiver: Receiver<'_>,
    ) -> Result<Expr, RequestError> {
        let budget = self.names.budget;
        let mark = budget.used();
        budget.charge_each(user_type.fields.len(), size_of::<Expr>())?;
        let mut parts = vec![Expr::Constant(None); user_type.fields.len()];
        for ((name, _), part) in entries.iter().zip(&node.parts) {
            let name = field_name(name).unwrap_or_default();
            let Some((index, field_type)) = user_type.field(name) else {
                return Err(invalid(format!(
                    "Unknown field '{name}' in value of user defined type {}",
                    user_type.name
                )));
            };
            if part.fit(field_type) == Fit::No {
                return Err(invalid(format!(
                    "Invalid user type literal for {}: field {name} is not of type {field_type}",
                    receiver.name
                )));
            }
            let receiver = Receiver {
                name: &format!("{}.{name}", receiver.name),
                cql_type: field_type,
            };
            let value = self.receive(part, receiver)?;
            if let Some(slot) = parts.get_mut(index) {
                *slot = value;
            }
        }
        let expr = self.of_parts(receiver.cql_type, parts)?;
        if let Expr::Constant(Some(value)) = &expr {
            budget.keep(mark, value.len())?;
        }
        Ok(expr)
    }

    /// Returns the expression for a composite value, folded to a constant if all parts are constants.
    pub(super) fn of_parts(
        &self,
        cql_type: &CqlType,
        parts: Vec<Expr>,
    ) -> Result<Expr, RequestError> {
        let is_selected = self.selection.is_some();
        let constants = parts.iter().map(|part| match part {
            Expr::Constant(value) => Some(value.clone().into()),
            _ => None,
        });
        Ok(match constants.collect::<Option<Vec<_>>>() {
            Some(constants) => Expr::Constant(Some(compose(
                cql_type,
                constants,
                is_selected,
                self.names.budget,
            )?)),
            None => Expr::Composite {
                cql_type: cql_type.clone(),
                parts,
                is_selected,
            },
        })
    }
}

/// Parses the text form of a tuple: components separated by colons, with `@` for null.
pub(super) fn tuple_of_text(cql_type: &CqlType, text: &str) -> Result<Bytes, RequestError> {
    let mut written = vec![String::new()];
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '\\' if chars.peek() == Some(&':') => written.last_mut().into_iter().for_each(|part| {
                part.extend(chars.next());
            }),
            ':' => written.push(String::new()),
            _ => written
                .last_mut()
                .into_iter()
                .for_each(|part| part.push(char)),
        }
    }
    let CqlType::Tuple(components) = cql_type.unfrozen() else {
        return parse_text(cql_type, text).map_err(of_value);
    };
    if written.len() > components.len() {
        return Err(invalid(format!(
            "Invalid tuple literal: too many elements. Type {} expects {} but got {}",
            cql_type.clone().frozen(),
            components.len(),
            written.len()
        )));
    }
    let parts = written.iter().zip(components.iter());
    let parts = parts.map(|(part, of)| match part.as_str() {
        "@" => Ok(None),
        part => tuple_of_text(of, part).map(Some),
    });
    Ok(encode_parts(
        cql_type,
        &parts.collect::<Result<Vec<_>, _>>()?,
    ))
}

/// Returns the name of the literal's kind for error messages. Fails if the receiver does not accept that kind.
fn kind_of(node: &InferredExpr<'_>, receiver: Receiver<'_>) -> Result<&'static str, RequestError> {
    let Receiver { name, cql_type } = receiver;
    match (node.written, cql_type.unfrozen()) {
        (Expression::List(_), CqlType::List(_)) => Ok("list"),
        (Expression::List(_), CqlType::Vector(..)) => Ok("vector"),
        (Expression::Set(_), CqlType::Set(_)) => Ok("set"),
        (Expression::MapOrUserType(_), CqlType::Map(..)) if !is_user_type(node.written) => {
            Ok("map")
        }
        (Expression::MapOrUserType(_), CqlType::UserType(_)) if is_user_type(node.written) => {
            Ok("user type")
        }
        // `{}` is the empty map, too.
        (Expression::Set(elements), CqlType::Map(..)) if elements.is_empty() => Ok("map"),
        (Expression::Tuple(_), CqlType::Tuple(_)) => Ok("tuple"),
        (Expression::List(_), _) => Err(invalid(format!(
            "Unexpected receiver type '{cql_type}'; only list and vector are expected"
        ))),
        (written, _) => {
            let kind = match written {
                Expression::Set(_) => "set",
                Expression::MapOrUserType(_) if is_user_type(written) => "user type",
                Expression::MapOrUserType(_) => "map",
                _ => "tuple type",
            };
            Err(invalid(format!(
                "Invalid {kind} literal for {name} of type {cql_type}"
            )))
        }
    }
}

/// Returns the error for a vector with the wrong number of elements, or a tuple with too many.
fn wrong_count(node: &InferredExpr<'_>, receiver: Receiver<'_>) -> RequestError {
    let Receiver { name, cql_type } = receiver;
    let given = node.parts.len();
    invalid(match cql_type.unfrozen() {
        CqlType::Vector(_, dimensions) => format!(
            "Invalid vector literal for {name} of type {cql_type}; expected {dimensions} elements, but given {given}"
        ),
        CqlType::Tuple(components) => format!(
            "Invalid tuple literal for {name}: too many elements. Type {cql_type} expects {} but got {given}",
            components.len()
        ),
        _ => format!("Invalid literal for {name} of type {cql_type}"),
    })
}
