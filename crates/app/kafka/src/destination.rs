//! Delivers each page to Kafka exactly once.
//!
//! A page and its cursor are one transaction. After any failure, a new session ends that transaction, and the committed
//! cursor shows its outcome. The kind of the error is not used for that: a producer is also fenced when its transaction
//! times out.

use crate::session::{Session, Settings};
use quorate_sink::{Attempt, Destination, Page, SinkError};

pub(crate) struct KafkaDestination {
    settings: Settings,
    /// An attempt takes the session, and returns it only after a success.
    session: Option<Session>,
    /// The last cursor that this process knows to be committed.
    committed: Option<String>,
}

impl KafkaDestination {
    pub(crate) const fn new(settings: Settings) -> Self {
        Self {
            settings,
            session: None,
            committed: None,
        }
    }

    async fn take_over(&mut self) -> Result<Option<String>, SinkError> {
        self.session = None;
        let (session, stored) = Session::open(&self.settings).await?;
        self.session = Some(session);
        self.committed.clone_from(&stored);
        Ok(stored)
    }

    async fn commit(&mut self, page: Page<'_>) -> Result<(), SinkError> {
        let cursor = page.cursor;
        let (session, stored) = match self.session.take() {
            Some(session) => (session, self.committed.clone()),
            None => Session::open(&self.settings).await?,
        };
        if stored == self.committed {
            session.commit(&self.settings, page).await?;
        } else if stored.as_deref() != Some(cursor) {
            return Err(SinkError::Superseded(format!(
                "another process has changed the cursor in the Kafka topic {}",
                self.settings.cursor_topic()
            )));
        }
        self.committed = Some(cursor.to_owned());
        self.session = Some(session);
        Ok(())
    }
}

impl Destination for KafkaDestination {
    fn open(&mut self) -> Attempt<'_, Option<String>> {
        Box::pin(self.take_over())
    }

    fn deliver<'a>(&'a mut self, page: Page<'a>) -> Attempt<'a, ()> {
        Box::pin(self.commit(page))
    }
}

#[cfg(test)]
mod tests;
