//! `exp`, `log` and `log10` of decimals, to 32 digits.
//!
//! They are computed in fixed point, on integers scaled by 10^60.

use crate::decimal::{Decimal, TooLarge};
use crate::{InvalidValue, Value};
use num_bigint::{BigInt, Sign};

/// Number of fractional digits of the fixed-point representation.
const PLACES: u32 = 60;
/// Digits of a result.
const PRECISION: i64 = 32;
/// The exponent of the largest result.
const EXPONENT_MAX: i64 = 100_000;

/// An exponential or logarithmic function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exponential {
    /// e to the power of the argument.
    Exp,
    /// The logarithm to the base e.
    Log,
    /// The logarithm to the base 10.
    Log10,
}

/// Applies `function` to a decimal or varint. For a varint, the result is truncated to an integer.
///
/// # Errors
/// Fails if the value is of another type or outside the function's domain, or if the result has too
/// many digits.
pub fn exponential(function: Exponential, value: &Value) -> Result<Value, InvalidValue> {
    let (number, is_whole) = match value {
        Value::Varint(number) => (Decimal::from(number.clone()), true),
        Value::Decimal { scale, unscaled } => {
            let (scale, unscaled) = (*scale, unscaled.clone());
            (Decimal { scale, unscaled }, false)
        }
        _ => {
            return Err(InvalidValue("expected a decimal or varint".to_owned()));
        }
    };
    if function != Exponential::Exp && number.sign() != Sign::Plus {
        let name = match function {
            Exponential::Log10 => "Log10",
            _ => "Natural log",
        };
        return Err(InvalidValue(format!("{name} of number zero or less")));
    }
    let result = match function {
        Exponential::Exp => number.exponential(),
        Exponential::Log => number.natural_logarithm(),
        Exponential::Log10 => number.decimal_logarithm(),
    };
    let result = result.and_then(|result| {
        if is_whole {
            result.whole().map(Value::Varint)
        } else {
            Ok(result.into())
        }
    });
    result.map_err(|TooLarge| InvalidValue("the result has too many digits".to_owned()))
}

fn one() -> BigInt {
    BigInt::from(10).pow(PLACES)
}

/// Transcendental functions.
impl Decimal {
    /// Returns e to the power of `self`.
    pub(crate) fn exponential(&self) -> Result<Self, TooLarge> {
        if self.sign() == Sign::NoSign {
            return Ok(Self::from(BigInt::from(1)));
        }
        let (one, tenfold) = (one(), ln_of_ten());
        // From 10^6 on, the result has too many digits, or underflows to zero.
        let magnitude = self.magnitude().map_or(0, |magnitude| magnitude.exponent);
        if magnitude > 6 {
            return match self.sign() {
                Sign::Minus => Ok(Self::zero()),
                _ => Err(TooLarge),
            };
        }
        let scaled = self.fixed()?;
        // Range reduction: e^x = e^r * 10^n, where x = r + n * ln 10.
        let power = &scaled / &tenfold;
        let rest = scaled - &power * &tenfold;
        let (mut sum, mut term) = (one.clone(), one.clone());
        let mut count = 0_u32;
        while term.sign() != Sign::NoSign {
            count += 1;
            term = term * &rest / &one / count;
            sum += &term;
        }
        let power = i64::try_from(power).map_err(|_| TooLarge)?;
        if power.abs() > EXPONENT_MAX {
            return if power > 0 {
                Err(TooLarge)
            } else {
                Ok(Self::zero())
            };
        }
        Self::from_fixed(&sum, power)
    }

    /// The logarithm to the base e, of a number above zero.
    pub(crate) fn natural_logarithm(&self) -> Result<Self, TooLarge> {
        Self::from_fixed(&self.fixed_logarithm()?, 0)
    }

    /// The logarithm to the base 10, of a number above zero.
    pub(crate) fn decimal_logarithm(&self) -> Result<Self, TooLarge> {
        let logarithm = self.fixed_logarithm()? * one() / ln_of_ten();
        Self::from_fixed(&logarithm, 0)
    }

    fn fixed_logarithm(&self) -> Result<BigInt, TooLarge> {
        let magnitude = self.magnitude().ok_or(TooLarge)?;
        // Scale the digits to a mantissa from 1 to 10.
        let digits: String = magnitude
            .digits
            .iter()
            .take(PLACES as usize)
            .map(|digit| char::from(b'0' + digit))
            .collect();
        let digits = format!("{digits:0<width$}", width = PLACES as usize + 1);
        let mantissa = BigInt::parse_bytes(digits.as_bytes(), 10).ok_or(TooLarge)?;
        Ok(ln(&mantissa) + ln_of_ten() * (magnitude.exponent - 1))
    }

    /// Converts to fixed point, truncating.
    fn fixed(&self) -> Result<BigInt, TooLarge> {
        let power = i64::from(PLACES) - i64::from(self.scale);
        let factor = BigInt::from(10).pow(
            u32::try_from(power.unsigned_abs())
                .ok()
                .filter(|power| *power < 1 << 17)
                .ok_or(TooLarge)?,
        );
        Ok(if power >= 0 {
            &self.unscaled * factor
        } else {
            &self.unscaled / factor
        })
    }

    /// Converts a fixed-point number times 10^`power` to a decimal of `PRECISION` digits.
    fn from_fixed(fixed: &BigInt, power: i64) -> Result<Self, TooLarge> {
        if fixed.sign() == Sign::NoSign {
            return Ok(Self::zero());
        }
        let number = Self {
            scale: i32::try_from(i64::from(PLACES) - power).map_err(|_| TooLarge)?,
            unscaled: fixed.clone(),
        };
        number.rounded_to(PRECISION)
    }
}

fn ln_of_ten() -> BigInt {
    ln(&(one() * 10))
}

/// The logarithm of a number from 1 to 10.
fn ln(number: &BigInt) -> BigInt {
    let one = one();
    // ln x is 2 (z + z³/3 + z⁵/5 + …) where z is (x - 1) / (x + 1).
    let quotient = (number - &one) * &one / (number + &one);
    let square = &quotient * &quotient / &one;
    let (mut sum, mut power, mut count) = (BigInt::ZERO, quotient, 1_u32);
    while power.sign() != Sign::NoSign {
        sum += &power / count;
        power = power * &square / &one;
        count += 2;
    }
    sum * 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Decimal {
        Decimal::parse(text).unwrap()
    }

    #[test]
    fn exp_and_log_are_correct_to_32_digits() {
        for (number, expected) in [
            ("0", "1"),
            ("1", "2.7182818284590452353602874713527"),
            ("2.50", "12.182493960703473438070175951168"),
            ("-5.5", "0.0040867714384640669934647026847208"),
            ("100", "2.6881171418161354484126255515800E+43"),
        ] {
            let result = of(number).exponential().unwrap();
            assert_eq!(result.to_string(), expected, "exp({number})");
        }
        for (number, expected) in [
            ("2.50", "0.91629073187415506518352721176801"),
            ("10", "2.3025850929940456840179914546844"),
            ("1", "0"),
        ] {
            let result = of(number).natural_logarithm().unwrap();
            assert_eq!(result.to_string(), expected, "log({number})");
        }
        let log = |text: &str| of(text).decimal_logarithm().unwrap();
        assert_eq!(
            log("2.50").to_string(),
            "0.39794000867203760957252221055101"
        );
        for (number, expected) in [("100", "2"), ("0.001", "-3"), ("1e30", "30")] {
            assert!(
                log(number).compare(&of(expected)).is_eq(),
                "log10({number})"
            );
        }
    }

    #[test]
    fn exp_of_huge_argument_fails_or_underflows() {
        assert_eq!(of("1e9").exponential(), Err(TooLarge));
        assert_eq!(of("300000").exponential(), Err(TooLarge));
        assert_eq!(of("-1e2000000000").exponential(), Ok(Decimal::zero()));
    }
}
