//! The native aggregates `count`, `min`, `max`, `sum` and `avg`, and the accumulators of all aggregates.

use super::{Runner, UserAccumulator};
use crate::error::invalid;
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::{Average, CqlType, Extreme, Resumable, Scalar, Sum};

/// A native aggregate function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    CountRows,
    Count,
    Min,
    Max,
    Sum,
    Average,
}

impl AggregateKind {
    pub(super) const NAMES: &[(&str, Self)] = &[
        ("count", Self::Count),
        ("min", Self::Min),
        ("max", Self::Max),
        ("sum", Self::Sum),
        ("avg", Self::Average),
    ];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        super::find(Self::NAMES, name)
    }

    /// Returns the result type for an argument type, or `None` if the aggregate does not accept it.
    pub(crate) fn returns(self, of: &CqlType) -> Option<CqlType> {
        match self {
            Self::CountRows | Self::Count => Some(Scalar::Bigint.into()),
            Self::Min | Self::Max => Some(of.clone()),
            Self::Sum | Self::Average => of.is_numeric().then(|| of.clone()),
        }
    }

    /// Returns an empty accumulator. `of` is the argument type, or `None` for `count(*)`.
    pub(crate) fn start(self, of: Option<&CqlType>) -> Result<Accumulator, RequestError> {
        let Some(of) = of else {
            return Ok(Accumulator::Count(0));
        };
        let numeric = || invalid(format!("Cannot add up values of type {of}"));
        Ok(match self {
            Self::CountRows | Self::Count => Accumulator::Count(0),
            Self::Min => Accumulator::Extreme(Extreme::min(of.clone())),
            Self::Max => Accumulator::Extreme(Extreme::max(of.clone())),
            Self::Sum => {
                let sum = of.scalar().and_then(Sum::new);
                Accumulator::Sum(sum.ok_or_else(numeric)?)
            }
            Self::Average => {
                let average = of.scalar().and_then(Average::new);
                Accumulator::Average(average.ok_or_else(numeric)?)
            }
        })
    }
}

/// The intermediate state of an aggregate.
#[derive(Debug, Clone)]
pub(crate) enum Accumulator {
    Count(i64),
    Extreme(Extreme),
    Sum(Sum),
    Average(Average),
    User(UserAccumulator),
}

impl Accumulator {
    /// Adds a non-null value or, for `count(*)`, a row.
    pub(crate) fn add(
        &mut self,
        wire: &[u8],
        runner: Option<&mut Runner>,
    ) -> Result<(), RequestError> {
        match self {
            Self::Count(count) => {
                *count = count.saturating_add(1);
                Ok(())
            }
            Self::Extreme(extreme) => {
                extreme.add(wire);
                Ok(())
            }
            Self::User(accumulator) => accumulator.add(wire, Runner::required(runner)?),
            Self::Sum(sum) => sum.add(wire).map_err(|error| invalid(error.to_string())),
            Self::Average(average) => average
                .add(wire)
                .map_err(|error| invalid(error.to_string())),
        }
    }

    /// Returns the size of the state.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Extreme(extreme) => extreme.finish().map_or(0, |value| value.len()),
            Self::User(accumulator) => accumulator.bytes(),
            Self::Count(_) | Self::Sum(_) | Self::Average(_) => self.state().len(),
        }
    }

    /// Adds rows that a replica has counted.
    pub(crate) fn add_rows(&mut self, rows: u64) {
        if let Self::Count(count) = self {
            *count = count.saturating_add_unsigned(rows);
        }
    }

    /// Serializes the state for [`Self::resume`].
    pub(crate) fn state(&self) -> Vec<u8> {
        match self {
            Self::Count(count) => count.to_be_bytes().to_vec(),
            Self::Extreme(extreme) => extreme.state(),
            Self::Sum(sum) => sum.state(),
            Self::Average(average) => average.state(),
            Self::User(accumulator) => accumulator.state(),
        }
    }

    /// Restores an empty accumulator to the state from an earlier page. Returns `None` if `state` is invalid.
    pub(crate) fn resume(self, state: &[u8]) -> Option<Self> {
        Some(match self {
            Self::Count(_) => Self::Count(i64::from_be_bytes(state.try_into().ok()?)),
            Self::Extreme(extreme) => Self::Extreme(extreme.resume(state)?),
            Self::Sum(sum) => Self::Sum(sum.resume(state)?),
            Self::Average(average) => Self::Average(average.resume(state)?),
            Self::User(accumulator) => Self::User(accumulator.resume(state)?),
        })
    }

    /// Returns the result of the aggregate.
    pub(crate) fn finish(
        &self,
        runner: Option<&mut Runner>,
    ) -> Result<Option<Bytes>, RequestError> {
        Ok(match self {
            Self::Count(count) => Some(Bytes::copy_from_slice(&count.to_be_bytes())),
            Self::Extreme(extreme) => extreme.finish(),
            Self::Sum(sum) => Some(sum.finish()),
            Self::Average(average) => Some(average.finish()),
            Self::User(accumulator) => accumulator.finish(Runner::required(runner)?)?,
        })
    }
}
