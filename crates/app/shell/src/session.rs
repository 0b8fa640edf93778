//! The state of a shell session. The `dispatch` module runs statements and commands in it.

use crate::args::{ErrorStyle, ShellArgs};
use crate::connection::Connection;
use crate::errors::ShellError;
use crate::format::OutputFormat;
use crate::interrupt::Interrupts;
use crate::output::Output;
use crate::receipt_log::ReceiptLog;
use quorate_client::{
    Access, Client, ConsistencyLevel, DetailedReceipt, FailureCause, RequestOptions,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The default page size in an interactive session.
const PAGE_ROWS: u32 = 100;

/// Whether the session continues after a statement or command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Exit,
}

/// The settings that shell commands change.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is the switch of one command"
)]
pub(crate) struct Settings {
    /// `None` selects the server's default.
    pub(crate) consistency: Option<ConsistencyLevel>,
    pub(crate) serial_consistency: Option<ConsistencyLevel>,
    pub(crate) max_staleness: Option<Duration>,
    pub(crate) tracing: bool,
    pub(crate) receipt: bool,
    pub(crate) expand: bool,
    pub(crate) timing: bool,
    /// The command line of the external pager.
    pub(crate) pager: Option<String>,
    /// Whether to stop after each page.
    pub(crate) paging: bool,
    /// `None` selects the server's default.
    pub(crate) page_rows: Option<u32>,
    pub(crate) format: OutputFormat,
    pub(crate) request_timeout: Duration,
}

/// The state of a shell session: its connection, output and settings.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Session {
    pub(crate) connection: Arc<Connection>,
    pub(crate) output: Output,
    pub(crate) settings: Settings,
    /// The receipts of the last statement that had any, for SHOW SESSION.
    pub(crate) last_receipts: Vec<DetailedReceipt>,
    /// The file of RECEIPT LOG.
    pub(crate) receipt_log: Option<ReceiptLog>,
    /// The read-your-writes session, after SESSION ON.
    pub(crate) driver_session: Option<quorate_client::Session>,
    /// The ticket of the last statement whose outcome was unknown, and the statement, for SETTLE.
    pub(crate) last_unknown: Option<(String, String)>,
    /// The variables of DEFINE.
    pub(crate) variables: BTreeMap<String, String>,
    /// The last CQL statement, for WATCH.
    pub(crate) last_statement: String,
    /// The CQL that the current unit has sent, to explain its error.
    pub(crate) running_cql: Option<String>,
    /// The server's explanation of the current unit's error.
    pub(crate) error_explanation: Option<String>,
    /// The causes of the replicas' failures in that error.
    pub(crate) error_causes: Vec<(String, FailureCause)>,
    /// The time that the current unit has waited for the cluster, if it has sent a statement.
    pub(crate) request_time: Option<Duration>,
    /// Whether the current unit is a WATCH, which does not pause between pages.
    pub(crate) is_watching: bool,
    /// Whether the current unit ends with `\G`.
    pub(crate) expands_once: bool,
    /// If the current unit ends with `\gset`, the prefix of the variables that receive its row.
    pub(crate) variable_prefix: Option<String>,
    pub(crate) interrupts: Interrupts,
    /// Whether a person watches this script, so that COPY reports its progress after Ctrl-C.
    pub(crate) reports_interrupts: bool,
    pub(crate) is_interactive: bool,
    pub(crate) has_readable_errors: bool,
    /// Whether the script comes from standard input.
    pub(crate) is_piped: bool,
    pub(crate) continue_on_error: bool,
    /// Whether any statement of a script has failed.
    pub(crate) has_failed: bool,
    /// The number of nested script files that are running.
    pub(crate) source_depth: usize,
    /// The size of the script files that are running.
    pub(crate) script_bytes: usize,
}

impl Session {
    /// Creates a session. An interactive session starts with paging enabled.
    pub(crate) fn new(
        args: &ShellArgs,
        access: Access,
        output: Output,
        is_interactive: bool,
    ) -> Self {
        let mut session = Self {
            connection: Arc::new(Connection::new(args, access)),
            output,
            settings: Settings {
                consistency: args.consistency,
                serial_consistency: None,
                max_staleness: None,
                tracing: false,
                receipt: false,
                expand: false,
                timing: args.timing,
                pager: None,
                paging: is_interactive,
                page_rows: is_interactive.then_some(PAGE_ROWS),
                format: args.format,
                request_timeout: args.request_timeout,
            },
            last_receipts: Vec::new(),
            receipt_log: None,
            driver_session: None,
            last_unknown: None,
            variables: args
                .define
                .iter()
                .map(|variable| (variable.name.clone(), variable.value.clone()))
                .collect(),
            last_statement: String::new(),
            running_cql: None,
            error_explanation: None,
            error_causes: Vec::new(),
            request_time: None,
            is_watching: false,
            expands_once: false,
            variable_prefix: None,
            interrupts: Interrupts::default(),
            reports_interrupts: false,
            is_interactive,
            has_readable_errors: args.errors == Some(ErrorStyle::Readable),
            is_piped: false,
            continue_on_error: args.continue_on_error,
            has_failed: false,
            source_depth: 0,
            script_bytes: 0,
        };
        session.output.is_machine_readable = args.format.is_machine_readable();
        session
    }

    /// Returns the effective output format, taking EXPAND into account.
    pub(crate) const fn format(&self) -> OutputFormat {
        match self.settings.format {
            OutputFormat::Table if self.settings.expand || self.expands_once => {
                OutputFormat::Expanded
            }
            format => format,
        }
    }

    /// Returns the client, connecting if necessary. The future does not borrow the session, because the
    /// output is not `Sync`.
    pub(crate) fn client(&self) -> impl Future<Output = Result<Client, ShellError>> + Send + use<> {
        let connection = Arc::clone(&self.connection);
        let in_session = self.driver_session.as_deref().cloned();
        async move {
            match in_session {
                Some(client) => Ok(client),
                None => connection.client().await.map_err(ShellError::Connection),
            }
        }
    }

    /// Returns the request options for the session's current settings.
    pub(crate) fn request_options(&self) -> RequestOptions {
        RequestOptions {
            consistency: self.settings.consistency,
            serial_consistency: self.settings.serial_consistency,
            page_size: self.settings.page_rows,
            receipt: self.settings.receipt || self.settings.tracing,
            coordinator: self.connection.node(),
            timeout: Some(self.settings.request_timeout),
            ..RequestOptions::default()
        }
    }
}
