//! Writes each page to standard output, and then saves its cursor.

use super::ChangesArgs;
use super::cursor_file::CursorFile;
use super::lines::Lines;
use super::resolved::ResolvedTimes;
use anyhow::Context;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorate_cli::terminal::printable_lines;
use quorate_client::ChangePage;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::time::SystemTime;
use tokio::sync::{mpsc, oneshot};

/// A page for the output.
pub(super) struct Delivery {
    pub(super) page: ChangePage,
    /// Completes when the page has been written, and synced if the output is a file.
    pub(super) written: Option<oneshot::Sender<()>>,
}

pub(super) struct Sink {
    /// Standard output, without a buffer.
    output: File,
    is_regular_file: bool,
    prints_cursors: bool,
    /// Whether a position is stored after each page, in a file or in the cluster.
    stores_position: bool,
    resolved_times: ResolvedTimes,
    cursor_file: Option<CursorFile>,
    lines: Lines,
}

impl Sink {
    pub(super) fn new(args: &ChangesArgs, cursor_file: Option<CursorFile>) -> io::Result<Self> {
        let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = output.metadata()?;
        // A killed run may have left part of a line, which would otherwise corrupt the first event of this run.
        if metadata.is_file() && last_byte(metadata.len()).is_some_and(|byte| byte != b'\n') {
            output.write_all(b"\n")?;
        }
        Ok(Self {
            output,
            is_regular_file: metadata.is_file(),
            prints_cursors: args.print_cursors,
            stores_position: cursor_file.is_some() || args.consumer.is_some(),
            resolved_times: ResolvedTimes::new(args),
            cursor_file,
            lines: Lines::new(args.rows),
        })
    }

    /// Writes pages until the channel or the output is closed.
    pub(super) fn write_all(mut self, mut pages: mpsc::Receiver<Delivery>) -> anyhow::Result<()> {
        let mut cursor = String::new();
        while let Some(Delivery { page, written }) = pages.blocking_recv() {
            if self.is_closed() {
                break;
            }
            let resolved = self.resolved_times.due(&page);
            if !page.events.is_empty() || page.cursor != cursor || resolved.is_some() {
                match self.write(&page, resolved) {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                    result => result.context("cannot write the output")?,
                }
                cursor = page.cursor;
                if let Some(file) = &mut self.cursor_file {
                    file.save(&cursor)?;
                }
            }
            if let Some(written) = written {
                // The command may be stopping.
                let _ = written.send(());
            }
        }
        Ok(())
    }

    fn write(&mut self, page: &ChangePage, resolved: Option<SystemTime>) -> io::Result<()> {
        let is_terminal = self.output.is_terminal();
        for text in self.lines.format(page, resolved, self.prints_cursors) {
            if is_terminal {
                self.output
                    .write_all(printable_lines(&String::from_utf8_lossy(text)).as_bytes())?;
            } else {
                self.output.write_all(text)?;
            }
        }
        if self.is_regular_file && self.stores_position {
            self.output.sync_data()?;
        }
        Ok(())
    }

    /// Returns whether the reader of a pipe has exited. On an idle feed, no write would show that.
    fn is_closed(&self) -> bool {
        poll(
            &mut [PollFd::new(self.output.as_fd(), PollFlags::empty())],
            PollTimeout::ZERO,
        ) == Ok(1)
    }
}

/// Reads the last byte of standard output, whose descriptor is open only for writing.
fn last_byte(length: u64) -> Option<u8> {
    let mut byte = [0];
    File::open("/dev/stdout")
        .ok()?
        .read_exact_at(&mut byte, length.checked_sub(1)?)
        .ok()?;
    Some(byte[0])
}
