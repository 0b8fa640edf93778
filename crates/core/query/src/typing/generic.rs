//! Derives the signatures of generic functions from the types of their arguments or of their receiver.

use super::Receiver;
use super::inference::{InferredExpr, InferredType};
use crate::error::invalid;
use crate::function::{Function, Generic, GenericCall, Signature};
use quorate_cql::ast::Expression;
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};

/// A constraint on the type of a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Parameter {
    Any,
    Collection,
    SetOrList,
    Numbers,
    Map,
    Vector,
    Text,
    /// The same type as the first argument.
    Same,
    Fixed(Scalar),
}

/// Returns a function's parameters, the number of required ones, and their description for error messages.
const fn parameters(function: Generic) -> (&'static [Parameter], usize, &'static str) {
    use Parameter::{Any, Collection, Fixed, Map, Numbers, Same, SetOrList, Text, Vector};
    const INT: Parameter = Fixed(Scalar::Int);
    const TEXT: Parameter = Fixed(Scalar::Text);
    match function {
        Generic::MapKeys | Generic::MapValues => (&[Map], 1, "map"),
        Generic::CollectionCount => (&[Collection], 1, "collection"),
        Generic::CollectionMin | Generic::CollectionMax => (&[SetOrList], 1, "set_or_list"),
        Generic::CollectionSum | Generic::CollectionAvg => (&[Numbers], 1, "numeric_set_or_list"),
        Generic::SimilarityCosine
        | Generic::SimilarityEuclidean
        | Generic::SimilarityDotProduct => {
            (&[Vector, Vector], 2, "vector<float, n>, vector<float, n>")
        }
        Generic::MaskNull | Generic::MaskDefault | Generic::ToJson => (&[Any], 1, "any"),
        Generic::MaskReplace => (&[Any, Same], 2, "any, same"),
        Generic::MaskInner | Generic::MaskOuter => (
            &[Text, INT, INT, TEXT],
            3,
            "[text|varchar|ascii], int, int, [text]",
        ),
        Generic::MaskHash => (&[Any, TEXT], 1, "any, [text]"),
        Generic::FromJson => (&[TEXT], 1, "text"),
    }
}

/// Returns the signature of one call.
pub(super) fn signature(
    function: Generic,
    name: &str,
    arguments: &[InferredExpr<'_>],
    receiver: Option<Receiver<'_>>,
) -> Result<Signature, RequestError> {
    let (parameters, least, shown) = parameters(function);
    if arguments.len() < least || arguments.len() > parameters.len() {
        return Err(invalid(format!(
            "Invalid number of arguments for function system.{name}({shown})"
        )));
    }
    let cannot_infer = |argument: &InferredExpr<'_>| {
        invalid(format!(
            "Cannot infer type of argument {argument} in call to function system.{name}({shown}): use type casts to disambiguate"
        ))
    };
    let mut types: Vec<CqlType> = Vec::with_capacity(arguments.len());
    for (argument, parameter) in arguments.iter().zip(parameters) {
        let own = argument.own.cql_type();
        let cql_type = match (parameter, own) {
            (Parameter::Fixed(scalar), own) => {
                let wanted = CqlType::Scalar(*scalar);
                if argument.fit(&wanted) == super::Fit::No {
                    let own = own.map_or_else(String::new, |own| own.to_string());
                    return Err(invalid(format!(
                        "Function system.{name} requires an argument of type {scalar}, but found argument {argument} of type {own}"
                    )));
                }
                wanted
            }
            (Parameter::Same, _) => {
                let first = types
                    .first()
                    .cloned()
                    .ok_or_else(|| cannot_infer(argument))?;
                if argument.fit(&first) == super::Fit::No {
                    return Err(invalid(format!(
                        "Type error: {argument} cannot be passed as argument {} of function system.{name} of type {first}",
                        types.len()
                    )));
                }
                first
            }
            (Parameter::Vector, own) => vector(name, argument, own, arguments)?,
            (Parameter::Any, None) => match receiver {
                // A masking function returns the type of its argument.
                Some(receiver) if function != Generic::ToJson => receiver.cql_type.clone(),
                _ => return Err(cannot_infer(argument)),
            },
            (_, None) => return Err(cannot_infer(argument)),
            (parameter, Some(own)) => {
                if let Some(required) = unmet_requirement(*parameter, &own) {
                    return Err(invalid(format!(
                        "Function system.{name} requires {required}, but found argument {argument} of type {own}"
                    )));
                }
                own
            }
        };
        types.push(cql_type);
    }
    let first = types.first().ok_or_else(|| invalid("no argument"))?;
    let returns = return_type(function, name, first, receiver)?;
    Ok(Signature {
        arguments: types.clone(),
        returns: returns.clone(),
        function: Function::Generic(Box::new(GenericCall {
            function,
            arguments: types,
            returns,
        })),
    })
}

/// Returns the result type of a call whose first argument has the type `first`.
fn return_type(
    function: Generic,
    name: &str,
    first: &CqlType,
    receiver: Option<Receiver<'_>>,
) -> Result<CqlType, RequestError> {
    let element = |index| {
        first
            .part_type(index)
            .cloned()
            .unwrap_or(Scalar::Int.into())
    };
    Ok(match function {
        Generic::MapKeys => CqlType::set(element(0)).frozen(),
        Generic::MapValues => CqlType::list(element(1)).frozen(),
        Generic::CollectionCount => Scalar::Int.into(),
        Generic::CollectionMin
        | Generic::CollectionMax
        | Generic::CollectionSum
        | Generic::CollectionAvg => element(0),
        Generic::SimilarityCosine
        | Generic::SimilarityEuclidean
        | Generic::SimilarityDotProduct => Scalar::Float.into(),
        Generic::MaskHash => Scalar::Blob.into(),
        Generic::ToJson => Scalar::Text.into(),
        Generic::FromJson => match receiver {
            Some(receiver) => receiver.cql_type.clone(),
            None => {
                return Err(invalid(format!(
                    "{name}() cannot be used in the selection clause of a SELECT statement"
                )));
            }
        },
        Generic::MaskNull
        | Generic::MaskDefault
        | Generic::MaskReplace
        | Generic::MaskInner
        | Generic::MaskOuter => first.clone(),
    })
}

/// Returns a description of the parameter's requirement if the type does not meet it.
fn unmet_requirement(parameter: Parameter, own: &CqlType) -> Option<&'static str> {
    let unfrozen = own.unfrozen();
    let is_list = matches!(unfrozen, CqlType::List(_) | CqlType::Set(_));
    let is_map = matches!(unfrozen, CqlType::Map(..));
    let (fits, required) = match parameter {
        Parameter::Collection => (is_list || is_map, "a collection argument"),
        Parameter::SetOrList => (is_list, "a set or list argument"),
        Parameter::Numbers => (
            is_list && own.part_type(0).is_some_and(CqlType::is_numeric),
            "a numeric set/list argument",
        ),
        Parameter::Map => (is_map, "a map argument"),
        Parameter::Text => (
            matches!(own.scalar(), Some(Scalar::Text | Scalar::Ascii)),
            "an argument of type [text|varchar|ascii]",
        ),
        Parameter::Any | Parameter::Vector | Parameter::Same | Parameter::Fixed(_) => (true, ""),
    };
    (!fits).then_some(required)
}

/// Returns the float vector type of an argument. A literal has as many dimensions as elements, and all
/// arguments must have the same number.
fn vector(
    name: &str,
    argument: &InferredExpr<'_>,
    own: Option<CqlType>,
    arguments: &[InferredExpr<'_>],
) -> Result<CqlType, RequestError> {
    let count_of = |argument: &InferredExpr<'_>| match (argument.written, argument.own.cql_type()) {
        (Expression::List(_), _) => u16::try_from(argument.parts.len()).ok(),
        (_, Some(CqlType::Vector(_, count))) => Some(count),
        _ => None,
    };
    let is_written = matches!(argument.written, Expression::List(_));
    let of_floats = match &own {
        Some(CqlType::Vector(element, _)) => **element == Scalar::Float,
        Some(_) => is_written,
        None => argument.own == InferredType::Open,
    };
    if !of_floats {
        let own = own.map_or_else(String::new, |own| own.to_string());
        return Err(invalid(format!(
            "Function system.{name} requires a float vector argument, but found argument {argument} of type {own}"
        )));
    }
    let mut counts = arguments.iter().filter_map(count_of);
    let Some(count) = counts.next() else {
        return Err(invalid(format!(
            "Cannot infer type of argument {argument} in call to function system.{name}: use type casts to disambiguate"
        )));
    };
    if counts.any(|other| other != count) {
        return Err(invalid(
            "All arguments must have the same vector dimensions",
        ));
    }
    Ok(CqlType::vector(Scalar::Float, count))
}
