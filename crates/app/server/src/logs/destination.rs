//! The interface between a log's writer thread and the place to which its lines go.

use std::fmt::Display;
use std::io;
use std::time::Duration;

/// The time for which another program may accept nothing before the write counts as failed.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A file, or another program. It is displayed as its path.
pub(super) trait Destination: Display + Send + 'static {
    /// Writes at least one byte from the start of `lines`, and returns the number of bytes written. After an error,
    /// the caller may pass the same bytes again.
    fn write_some(&mut self, lines: &[u8]) -> io::Result<usize>;

    /// Makes the written lines durable, if that is up to this process.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the error for a program that has accepted nothing for [`STALL_TIMEOUT`].
pub(super) fn stalled() -> io::Error {
    let message = format!("the reader has accepted nothing for {STALL_TIMEOUT:?}");
    io::Error::new(io::ErrorKind::TimedOut, message)
}
