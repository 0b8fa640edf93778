//! The error of reading or writing a file.

use crate::datum::ROW_VALUES_MAX;
use parquet::errors::ParquetError;
use quorate_value::InvalidValue;
use std::io;

/// A failure to read or write Parquet. The message does not name the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

impl Error {
    pub(crate) fn new(message: &str) -> Self {
        Self(message.to_owned())
    }

    pub(crate) fn corrupt(cause: impl std::fmt::Display) -> Self {
        Self(format!("the file is corrupt: {cause}"))
    }

    pub(crate) fn malformed() -> Self {
        Self::corrupt("its footer or a page has an invalid structure")
    }

    pub(crate) fn too_large(subject: &str, limit_bytes: usize) -> Self {
        Self(format!(
            "{subject} is larger than {} MiB",
            limit_bytes >> 20
        ))
    }

    pub(crate) fn too_many_values() -> Self {
        Self(format!("a row has more than {ROW_VALUES_MAX} values"))
    }

    pub(crate) fn in_column(self, name: &str) -> Self {
        Self(format!("column {name}: {self}"))
    }
}

impl From<ParquetError> for Error {
    fn from(error: ParquetError) -> Self {
        Self(match error {
            ParquetError::General(text) | ParquetError::NYI(text) | ParquetError::EOF(text) => text,
            ParquetError::External(cause) => cause.to_string(),
            other => other.to_string(),
        })
    }
}

impl From<Error> for ParquetError {
    fn from(error: Error) -> Self {
        Self::External(Box::new(error))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<InvalidValue> for Error {
    fn from(error: InvalidValue) -> Self {
        Self(error.0)
    }
}

/// Runs a decoder of the `parquet` crate, some of which panic on corrupt input. The decoder must not
/// be used again after an error.
pub(crate) fn decoding<T>(decode: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Error> {
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(decode)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(ParquetError::NYI(text))) => Err(Error(format!("unsupported feature: {text}"))),
        Ok(Err(ParquetError::External(cause))) if cause.is::<Error>() => {
            Err(Error(cause.to_string()))
        }
        Ok(Err(error)) => Err(Error::corrupt(Error::from(error))),
        Err(_) => Err(Error::corrupt("its data cannot be decoded")),
    }
}
