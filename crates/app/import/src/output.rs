//! Prints the results of a run: as text after each step, or as one JSON object at the end.

use quorate_cli::terminal::{note, print};
use serde::Serialize;
use serde_json::{Map, Value};
use std::fmt::Display;
use std::process::ExitCode;

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Status {
    Ok,
    Failed,
    Blocked,
    Rejected,
    Different,
    Interrupted,
}

/// The standard output of a run.
pub(crate) struct Output {
    /// The fields collected so far, or `None` for text output.
    json: Option<Map<String, Value>>,
}

impl Output {
    pub(crate) fn new(is_json: bool) -> Self {
        Self {
            json: is_json.then(Map::new),
        }
    }

    /// Reports the result of a step.
    pub(crate) fn add(
        &mut self,
        step: &str,
        report: &(impl Serialize + Display),
    ) -> anyhow::Result<()> {
        if let Some(fields) = &mut self.json {
            fields.insert(step.to_owned(), serde_json::to_value(report)?);
        } else {
            print(&report.to_string())?;
        }
        Ok(())
    }

    /// Reports the number of statements that a step executed.
    pub(crate) fn add_created(
        &mut self,
        step: &str,
        label: &str,
        count: usize,
    ) -> anyhow::Result<()> {
        if let Some(fields) = &mut self.json {
            fields.insert(step.to_owned(), serde_json::json!({"created": count}));
        } else if count > 0 {
            print(&format!("{label} created: {count}"))?;
        }
        Ok(())
    }

    /// Reports the end of the run. Errors are printed here, because they can quote the source and must be escaped.
    pub(crate) fn finish(self, result: anyhow::Result<Status>) -> anyhow::Result<ExitCode> {
        let status = *result.as_ref().unwrap_or(&Status::Failed);
        let error = result.err().map(|error| format!("{error:#}"));
        if let Some(error) = &error {
            note(&format!("error: {error}"));
        } else if status == Status::Interrupted {
            note("Interrupted. To resume, run the same command; omit --restart if you used it.");
        }
        if let Some(mut fields) = self.json {
            fields.insert("status".to_owned(), serde_json::to_value(status)?);
            fields.extend(error.map(|error| ("error".to_owned(), Value::String(error))));
            print(&Value::Object(fields).to_string())?;
        }
        Ok(ExitCode::from(match status {
            Status::Ok => 0,
            Status::Failed => 1,
            Status::Blocked | Status::Rejected | Status::Different => 3,
            Status::Interrupted => 130,
        }))
    }
}
