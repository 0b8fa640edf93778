//! Binds Rust values to the markers of a prepared statement.

use crate::derive_support::bind_named;
use crate::{ColumnSpec, ToValue, Value, Values};

/// The values for all markers of a statement: a tuple, a struct with `#[derive(Params)]`, or [`Values`].
#[diagnostic::on_unimplemented(
    note = "bind a tuple, such as `(value,)`, or a struct with `#[derive(Params)]`"
)]
pub trait Params {
    /// Returns one value for each marker.
    ///
    /// # Errors
    /// A value is missing, unused or of the wrong type.
    fn to_values(&self, markers: &[ColumnSpec]) -> Result<Vec<Value>, String>;
}

pub(crate) fn bind(value: &dyn ToValue, marker: &ColumnSpec) -> Result<Value, String> {
    value
        .to_cql_value(&marker.cql_type)
        .map_err(|error| format!("bind marker '{}': {error}", marker.name))
}

fn bind_positional(fields: &[&dyn ToValue], markers: &[ColumnSpec]) -> Result<Vec<Value>, String> {
    if fields.len() != markers.len() {
        return Err(format!(
            "expected {} values for the bind markers, got {}",
            markers.len(),
            fields.len()
        ));
    }
    let mut values = Vec::with_capacity(markers.len());
    for (field, marker) in fields.iter().zip(markers) {
        values.push(bind(*field, marker)?);
    }
    Ok(values)
}

impl<P: Params + ?Sized> Params for &P {
    fn to_values(&self, markers: &[ColumnSpec]) -> Result<Vec<Value>, String> {
        P::to_values(self, markers)
    }
}

impl Params for Values {
    fn to_values(&self, markers: &[ColumnSpec]) -> Result<Vec<Value>, String> {
        match self {
            Self::Positional(values) => {
                let fields: Vec<_> = values.iter().map(|value| value as &dyn ToValue).collect();
                bind_positional(&fields, markers)
            }
            Self::Named(values) => {
                let fields: Vec<_> = values
                    .iter()
                    .map(|(name, value)| (name.as_str(), value as &dyn ToValue))
                    .collect();
                bind_named(&fields, markers)
            }
        }
    }
}

impl Params for () {
    fn to_values(&self, markers: &[ColumnSpec]) -> Result<Vec<Value>, String> {
        bind_positional(&[], markers)
    }
}

macro_rules! tuple {
    ($count:literal: $($name:ident $index:tt)+) => {
        impl<$($name: ToValue),+> Params for ($($name,)+) {
            fn to_values(&self, markers: &[ColumnSpec]) -> Result<Vec<Value>, String> {
                bind_positional(&[$(&self.$index),+], markers)
            }
        }
    };
}
for_tuples!(tuple);
