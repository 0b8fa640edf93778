//! The arguments of [`Client::send`](crate::Client::send): bound statements, and the type that accepts
//! any kind of statement.

use crate::query::is_read_only;
use crate::{Batch, PreparedStatement, Query, RequestOptions, Values};
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// The options that builder methods set. They are separate from [`RequestOptions`], which cannot gain
/// fields and which `options()` replaces as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Overrides {
    pub(crate) consistency: Option<ConsistencyLevel>,
    pub(crate) receipt: bool,
    pub(crate) max_staleness: Option<Duration>,
    pub(crate) traceparent: Option<Box<str>>,
    /// The sum of the digests of the statements to which the driver has bound the values, or 0.
    pub(crate) marker_digest: u64,
    /// Whether all earlier attempts were refused for their digest, so that this one is not a retry.
    pub(crate) is_rebound: bool,
}

impl Overrides {
    /// Returns the request's own consistency level, if it has one.
    pub(crate) fn level(&self, options: &RequestOptions) -> Option<ConsistencyLevel> {
        self.consistency.or(options.consistency)
    }
}

/// A prepared statement with its values and options, from [`PreparedStatement::bind`].
#[derive(Debug, Clone)]
pub struct BoundStatement {
    pub(crate) statement: PreparedStatement,
    pub(crate) values: Values,
    pub(crate) options: RequestOptions,
    pub(crate) overrides: Overrides,
}

impl PreparedStatement {
    /// Binds the markers. Pass the result to [`Client::send`](crate::Client::send).
    pub fn bind(&self, values: impl Into<Values>) -> BoundStatement {
        BoundStatement {
            statement: self.clone(),
            values: values.into(),
            options: RequestOptions::default(),
            overrides: Overrides::default(),
        }
    }
}

impl BoundStatement {
    /// Sets the request options.
    #[must_use]
    pub fn options(mut self, options: RequestOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the consistency level. This takes precedence over [`RequestOptions::consistency`].
    #[must_use]
    pub const fn consistency(mut self, level: ConsistencyLevel) -> Self {
        self.overrides.consistency = Some(level);
        self
    }

    /// Requests a receipt, which [`Client::send`](crate::Client::send) also returns for an error.
    #[must_use]
    pub const fn with_receipt(mut self) -> Self {
        self.overrides.receipt = true;
        self
    }

    /// Links the request to a distributed trace. `header` is a W3C `traceparent` value; the node ignores an
    /// invalid one.
    #[must_use]
    pub fn traceparent(mut self, header: &str) -> Self {
        self.overrides.traceparent = Some(header.into());
        self
    }

    /// Sets a staleness bound for a SELECT, from 1 ms to 24 hours. The result includes every write that
    /// was acknowledged more than `bound` before the read began. The consistency level still applies,
    /// so choose `One` or `LocalOne` to read from a single replica.
    #[must_use]
    pub const fn max_staleness(mut self, bound: Duration) -> Self {
        self.overrides.max_staleness = Some(bound);
        self
    }
}

/// A [`Query`], a [`BoundStatement`], a [`Batch`] or CQL text.
#[derive(Debug, Clone)]
pub struct Statement {
    pub(crate) form: Form,
}

#[derive(Debug, Clone)]
pub(crate) enum Form {
    Query(Query),
    Bound(BoundStatement),
    Batch(Batch),
}

impl Statement {
    pub(crate) fn reads(&self) -> bool {
        match &self.form {
            Form::Query(query) => is_read_only(&query.cql),
            Form::Bound(bound) => bound.statement.reads(),
            Form::Batch(_) => false,
        }
    }
}

impl From<Query> for Statement {
    fn from(query: Query) -> Self {
        Self {
            form: Form::Query(query),
        }
    }
}

impl From<BoundStatement> for Statement {
    fn from(bound: BoundStatement) -> Self {
        Self {
            form: Form::Bound(bound),
        }
    }
}

impl From<Batch> for Statement {
    fn from(batch: Batch) -> Self {
        Self {
            form: Form::Batch(batch),
        }
    }
}

impl From<&str> for Statement {
    fn from(cql: &str) -> Self {
        Query::new(cql).into()
    }
}

impl From<String> for Statement {
    fn from(cql: String) -> Self {
        Query::new(cql).into()
    }
}
