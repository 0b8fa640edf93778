//! Formats errors for people: a plain message, the offending line with a caret, and a hint.
//!
//! The server words its errors as Cassandra does, because drivers and scripts match them. The shell therefore parses
//! a statement again after the server has rejected it.

mod names;
mod syntax;
#[cfg(test)]
mod tests;

use crate::errors::{ShellError, describe, describe_with_causes};
use crate::format::{printable, width};
use crate::script::line_of;
use crate::session::Session;
use crate::words::may_have_password;
use quorate_client::{ClientError, ClusterView, RequestError};
use std::fmt::Write;
use std::ops::Range;

/// The number of characters that an excerpt shows before the error, and from the error on.
const CONTEXT_CHARS: (usize, usize) = (40, 25);

/// An explained error.
struct Diagnosis {
    message: String,
    /// The offending bytes of the statement.
    range: Option<Range<usize>>,
    hint: Option<String>,
}

impl Session {
    /// Formats the error of the last statement or command, which began at line `line` of its input.
    pub(crate) fn format_error(&self, error: &ShellError, line: usize) -> String {
        let ShellError::Request(client_error @ ClientError::Request(request_error)) = error else {
            return error.to_string();
        };
        let view = self.connection.view().unwrap_or_default();
        let cql = self.running_cql.as_deref().unwrap_or_default();
        let mut diagnosis = if self.has_readable_errors {
            let keyspace = self.connection.keyspace();
            diagnose(request_error, cql, &view, keyspace.as_deref())
        } else {
            Diagnosis {
                message: describe_with_causes(client_error, &self.error_causes),
                range: None,
                hint: None,
            }
        };
        diagnosis.add_cause(request_error, self.error_explanation.as_deref(), &view);
        diagnosis.render(cql, line)
    }
}

fn diagnose(
    error: &RequestError,
    cql: &str,
    view: &ClusterView,
    keyspace: Option<&str>,
) -> Diagnosis {
    let client_error = ClientError::Request(error.clone());
    let mut diagnosis = Diagnosis {
        message: format!("{}: {error}", client_error.name()),
        range: None,
        hint: None,
    };
    match error {
        RequestError::Syntax(message)
        | RequestError::Invalid(message)
        | RequestError::Config(message) => match quorate_cql::parse_statement(cql) {
            Err(local) if matches!(error, RequestError::Syntax(_)) => {
                return syntax::explain(cql, &local);
            }
            _ => names::explain(&mut diagnosis, message, cql, view, keyspace),
        },
        RequestError::Unavailable {
            required, alive, ..
        } => {
            let _ = write!(
                diagnosis.message,
                " (replicas required: {required}, alive: {alive})"
            );
            diagnosis.hint = Some("Check the keyspace's replication and `quorate admin status`, or lower the level with CONSISTENCY.".to_owned());
        }
        RequestError::ReadTimeout {
            level, block_for, ..
        } => {
            let _ = write!(diagnosis.message, " {level} requires {block_for}.");
        }
        RequestError::WriteTimeout {
            level, block_for, ..
        } => {
            let _ = write!(diagnosis.message, " {level} requires {block_for}.");
            diagnosis.hint = Some("The write may still be applied.".to_owned());
        }
        RequestError::AlreadyExists { .. } => diagnosis.message = describe(&client_error),
        _ => {}
    }
    diagnosis
}

impl Diagnosis {
    /// Adds a line with the server's explanation, or else with the nodes that an `Unavailable` may lack.
    fn add_cause(&mut self, error: &RequestError, explanation: Option<&str>, view: &ClusterView) {
        let is_unavailable = matches!(error, RequestError::Unavailable { .. });
        if let Some(explanation) = explanation {
            let _ = write!(self.message, "\n{}", printable(explanation.to_owned()));
            if is_unavailable {
                // The usual hint suggests a lower level, which may not help.
                self.hint = None;
            }
        } else if is_unavailable {
            let down: Vec<&str> = view
                .nodes
                .iter()
                .filter(|node| !node.up && node.state != "Left")
                .map(|node| node.internode_address.as_str())
                .collect();
            if !down.is_empty() {
                let nodes = printable(down.join(", "));
                let _ = write!(self.message, "\nNodes that are down: {nodes}");
            }
        }
    }

    fn render(self, cql: &str, first_line: usize) -> String {
        let mut text = self.message;
        if let Some(range) = self.range
            && !may_have_password(cql)
        {
            text.push_str(&excerpt(cql, &range, first_line));
        }
        if let Some(hint) = self.hint {
            let _ = write!(text, "\nHint: {hint}");
        }
        text
    }
}

/// Returns the line that contains the start of `range`, shortened to fit a narrow terminal, and a line of carets.
fn excerpt(cql: &str, range: &Range<usize>, first_line: usize) -> String {
    let (before, after) = cql.split_at_checked(range.start).unwrap_or((cql, ""));
    let before = before.rsplit('\n').next().unwrap_or_default();
    let after = after.lines().next().unwrap_or_default();
    let (before_max, after_max) = CONTEXT_CHARS;
    let before_chars = before.chars().count();
    let skipped =
        before_chars.saturating_sub(before_max + after_max.saturating_sub(after.chars().count()));
    let before: String = before.chars().skip(skipped).collect();
    let shown: String = after
        .chars()
        .take(after_max + before_max.saturating_sub(before_chars))
        .collect();
    let ellipsis = |is_cut: bool| if is_cut { "..." } else { "" };
    let clean = |text: &str| printable(text.replace('\t', " "));
    let line = first_line + line_of(cql, range.start) - 1;
    let lead = format!("Line {line}: {}{}", ellipsis(skipped > 0), clean(&before));
    let marked = clean(shown.get(..range.len()).unwrap_or(&shown));
    format!(
        "\n{lead}{}{}\n{}{}",
        clean(&shown),
        ellipsis(shown.len() < after.len()),
        " ".repeat(width(&lead)),
        "^".repeat(width(&marked).max(1))
    )
}
