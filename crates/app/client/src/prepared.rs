//! Prepared statements, and the computation of a routing token from their bound values.

use crate::page::ColumnCache;
use crate::{ColumnSpec, Values};
use bytes::Bytes;
use quorate_types::Token;
use quorate_value::partition_key;
use std::sync::Arc;

/// A statement that is planned once and executed many times. It is cheap to clone, and stays valid on
/// every node and across restarts: the driver prepares it again on a node that does not know it.
#[derive(Debug, Clone)]
pub struct PreparedStatement {
    pub(crate) inner: Arc<Prepared>,
}

#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) id: Bytes,
    pub(crate) cql: String,
    /// The keyspace for unqualified names at the time of preparation.
    pub(crate) keyspace: String,
    pub(crate) markers: Vec<ColumnSpec>,
    pub(crate) marker_digest: u64,
    /// A name that several `?` markers have, so that they cannot be bound by name.
    pub(crate) ambiguous_marker: Option<String>,
    pub(crate) result_columns: Vec<ColumnSpec>,
    /// Positions of the markers that form the partition key. Empty unless markers cover the whole key.
    pub(crate) key_markers: Vec<usize>,
    pub(crate) idempotent: bool,
    pub(crate) reads: bool,
    pub(crate) conditional: bool,
    pub(crate) page_columns: ColumnCache,
}

impl PreparedStatement {
    /// Returns the statement ID, which is the same on every node.
    pub fn id(&self) -> &[u8] {
        &self.inner.id
    }

    /// Returns the CQL text.
    pub fn cql(&self) -> &str {
        &self.inner.cql
    }

    /// Returns the bind markers.
    pub fn markers(&self) -> &[ColumnSpec] {
        &self.inner.markers
    }

    /// Returns the columns of the result.
    pub fn result_columns(&self) -> &[ColumnSpec] {
        &self.inner.result_columns
    }

    /// Returns whether the statement is safe to execute twice.
    pub fn is_idempotent(&self) -> bool {
        self.inner.idempotent
    }

    /// Returns whether the statement is a SELECT.
    pub fn reads(&self) -> bool {
        self.inner.reads
    }

    /// Returns whether the statement is a lightweight transaction, a transaction, or a write to a transactional table.
    pub fn is_conditional(&self) -> bool {
        self.inner.conditional
    }

    /// Returns the keyspace of the statement's table, or `None` if no marker or result column belongs
    /// to a table.
    pub fn keyspace(&self) -> Option<&str> {
        let columns = self.inner.markers.iter().chain(&self.inner.result_columns);
        columns
            .map(|column| column.keyspace.as_str())
            .find(|keyspace| !keyspace.is_empty())
    }

    /// Returns the token of the partition that `values` select. Returns `None` if the partition key is
    /// incomplete or invalid; the server reports the error on execution.
    pub fn token(&self, values: &Values) -> Option<Token> {
        if self.inner.key_markers.is_empty() {
            return None;
        }
        let mut components = self.inner.key_markers.iter().map(|position| {
            let marker = self.inner.markers.get(*position)?;
            let value = values.of_marker(*position, &marker.name)?;
            value.to_wire(&marker.cql_type).ok().flatten()
        });
        if components.len() == 1 {
            let key = components.next()??;
            return (1..=usize::from(u16::MAX))
                .contains(&key.len())
                .then(|| Token::of_key(&key));
        }
        let components: Vec<Bytes> = components.collect::<Option<_>>()?;
        let slices: Vec<&[u8]> = components.iter().map(Bytes::as_ref).collect();
        let key = partition_key(&slices).ok()?;
        Some(Token::of_key(&key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;
    use quorate_value::Scalar;

    fn statement(markers: &[(&str, Scalar)], key_markers: &[usize]) -> PreparedStatement {
        let markers = markers.iter().map(|(name, scalar)| ColumnSpec {
            keyspace: "shop".to_owned(),
            table: "carts".to_owned(),
            name: (*name).to_owned(),
            cql_type: (*scalar).into(),
        });
        PreparedStatement {
            inner: Arc::new(Prepared {
                id: Bytes::from_static(&[7; 16]),
                cql: String::new(),
                keyspace: String::new(),
                markers: markers.collect(),
                marker_digest: 0,
                ambiguous_marker: None,
                result_columns: Vec::new(),
                key_markers: key_markers.to_vec(),
                idempotent: true,
                reads: true,
                conditional: false,
                page_columns: ColumnCache::default(),
            }),
        }
    }

    #[test]
    fn the_token_is_that_of_the_serialized_key() {
        let single = statement(&[("v", Scalar::Text), ("k", Scalar::Int)], &[1]);
        let values = Values::from(("x", 1));
        assert_eq!(
            single.token(&values),
            Some(Token::of_key(&[0, 0, 0, 1])),
            "one component is hashed bare"
        );
        let composite = statement(&[("b", Scalar::Text), ("a", Scalar::Int)], &[1, 0]);
        assert_eq!(
            composite.token(&Values::from(("x", 1))),
            Some(Token::of_key(&[0, 4, 0, 0, 0, 1, 0, 0, 1, b'x', 0])),
            "several are framed, in the key's order"
        );
        let named = Values::named([("k", Value::Integer(1)), ("v", Value::Null)]);
        assert_eq!(single.token(&named), single.token(&values));
    }

    #[test]
    fn a_key_that_is_not_bound_has_no_token() {
        let single = statement(&[("k", Scalar::Int)], &[0]);
        for values in [
            Values::from(()),
            Values::from((Value::Null,)),
            Values::from((Value::Unset,)),
            Values::from(("word",)),
        ] {
            assert_eq!(single.token(&values), None, "{values:?}");
        }
        let unbound = statement(&[("k", Scalar::Int)], &[]);
        assert_eq!(unbound.token(&Values::from((1,))), None);
    }
}
