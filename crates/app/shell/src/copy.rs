//! COPY: loads a file into a table, and exports a table as CSV, JSON Lines or Parquet.
//!
//! ```text
//!   FROM  source ─▶ decode ─▶ layout (from a sample) ─▶ input: csv or json records
//!         or dataset ─▶ parquet: records
//!           ─▶ row, values ─▶ reader: batches ─▶ load: writes, retries ─▶ outcome
//!   TO    token ranges ─▶ concurrent pages ─▶ encode ─▶ file
//! ```

mod column;
mod command;
mod csv;
mod dataset;
mod decode;
mod encode;
mod escape_detection;
mod escapes;
mod from;
mod header;
mod input;
mod json;
mod json_writer;
mod layout;
mod load;
mod open;
mod options;
mod outcome;
mod pace;
mod parquet;
mod parts;
mod progress;
mod reader;
mod record;
mod record_source;
mod rejects;
mod resume;
mod retry;
mod row;
mod separators;
mod source;
mod table;
mod text_files;
mod to;
mod units;
mod values;
mod wildcard;

#[cfg(test)]
mod tests;

pub(crate) use command::{CopyCommand, is_complete_command};
pub(crate) use decode::{decode, needs_decoding};
pub(crate) use options::{Direction, option_names};
pub(crate) use source::discard_inline_data;
pub(crate) use text_files::CountingFile;

use crate::errors::ShellError;
use crate::session::Session;

use quorate_cql::quote_identifier;
use source::Source;

/// Returns the qualified name of a table in CQL syntax.
pub(crate) fn qualified(keyspace: &str, table: &str) -> String {
    format!("{}.{}", quote_identifier(keyspace), quote_identifier(table))
}

impl Session {
    /// Runs a COPY command.
    pub(crate) async fn copy(&mut self, command: CopyCommand) -> Result<(), ShellError> {
        // The source is opened first, so that inline data is discarded after any later error.
        let source = match command.direction {
            Direction::From => Some(Source::open(
                command.file.as_deref(),
                command.options.format,
                self.is_piped,
            )?),
            Direction::To => None,
        };
        let _cancel = source.as_ref().and_then(Source::cancel_on_drop);
        let client = self.client().await?;
        let keyspace = command
            .keyspace
            .clone()
            .or_else(|| client.keyspace())
            .ok_or_else(|| {
                ShellError::command(
                    "no keyspace is selected. Write keyspace.table, or run USE first.",
                )
            })?;
        match source {
            Some(source) => self.copy_from(&client, &keyspace, command, source).await,
            None => self.copy_to(&client, &keyspace, command).await,
        }
    }
}
