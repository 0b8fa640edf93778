//! The list of tables with estimated sizes that `\dt+` shows.
//!
//! Each node reports its primary ranges in `system.size_estimates`, which every role may read. The sum over all nodes
//! counts each partition once. It is scaled up for the ranges of nodes that do not answer or have no replicas.

use crate::complete::normalize_identifier;
use crate::errors::ShellError;
use crate::format::printable;
use quorate_cli::table::{Alignment, plain};
use quorate_cli::units::Size;
use quorate_client::{Client, ClientError, HostId, Token};
use quorate_cql::{quote_string, tokens};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

const QUERY: &str = "SELECT keyspace_name, table_name, range_start, range_end, partitions_count, mean_partition_size \
    FROM system.size_estimates";

/// The estimates by keyspace and table.
type Estimates = BTreeMap<(String, String), Estimate>;

/// The data of one table in a part of the token ring.
#[derive(Debug, Clone, Copy, Default)]
struct Estimate {
    partitions: f64,
    bytes: f64,
    /// The size of the part, from 0 to 1.
    ring_fraction: f64,
}

impl Estimate {
    fn add(&mut self, other: Self) {
        self.partitions += other.partitions;
        self.bytes += other.bytes;
        self.ring_fraction += other.ring_fraction;
    }

    /// Scales an amount in this part to the whole ring.
    fn scale(self, amount: f64) -> u64 {
        let fraction = if self.ring_fraction > 0.0 {
            self.ring_fraction
        } else {
            1.0
        };
        (amount / fraction).round() as u64
    }
}

/// Returns the list of the tables that match `pattern`.
pub(crate) async fn table_sizes(
    client: &Client,
    pattern: &str,
    timeout: Duration,
) -> Result<String, ShellError> {
    let restriction = restriction(pattern, client.keyspace()).map_err(ShellError::Command)?;
    let view = client.cluster();
    let mut requests = JoinSet::new();
    for node in view.nodes.iter().filter(|node| node.up) {
        let cql = format!("{QUERY}{restriction}");
        requests.spawn(read_node(client.clone(), node.host_id, cql, timeout));
    }
    let mut totals = Estimates::new();
    let mut answers = 0;
    let mut last_error = None;
    while let Some(result) = requests.join_next().await {
        match result.map_err(|error| ShellError::command(error.to_string()))? {
            Ok(estimates) => {
                answers += 1;
                for (table, estimate) in estimates {
                    totals.entry(table).or_default().add(estimate);
                }
            }
            Err(error) => last_error = Some(error),
        }
    }
    match last_error {
        Some(error) if answers == 0 => Err(error.into()),
        _ => Ok(render(totals, answers, view.nodes.len())),
    }
}

/// Returns the WHERE clause for a pattern: nothing, `table`, `keyspace.table`, `keyspace.*` or `*.*`.
fn restriction(pattern: &str, current_keyspace: Option<String>) -> Result<String, String> {
    let words: Vec<&str> = tokens(pattern)
        .filter_map(|token| pattern.get(token.range))
        .collect();
    let (keyspace, table) = match words.as_slice() {
        [] => (current_keyspace, "*"),
        [table] => (current_keyspace, *table),
        ["*", ".", table] => (None, *table),
        [keyspace, ".", table] => (Some(normalize_identifier(keyspace)), *table),
        _ => return Err("expected \\dt+ [table | keyspace.table | keyspace.* | *.*]".to_owned()),
    };
    match (keyspace, table) {
        (None, "*") => Ok(String::new()),
        (None, _) => {
            Err("the table's keyspace is unknown; write keyspace.table or keyspace.*".to_owned())
        }
        (Some(keyspace), "*") => Ok(format!(
            " WHERE keyspace_name = {}",
            quote_string(&keyspace)
        )),
        (Some(keyspace), table) => Ok(format!(
            " WHERE keyspace_name = {} AND table_name = {}",
            quote_string(&keyspace),
            quote_string(&normalize_identifier(table))
        )),
    }
}

async fn read_node(
    client: Client,
    node: HostId,
    cql: String,
    timeout: Duration,
) -> Result<Estimates, ClientError> {
    let view = client.cluster();
    let mut rows = client
        .cql(cql)
        .coordinator(node)
        .timeout(timeout)
        .fetch_stream::<(String, String, String, String, i64, i64)>()
        .await?;
    let mut estimates = Estimates::new();
    while let Some((keyspace, table, start, end, partitions, mean_bytes)) = rows.try_next().await? {
        // A node in a datacenter without replicas reports its ranges as empty.
        let ring_fraction = match (start.parse::<i64>(), end.parse::<i64>()) {
            (Ok(start), Ok(end))
                if view
                    .replicas(&keyspace, Token::new(end))
                    .any(|replica| replica.host_id == node) =>
            {
                fraction_of_ring(start, end)
            }
            _ => 0.0,
        };
        estimates
            .entry((keyspace, table))
            .or_default()
            .add(Estimate {
                partitions: partitions as f64,
                bytes: partitions as f64 * mean_bytes as f64,
                ring_fraction,
            });
    }
    Ok(estimates)
}

/// Returns the size of a token range. A range with equal bounds is the whole ring.
fn fraction_of_ring(start: i64, end: i64) -> f64 {
    match end.wrapping_sub(start).cast_unsigned() {
        0 => 1.0,
        length => length as f64 / u64::MAX as f64,
    }
}

fn render(totals: Estimates, answers: usize, nodes: usize) -> String {
    if totals.is_empty() {
        return "No table matches.\n".to_owned();
    }
    let titles = [
        ("Keyspace", Alignment::Left),
        ("Table", Alignment::Left),
        ("Partitions", Alignment::Right),
        ("Size", Alignment::Right),
    ];
    let rows = totals.into_iter().map(|((keyspace, table), estimate)| {
        [
            printable(keyspace),
            printable(table),
            estimate.scale(estimate.partitions).to_string(),
            Size(estimate.scale(estimate.bytes)).to_string(),
        ]
    });
    format!(
        "\n{}\nEstimates for one copy of the data before compression, from {answers} of {nodes} nodes.\n\n",
        plain(titles, rows)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_selects_keyspace_and_table() {
        let clause = |pattern| restriction(pattern, Some("shop".to_owned())).unwrap();
        assert_eq!(clause(""), " WHERE keyspace_name = 'shop'");
        assert_eq!(clause("*.*"), "");
        assert_eq!(clause("Other.*"), " WHERE keyspace_name = 'other'");
        assert_eq!(
            clause("\"It's\""),
            " WHERE keyspace_name = 'shop' AND table_name = 'It''s'"
        );
        assert_eq!(restriction("", None), Ok(String::new()));
        assert!(
            restriction("carts", None)
                .unwrap_err()
                .contains("keyspace.table")
        );
        assert!(
            restriction("a b", None)
                .unwrap_err()
                .starts_with("expected")
        );
    }

    #[test]
    fn estimates_of_some_nodes_are_scaled_to_the_ring() {
        let mut estimate = Estimate::default();
        for (start, end) in [(0, 1 << 62), (i64::MAX, -(1 << 62))] {
            estimate.add(Estimate {
                partitions: 100.0,
                bytes: 1_024.0,
                ring_fraction: fraction_of_ring(start, end),
            });
        }
        let totals = Estimates::from([(("shop".to_owned(), "carts".to_owned()), estimate)]);
        let text = render(totals, 2, 4);
        assert!(
            text.contains("shop      carts         400  4.0 KiB\n"),
            "{text}"
        );
        assert!(text.contains("from 2 of 4 nodes"), "{text}");
    }
}
