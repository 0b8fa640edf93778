//! The command line of `quorate changes`.

use crate::args::seconds;
use crate::words::unquoted;
use clap::{Args, ValueEnum};
use quorate_cli::access::{AccessArgs, HostArgs};
use quorate_client::ChangeStart;
use quorate_sink::Address;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// The arguments of `quorate changes`.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct ChangesArgs {
    /// A table that has cdc = true; as in CQL, only names in double quotes are case-sensitive
    #[arg(value_name = "KEYSPACE.TABLE", value_parser = table)]
    pub(super) table: Table,
    /// Where to begin without a cursor: now, oldest, or a time such as 2026-05-04T13:30:00Z
    #[arg(long, value_name = "START", default_value = "now", value_parser = start)]
    pub(super) from: ChangeStart,
    /// Without a cursor, print all stored rows, and then the changes since the scan began
    #[arg(long, conflicts_with = "from")]
    pub(super) initial_scan: bool,
    /// Save the position in this file after each page, and resume from it
    #[arg(long, value_name = "FILE")]
    pub(super) cursor_file: Option<PathBuf>,
    /// Print the position after each page, to store with the events
    #[arg(long)]
    pub(super) print_cursors: bool,
    /// Resume from a position that --print-cursors has printed
    #[arg(long, value_name = "CURSOR", conflicts_with = "cursor_file")]
    pub(super) cursor: Option<String>,
    /// Join this named consumer, creating it if needed
    #[arg(long, value_name = "NAME", conflicts_with_all = ["cursor_file", "print_cursors", "streams"])]
    pub(super) consumer: Option<String>,
    /// Lose the consumer's streams after this many seconds without progress
    #[arg(long, value_name = "SECONDS", requires = "consumer", value_parser = clap::value_parser!(u64).range(5..=3600))]
    pub(super) lease: Option<u64>,
    /// Print the resolved time at this interval
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) resolved: Option<u64>,
    /// Add the current contents of each changed row
    #[arg(long)]
    pub(super) rows: bool,
    /// Print only the primary key and these columns, such as state,total
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = column)]
    pub(super) columns: Vec<String>,
    /// Read only these streams, such as 0-3,6
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = streams)]
    pub(super) streams: Vec<RangeInclusive<u32>>,
    /// Exit after the writes that a quorum had acknowledged when the command started
    #[arg(long)]
    pub(super) stop_at_end: bool,
    #[command(flatten)]
    pub(super) sink: SinkArgs,
    #[command(flatten)]
    pub(super) nodes: HostArgs,
    #[command(flatten)]
    pub(super) access: AccessArgs,
    /// The connection timeout, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    pub(super) connect_timeout: Duration,
    /// Move to another node after this many seconds without a page or a heartbeat
    #[arg(long, value_name = "SECONDS", default_value = "20", value_parser = page_timeout)]
    pub(super) request_timeout: Duration,
    /// Fail after retrying for this many seconds without progress
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    pub(super) retry_timeout: Duration,
}

impl ChangesArgs {
    /// Returns whether the node must read the current rows.
    pub(super) const fn needs_rows(&self) -> bool {
        self.rows || self.sink.to.is_some() && (!self.sink.images || self.initial_scan)
    }
}

// The arguments of a sink. clap would make a doc comment the description of the command.
#[derive(Debug, Clone, Args)]
pub(super) struct SinkArgs {
    /// Deliver rows to kafka://HOST:PORT/TOPIC or a webhook
    #[arg(long, value_name = "URL", conflicts_with = "print_cursors")]
    pub(super) to: Option<Address>,
    /// Deliver post-images, not current rows
    #[arg(long, requires = "to")]
    pub(super) images: bool,
    /// A record's size limit
    #[arg(long, value_name = "BYTES", requires = "to", default_value = "1000000", value_parser = clap::value_parser!(u32).range(1024..=67_108_864))]
    pub(super) max_record_bytes: u32,
    /// For larger records
    #[arg(long, value_name = "POLICY", requires = "to", default_value = "fail")]
    pub(super) oversized: Oversized,
    /// For deletions of unknown rows
    #[arg(long, value_name = "POLICY", requires = "to", default_value = "fail")]
    pub(super) unlisted_deletions: UnlistedDeletions,
    /// Serve the sink's metrics
    #[arg(long, value_name = "IP:PORT", requires = "to")]
    pub(super) metrics_address: Option<SocketAddr>,
}

/// The policy for a record above the size limit.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Oversized {
    Fail,
    KeyOnly,
}

/// The policy for a TRUNCATE, and for a deletion of a range or a partition without images.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum UnlistedDeletions {
    Fail,
    Record,
    Skip,
}

#[derive(Debug, Clone)]
pub(super) struct Table {
    pub(super) keyspace: String,
    pub(super) name: String,
}

/// Returns a name as CQL reads it.
fn fold(name: &str) -> String {
    if name.starts_with('"') {
        unquoted(name, '"')
    } else {
        name.to_lowercase()
    }
}

fn column(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("expected the name of a column"),
        name => Ok(fold(name)),
    }
}

fn table(text: &str) -> Result<Table, &'static str> {
    match text.split_once('.') {
        Some((keyspace, name)) if !keyspace.is_empty() && !name.is_empty() => Ok(Table {
            keyspace: fold(keyspace),
            name: fold(name),
        }),
        _ => Err("expected a keyspace and a table, such as shop.orders"),
    }
}

fn start(text: &str) -> Result<ChangeStart, &'static str> {
    match (text, text.parse::<jiff::Timestamp>()) {
        ("now", _) => Ok(ChangeStart::Now),
        ("oldest", _) => Ok(ChangeStart::Oldest),
        (_, Ok(time)) => time
            .try_into()
            .map(ChangeStart::Time)
            .map_err(|_| "the time is out of range"),
        _ => Err("expected now, oldest, or a time with a UTC offset, such as 2026-05-04T13:30:00Z"),
    }
}

fn streams(text: &str) -> Result<RangeInclusive<u32>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u8>(), last.parse::<u8>()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first.into()..=last.into()),
        _ => Err("expected the number of a stream, or a range such as 0-3"),
    }
}

fn page_timeout(text: &str) -> Result<Duration, String> {
    match seconds(text)? {
        timeout if timeout.as_secs() >= 3 => Ok(timeout),
        _ => Err("expected at least 3 seconds, because heartbeats are 2 seconds apart".to_owned()),
    }
}
