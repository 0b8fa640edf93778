//! The math functions `abs`, `exp`, `log`, `log10` and `round`. Each returns its argument's type.

use crate::error::{invalid, of_value};
use bytes::Bytes;
use num_bigint::{BigInt, Sign};
use quorate_types::RequestError;
use quorate_value::{Exponential, Scalar, Value, exponential};

/// The NaN that Cassandra returns on x86-64. The sign of the C library's NaN depends on its version.
const LOG_OF_NEGATIVE: f64 = f64::from_bits(0xfff8 << 48);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MathFunction {
    Abs,
    Exp,
    Log,
    Log10,
    Round,
}

impl MathFunction {
    pub(super) const NAMES: &[(&str, Self)] = &[
        ("abs", Self::Abs),
        ("exp", Self::Exp),
        ("log", Self::Log),
        ("log10", Self::Log10),
        ("round", Self::Round),
    ];

    pub(super) fn from_name(name: &str) -> Option<Self> {
        super::find(Self::NAMES, name)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Abs => "abs",
            Self::Exp => "exp",
            Self::Log => "log",
            Self::Log10 => "log10",
            Self::Round => "round",
        }
    }

    pub(crate) fn of_double(self, number: f64) -> f64 {
        match self {
            Self::Abs => number.abs(),
            Self::Exp => number.exp(),
            Self::Log | Self::Log10 if number < 0.0 => LOG_OF_NEGATIVE,
            Self::Log => number.ln(),
            Self::Log10 => number.log10(),
            // Round half up, towards positive infinity, and saturate at a long, as Java does.
            Self::Round => (number + 0.5).floor() as i64 as f64,
        }
    }
}

/// Applies a function to a serialized value. The empty value stays empty. A result that does not fit an
/// integer type is truncated like a narrowing conversion in Java.
pub(super) fn compute(
    function: MathFunction,
    cql_type: Scalar,
    wire: &[u8],
) -> Result<Bytes, RequestError> {
    let Some(value) = Value::decode(cql_type, wire).map_err(of_value)? else {
        return Ok(Bytes::new());
    };
    let integer = |number: i64| -> Option<i64> {
        match function {
            MathFunction::Abs => Some(number.wrapping_abs()),
            MathFunction::Round => Some(number),
            MathFunction::Exp | MathFunction::Log | MathFunction::Log10 => None,
        }
    };
    let result = match value {
        Value::Tinyint(number) => Value::Tinyint(integer(i64::from(number)).map_or_else(
            || function.of_double(f64::from(number)) as i32 as i8,
            |n| n as i8,
        )),
        Value::Smallint(number) => Value::Smallint(integer(i64::from(number)).map_or_else(
            || function.of_double(f64::from(number)) as i32 as i16,
            |n| n as i16,
        )),
        Value::Int(number) => Value::Int(integer(i64::from(number)).map_or_else(
            || function.of_double(f64::from(number)) as i32,
            |n| n as i32,
        )),
        Value::Bigint(number) => Value::Bigint(
            integer(number).unwrap_or_else(|| function.of_double(number as f64) as i64),
        ),
        Value::Float(number) if function == MathFunction::Round => {
            Value::Float((f64::from(number) + 0.5).floor() as i32 as f32)
        }
        Value::Float(number) => Value::Float(function.of_double(f64::from(number)) as f32),
        Value::Double(number) => Value::Double(function.of_double(number)),
        Value::Varint(_) | Value::Decimal { .. } => exact(function, value)?,
        _ => {
            return Err(invalid(format!(
                "Function {} does not accept an argument of type {cql_type}",
                function.name()
            )));
        }
    };
    Ok(result.encode())
}

fn exact(function: MathFunction, value: Value) -> Result<Value, RequestError> {
    let function = match (function, value) {
        (MathFunction::Abs, Value::Varint(number)) => return Ok(Value::Varint(absolute(number))),
        (MathFunction::Abs, Value::Decimal { scale, unscaled }) => {
            let unscaled = absolute(unscaled);
            return Ok(Value::Decimal { scale, unscaled });
        }
        (MathFunction::Round, Value::Decimal { scale, unscaled }) => {
            return Ok(round_half_up(scale, unscaled));
        }
        (MathFunction::Abs | MathFunction::Round, value) => return Ok(value),
        (MathFunction::Exp, value) => (Exponential::Exp, value),
        (MathFunction::Log, value) => (Exponential::Log, value),
        (MathFunction::Log10, value) => (Exponential::Log10, value),
    };
    exponential(function.0, &function.1).map_err(of_value)
}

fn absolute(number: BigInt) -> BigInt {
    match number.sign() {
        Sign::Minus => -number,
        Sign::NoSign | Sign::Plus => number,
    }
}

/// Rounds to scale 0, with halves away from zero. A decimal that is far smaller than 1 becomes zero before any
/// power of ten is computed, so that a scale of two billion is cheap.
fn round_half_up(scale: i32, unscaled: BigInt) -> Value {
    let Ok(places) = u32::try_from(scale) else {
        // With a negative scale, the value is already an integer.
        return Value::Decimal { scale, unscaled };
    };
    let digits = unscaled.magnitude().bits() / 3 + 1;
    let rounded = if u64::from(places) > digits + 1 {
        BigInt::ZERO
    } else {
        let unit = BigInt::from(10).pow(places);
        let sign = unscaled.sign();
        let doubled = absolute(unscaled) * 2 + &unit;
        let whole: BigInt = doubled / (unit * 2);
        if sign == Sign::Minus { -whole } else { whole }
    };
    Value::Decimal {
        scale: 0,
        unscaled: rounded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logarithm_of_a_negative_number_has_the_same_bytes_in_every_build() {
        for function in [MathFunction::Log, MathFunction::Log10] {
            let float = compute(function, Scalar::Float, &(-1_f32).to_be_bytes());
            assert_eq!(*float.unwrap(), [0xff, 0xc0, 0, 0]);
            let double = compute(function, Scalar::Double, &(-1_f64).to_be_bytes());
            assert_eq!(*double.unwrap(), [0xff, 0xf8, 0, 0, 0, 0, 0, 0]);
        }
    }
}
