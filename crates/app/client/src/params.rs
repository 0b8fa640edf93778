//! Binds Rust values to the markers of a prepared statement.

use crate::derive_support::bind_named;
use crate::{ColumnSpec, PreparedStatement, ToValue, Value, Values};
use std::collections::BTreeSet;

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

    /// Returns whether the values are matched to markers by name.
    fn is_by_name(&self) -> bool {
        false
    }
}

/// Returns a name that several `?` markers of the statement `text` have. A `?` has the name of its column, so binding by
/// name would give both markers of `SET v = ? ... IF v = ?` the same value.
pub(crate) fn ambiguous_marker<'a>(text: &str, markers: &'a [ColumnSpec]) -> Option<&'a str> {
    if !text.contains('?') {
        return None;
    }
    let text = text.to_lowercase().replace('"', "");
    let (mut seen, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    markers
        .iter()
        .map(|marker| marker.name.as_str())
        .filter(|name| !seen.insert(*name) && repeated.insert(*name))
        .find(|name| !text.contains(&format!(":{}", name.to_lowercase())))
}

/// Returns the values for the markers of a statement.
pub(crate) fn values_for(
    params: &dyn Params,
    statement: &PreparedStatement,
) -> Result<Vec<Value>, String> {
    match &statement.inner.ambiguous_marker {
        Some(name) if params.is_by_name() => Err(format!(
            "several ? markers have the name '{name}'; write :name for each, or bind a tuple"
        )),
        _ => params.to_values(statement.markers()),
    }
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

    fn is_by_name(&self) -> bool {
        P::is_by_name(self)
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

    fn is_by_name(&self) -> bool {
        matches!(self, Self::Named(_))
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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    #[derive(crate::Params)]
    struct Update {
        v: f64,
    }

    fn markers(scalar: Scalar) -> Vec<ColumnSpec> {
        let marker = ColumnSpec {
            keyspace: String::new(),
            table: String::new(),
            name: "v".to_owned(),
            cql_type: scalar.into(),
        };
        vec![marker]
    }

    #[test]
    fn one_field_is_bound_to_two_markers_only_if_the_statement_names_them() {
        let prepare = |text: &str| {
            let marker = crate::proto::Column {
                name: "v".to_owned(),
                r#type: "double".to_owned(),
                ..Default::default()
            };
            let response = crate::proto::PrepareResponse {
                markers: vec![marker; 2],
                ..Default::default()
            };
            crate::convert::prepared(text.to_owned(), String::new(), response).unwrap()
        };
        let update = Update { v: 1.0 };
        let error = values_for(&&update, &prepare("SET v = ? IF v = ?")).unwrap_err();
        assert!(
            error.starts_with("several ? markers have the name 'v'"),
            "{error}"
        );
        assert!(values_for(&update, &prepare("SET v = :V, w = '?' IF v != :v")).is_ok());
        assert!(values_for(&(1.0, 2.0), &prepare("SET v = ? IF v = ?")).is_ok());
    }

    #[test]
    fn finite_number_does_not_overflow_a_float() {
        let bind = |v, scalar| Update { v }.to_values(&markers(scalar));
        assert!(
            bind(-1e300, Scalar::Float)
                .unwrap_err()
                .ends_with("is out of range")
        );
        assert!(
            bind(f64::INFINITY, Scalar::Float).is_ok()
                && bind(0.1, Scalar::Float).is_ok()
                && bind(1e300, Scalar::Double).is_ok()
        );
    }
}
