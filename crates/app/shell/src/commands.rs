//! Executes shell commands. COPY has its own module.

use crate::command::{Capture, Command, Paging, Show, Switch};
use crate::errors::ShellError;
use crate::help::help;
use crate::pager::{default_pager, installed_pager};
use crate::session::{Flow, Session};
use crate::table_sizes::table_sizes;
use quorate_cli::access::Secret;
use quorate_client::{ConsistencyLevel, Token};
use std::path::Path;

/// The supported CQL version.
const CQL_VERSION: &str = "3.4.7";

/// The page size after PAGING ON.
const PAGE_ROWS: u32 = 100;

impl Session {
    /// Executes a shell command.
    pub(crate) async fn run_command(&mut self, command: Command) -> Result<Flow, ShellError> {
        match command {
            Command::Exit => return Ok(Flow::Exit),
            Command::Source(path) => return self.run_file(&path).await,
            Command::Describe(cql) => self.run_describe(&cql, false).await?,
            Command::Summary(cql) => self.run_describe(&cql, true).await?,
            Command::Sizes(pattern) => {
                let client = self.client().await?;
                let text = table_sizes(&client, &pattern, self.settings.request_timeout).await?;
                self.output.results().write_all(text.as_bytes())?;
            }
            Command::Echo(text) => self.output.message(&text)?,
            Command::Copy(copy) => self.copy(*copy).await?,
            Command::Show(show) => self.show(show).await?,
            Command::Capture(target) => self.capture(target)?,
            Command::Clear => self.clear()?,
            Command::Consistency(level) => self.consistency(level)?,
            Command::SerialConsistency(level) => self.serial_consistency(level)?,
            Command::Expand(switch) => {
                self.settings.expand =
                    self.switch(switch, "Expanded output", "EXPAND", self.settings.expand)?;
            }
            Command::Tracing(switch) => {
                self.settings.tracing =
                    self.switch(switch, "Tracing", "TRACING", self.settings.tracing)?;
            }
            Command::Timing(switch) => {
                self.settings.timing =
                    self.switch(switch, "Timing", "TIMING", self.settings.timing)?;
            }
            Command::Pager(Switch::Status) => self.show_pager()?,
            Command::Pager(Switch::Off) => self.set_pager(None)?,
            Command::Pager(Switch::On) => {
                let command = self
                    .settings
                    .pager
                    .clone()
                    .or_else(default_pager)
                    .or_else(installed_pager);
                let missing =
                    || ShellError::command("no pager was found; name one with PAGER 'command'");
                self.set_pager(Some(command.ok_or_else(missing)?))?;
            }
            Command::PagerProgram(command) => self.set_pager(Some(command))?,
            Command::Edit(_) => {
                return Err(ShellError::command("EDIT is available only at the prompt"));
            }
            Command::Watch(watch) => self.watch(watch).await?,
            Command::Define(Some(variable)) => {
                self.variables.insert(variable.name, variable.value);
            }
            Command::Define(None) => {
                for (name, value) in &self.variables {
                    self.output
                        .message(&format!("{name} = {}", quorate_cql::quote_string(value)))?;
                }
            }
            Command::Undefine(name) => {
                self.variables.remove(&name);
            }
            Command::Receipt(switch) => {
                let is_on = match switch {
                    Switch::Status => self.settings.receipt,
                    Switch::On => true,
                    Switch::Off => false,
                };
                self.settings.receipt = is_on;
                let state = if is_on { "on" } else { "off" };
                self.output.message(&format!("Receipts are {state}."))?;
            }
            Command::ReceiptLog(target) => self.set_receipt_log(target)?,
            Command::Session(command) => self.run_session_command(command).await?,
            Command::Staleness(staleness) => self.set_staleness(staleness)?,
            Command::Paging(paging) => self.paging(paging)?,
            Command::Format(Some(format)) => {
                self.set_format(format);
                self.output
                    .message(&format!("Format set to {}.", format.name()))?;
            }
            Command::Format(None) => {
                let name = self.settings.format.name();
                self.output.message(&format!("Current format is {name}."))?;
            }
            Command::Help(topics) => {
                let text = help(&topics).map_err(ShellError::Command)?;
                self.output.results().write_all(text.as_bytes())?;
            }
            Command::History(_) => {
                return Err(ShellError::command(
                    "HISTORY is available only in interactive sessions",
                ));
            }
            Command::Login { role, password } => self.log_in(role, password).await?,
        }
        Ok(Flow::Continue)
    }

    fn set_pager(&mut self, command: Option<String>) -> Result<(), ShellError> {
        // A CQL file must not be able to run programs.
        if command.is_some() && !self.is_at_prompt() {
            return Err(ShellError::command(
                "a pager can be turned on only at the prompt",
            ));
        }
        self.settings.pager = command;
        self.show_pager()
    }

    fn show_pager(&mut self) -> Result<(), ShellError> {
        let pager = self.settings.pager.as_deref().unwrap_or("off");
        Ok(self.output.message(&format!("The pager is {pager}."))?)
    }

    async fn log_in(&mut self, role: String, password: Option<Secret>) -> Result<(), ShellError> {
        let password = if let Some(password) = password {
            password.expose().to_owned()
        } else {
            let of = role.clone();
            let asking =
                tokio::task::spawn_blocking(move || quorate_cli::access::ask_password(&of));
            let asked = asking.await.map_err(anyhow::Error::from).flatten();
            asked.map_err(|error| ShellError::command(format!("{error:#}")))?
        };
        self.connection.log_in(&role, &password).await?;
        if let (Some(session), Some(client)) = (&mut self.driver_session, self.connection.current())
        {
            // The session would otherwise keep using the previous role's connections.
            *session = client.resume_session(&session.token());
        }
        Ok(())
    }

    fn switch(
        &mut self,
        switch: Switch,
        what: &str,
        command: &str,
        is_on: bool,
    ) -> Result<bool, ShellError> {
        let text = match (switch, is_on) {
            (Switch::Status, true) => {
                format!("{what} is currently enabled. Use {command} OFF to disable")
            }
            (Switch::Status, false) => {
                format!("{what} is currently disabled. Use {command} ON to enable.")
            }
            (Switch::On, true) => {
                format!("{what} is already enabled. Use {command} OFF to disable.")
            }
            (Switch::On, false) => format!("Now {what} is enabled"),
            (Switch::Off, true) => format!("Disabled {what}."),
            (Switch::Off, false) => format!("{what} is not enabled."),
        };
        self.output.message(&text)?;
        Ok(match switch {
            Switch::Status => is_on,
            Switch::On => true,
            Switch::Off => false,
        })
    }

    fn paging(&mut self, paging: Paging) -> Result<(), ShellError> {
        match paging {
            Paging::Switch(switch) => {
                let before = self.settings.paging;
                self.settings.paging = self.switch(switch, "Query paging", "PAGING", before)?;
                if switch == Switch::On && self.settings.page_rows.is_none() {
                    self.settings.page_rows = Some(PAGE_ROWS);
                }
                if switch == Switch::Off {
                    self.settings.page_rows = None;
                }
            }
            Paging::Rows(rows) => {
                self.settings.paging = true;
                self.settings.page_rows = Some(rows);
            }
        }
        if let Some(rows) = self.settings.page_rows
            && self.settings.paging
        {
            self.output.message(&format!("Page size: {rows}"))?;
        }
        Ok(())
    }

    fn consistency(&mut self, level: Option<ConsistencyLevel>) -> Result<(), ShellError> {
        let text = match (level, self.settings.consistency) {
            (Some(level), _) => {
                self.settings.consistency = Some(level);
                format!("Consistency level set to {level}.")
            }
            (None, Some(level)) => format!("Current consistency level is {level}."),
            (None, None) => {
                "Current consistency level is the nodes' default (LOCAL_QUORUM unless configured)."
                    .to_owned()
            }
        };
        Ok(self.output.message(&text)?)
    }

    fn serial_consistency(&mut self, level: Option<ConsistencyLevel>) -> Result<(), ShellError> {
        let text = if let Some(level) = level {
            self.settings.serial_consistency = Some(level);
            format!("Serial consistency level set to {level}.")
        } else {
            let level = self.settings.serial_consistency;
            let level = level.unwrap_or(ConsistencyLevel::Serial);
            format!("Current serial consistency level is {level}.")
        };
        Ok(self.output.message(&text)?)
    }

    fn capture(&mut self, target: Capture) -> Result<(), ShellError> {
        let text = match (target, self.output.captures().map(Path::to_owned)) {
            (Capture::Status, Some(path)) => {
                format!("Currently capturing query output to '{}'.", path.display())
            }
            (Capture::Status, None) => "Currently not capturing query output.".to_owned(),
            (Capture::Off, _) => {
                self.output.capture(None)?;
                return Ok(());
            }
            (Capture::Into(_), Some(path)) => {
                return Err(ShellError::command(format!(
                    "Already capturing output to '{}'. Use CAPTURE OFF to disable.",
                    path.display()
                )));
            }
            (Capture::Into(path), None) => {
                self.output.capture(Some(&path)).map_err(|error| {
                    ShellError::command(format!(
                        "Could not open '{}' for append: {error}",
                        path.display()
                    ))
                })?;
                format!("Now capturing query output to '{}'.", path.display())
            }
        };
        Ok(self.output.message(&text)?)
    }

    fn clear(&mut self) -> Result<(), ShellError> {
        if self.output.terminal().is_some() {
            // Move the cursor home, then clear the screen and the scrollback.
            write!(self.output.results(), "\u{1b}[H\u{1b}[2J\u{1b}[3J")?;
        }
        Ok(())
    }

    async fn show(&mut self, show: Show) -> Result<(), ShellError> {
        match show {
            Show::Version => {
                let client = self.client().await?;
                let text = version(&client.cluster().build);
                self.output.message(&text)?;
            }
            Show::Host => {
                let view = self.client().await?.cluster();
                let address = self.connection.address();
                let text = format!("Connected to {} at {address}.", view.cluster_name);
                self.output.message(&text)?;
            }
            Show::Session(None) => self.print_last_trace()?,
            Show::Session(Some(_)) => {
                return Err(ShellError::command(
                    "the shell does not look up traces by ID; use SHOW SESSION without an ID to show the last trace",
                ));
            }
            Show::Replicas { token, keyspace } => self.show_replicas(token, keyspace).await?,
        }
        Ok(())
    }

    async fn show_replicas(
        &mut self,
        token: i64,
        keyspace: Option<String>,
    ) -> Result<(), ShellError> {
        let view = self.client().await?.cluster();
        let keyspace = keyspace
            .or_else(|| self.connection.keyspace())
            .ok_or_else(|| {
                ShellError::command("no keyspace is in use; run SHOW REPLICAS token keyspace")
            })?;
        if !view.keyspaces.contains_key(&keyspace) {
            return Err(ShellError::command(format!(
                "'{keyspace}' not found in keyspaces"
            )));
        }
        let replicas: Vec<String> = view
            .replicas(&keyspace, Token::new(token))
            .map(|node| format!("'{}'", node.address))
            .collect();
        let text = format!("[{}]", replicas.join(", "));
        Ok(writeln!(self.output.results(), "{text}")?)
    }
}

/// Returns the version banner of the shell and of the server with this build.
pub(crate) fn version(build: &str) -> String {
    let ours = env!("CARGO_PKG_VERSION");
    let theirs = if build.is_empty() { "unknown" } else { build };
    format!("[quorate shell {ours} | Quorate {theirs} | CQL spec {CQL_VERSION} | gRPC quorate.v1]")
}
