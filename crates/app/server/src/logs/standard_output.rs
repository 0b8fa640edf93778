//! Standard output as the destination of a log.

use super::destination::{Destination, STALL_TIMEOUT, stalled};
use anyhow::ensure;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

/// `PIPE_BUF`. A pipe that is ready accepts this much without blocking, and does not mix it with other writes.
const WRITE_BYTES_MAX: usize = 4_096;

/// The pipe, socket or file that was the process's standard output.
pub(super) struct StandardOutput(File);

impl StandardOutput {
    /// Takes standard output for a log. Whatever else the process prints there is discarded from now on: it would
    /// not be JSON, and could block on a full pipe.
    pub(super) fn take() -> anyhow::Result<Self> {
        let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let null = File::options().write(true).open("/dev/null")?;
        let metadata = output.metadata()?;
        ensure!(
            !metadata.file_type().is_char_device() || metadata.rdev() != null.metadata()?.rdev(),
            "it is closed or leads to /dev/null, so all records would be lost"
        );
        nix::unistd::dup2_stdout(&null)?;
        Ok(Self(output))
    }
}

impl Destination for StandardOutput {
    fn write_some(&mut self, lines: &[u8]) -> io::Result<usize> {
        // `O_NONBLOCK` would also affect standard error and other processes, if they share the pipe.
        let timeout = PollTimeout::try_from(STALL_TIMEOUT).unwrap_or(PollTimeout::MAX);
        if poll(
            &mut [PollFd::new(self.0.as_fd(), PollFlags::POLLOUT)],
            timeout,
        )? == 0
        {
            return Err(stalled());
        }
        let head = lines.get(..WRITE_BYTES_MAX).unwrap_or(lines);
        let whole_lines = head
            .iter()
            .rposition(|byte| *byte == b'\n')
            .and_then(|end| head.get(..=end));
        match self.0.write(whole_lines.unwrap_or(head))? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            bytes => Ok(bytes),
        }
    }
}

impl fmt::Display for StandardOutput {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("/dev/stdout")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::fd::OwnedFd;

    #[test]
    fn write_ends_at_a_line_unless_the_line_is_too_long() {
        let (mut reader, writer) = io::pipe().unwrap();
        let mut output = StandardOutput(File::from(OwnedFd::from(writer)));
        let lines = format!("one\ntwo\n{}\n", "x".repeat(5_000));
        let mut offset = 0;
        for expected in [8, WRITE_BYTES_MAX, 5_001 - WRITE_BYTES_MAX] {
            let rest = &lines.as_bytes()[offset..];
            assert_eq!(output.write_some(rest).unwrap(), expected);
            offset += expected;
        }
        let mut received = vec![0; lines.len()];
        reader.read_exact(&mut received).unwrap();
        assert_eq!(received, lines.as_bytes());
    }
}
