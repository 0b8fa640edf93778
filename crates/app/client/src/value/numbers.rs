//! Conversions of `decimal` and `varint`, for the optional features.

use super::{FromValue, ToValue, Value, cannot_bind, check_scalar, type_error};
use quorate_value::{CqlType, Scalar, Value as ScalarValue};

#[cfg(feature = "num-bigint")]
impl ToValue for num_bigint::BigInt {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        if *cql_type != Scalar::Varint {
            return Err(cannot_bind::<Self>(cql_type));
        }
        Ok(self.to_signed_bytes_be().into())
    }
}

#[cfg(feature = "num-bigint")]
impl FromValue for num_bigint::BigInt {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Varint], "a varint")
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match ScalarValue::from_value(value, cql_type) {
            Ok(ScalarValue::Varint(number)) => Ok(number),
            _ => type_error("a varint", value, cql_type),
        }
    }
}

#[cfg(feature = "bigdecimal")]
impl ToValue for bigdecimal::BigDecimal {
    fn to_cql_value(&self, cql_type: &CqlType) -> Result<Value, String> {
        if *cql_type != Scalar::Decimal {
            return Err(cannot_bind::<Self>(cql_type));
        }
        let (unscaled, scale) = self.as_bigint_and_exponent();
        let scale =
            i32::try_from(scale).map_err(|_| format!("the scale {scale} is out of range"))?;
        Ok(ScalarValue::Decimal { scale, unscaled }.into())
    }
}

#[cfg(feature = "bigdecimal")]
impl FromValue for bigdecimal::BigDecimal {
    fn check_cql_type(cql_type: &CqlType) -> Result<(), String> {
        check_scalar(cql_type, &[Scalar::Decimal], "a decimal")
    }

    fn from_value(value: &Value, cql_type: &CqlType) -> Result<Self, String> {
        match ScalarValue::from_value(value, cql_type) {
            Ok(ScalarValue::Decimal { scale, unscaled }) => Ok(Self::new(unscaled, scale.into())),
            _ => type_error("a decimal", value, cql_type),
        }
    }
}
