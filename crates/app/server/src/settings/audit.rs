//! The settings of the audit log. They must name one destination, and select only what it can record.

use super::Settings;
use anyhow::ensure;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;

/// The destination of the audit log.
pub(crate) enum AuditDestination {
    StandardOutput,
    /// The socket of a syslog daemon.
    Syslog(PathBuf),
    File(PathBuf),
}

impl AuditDestination {
    /// Returns the one destination that the settings name, if any.
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        if settings.audit_stdout {
            Some(Self::StandardOutput)
        } else if !settings.audit_syslog.as_os_str().is_empty() {
            Some(Self::Syslog(settings.audit_syslog.clone()))
        } else if !settings.audit_log.as_os_str().is_empty() {
            Some(Self::File(
                settings.data_directory.join(&settings.audit_log),
            ))
        } else {
            None
        }
    }
}

/// The part of the settings that concerns the audit log.
#[derive(Clone, Copy)]
pub(super) struct AuditSettings<'a>(pub(super) &'a Settings);

impl AuditSettings<'_> {
    pub(super) fn check(self) -> anyhow::Result<()> {
        let settings = self.0;
        let has_syslog = !settings.audit_syslog.as_os_str().is_empty();
        let destinations: Vec<&str> = [
            ("audit_log", !settings.audit_log.as_os_str().is_empty()),
            ("audit_stdout", settings.audit_stdout),
            ("audit_syslog", has_syslog),
        ]
        .into_iter()
        .filter_map(|(name, is_set)| is_set.then_some(name))
        .collect();
        ensure!(
            destinations.len() <= 1,
            "{} are set, but the audit log has only one destination",
            destinations.join(" and ")
        );
        for (name, selection) in [
            ("audit_tables", &settings.audit_tables),
            ("audit_roles", &settings.audit_roles),
        ] {
            ensure!(
                selection.is_empty() || !destinations.is_empty(),
                "{name} requires audit_log, audit_stdout or audit_syslog"
            );
        }
        ensure!(
            settings.audit_roles.is_empty() || settings.authentication,
            "audit_roles requires authentication = true"
        );
        let socket = &settings.audit_syslog;
        ensure!(
            !has_syslog || (socket.is_absolute() && SocketAddr::from_pathname(socket).is_ok()),
            "audit_syslog is '{}', expected the absolute path of a local socket, such as /dev/log, of at most 107 bytes",
            socket.display()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_settings_that_would_record_nothing_are_rejected() {
        let too_long = format!("audit_syslog=/{}", "x".repeat(107));
        for (flags, expected) in [
            ("audit_stdout=true audit_roles=a audit_tables=b", ""),
            ("audit_roles=a", "audit_roles requires audit_log"),
            ("audit_log=a audit_stdout=true", "only one destination"),
            (
                "audit_log=a audit_roles=a authentication=false",
                "requires authentication",
            ),
            ("audit_syslog=udp://logs.example:514", "a local socket"),
            (too_long.as_str(), "at most 107 bytes"),
        ] {
            let flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            match Settings::load(None, std::iter::empty(), &flags) {
                Ok(_) => assert_eq!(expected, "", "{flags:?}"),
                Err(error) => {
                    let error = format!("{error:#}");
                    assert!(!expected.is_empty() && error.contains(expected), "{error}");
                }
            }
        }
    }
}
