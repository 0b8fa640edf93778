//! Batches: several modifications sent as one request.

use crate::statement::Overrides;
use crate::{PreparedStatement, RequestOptions, Value, Values};
use quorate_proto::v1::batch_request::Kind;
use quorate_types::ConsistencyLevel;

/// A batch of INSERT, UPDATE and DELETE statements, sent as one request. Prefer
/// [`Client::cql_batch`](crate::Client::cql_batch), which prepares the statements.
///
/// A logged batch is applied completely or not at all, even if nodes fail partway. An unlogged batch
/// only saves round trips.
///
/// ```no_run
/// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// use quorate_client::Batch;
///
/// let batch = Batch::logged()
///     .statement("INSERT INTO shop.carts (user, item, count) VALUES (?, ?, ?)", ("ada", "tea", 2))
///     .statement("DELETE FROM shop.wishes WHERE user = ? AND item = ?", ("ada", "tea"));
/// client.batch(batch).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Batch {
    pub(crate) kind: Kind,
    pub(crate) entries: Vec<Entry>,
    pub(crate) options: RequestOptions,
    pub(crate) overrides: Overrides,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) statement: EntryStatement,
    pub(crate) values: Values,
}

#[derive(Debug, Clone)]
pub(crate) enum EntryStatement {
    Text(String),
    Prepared(PreparedStatement),
}

impl Batch {
    /// Creates an empty logged (atomic) batch.
    pub fn logged() -> Self {
        Self {
            kind: Kind::Logged,
            entries: Vec::new(),
            options: RequestOptions::default(),
            overrides: Overrides::default(),
        }
    }

    /// Creates an empty unlogged batch, which may be applied in part.
    pub fn unlogged() -> Self {
        Self {
            kind: Kind::Unlogged,
            ..Self::logged()
        }
    }

    /// Creates an empty counter batch, which may contain only counter updates.
    pub fn counter() -> Self {
        Self {
            kind: Kind::Counter,
            ..Self::logged()
        }
    }

    /// Adds an unprepared statement. Its values must be positional.
    #[must_use]
    pub fn statement(mut self, cql: impl Into<String>, values: impl Into<Values>) -> Self {
        self.entries.push(Entry {
            statement: EntryStatement::Text(cql.into()),
            values: values.into(),
        });
        self
    }

    /// Adds a prepared statement.
    #[must_use]
    pub fn prepared(mut self, statement: &PreparedStatement, values: impl Into<Values>) -> Self {
        self.push_prepared(statement, values);
        self
    }

    /// Adds a prepared statement in place, which is convenient in a loop.
    pub fn push_prepared(&mut self, statement: &PreparedStatement, values: impl Into<Values>) {
        self.entries.push(Entry {
            statement: EntryStatement::Prepared(statement.clone()),
            values: values.into(),
        });
    }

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

    /// Returns the number of statements.
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the batch has no statements.
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns whether every statement is prepared and idempotent.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.entries.iter().all(|entry| match &entry.statement {
            EntryStatement::Text(_) => false,
            EntryStatement::Prepared(statement) => statement.is_idempotent(),
        })
    }
}

impl Entry {
    /// Returns the values in marker order, because the batch message has no field for names.
    pub(crate) fn positional(&self) -> Result<Vec<Value>, String> {
        match (&self.values, &self.statement) {
            (Values::Positional(values), _) => Ok(values.clone()),
            (Values::Named(_), EntryStatement::Text(_)) => {
                Err("named values in a batch require a prepared statement".to_owned())
            }
            (Values::Named(_), EntryStatement::Prepared(statement)) => statement
                .markers()
                .iter()
                .enumerate()
                .map(|(position, marker)| {
                    self.values
                        .of_marker(position, &marker.name)
                        .cloned()
                        .ok_or_else(|| {
                            format!("no value was given for bind marker '{}'", marker.name)
                        })
                })
                .collect(),
        }
    }
}
