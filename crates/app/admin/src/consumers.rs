//! The `consumers` commands, which list and change the named consumers of a change feed.

use crate::backup::parse_seconds;
use crate::staleness::parse_table;
use crate::{Output, Tables, connection, rpc};
use anyhow::Context;
use clap::{Args, Subcommand};
use proto::alter_consumer_request::Action;
use proto::consumer_start::Start;
use proto::quorate_client::QuorateClient;
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use serde_json::{Value, json};
use std::process::ExitCode;

/// The subcommands of `consumers`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
pub enum ConsumersVerb {
    /// Show the members and the lag of each consumer
    List {
        /// KEYSPACE.TABLE
        #[arg(value_parser = parse_table)]
        table: Tables,
    },
    /// Move a consumer and its running members to another position
    Reset {
        /// The consumer
        #[command(flatten)]
        consumer: ConsumerName,
        /// now, oldest, or a time such as 2026-05-04T13:30:00Z
        #[arg(long, value_name = "START", value_parser = parse_position, required_unless_present = "initial_scan")]
        to: Option<ConsumerPosition>,
        /// Begin with all stored rows
        #[arg(long, conflicts_with = "to")]
        initial_scan: bool,
    },
    /// Set a consumer's retention period
    Retain {
        /// The consumer
        #[command(flatten)]
        consumer: ConsumerName,
        /// Such as 12h or 30d
        #[arg(value_name = "DURATION", value_parser = parse_seconds)]
        secs: u32,
    },
    /// Remove a consumer; its running members fail
    Drop {
        /// The consumer
        #[command(flatten)]
        consumer: ConsumerName,
    },
}

/// The table and the name of a consumer.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ConsumerName {
    /// KEYSPACE.TABLE
    #[arg(value_parser = parse_table)]
    pub table: Tables,
    /// Consumer name
    pub name: String,
}

/// A position in a change feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerPosition {
    /// The end of the feed.
    Now,
    /// The oldest change within the feed's `ttl`.
    Oldest,
    /// A time of publication, in microseconds since 1970.
    Time(u64),
}

fn parse_position(text: &str) -> Result<ConsumerPosition, &'static str> {
    match (text, text.parse::<jiff::Timestamp>()) {
        ("now", _) => Ok(ConsumerPosition::Now),
        ("oldest", _) => Ok(ConsumerPosition::Oldest),
        (_, Ok(time)) => Ok(ConsumerPosition::Time(
            u64::try_from(time.as_microsecond()).unwrap_or(0),
        )),
        _ => Err("expected now, oldest, or a time with a UTC offset, such as 2026-05-04T13:30:00Z"),
    }
}

/// Runs a subcommand of `consumers`.
pub(crate) async fn run(
    verb: ConsumersVerb,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let channel = connection::open_channel(host, access)
        .await
        .with_context(|| format!("cannot reach {host}"))?;
    let mut service = QuorateClient::with_interceptor(channel, access.clone());
    let (consumer, action, result) = match verb {
        ConsumersVerb::List { table } => {
            let Tables { keyspace, table } = table;
            let request = proto::ListConsumersRequest { keyspace, table };
            let consumers = match service.list_consumers(request).await {
                Ok(response) => response.into_inner().consumers,
                Err(status) => return rpc::report_failure(&status, host, access),
            };
            terminal::print(&match output {
                Output::Text => text_of(&consumers),
                Output::Json => json_of(&consumers).to_string(),
            })?;
            return Ok(ExitCode::SUCCESS);
        }
        ConsumersVerb::Reset { consumer, to, .. } => {
            let start = match to {
                None => Some(Start::InitialScan(proto::Void {})),
                Some(ConsumerPosition::Now) => None,
                Some(ConsumerPosition::Oldest) => Some(Start::Oldest(proto::Void {})),
                Some(ConsumerPosition::Time(micros)) => Some(Start::Time(micros)),
            };
            (
                consumer,
                Action::Reset(proto::ConsumerStart { start }),
                "reset",
            )
        }
        ConsumersVerb::Retain { consumer, secs } => {
            (consumer, Action::RetentionSecs(secs), "altered")
        }
        ConsumersVerb::Drop { consumer } => (consumer, Action::Remove(proto::Void {}), "dropped"),
    };
    let ConsumerName { table, name } = consumer;
    let request = proto::AlterConsumerRequest {
        keyspace: table.keyspace,
        table: table.table,
        consumer: name.clone(),
        action: Some(action),
    };
    if let Err(status) = service.alter_consumer(request).await {
        return rpc::report_failure(&status, host, access);
    }
    terminal::print(&match output {
        Output::Text => format!("The consumer {name} was {result}."),
        Output::Json => json!({ "consumer": name, "result": result }).to_string(),
    })?;
    Ok(ExitCode::SUCCESS)
}

const fn state_of(consumer: &proto::NamedConsumer) -> &'static str {
    match (
        consumer.expired,
        consumer.members.is_empty(),
        consumer.scanning,
    ) {
        (true, _, _) => "expired",
        (false, true, _) => "stopped",
        (false, false, true) => "scanning",
        (false, false, false) => "running",
    }
}

fn text_of(consumers: &[proto::NamedConsumer]) -> String {
    if consumers.is_empty() {
        return "The change feed has no named consumer.".to_owned();
    }
    let header = [
        ("Consumer", Left),
        ("State", Left),
        ("Members", Right),
        ("Pending", Right),
        ("Lag (s)", Right),
        ("Retention (s)", Right),
    ];
    let rows = consumers.iter().map(|consumer| {
        [
            consumer.name.clone(),
            state_of(consumer).to_owned(),
            consumer.members.len().to_string(),
            consumer.pending.to_string(),
            consumer.lag_secs.to_string(),
            consumer.retention_secs.to_string(),
        ]
    });
    terminal::table(header, rows)
}

fn json_of(consumers: &[proto::NamedConsumer]) -> Value {
    let describe = |consumer: &proto::NamedConsumer| {
        let members: Vec<Value> = consumer
            .members
            .iter()
            .map(|member| json!({ "id": member.id, "streams": member.streams }))
            .collect();
        json!({
            "name": consumer.name,
            "state": state_of(consumer),
            "members": members,
            "pending": consumer.pending,
            "lag_secs": consumer.lag_secs,
            "retention_secs": consumer.retention_secs,
        })
    };
    let consumers: Vec<Value> = consumers.iter().map(describe).collect();
    json!({ "consumers": consumers })
}
