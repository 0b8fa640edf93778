//! The commands STALENESS and SESSION, which limit how stale the following reads may be.

use crate::command::{SessionCommand, Staleness, Switch};
use crate::errors::ShellError;
use crate::session::Session;
use quorate_client::{ConsistencyLevel, Query, SessionToken};

impl Session {
    /// Executes STALENESS.
    pub(crate) fn set_staleness(&mut self, staleness: Staleness) -> Result<(), ShellError> {
        match staleness {
            Staleness::Status => {}
            Staleness::Off => self.settings.max_staleness = None,
            Staleness::Bound(bound) => self.settings.max_staleness = Some(bound),
        }
        let text = match self.settings.max_staleness {
            Some(bound) => format!("Maximum staleness is {bound:?}.{}", self.level_hint()),
            None => "No maximum staleness is set.".to_owned(),
        };
        Ok(self.output.message(&text)?)
    }

    /// Executes SESSION.
    pub(crate) async fn run_session_command(
        &mut self,
        command: SessionCommand,
    ) -> Result<(), ShellError> {
        match command {
            SessionCommand::Switch(Switch::On) if self.driver_session.is_none() => {
                self.start_driver_session(None).await?;
            }
            SessionCommand::Switch(Switch::On | Switch::Status) => {}
            SessionCommand::Switch(Switch::Off) => self.driver_session = None,
            SessionCommand::Resume(token) => self.start_driver_session(Some(token)).await?,
            SessionCommand::Token => {
                let Some(session) = &self.driver_session else {
                    return Err(ShellError::command(
                        "no session is active; run SESSION ON first",
                    ));
                };
                return Ok(writeln!(self.output.results(), "{}", session.token())?);
            }
        }
        let text = if self.driver_session.is_some() {
            format!(
                "Session is on: reads include its earlier writes and reads.{}",
                self.level_hint()
            )
        } else {
            "Session is off.".to_owned()
        };
        Ok(self.output.message(&text)?)
    }

    /// Starts or resumes a session. If the node rejects it, the previous session stays in use.
    async fn start_driver_session(
        &mut self,
        token: Option<SessionToken>,
    ) -> Result<(), ShellError> {
        let client = self.client().await?;
        let session = token.map_or_else(|| client.session(), |token| client.resume_session(&token));
        // Any statement makes the node validate the token.
        let probe = Query::new("SELECT key FROM system.local").consistency(ConsistencyLevel::One);
        let probe = probe.options(self.request_options());
        session.query(probe).await?;
        self.driver_session = Some(session);
        Ok(())
    }

    /// Returns a reminder if reads still use the default consistency level.
    const fn level_hint(&self) -> &'static str {
        match self.settings.consistency {
            Some(_) => "",
            None => " To read from one replica, also run CONSISTENCY ONE.",
        }
    }
}
