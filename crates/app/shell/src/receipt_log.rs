//! RECEIPT LOG, which appends receipts to a file as JSON Lines for `quorate admin verify --receipts`.

use crate::command::Capture;
use crate::errors::ShellError;
use crate::session::Session;
use quorate_client::DetailedReceipt;
use std::fs::{File, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// An open receipt log.
pub(crate) struct ReceiptLog {
    path: PathBuf,
    file: File,
}

/// Opens a file for appending. The checker tolerates an incomplete line only at the end of a file, so
/// nothing may be added after one.
fn open_log(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .create(true)
        .read(true)
        .append(true)
        .open(path)?;
    if let Some(position) = file.metadata()?.len().checked_sub(1) {
        let mut last = [0];
        file.read_exact_at(&mut last, position)?;
        if last != *b"\n" {
            return Err(io::Error::other(
                "its last line is incomplete; use a new file",
            ));
        }
    }
    Ok(file)
}

impl Session {
    /// Executes RECEIPT LOG.
    pub(crate) fn set_receipt_log(&mut self, target: Capture) -> Result<(), ShellError> {
        match target {
            Capture::Status => {}
            Capture::Off => self.receipt_log = None,
            Capture::Into(path) => {
                let file = open_log(&path).map_err(|error| {
                    ShellError::command(format!(
                        "Could not open '{}' for append: {error}",
                        path.display()
                    ))
                })?;
                self.receipt_log = Some(ReceiptLog { path, file });
            }
        }
        let text = match &self.receipt_log {
            Some(log) => format!("Receipts are logged to '{}'.", log.path.display()),
            None => "Receipts are not logged.".to_owned(),
        };
        Ok(self.output.message(&text)?)
    }

    /// Appends a receipt to the log, if one is open. A failure closes the log and affects the exit code,
    /// but does not hide the result of the statement, which has already run.
    pub(crate) fn log_receipt(&mut self, receipt: &DetailedReceipt) -> Result<(), ShellError> {
        let Some(log) = &mut self.receipt_log else {
            return Ok(());
        };
        // Each line is one write, so that several shells can append to the same file.
        let line = receipt.to_json() + "\n";
        if let Err(error) = log.file.write_all(line.as_bytes()) {
            let text = format!(
                "Could not write to '{}': {error}. Receipts are no longer logged.",
                log.path.display()
            );
            self.receipt_log = None;
            self.has_failed = true;
            self.output.error(&text)?;
        }
        Ok(())
    }
}
