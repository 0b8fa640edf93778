//! Evaluates partition key restrictions to a list of keys or a token range.

use super::product::KeyProduct;
use super::{End, Restriction, as_ref};
use crate::error::{invalid, of_value};
use crate::expr::{Expr, Scope};
use crate::sizes::VALUE_BYTES;
use crate::term::Bound;
use bytes::Bytes;
use quorate_cluster::{Column, TableSchema};
use quorate_types::{RequestError, Token, TokenRange};
use quorate_value::{partition_key, parts};
use std::cmp::Ordering;

/// The maximum size of a partition key, and of each component.
const KEY_BYTES_MAX: usize = 65_535;

/// The partitions that a WHERE selects.
#[derive(Debug, Clone)]
pub(crate) enum Partitions {
    /// Every component of the key has a value or a list of values.
    Keys {
        components: Vec<Restriction<Expr>>,
        /// An additional restriction on the token of the keys.
        token: Option<Restriction<Expr>>,
    },
    /// All partitions whose token satisfies the restriction.
    Scan { token: Option<Restriction<Expr>> },
}

impl Partitions {
    pub(crate) const fn is_scan(&self) -> bool {
        matches!(self, Self::Scan { .. })
    }

    /// Returns whether any component is restricted by IN.
    pub(crate) fn has_in(&self) -> bool {
        match self {
            Self::Keys { components, .. } => {
                components.iter().any(|c| matches!(c, Restriction::In(_)))
            }
            Self::Scan { .. } => false,
        }
    }

    /// Returns the markers of the key columns, if each is restricted by `= ?`.
    pub(crate) fn markers(&self) -> Option<Vec<usize>> {
        let Self::Keys { components, .. } = self else {
            return None;
        };
        components
            .iter()
            .map(|component| match component {
                Restriction::Eq(Expr::Marker(index)) => Some(*index),
                Restriction::Eq(_) | Restriction::In(_) | Restriction::Slice { .. } => None,
            })
            .collect()
    }

    /// Returns the distinct partition keys, sorted by their columns' types.
    pub(crate) fn keys(
        &self,
        table: &TableSchema,
        scope: &mut Scope<'_>,
    ) -> Result<Vec<Bytes>, RequestError> {
        let Self::Keys { components, token } = self else {
            return Ok(Vec::new());
        };
        let columns = table.partition_key();
        if let ([column], [Restriction::Eq(value)], None) = (columns, &components[..], token) {
            let key = value_of(column, value, scope)?;
            check_key(&key)?;
            return Ok(vec![key]);
        }
        let mut tuples: Vec<Vec<Bytes>> = vec![Vec::with_capacity(columns.len())];
        let mut named = KeyProduct::ONE;
        for (column, component) in columns.iter().zip(components) {
            let values = values_of(column, component, scope)?;
            named = named.times(values.iter().map(Bytes::len))?;
            if values.len() > 1 {
                scope
                    .budget
                    .charge(named.bytes(VALUE_BYTES + columns.len() * size_of::<Bytes>()))?;
            }
            tuples = match values.as_slice() {
                [only] => {
                    for tuple in &mut tuples {
                        tuple.push(only.clone());
                    }
                    tuples
                }
                several => tuples
                    .iter()
                    .flat_map(|tuple| {
                        several.iter().map(move |value| {
                            let mut longer = tuple.clone();
                            longer.push(value.clone());
                            longer
                        })
                    })
                    .collect(),
            };
        }
        if tuples.len() > 1 {
            tuples = scope.budget.sorted(
                tuples,
                &|tuple| tuple.iter().map(Bytes::len).sum(),
                &|a, b| compare_keys(columns, a, b),
            )?;
            tuples.dedup();
        }
        let allowed = token_range(token.as_ref(), scope)?;
        let mut keys = Vec::with_capacity(tuples.len());
        for tuple in &tuples {
            let key = key_bytes(tuple)?;
            if tuple.len() > 1 {
                scope.budget.charge(key.len())?;
            }
            let inside = match allowed {
                TokenFilter::All => true,
                TokenFilter::Nothing => false,
                TokenFilter::Range(range) => range.contains(Token::of_key(&key)),
            };
            if inside {
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// Returns the token range to scan, or `None` if it is empty or the query is not a scan.
    pub(crate) fn range(&self, scope: &mut Scope<'_>) -> Result<Option<TokenRange>, RequestError> {
        let Self::Scan { token } = self else {
            return Ok(None);
        };
        Ok(match token_range(token.as_ref(), scope)? {
            TokenFilter::All => Some(TokenRange::FULL),
            TokenFilter::Nothing => None,
            TokenFilter::Range(range) => Some(range),
        })
    }
}

fn values_of(
    column: &Column,
    restriction: &Restriction<Expr>,
    scope: &mut Scope<'_>,
) -> Result<Vec<Bytes>, RequestError> {
    match restriction {
        Restriction::Eq(value) => Ok(vec![value_of(column, value, scope)?]),
        Restriction::In(values) => listed_values(column, values, scope),
        // Slices of key components make a scan with filters.
        Restriction::Slice { .. } => Ok(Vec::new()),
    }
}

/// Evaluates the values of an IN: the listed terms, or the elements of the list bound to its single marker.
pub(crate) fn listed_values(
    column: &Column,
    values: &[Expr],
    scope: &mut Scope<'_>,
) -> Result<Vec<Bytes>, RequestError> {
    listed(values, |value| value_of(column, value, scope))
}

/// Like [`listed_values`], but evaluates each term with `value_of`.
pub(crate) fn listed(
    values: &[Expr],
    mut value_of: impl FnMut(&Expr) -> Result<Bytes, RequestError>,
) -> Result<Vec<Bytes>, RequestError> {
    let [marker @ Expr::Elements(_, list)] = values else {
        return values.iter().map(value_of).collect();
    };
    let bytes = value_of(marker)?;
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let elements = parts(list, &bytes).map_err(of_value)?;
    let elements = elements.into_iter().filter_map(|(_, element)| element);
    Ok(elements.map(|element| bytes.slice_ref(element)).collect())
}

/// Evaluates the operand of a key column. Null and unset are errors.
pub(crate) fn value_of(
    column: &Column,
    value: &Expr,
    scope: &mut Scope<'_>,
) -> Result<Bytes, RequestError> {
    match value.term(scope)? {
        Bound::Value(bytes) => Ok(bytes),
        Bound::Null => Err(invalid(format!(
            "Invalid null value in condition for column {}",
            column.name
        ))),
        Bound::Unset => Err(invalid(format!(
            "Invalid unset value for column {}",
            column.name
        ))),
    }
}

fn compare_keys(columns: &[Column], a: &[Bytes], b: &[Bytes]) -> Ordering {
    let by_type = columns
        .iter()
        .zip(a.iter().zip(b))
        .map(|(column, (a, b))| column.cql_type.compare(a, b));
    // Values that compare equal can still be different keys: 1.0 and 1.00.
    by_type
        .fold(Ordering::Equal, Ordering::then)
        .then_with(|| a.cmp(b))
}

/// Serializes a partition key and checks its size.
pub(crate) fn key_bytes(components: &[Bytes]) -> Result<Bytes, RequestError> {
    if let Some(long) = components.iter().find(|c| c.len() > KEY_BYTES_MAX) {
        return Err(too_long(long.len()));
    }
    let key = if let [only] = components {
        only.clone()
    } else {
        let components: Vec<&[u8]> = components.iter().map(|c| &c[..]).collect();
        partition_key(&components).map_err(of_value)?
    };
    check_key(&key)?;
    Ok(key)
}

/// Checks the size of a serialized partition key.
#[inline]
pub(crate) fn check_key(key: &[u8]) -> Result<(), RequestError> {
    match key.len() {
        0 => Err(invalid("Key may not be empty")),
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(too_long(bytes)),
    }
}

fn too_long(bytes: usize) -> RequestError {
    invalid(format!(
        "Key length of {bytes} is longer than maximum of {KEY_BYTES_MAX}"
    ))
}

/// The tokens that a `token(…)` restriction accepts.
#[derive(Debug, Clone, Copy)]
enum TokenFilter {
    All,
    Nothing,
    Range(TokenRange),
}

fn token_range(
    restriction: Option<&Restriction<Expr>>,
    scope: &mut Scope<'_>,
) -> Result<TokenFilter, RequestError> {
    let (start, end) = match restriction {
        None => return Ok(TokenFilter::All),
        Some(Restriction::Eq(value)) => {
            let raw = raw_token(value, scope)?;
            return Ok(if raw == i64::MIN {
                TokenFilter::Nothing
            } else {
                TokenFilter::Range(TokenRange::only(Token::new(raw)))
            });
        }
        // The grammar has no IN for token().
        Some(Restriction::In(_)) => return Ok(TokenFilter::Nothing),
        Some(Restriction::Slice { start, end }) => (start, end),
    };
    // The smallest integer is not a valid token. As a bound, it means unbounded.
    let after = match bound(as_ref(start), scope)? {
        None | Some((i64::MIN, _)) => i64::MIN,
        Some((raw, inclusive)) => raw - i64::from(inclusive),
    };
    let last = match bound(as_ref(end), scope)? {
        None | Some((i64::MIN, _)) => i64::MAX,
        Some((raw, true)) => raw,
        Some((raw, false)) => raw - 1,
    };
    let range = (last > i64::MIN)
        .then(|| TokenRange::new(after, Token::new(last)))
        .flatten();
    Ok(range.map_or(TokenFilter::Nothing, TokenFilter::Range))
}

fn bound(end: End<&Expr>, scope: &mut Scope<'_>) -> Result<Option<(i64, bool)>, RequestError> {
    match end {
        None => Ok(None),
        Some((value, inclusive)) => Ok(Some((raw_token(value, scope)?, inclusive))),
    }
}

fn raw_token(value: &Expr, scope: &mut Scope<'_>) -> Result<i64, RequestError> {
    match value.term(scope)? {
        Bound::Value(bytes) => bytes[..]
            .try_into()
            .map(i64::from_be_bytes)
            .map_err(|_| invalid("Invalid null token value")),
        Bound::Null => Err(invalid("Invalid null token value")),
        Bound::Unset => Err(invalid("Invalid unset value for partition key token")),
    }
}
