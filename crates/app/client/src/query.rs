//! Unprepared statements (`Query`) and per-request options (`RequestOptions`).

use crate::statement::Overrides;
use crate::{Operation, Values};
use bytes::Bytes;
use quorate_types::{ConsistencyLevel, HostId};
use std::time::Duration;

/// The options of one request. An unset option takes the client's default, or else the server's.
///
/// ```
/// use quorate_client::{ConsistencyLevel, RequestOptions};
///
/// let options = RequestOptions {
///     consistency: Some(ConsistencyLevel::Quorum),
///     receipt: true,
///     ..RequestOptions::default()
/// };
/// assert!(options.page_size.is_none());
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequestOptions {
    /// The consistency level.
    pub consistency: Option<ConsistencyLevel>,
    /// The consistency level of the Paxos phase of a lightweight transaction.
    pub serial_consistency: Option<ConsistencyLevel>,
    /// The number of rows per page.
    pub page_size: Option<u32>,
    /// The paging state of the previous page ([`QueryResult::paging_state`](crate::QueryResult)).
    pub paging_state: Option<Bytes>,
    /// The keyspace for unqualified names.
    pub keyspace: Option<String>,
    /// The write timestamp in microseconds, for statements without `USING TIMESTAMP`.
    pub timestamp: Option<i64>,
    /// Whether the response should include a [`Receipt`](crate::Receipt).
    pub receipt: bool,
    /// Whether the request is safe to retry. By default, this holds for reads and for prepared
    /// statements that the server reports as idempotent.
    pub idempotent: Option<bool>,
    /// The only node that may coordinate the request. By default, the driver chooses.
    pub coordinator: Option<HostId>,
    /// The timeout, including retries.
    pub timeout: Option<Duration>,
    /// An idempotency key, with which a counter update or lightweight transaction is applied at most
    /// once.
    pub operation: Option<Operation>,
}

/// A statement as text, with its values and options.
///
/// ```
/// use quorate_client::{Query, RequestOptions};
///
/// let query = Query::new("SELECT * FROM shop.carts WHERE user = ?")
///     .bind(("ada",))
///     .options(RequestOptions { page_size: Some(100), ..Default::default() });
/// # let _ = query;
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    pub(crate) cql: String,
    pub(crate) values: Values,
    pub(crate) options: RequestOptions,
    pub(crate) overrides: Overrides,
}

impl Query {
    /// Creates a query without values and with the client's default options.
    pub fn new(cql: impl Into<String>) -> Self {
        Self {
            cql: cql.into(),
            values: Values::default(),
            options: RequestOptions::default(),
            overrides: Overrides::default(),
        }
    }

    /// Binds the markers.
    #[must_use]
    pub fn bind(mut self, values: impl Into<Values>) -> Self {
        self.values = values.into();
        self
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

    /// Sets a staleness bound for a SELECT, from 1 ms to 24 hours. The result includes every write that
    /// was acknowledged more than `bound` before the read began. The consistency level still applies,
    /// so choose `One` or `LocalOne` to read from a single replica.
    #[must_use]
    pub const fn max_staleness(mut self, bound: Duration) -> Self {
        self.overrides.max_staleness = Some(bound);
        self
    }
}

impl From<&str> for Query {
    fn from(cql: &str) -> Self {
        Self::new(cql)
    }
}

impl From<String> for Query {
    fn from(cql: String) -> Self {
        Self::new(cql)
    }
}

/// Returns whether a statement changes nothing in the cluster. No other statement is known to be idempotent without
/// preparing it.
pub(crate) fn is_read_only(cql: &str) -> bool {
    begins_with(cql, &["select", "describe", "desc", "list", "use"])
}

/// Returns whether a statement reads or writes rows.
pub(crate) fn is_dml(cql: &str) -> bool {
    begins_with(cql, &["select", "insert", "update", "delete", "begin"])
}

/// Ignores whitespace and comments.
fn begins_with(cql: &str, keywords: &[&str]) -> bool {
    let word = first_word(cql);
    keywords
        .iter()
        .any(|keyword| word.eq_ignore_ascii_case(keyword))
}

fn first_word(cql: &str) -> &str {
    let mut rest = cql.trim_start();
    while !rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
        let after = if let Some(line) = rest.strip_prefix("--").or(rest.strip_prefix("//")) {
            line.split_once('\n').map(|(_, after)| after)
        } else if let Some(block) = rest.strip_prefix("/*") {
            block.split_once("*/").map(|(_, after)| after)
        } else {
            break;
        };
        rest = after.unwrap_or_default().trim_start();
    }
    let length = rest
        .bytes()
        .take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        .count();
    rest.get(..length).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_keyword_shows_whether_a_statement_is_read_only() {
        for reads in [
            "SELECT * FROM t",
            "  select count(*) from t",
            "-- all of them\nSELECT\n* FROM t",
            "/* one */ // two\n select(a) from t",
            "USE shop",
            "desc tables",
            "LIST ROLES",
        ] {
            assert!(is_read_only(reads), "{reads}");
        }
        for other in [
            "",
            "INSERT INTO selects (a) VALUES (1)",
            "selection",
            "-- SELECT",
            "/* SELECT",
            "BEGIN BATCH",
        ] {
            assert!(!is_read_only(other), "{other}");
        }
    }
}
