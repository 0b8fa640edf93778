//! Compiles calls of functions and aggregates, and resolves their overloads.

use super::inference::{Fit, InferredExpr, choose, user_keyspace};
use super::{Compiler, Receiver, generic};
use crate::error::invalid;
use crate::expr::{AggregateFunction, AggregateSpec, Expr, Typed};
use crate::function::{AggregateKind, Function, Generic, Signature, signatures, user_signatures};
use crate::view::ViewMapping;
use quorate_cql::ast::{Expression, QualifiedName};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};

impl Compiler<'_> {
    pub(super) fn count_rows(&mut self) -> Result<Typed, RequestError> {
        self.aggregate(
            AggregateFunction::Native(AggregateKind::CountRows),
            None,
            Scalar::Bigint.into(),
        )
    }

    pub(super) fn call(
        &mut self,
        name: &QualifiedName,
        arguments: &[InferredExpr<'_>],
        receiver: Option<Receiver<'_>>,
    ) -> Result<Typed, RequestError> {
        let is_system = name.keyspace.as_ref().is_none_or(|of| of == "system");
        let known = if let Some(keyspace) = user_keyspace(name, self.table, self.names) {
            user_signatures(self.names.metadata, keyspace, &name.name)
        } else if !is_system {
            Vec::new()
        } else if let Some(kind) = AggregateKind::from_name(&name.name) {
            return self.aggregate_call(kind, &name.name, arguments);
        } else if let Some(function) = Generic::from_name(&name.name) {
            let signature = generic::signature(function, &name.name, arguments, receiver)?;
            return self.call_with(&name.name, &signature, arguments);
        } else {
            signatures(&name.name, self.table)
        };
        if known.is_empty() {
            let shown = match &name.keyspace {
                Some(keyspace) if !is_system => format!("{keyspace}.{}", name.name),
                _ => name.name.clone(),
            };
            return Err(invalid(if self.selection.is_some() {
                format!("Unknown function '{shown}'")
            } else {
                format!("Unknown function {shown} called")
            }));
        }
        let signature = resolve(&name.name, &known, arguments, receiver)?;
        match &signature.function {
            Function::User(routine) => self.user_call(routine, signature, arguments, receiver),
            Function::Token if self.table.view.is_some() => {
                let view = ViewMapping::of(self.names.metadata, self.table.id);
                let function = view.map_or(Function::Token, |view| {
                    Function::ViewToken(
                        view.normalized_key_types()
                            .map(Option::<&CqlType>::cloned)
                            .collect(),
                    )
                });
                self.call_with(
                    &name.name,
                    &Signature {
                        function,
                        ..signature.clone()
                    },
                    arguments,
                )
            }
            _ => self.call_with(&name.name, signature, arguments),
        }
    }

    pub(super) fn call_with(
        &mut self,
        name: &str,
        signature: &Signature,
        arguments: &[InferredExpr<'_>],
    ) -> Result<Typed, RequestError> {
        Ok(Typed {
            expr: Expr::Call {
                function: signature.function.clone(),
                name: name.to_owned(),
                arguments: self.arguments(name, signature, arguments)?,
                is_checked: self.is_checked(),
            },
            cql_type: signature.returns.clone(),
        })
    }

    pub(super) fn arguments(
        &mut self,
        name: &str,
        signature: &Signature,
        arguments: &[InferredExpr<'_>],
    ) -> Result<Vec<Expr>, RequestError> {
        let keyspace = signature.function.keyspace();
        let mut compiled = Vec::with_capacity(arguments.len());
        for (index, (argument, cql_type)) in arguments.iter().zip(&signature.arguments).enumerate()
        {
            let parameter = format!("arg{index}({keyspace}.{name})");
            let receiver = Receiver {
                name: &parameter,
                cql_type,
            };
            compiled.push(self.receive(argument, receiver)?);
        }
        Ok(compiled)
    }

    fn aggregate_call(
        &mut self,
        kind: AggregateKind,
        name: &str,
        arguments: &[InferredExpr<'_>],
    ) -> Result<Typed, RequestError> {
        let [argument] = arguments else {
            return Err(match kind {
                AggregateKind::Min | AggregateKind::Max => invalid(format!(
                    "Invalid number of arguments for function system.{name}(any)"
                )),
                AggregateKind::Sum | AggregateKind::Average => without_signature(name),
                AggregateKind::Count | AggregateKind::CountRows => invalid(format!(
                    "Invalid number of arguments in call to function system.{name}: 1 required but {} provided",
                    arguments.len()
                )),
            });
        };
        if self.selection.is_none() {
            return Err(invalid(
                "Aggregation function are not supported in the where clause",
            ));
        }
        if kind == AggregateKind::Count
            && let Expression::Literal(_) = argument.ungrouped()
        {
            // A constant is never null: every row counts.
            return self.count_rows();
        }
        let argument = self.inside_aggregate(|compiler| compiler.typed(argument, None))?;
        let Some(returns) = kind.returns(&argument.cql_type) else {
            return Err(without_signature(name));
        };
        self.aggregate(AggregateFunction::Native(kind), Some(argument), returns)
    }

    /// Compiles the arguments of an aggregate. Nested aggregates are rejected.
    pub(super) fn inside_aggregate<T>(
        &mut self,
        compile: impl FnOnce(&mut Self) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        if self.inside_aggregate {
            return Err(nested());
        }
        self.inside_aggregate = true;
        let compiled = compile(self);
        self.inside_aggregate = false;
        compiled
    }

    pub(super) fn aggregate(
        &mut self,
        kind: AggregateFunction,
        argument: Option<Typed>,
        cql_type: CqlType,
    ) -> Result<Typed, RequestError> {
        if self.inside_aggregate {
            return Err(nested());
        }
        let Some(selected) = &mut self.selection else {
            return Err(invalid(
                "Aggregation function are not supported in the where clause",
            ));
        };
        selected.aggregates.push(AggregateSpec { kind, argument });
        Ok(Typed {
            expr: Expr::Aggregate(selected.aggregates.len() - 1),
            cql_type,
        })
    }
}

/// Returns the overload that a call refers to, or an error if none or several match.
fn resolve<'s>(
    name: &str,
    known: &'s [Signature],
    arguments: &[InferredExpr<'_>],
    receiver: Option<Receiver<'_>>,
) -> Result<&'s Signature, RequestError> {
    let suitable = match choose(known, arguments, receiver.map(|receiver| receiver.cql_type)) {
        Ok(signature) => return Ok(signature),
        Err(suitable) => suitable,
    };
    if let [only] = known {
        return Err(unsuitable(name, only, arguments));
    }
    let shown = |list: &mut dyn Iterator<Item = &Signature>| {
        let list: Vec<String> = list.map(|signature| signature.shown(name)).collect();
        list.join(", ")
    };
    Err(invalid(if suitable.is_empty() {
        format!(
            "Invalid call to function {name}, none of its type signatures match (known type signatures: {})",
            shown(&mut known.iter())
        )
    } else {
        format!(
            "Ambiguous call to function {name} (can be matched by following signatures: {}): use type casts to disambiguate",
            shown(&mut suitable.into_iter())
        )
    }))
}

/// Returns the error for arguments that do not match a function's only signature.
fn unsuitable(name: &str, only: &Signature, arguments: &[InferredExpr<'_>]) -> RequestError {
    let mut pairs = arguments.iter().zip(&only.arguments).enumerate();
    let wrong = pairs.find(|(_, (argument, wanted))| argument.fit(wanted) == Fit::No);
    let keyspace = only.function.keyspace();
    invalid(match wrong {
        Some((index, (argument, wanted))) if arguments.len() == only.arguments.len() => format!(
            "Type error: {argument} cannot be passed as argument {index} of function {keyspace}.{name} of type {wanted}"
        ),
        _ => format!(
            "Invalid number of arguments in call to function {keyspace}.{name}: {} required but {} provided",
            only.arguments.len(),
            arguments.len()
        ),
    })
}

fn nested() -> RequestError {
    invalid("aggregate functions cannot be used as arguments of aggregate functions")
}

/// Returns the error for a call of `sum` or `avg` that matches no overload.
fn without_signature(name: &str) -> RequestError {
    let list: Vec<String> = Scalar::EVERY
        .into_iter()
        .filter(|cql_type| cql_type.is_numeric())
        .map(|cql_type| format!("system.{name} : ({cql_type}) -> {cql_type}"))
        .collect();
    invalid(format!(
        "Invalid call to function {name}, none of its type signatures match (known type signatures: {})",
        list.join(", ")
    ))
}
