//! Constants and methods that keep programs written for the first release of the driver compiling.
//!
//! In that release every scalar type was a variant of [`CqlType`], and the methods that are now on
//! [`Scalar`] were on `CqlType`. The driver re-exports both types, so these items are public API.

use crate::{CqlType, Scalar};
use std::borrow::Cow;

macro_rules! scalar_constants {
    ($($name:ident),*) => {
        #[expect(non_upper_case_globals, reason = "the constants replace enum variants")]
        impl CqlType {
            $(
                #[doc = concat!("Shorthand for [`Scalar::", stringify!($name), "`] as a `CqlType`.")]
                pub const $name: Self = Self::Scalar(Scalar::$name);
            )*

            /// All scalar types, in the order of their protocol codes.
            pub const EVERY: [Self; 20] = [$(Self::$name),*];
        }
    };
}

scalar_constants!(
    Ascii, Bigint, Blob, Boolean, Counter, Decimal, Double, Float, Int, Timestamp, Uuid, Text,
    Varint, Timeuuid, Inet, Date, Time, Smallint, Tinyint, Duration
);

impl CqlType {
    /// Returns the name of the type in CQL, the same text as `to_string`.
    pub fn name(&self) -> Cow<'static, str> {
        match self {
            Self::Scalar(scalar) => scalar.name().into(),
            composite => composite.to_string().into(),
        }
    }

    /// Returns the type's code in the native protocol. A vector has the code of a custom type, 0.
    pub fn code(&self) -> u16 {
        match self {
            Self::Scalar(scalar) => scalar.code(),
            Self::Vector(..) => 0x00,
            Self::List(_) => 0x20,
            Self::Map(..) => 0x21,
            Self::Set(_) => 0x22,
            Self::UserType(_) => 0x30,
            Self::Tuple(_) => 0x31,
            Self::Frozen(inner) => inner.code(),
        }
    }

    /// Returns the scalar type that has this code in the native protocol.
    pub fn from_code(code: u16) -> Option<Self> {
        Scalar::from_code(code).map(Self::Scalar)
    }

    /// Returns true for every scalar type except `duration`, and false for all other types.
    pub const fn is_orderable(&self) -> bool {
        matches!(self, Self::Scalar(scalar) if scalar.is_orderable())
    }

    /// Returns the frozen list of this type, or `None` if this type is not a scalar.
    pub fn list_of(&self) -> Option<Self> {
        self.scalar().map(|element| Self::list(element).frozen())
    }

    /// Parses a type name like [`Self::from_name`], but always returns collections as frozen.
    pub fn from_system_name(text: &str) -> Option<Self> {
        Self::from_name(text).map(Self::frozen)
    }
}
