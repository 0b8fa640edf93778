//! The `staleness` and `whatif` commands.
//!
//! `text.rs` and [`json`] format their reports. `plot.rs` draws the curves in the terminal, and `svg.rs` in a file.

mod plot;
mod svg;
mod text;

#[cfg(test)]
mod tests;

use crate::backup::parse_seconds;
use crate::{Output, REFUSED, Tables, connection, rpc};
use anyhow::Context;
use clap::Args;
use plot::Plot;
use quorate_cli::{json, terminal};
use quorate_client::{Access, proto};
use quorate_types::ConsistencyLevel;
use std::path::PathBuf;
use std::process::ExitCode;

/// The arguments of `staleness`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct StalenessArgs {
    /// KEYSPACE for a summary, or KEYSPACE.TABLE for details and a plot (default: all tables)
    pub tables: Option<Tables>,
    /// The options of the report
    #[command(flatten)]
    pub report: ReportArgs,
}

/// The arguments of `whatif`.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct WhatIfArgs {
    /// KEYSPACE.TABLE
    #[arg(value_parser = parse_table)]
    pub table: Tables,
    /// Consistency level of reads (default: the level that is used most)
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    pub read: Option<ConsistencyLevel>,
    /// Consistency level of writes (default: the level that is used most)
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    pub write: Option<ConsistencyLevel>,
    /// Replication factor in each datacenter of the keyspace
    #[arg(long, value_name = "N")]
    pub rf: Option<u32>,
    /// Size of a read quorum; a write quorum then has N - R + 1 replicas
    #[arg(long, value_name = "R")]
    pub read_quorum: Option<u32>,
    /// Node (address or host ID), rack (RACK or DATACENTER/RACK) or datacenter that fails; may be repeated
    #[arg(long, value_name = "NAME")]
    pub down: Vec<String>,
    /// The options of the report
    #[command(flatten)]
    pub report: ReportArgs,
}

/// The options that `staleness` and `whatif` share.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct ReportArgs {
    /// Use the requests of this period, at most 1h
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = parse_window)]
    pub window: u32,
    /// Also write the plot to this file
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
}

fn parse_window(text: &str) -> Result<u32, &'static str> {
    parse_seconds(text).map_err(|_| "expected a period such as 30s, 15m or 1h")
}

fn parse_level(text: &str) -> Result<ConsistencyLevel, String> {
    text.parse().map_err(|_| {
        let levels = ConsistencyLevel::EVERY
            .into_iter()
            .filter(|level| !level.is_serial());
        let names: Vec<_> = levels.map(ConsistencyLevel::name).collect();
        format!("expected one of {}", names.join(", "))
    })
}

pub(crate) fn parse_table(text: &str) -> Result<Tables, String> {
    let table = text
        .parse::<Tables>()
        .ok()
        .filter(|name| !name.table.is_empty());
    table.ok_or_else(|| format!("expected KEYSPACE.TABLE, got '{text}'"))
}

/// Runs `staleness`.
pub(crate) async fn measure(
    args: StalenessArgs,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let Tables { keyspace, table } = args.tables.unwrap_or_default();
    if table.is_empty() && args.report.svg.is_some() {
        terminal::note("--svg plots one table; name it as KEYSPACE.TABLE");
        return Ok(ExitCode::from(REFUSED));
    }
    let is_keyspace = table.is_empty();
    let window_secs = args.report.window;
    let request = proto::StalenessRequest {
        keyspace,
        table,
        window_secs,
    };
    let mut service = connection::connect_consistency(host, access).await?;
    let response = match service.staleness(request).await {
        Ok(response) => response.into_inner(),
        Err(status) if is_keyspace && status.code() == tonic::Code::NotFound => {
            terminal::note(&format!(
                "{}; name a table as KEYSPACE.TABLE",
                status.message()
            ));
            return Ok(ExitCode::from(REFUSED));
        }
        Err(status) => return rpc::report_failure(&status, host, access),
    };
    terminal::print(&match output {
        Output::Text => text::staleness(&response, window_secs),
        Output::Json => json::staleness(&response).to_string(),
    })?;
    save(
        response.tables.first().and_then(Plot::of_levels),
        args.report.svg,
    )
}

/// Runs `whatif`.
pub(crate) async fn predict(
    args: WhatIfArgs,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let Tables { keyspace, table } = args.table;
    let name = format!("{keyspace}.{table}");
    let level = |level: Option<ConsistencyLevel>| {
        level.map_or(proto::Consistency::Unspecified, proto::Consistency::from)
    };
    let request = proto::WhatIfRequest {
        keyspace,
        table,
        window_secs: args.report.window,
        read: level(args.read).into(),
        write: level(args.write).into(),
        replication_factor: args.rf,
        read_quorum: args.read_quorum,
        down: args.down,
    };
    let mut service = connection::connect_consistency(host, access).await?;
    let response = match service.what_if(request).await {
        Ok(response) => response.into_inner(),
        Err(status) => return rpc::report_failure(&status, host, access),
    };
    terminal::print(&match output {
        Output::Text => text::what_if(&name, &response, args.report.window),
        Output::Json => json::what_if(&response).to_string(),
    })?;
    save(Plot::of_change(&name, &response), args.report.svg)
}

/// Writes the plot to the file of `--svg`, if there is one.
fn save(plot: Option<Plot>, path: Option<PathBuf>) -> anyhow::Result<ExitCode> {
    if let Some(path) = path {
        let Some(plot) = plot else {
            terminal::note("there is nothing to plot, because no successful write was sampled");
            return Ok(ExitCode::from(REFUSED));
        };
        std::fs::write(&path, svg::draw(&plot))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(ExitCode::SUCCESS)
}
