//! The `runbook` command, which prints a runbook or lists them all without a connection.

use crate::Output;
use anyhow::Context;
use quorate_cli::{runbooks, terminal};
use serde_json::json;
use std::process::ExitCode;

/// Prints the runbook with this name or path, or else the names of all.
pub(crate) fn run(name: Option<&str>, output: Output) -> anyhow::Result<ExitCode> {
    let names: Vec<&str> = runbooks::ALL.iter().map(|(name, _)| *name).collect();
    let (text, object) = match name.map(runbooks::name_in) {
        Some(name) => {
            let text = runbooks::text(name).with_context(|| {
                format!("unknown runbook '{name}'; use one of {}", names.join(", "))
            })?;
            (text.to_owned(), json!({ "name": name, "text": text }))
        }
        None => (names.join("\n"), json!({ "runbooks": names })),
    };
    terminal::print(&match output {
        Output::Text => text,
        Output::Json => object.to_string(),
    })?;
    Ok(ExitCode::SUCCESS)
}
