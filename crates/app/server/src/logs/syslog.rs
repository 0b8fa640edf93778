//! The local syslog daemon as the destination of the audit log.
//!
//! Unlike UDP, a Unix datagram socket makes the sender wait for a slow daemon and reports an absent one. Each record
//! is one datagram with a constant header, so no text of a client can start another message.

use super::destination::{Destination, STALL_TIMEOUT, stalled};
use quorate_diagnostics::audit::AuditRecord;
use quorate_diagnostics::logs::{abbreviate, escape};
use serde::Serialize;
use std::collections::BTreeSet;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::{fmt, io, mem, process};

/// The facility `authpriv` (10), whose files are not world-readable, and the severity `info` (6).
const PRIORITY: u8 = 10 * 8 + 6;
/// rsyslog truncates a message at 8,096 bytes by default. The rest is for the header, and the fields that the node adds.
const RECORD_BYTES_MAX: usize = 7_500;

/// A socket that sends to a syslog daemon.
pub(super) struct Syslog {
    /// Not connected, so that each message finds the daemon again after its restart.
    socket: UnixDatagram,
    path: PathBuf,
    header: String,
}

impl Syslog {
    /// Creates the socket. The daemon at `path` may start later.
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(STALL_TIMEOUT))?;
        Ok(Self {
            socket,
            path: path.to_owned(),
            header: format!("<{PRIORITY}>quorate[{}]: ", process::id()),
        })
    }
}

impl Destination for Syslog {
    fn write_some(&mut self, lines: &[u8]) -> io::Result<usize> {
        let mut each_line = lines.split_inclusive(|byte| *byte == b'\n');
        let line = each_line.next().unwrap_or_default();
        let message = [self.header.as_bytes(), line.trim_ascii_end()].concat();
        match self.socket.send_to(&message, &self.path) {
            Ok(_) => Ok(line.len()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(stalled()),
            Err(error) => Err(error),
        }
    }
}

impl fmt::Display for Syslog {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.path.display())
    }
}

/// Returns the path and the error if a socket is configured, but no daemon listens there. Sends nothing.
pub(crate) fn syslog_failure(path: &Path) -> Option<String> {
    if path.as_os_str().is_empty() {
        return None;
    }
    let error = UnixDatagram::unbound()
        .and_then(|socket| socket.connect(path))
        .err()?;
    Some(format!("{}: {error}", path.display()))
}

/// Returns whether a record fits in one message.
pub(super) fn fits(record: &AuditRecord) -> bool {
    encoded_bytes(record) <= RECORD_BYTES_MAX
}

/// Divides the resources of a record among several that fit, and shortens its longest texts if that is necessary too.
///
/// A truncated message would lose resources, and the kernel would refuse a very long one at every retry.
pub(super) fn split(record: &AuditRecord) -> Vec<AuditRecord> {
    let mut common = record.clone();
    let resources = mem::take(&mut common.resources);
    // The other half holds the longest resource, even if each of its characters needs an escape.
    while encoded_bytes(&common) > RECORD_BYTES_MAX / 2 {
        let texts = [&mut common.role, &mut common.keyspace, &mut common.text];
        match texts.into_iter().flatten().max_by_key(|text| text.len()) {
            Some(longest) if longest.len() > 8 => *longest = abbreviate(longest, longest.len() / 2),
            _ => break,
        }
    }
    let space =
        RECORD_BYTES_MAX.saturating_sub(encoded_bytes(&common) + r#","resources":[]"#.len());
    let mut groups = Vec::new();
    let mut group = BTreeSet::new();
    let mut used = 0;
    for resource in resources {
        let bytes = encoded_bytes(&resource) + 1;
        if used + bytes > space && !group.is_empty() {
            groups.push(mem::take(&mut group));
            used = 0;
        }
        used += bytes;
        group.insert(resource);
    }
    groups.push(group);
    groups
        .into_iter()
        .map(|resources| AuditRecord {
            resources,
            ..common.clone()
        })
        .collect()
}

fn encoded_bytes(value: &impl Serialize) -> usize {
    serde_json::to_string(value).map_or(0, |json| escape(&json).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_one_message_and_an_absent_daemon_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let mut syslog = Syslog::new(&path).unwrap();
        let error = syslog.write_some(b"one\n").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);

        let daemon = UnixDatagram::bind(&path).unwrap();
        assert_eq!(syslog.write_some(b"one\ntwo\n").unwrap(), 4);
        let mut message = [0; 64];
        let length = daemon.recv(&mut message).unwrap();
        let expected = format!("<86>quorate[{}]: one", process::id());
        assert_eq!(&message[..length], expected.as_bytes());
    }

    #[test]
    fn long_record_is_split_without_losing_a_resource() {
        let tables = (0..1_000).map(|number| format!("data/shop/table_{number}"));
        let record = AuditRecord {
            role: Some("r".repeat(65_535)),
            keyspace: Some("\u{1}".repeat(512)),
            text: Some("\u{7f}".repeat(1_024)),
            resources: tables.chain(["\u{1}".repeat(512)]).collect(),
            ..AuditRecord::default()
        };
        assert!(!fits(&record));
        let parts = split(&record);
        assert!(parts.iter().all(fits));
        assert!(parts.len() < 10, "{}", parts.len());
        assert!(parts[0].role.as_ref().unwrap().starts_with("rrrr"));
        let resources = parts.into_iter().flat_map(|part| part.resources);
        assert!(resources.eq(record.resources));
    }
}
