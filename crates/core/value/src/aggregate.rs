//! Accumulators for the aggregate functions `sum`, `avg`, `min` and `max`.
//!
//! [`Sum`], [`Average`] and [`Extreme`] take one value at a time. Their intermediate state can be
//! saved as bytes and restored later.

use crate::arithmetic::wrapped;
use crate::decimal::{Decimal, TooLarge, fits};
use crate::{ArithmeticError, CqlType, Scalar, Value};
use bytes::Bytes;
use num_bigint::BigInt;
use std::cmp::Ordering;

/// The accumulator of `sum(...)`. The result has the input's type; integers wrap; the sum of no
/// rows is 0.
#[derive(Debug, Clone)]
pub struct Sum {
    cql_type: Scalar,
    total: Total,
}

/// A running total. It is exact except for floats.
#[derive(Debug, Clone)]
enum Total {
    /// Wide enough for 2^63 integers of 64 bits.
    Integer(i128),
    Float(KahanSum),
    Varint(BigInt),
    Decimal(Decimal),
}

/// A compensated (Kahan) sum of floats, which tracks the rounding error of each addition.
#[derive(Debug, Clone, Default)]
struct KahanSum {
    sum: f64,
    compensation: f64,
    /// The uncompensated sum, needed because compensation turns infinity into NaN.
    plain: f64,
}

impl KahanSum {
    fn add(&mut self, number: f64) {
        self.plain += number;
        let corrected = number - self.compensation;
        let sum = self.sum + corrected;
        self.compensation = (sum - self.sum) - corrected;
        self.sum = sum;
    }

    fn total(&self) -> f64 {
        if self.sum.is_nan() && self.plain.is_infinite() {
            self.plain
        } else {
            self.sum
        }
    }
}

fn too_large(function: &str, cql_type: Scalar) -> ArithmeticError {
    ArithmeticError::Failed {
        operation: format!("{function}({cql_type})"),
        reason: "the result has too many digits".to_owned(),
    }
}

fn decode(cql_type: Scalar, wire: &[u8]) -> Result<Option<Value>, ArithmeticError> {
    Ok(Value::decode(cql_type, wire)?)
}

impl Total {
    fn new(cql_type: Scalar) -> Option<Self> {
        Some(match cql_type {
            Scalar::Tinyint | Scalar::Smallint | Scalar::Int | Scalar::Bigint | Scalar::Counter => {
                Self::Integer(0)
            }
            Scalar::Float | Scalar::Double => Self::Float(KahanSum::default()),
            Scalar::Varint => Self::Varint(BigInt::ZERO),
            Scalar::Decimal => Self::Decimal(Decimal::zero()),
            _ => return None,
        })
    }

    fn add(&mut self, value: Value) -> Result<(), TooLarge> {
        match (self, value) {
            (Self::Float(total), Value::Float(number)) => total.add(number.into()),
            (Self::Float(total), Value::Double(number)) => total.add(number),
            (Self::Varint(total), Value::Varint(number)) => {
                *total += number;
                if !fits(total) {
                    return Err(TooLarge);
                }
            }
            (Self::Decimal(total), Value::Decimal { scale, unscaled }) => {
                *total = total.plus(&Decimal { scale, unscaled })?;
            }
            (Self::Integer(total), value) => {
                *total = total.wrapping_add(value.as_integer().unwrap_or(0).into());
            }
            (Self::Float(_) | Self::Varint(_) | Self::Decimal(_), _) => {}
        }
        Ok(())
    }
}

/// Converts a float total to a value of the input's type.
fn float_value(cql_type: Scalar, number: f64) -> Value {
    if cql_type == Scalar::Float {
        Value::Float(number as f32)
    } else {
        Value::Double(number)
    }
}

impl Sum {
    /// Creates an empty accumulator, or returns `None` if the type is not numeric.
    pub fn new(cql_type: Scalar) -> Option<Self> {
        let total = Total::new(cql_type)?;
        Some(Self { cql_type, total })
    }

    /// Adds a value. Empty values are skipped, like nulls.
    pub fn add(&mut self, wire: &[u8]) -> Result<(), ArithmeticError> {
        if let Some(value) = decode(self.cql_type, wire)? {
            let added = self.total.add(value);
            added.map_err(|TooLarge| too_large("sum", self.cql_type))?;
        }
        Ok(())
    }

    /// The sum's wire bytes.
    pub fn finish(&self) -> Bytes {
        match &self.total {
            Total::Integer(total) => wrapped(self.cql_type, *total as i64).encode(),
            Total::Float(total) => float_value(self.cql_type, total.total()).encode(),
            Total::Varint(total) => Value::Varint(total.clone()).encode(),
            Total::Decimal(total) => total.to_wire(),
        }
    }
}

/// The accumulator of `avg(...)`. The result has the input's type, so an average of integers is
/// truncated. The average of no rows is 0.
#[derive(Debug, Clone)]
pub struct Average {
    cql_type: Scalar,
    count: u64,
    total: Total,
    /// The sum of the floats multiplied by `SCALE`, used if the plain sum overflows.
    scaled: KahanSum,
}

/// 2^-64. Scaling by it is exact, except for floats that are negligible in a sum that overflows.
const SCALE: f64 = 1.0 / 18_446_744_073_709_551_616.0;

impl Average {
    /// Creates an empty accumulator, or returns `None` if the type is not numeric.
    pub fn new(cql_type: Scalar) -> Option<Self> {
        Some(Self {
            cql_type,
            count: 0,
            total: Total::new(cql_type)?,
            scaled: KahanSum::default(),
        })
    }

    /// Adds a value. Empty values are skipped, like nulls.
    pub fn add(&mut self, wire: &[u8]) -> Result<(), ArithmeticError> {
        let Some(value) = decode(self.cql_type, wire)? else {
            return Ok(());
        };
        self.count = self.count.saturating_add(1);
        match (&mut self.total, value) {
            // Keep a running average, so that each step rounds to the scale of its operands.
            (Total::Decimal(average), Value::Decimal { scale, unscaled }) => {
                let number = Decimal { scale, unscaled };
                let step = number
                    .minus(average)
                    .map(|distance| distance.divided_by_count(self.count));
                *average = step
                    .and_then(|step| average.plus(&step))
                    .map_err(|TooLarge| too_large("avg", self.cql_type))?;
                Ok(())
            }
            (total, value) => {
                match value {
                    Value::Float(number) => self.scaled.add(f64::from(number) * SCALE),
                    Value::Double(number) => self.scaled.add(number * SCALE),
                    _ => {}
                }
                let added = total.add(value);
                added.map_err(|TooLarge| too_large("avg", self.cql_type))
            }
        }
    }

    /// The average's wire bytes.
    pub fn finish(&self) -> Bytes {
        let count = self.count.max(1);
        match &self.total {
            Total::Integer(total) => {
                wrapped(self.cql_type, (total / i128::from(count)) as i64).encode()
            }
            Total::Float(total) => {
                let count = count as f64;
                let plain = total.total() / count;
                let average = if plain.is_finite() {
                    plain
                } else {
                    self.scaled.total() / count / SCALE
                };
                float_value(self.cql_type, average).encode()
            }
            Total::Varint(total) => Value::Varint(total / count).encode(),
            Total::Decimal(average) => average.to_wire(),
        }
    }
}

/// The accumulator of `min(...)` and `max(...)`, which use the type's sort order.
#[derive(Debug, Clone)]
pub struct Extreme {
    cql_type: CqlType,
    /// A new value replaces the current one if it compares to it like this.
    replaces: Ordering,
    found: Option<Bytes>,
}

impl Extreme {
    /// Creates an empty accumulator for `min`.
    pub fn min(cql_type: CqlType) -> Self {
        Self {
            cql_type,
            replaces: Ordering::Less,
            found: None,
        }
    }

    /// Creates an empty accumulator for `max`.
    pub fn max(cql_type: CqlType) -> Self {
        Self {
            cql_type,
            replaces: Ordering::Greater,
            found: None,
        }
    }

    /// Adds a value. Empty values are skipped, like nulls; an empty string or blob is not.
    pub fn add(&mut self, wire: &[u8]) {
        if wire.is_empty() && !self.cql_type.scalar().is_some_and(Scalar::is_textual) {
            return;
        }
        let better = match &self.found {
            Some(found) => self.cql_type.compare(wire, found) == self.replaces,
            None => true,
        };
        if better {
            self.found = Some(Bytes::copy_from_slice(wire));
        }
    }

    /// Returns the extreme value, or `None` (null) if there were no values.
    pub fn finish(&self) -> Option<Bytes> {
        self.found.clone()
    }
}

/// An accumulator whose intermediate state can be serialized and later restored.
pub trait Resumable: Sized {
    /// Returns the serialized state.
    fn state(&self) -> Vec<u8>;

    /// Restores a serialized state, or returns `None` if it is not valid for this accumulator.
    #[must_use]
    fn resume(self, state: &[u8]) -> Option<Self>;
}

impl Resumable for Sum {
    fn state(&self) -> Vec<u8> {
        self.total.state()
    }

    fn resume(mut self, state: &[u8]) -> Option<Self> {
        self.total.resume(state)?;
        Some(self)
    }
}

impl Resumable for Average {
    fn state(&self) -> Vec<u8> {
        let mut state = self.count.to_be_bytes().to_vec();
        self.scaled.put(&mut state);
        state.extend(self.total.state());
        state
    }

    fn resume(mut self, state: &[u8]) -> Option<Self> {
        let (count, state) = state.split_first_chunk()?;
        let (scaled, total) = KahanSum::take(state)?;
        self.count = u64::from_be_bytes(*count);
        self.scaled = scaled;
        self.total.resume(total)?;
        Some(self)
    }
}

impl Resumable for Extreme {
    fn state(&self) -> Vec<u8> {
        let found = self.found.as_ref();
        found.map_or_else(Vec::new, |found| [&[1], &found[..]].concat())
    }

    fn resume(mut self, state: &[u8]) -> Option<Self> {
        if let Some((_, found)) = state.split_first() {
            self.cql_type.validate(found).ok()?;
            self.found = Some(Bytes::copy_from_slice(found));
        }
        Some(self)
    }
}

impl KahanSum {
    fn put(&self, state: &mut Vec<u8>) {
        for number in [self.sum, self.compensation, self.plain] {
            state.extend_from_slice(&number.to_be_bytes());
        }
    }

    fn take(state: &[u8]) -> Option<(Self, &[u8])> {
        let (sum, state) = state.split_first_chunk()?;
        let (compensation, state) = state.split_first_chunk()?;
        let (plain, state) = state.split_first_chunk()?;
        let [sum, compensation, plain] =
            [sum, compensation, plain].map(|bytes| f64::from_be_bytes(*bytes));
        Some((
            Self {
                sum,
                compensation,
                plain,
            },
            state,
        ))
    }
}

impl Total {
    fn state(&self) -> Vec<u8> {
        match self {
            Self::Integer(total) => total.to_be_bytes().to_vec(),
            Self::Float(total) => {
                let mut state = Vec::new();
                total.put(&mut state);
                state
            }
            Self::Varint(total) => total.to_signed_bytes_be(),
            Self::Decimal(total) => total.to_wire().to_vec(),
        }
    }

    fn resume(&mut self, state: &[u8]) -> Option<()> {
        *self = match self {
            Self::Integer(_) => Self::Integer(i128::from_be_bytes(state.try_into().ok()?)),
            Self::Float(_) => match KahanSum::take(state)? {
                (total, []) => Self::Float(total),
                _ => return None,
            },
            Self::Varint(_) => {
                let total = BigInt::from_signed_bytes_be(state);
                Self::Varint(Some(total).filter(fits)?)
            }
            Self::Decimal(_) => Self::Decimal(Decimal::from_wire(state)?),
        };
        Some(())
    }
}

#[cfg(test)]
mod tests;
