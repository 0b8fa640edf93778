//! The `doctor`, `events`, `top`, `tasks`, `settings`, `log-level` and `bundle` commands, and nodetool's views.
//!
//! `args.rs` parses a command, and `client.rs` requests its report. The JSON output is the node's reply. The text
//! comes from the module for the report's subject.

mod args;
mod bundle;
mod client;
mod doctor;
mod events;
mod format;
mod nodes;
mod requests;
mod settings;
mod tables;
mod tasks;
mod top;

#[cfg(test)]
mod tests;

pub use args::DiagnosticsVerb;

use crate::{Output, rpc};
use args::{SettingsAction, TasksAction};
use client::{Client, Query, Reply};
use quorate_cli::terminal;
use quorate_client::{Access, proto};
use quorate_diagnostics::Report;
use std::io::{self, IsTerminal};
use std::process::ExitCode;
use tonic::Status;

/// The exit code of `doctor` if it finds a fault.
const FAULTY: u8 = 3;

/// Runs a command and prints its result.
pub(crate) async fn run(
    verb: DiagnosticsVerb,
    host: &str,
    access: &Access,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let mut client = Client::connect(host, access).await?;
    match Box::pin(execute(&mut client, verb, output)).await {
        Ok(code) => Ok(code),
        Err(error) => rpc::report_failure(&error.downcast::<Status>()?, host, access),
    }
}

async fn execute(
    client: &mut Client,
    verb: DiagnosticsVerb,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let (query, text): (Query, fn(&Report) -> String) = match verb {
        DiagnosticsVerb::Doctor => return examine(client, output).await,
        DiagnosticsVerb::Events { limit } => {
            (Query::new("events").with("limit", &limit), events::list)
        }
        DiagnosticsVerb::Top(args) => {
            let reply = client.report(top::query(&args, output)).await?;
            if args.once || output == Output::Json || !top::can_redraw() {
                return show(&reply, output, |report| top::text(report, &args, None));
            }
            return top::watch(client, &args, reply.value).await;
        }
        DiagnosticsVerb::Tasks {
            action: None | Some(TasksAction::List),
        } => (Query::new("tasks,nodes"), tasks::list),
        DiagnosticsVerb::Tasks {
            action: Some(TasksAction::Cancel { id }),
        } => {
            client.cancel_task(&id).await?;
            let json = serde_json::json!({ "cancelled": id }).to_string();
            return print(output, &format!("Cancelled task {id}"), &json);
        }
        DiagnosticsVerb::Settings { action } => match action {
            None | Some(SettingsAction::List { all: false }) => {
                (Query::new("settings"), settings::live)
            }
            Some(SettingsAction::List { all: true }) => (Query::new("settings"), settings::all),
            Some(SettingsAction::Set { name, value }) => {
                return change_setting(client, name, Some(value), output).await;
            }
            Some(SettingsAction::Reset { name }) => {
                return change_setting(client, name, None, output).await;
            }
        },
        DiagnosticsVerb::LogLevel {
            filter: None,
            reset: false,
            all,
            ..
        } => {
            let query = Query::new("log_filters");
            (
                if all { query } else { query.local() },
                settings::log_filters,
            )
        }
        DiagnosticsVerb::LogLevel {
            filter,
            all,
            duration,
            ..
        } => {
            let request = proto::SetLogFilterRequest {
                filter,
                duration_secs: duration,
                all_nodes: all,
            };
            let reply = client.set_log_filter(request).await?;
            for missing in &reply.value.missing {
                terminal::note(&format!(
                    "Warning: {} did not confirm the change: {}",
                    missing.node, missing.reason
                ));
            }
            return print(output, &settings::log_filters(&reply.value), &reply.json);
        }
        DiagnosticsVerb::Bundle { file: Some(file) } if file.as_os_str() == "-" => {
            let summary = bundle::write_to_stdout(client).await?;
            let text = match output {
                Output::Text => summary.text(),
                Output::Json => serde_json::to_string(&summary)?,
            };
            text.lines().for_each(terminal::note);
            return Ok(ExitCode::SUCCESS);
        }
        DiagnosticsVerb::Bundle { file } => {
            let summary = bundle::write(client, file).await?;
            return print(output, &summary.text(), &serde_json::to_string(&summary)?);
        }
        DiagnosticsVerb::Info => (Query::new("nodes").local(), nodes::info),
        DiagnosticsVerb::TpStats => (Query::new("nodes").local(), nodes::threads),
        DiagnosticsVerb::TableHistograms { tables } => (
            Query::new("tables").local().tables(tables),
            tables::histograms,
        ),
        DiagnosticsVerb::TopPartitions { tables } => (
            Query::new("partitions")
                .tables(tables)
                .with("limit", &top::ROWS_DEFAULT),
            top::partitions,
        ),
    };
    show(&client.report(query).await?, output, text)
}

async fn examine(client: &mut Client, output: Output) -> anyhow::Result<ExitCode> {
    let reply = client.report(Query::new("doctor")).await?;
    let shown = show(&reply, output, doctor::findings)?;
    // A node of release 0.4.0 has no finding for a peer that does not reply.
    if !reply.value.findings.is_empty() || !reply.value.missing.is_empty() {
        return Ok(ExitCode::from(FAULTY));
    }
    // A cron job gets no output from a healthy cluster.
    if output == Output::Text && io::stderr().is_terminal() {
        terminal::note("No faults found");
    }
    Ok(shown)
}

async fn change_setting(
    client: &mut Client,
    name: String,
    value: Option<String>,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let reply = client.change_setting(name, value).await?;
    print(output, &settings::changed(&reply.value), &reply.json)
}

/// Prints a report. In text mode, warnings about its missing parts go to standard error.
fn show(
    reply: &Reply<Report>,
    output: Output,
    text: impl Fn(&Report) -> String,
) -> anyhow::Result<ExitCode> {
    if output == Output::Text {
        for warning in format::warnings(&reply.value) {
            terminal::note(&warning);
        }
    }
    print(output, &text(&reply.value), &reply.json)
}

fn print(output: Output, text: &str, json: &str) -> anyhow::Result<ExitCode> {
    terminal::print(match output {
        Output::Text => text,
        Output::Json => json,
    })?;
    Ok(ExitCode::SUCCESS)
}
