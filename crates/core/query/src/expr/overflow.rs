//! Arithmetic that fails instead of wrapping around or becoming infinite, for the values that a transaction computes.

use crate::error::invalid;
use crate::function::{Function, Generic, MathFunction};
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::{ArithmeticOp, Scalar, arithmetic_type, cast, iter_parts};

/// Fails if `result`, which was computed from `a op b`, has wrapped around. The error quotes no value.
pub(crate) fn check_overflow(
    op: ArithmeticOp,
    a: (Scalar, &[u8]),
    b: (Scalar, &[u8]),
    result: &[u8],
) -> Result<(), RequestError> {
    let Some(cql_type) = arithmetic_type(op, a.0, b.0) else {
        return Ok(());
    };
    let error = || {
        invalid(format!(
            "The result of the '{op}' operation overflows type {cql_type}"
        ))
    };
    if !can_overflow(cql_type) {
        let fits = is_finite((cql_type, result)) || !is_finite(a) || !is_finite(b);
        return fits.then_some(()).ok_or_else(error);
    }
    let (a, b) = (integer(a.1), integer(b.1));
    let exact = match op {
        ArithmeticOp::Add => a.checked_add(b),
        ArithmeticOp::Subtract => a.checked_sub(b),
        ArithmeticOp::Multiply => a.checked_mul(b),
        ArithmeticOp::Divide => a.checked_div(b),
        ArithmeticOp::Remainder => a.checked_rem(b),
    };
    (exact == Some(integer(result)))
        .then_some(())
        .ok_or_else(error)
}

/// Fails if the `result` of a function is not what exact arithmetic gives, apart from rounding.
pub(super) fn check_call(
    function: &Function,
    name: &str,
    arguments: &[Option<Bytes>],
    result: &[u8],
) -> Result<(), RequestError> {
    let Some(Some(argument)) = arguments.first() else {
        return Ok(());
    };
    let (cql_type, fits) = match function {
        Function::Math(function, scalar) => {
            (*scalar, math_fits(*function, (*scalar, argument), result))
        }
        Function::Generic(call) if call.function == Generic::CollectionSum => {
            let parts = call
                .arguments
                .first()
                .and_then(|collection| iter_parts(collection, argument).ok());
            let (Some(scalar), Some(parts)) = (call.returns.scalar(), parts) else {
                return Ok(());
            };
            let mut elements = parts.filter_map(|(_, element)| element);
            let fits = if can_overflow(scalar) {
                elements.map(integer).sum::<i128>() == integer(result)
            } else {
                is_finite((scalar, result)) || elements.any(|element| !is_finite((scalar, element)))
            };
            (scalar, fits)
        }
        Function::Generic(call)
            if matches!(
                call.function,
                Generic::SimilarityCosine
                    | Generic::SimilarityEuclidean
                    | Generic::SimilarityDotProduct
            ) =>
        {
            let mut elements = arguments
                .iter()
                .flatten()
                .flat_map(|vector| vector.as_chunks::<{ size_of::<f32>() }>().0);
            let fits = is_finite((Scalar::Float, result))
                || elements.any(|element| !is_finite((Scalar::Float, element.as_slice())));
            (Scalar::Float, fits)
        }
        // The other functions compute no numbers, cannot leave the range of their arguments, or fail by themselves.
        _ => return Ok(()),
    };
    if fits {
        return Ok(());
    }
    Err(invalid(format!(
        "The result of function {name} overflows type {cql_type}, or is undefined"
    )))
}

fn math_fits(function: MathFunction, argument: (Scalar, &[u8]), result: &[u8]) -> bool {
    let scalar = argument.0;
    let is_float = matches!(scalar, Scalar::Float | Scalar::Double);
    if !is_float && !can_overflow(scalar) || !is_finite(argument) {
        return true;
    }
    let Some((before, after)) = double(argument).zip(double((scalar, result))) else {
        return true;
    };
    match function {
        MathFunction::Abs => after >= 0.0,
        // The result saturates at the bounds of an integer.
        MathFunction::Round => (before - after).abs() <= 1.0,
        _ if is_float => after.is_finite(),
        _ => {
            let exact = function.of_double(before);
            exact.is_finite() && exact.trunc() as i128 == integer(result)
        }
    }
}

/// Fails if the cast of a number has made it infinite, or has changed an integer by more than its fraction.
pub(super) fn check_cast(from: (Scalar, &[u8]), to: (Scalar, &[u8])) -> Result<(), RequestError> {
    if !from.0.is_numeric() || !to.0.is_numeric() || !can_overflow(to.0) && is_finite(to) {
        return Ok(());
    }
    let Some((before, after)) = double(from).zip(double(to)) else {
        return Ok(());
    };
    let fits = if !can_overflow(to.0) {
        !is_finite(from)
    } else if matches!(from.0, Scalar::Float | Scalar::Double) {
        before.trunc() as i128 == integer(to.1) && !before.is_nan()
    } else {
        // Wrapping around changes a number by far more than rounding does.
        (before - after).abs() <= 1.0 + after.abs() * f64::EPSILON
    };
    if fits {
        return Ok(());
    }
    Err(invalid(format!(
        "The result of the cast overflows type {}",
        to.0
    )))
}

/// Returns whether a type is an integer of fixed width.
pub(crate) const fn can_overflow(scalar: Scalar) -> bool {
    matches!(
        scalar,
        Scalar::Tinyint | Scalar::Smallint | Scalar::Int | Scalar::Bigint
    )
}

fn double((scalar, wire): (Scalar, &[u8])) -> Option<f64> {
    let wire = cast(scalar, Scalar::Double, wire).ok()?;
    wire.first_chunk().copied().map(f64::from_be_bytes)
}

/// Returns whether a value is neither infinite nor NaN.
fn is_finite(value: (Scalar, &[u8])) -> bool {
    !matches!(value.0, Scalar::Float | Scalar::Double) || double(value).is_none_or(f64::is_finite)
}

/// Decodes an integer of at most eight bytes.
fn integer(wire: &[u8]) -> i128 {
    let is_negative = wire.first().is_some_and(|first| *first >= 0x80);
    wire.iter().fold(-i128::from(is_negative), |number, byte| {
        number << 8 | i128::from(*byte)
    })
}
