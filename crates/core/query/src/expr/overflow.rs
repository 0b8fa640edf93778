//! Arithmetic that fails instead of wrapping around, for the values that a transaction computes.

use crate::error::invalid;
use quorate_types::RequestError;
use quorate_value::{ArithmeticOp, Scalar, arithmetic_type, cast};

/// Fails if `result`, which was computed from `a op b`, has wrapped around. The error quotes no value.
pub(crate) fn check_overflow(
    op: ArithmeticOp,
    a: (Scalar, &[u8]),
    b: (Scalar, &[u8]),
    result: &[u8],
) -> Result<(), RequestError> {
    let Some(cql_type) = arithmetic_type(op, a.0, b.0).filter(|scalar| can_overflow(*scalar))
    else {
        return Ok(());
    };
    let (a, b) = (integer(a.1), integer(b.1));
    let exact = match op {
        ArithmeticOp::Add => a.checked_add(b),
        ArithmeticOp::Subtract => a.checked_sub(b),
        ArithmeticOp::Multiply => a.checked_mul(b),
        ArithmeticOp::Divide => a.checked_div(b),
        ArithmeticOp::Remainder => a.checked_rem(b),
    };
    if exact == Some(integer(result)) {
        return Ok(());
    }
    Err(invalid(format!(
        "The result of the '{op}' operation overflows type {cql_type}"
    )))
}

/// Fails if the cast of a number to an integer has changed it by more than its fraction.
pub(super) fn check_cast(from: (Scalar, &[u8]), to: (Scalar, &[u8])) -> Result<(), RequestError> {
    if !from.0.is_numeric() || !can_overflow(to.0) {
        return Ok(());
    }
    let double = |(scalar, wire): (Scalar, &[u8])| {
        let wire = cast(scalar, Scalar::Double, wire).ok()?;
        wire.first_chunk().copied().map(f64::from_be_bytes)
    };
    let Some((before, after)) = double(from).zip(double(to)) else {
        return Ok(());
    };
    let fits = if matches!(from.0, Scalar::Float | Scalar::Double) {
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

/// Decodes an integer of at most eight bytes.
fn integer(wire: &[u8]) -> i128 {
    let is_negative = wire.first().is_some_and(|first| *first >= 0x80);
    wire.iter().fold(-i128::from(is_negative), |number, byte| {
        number << 8 | i128::from(*byte)
    })
}
