//! Delivers each page to Kafka exactly once.
//!
//! A page and its cursor are one transaction. After any failure, a new session ends that transaction, and the committed
//! cursor shows its outcome. The kind of the error is not used for that: a producer is also fenced when its transaction
//! times out.

use crate::cursors::{CursorSlot, Cursors};
use quorate_sink::{Attempt, Destination, Page, SinkError};

/// The access of one sender to a Kafka cluster.
pub trait Broker {
    /// A transactional producer.
    type Session;

    /// Fences the earlier sessions of the same topic and streams, ends their transaction, and then reads the cursors.
    fn open(&self) -> impl Future<Output = Result<(Self::Session, Cursors), SinkError>>;

    /// Commits a page with its cursor. After an error, the outcome is unknown, and the session must be dropped.
    fn commit(
        &self,
        session: &Self::Session,
        page: Page<'_>,
    ) -> impl Future<Output = Result<(), SinkError>>;
}

/// A Kafka topic as the destination of a feed.
pub struct KafkaDestination<B: Broker> {
    broker: B,
    slot: CursorSlot,
    /// An attempt takes the session, and returns it only after a success.
    session: Option<B::Session>,
    /// The last cursor that this process knows to be committed.
    committed: Option<String>,
}

impl<B: Broker> KafkaDestination<B> {
    /// Creates the destination, without connecting.
    pub const fn new(broker: B, slot: CursorSlot) -> Self {
        Self {
            broker,
            slot,
            session: None,
            committed: None,
        }
    }

    async fn open_session(&self) -> Result<(B::Session, Option<String>), SinkError> {
        let (session, cursors) = self.broker.open().await?;
        Ok((session, self.slot.choose(cursors)?))
    }

    async fn take_over(&mut self) -> Result<Option<String>, SinkError> {
        self.session = None;
        let (session, stored) = self.open_session().await?;
        self.session = Some(session);
        self.committed.clone_from(&stored);
        Ok(stored)
    }

    async fn commit(&mut self, page: Page<'_>) -> Result<(), SinkError> {
        let cursor = page.cursor;
        let (session, stored) = match self.session.take() {
            Some(session) => (session, self.committed.clone()),
            None => self.open_session().await?,
        };
        if stored == self.committed {
            self.broker.commit(&session, page).await?;
        } else if stored.as_deref() != Some(cursor) {
            return Err(SinkError::Superseded(format!(
                "another process has changed the cursor in the Kafka topic {}",
                self.slot.topic
            )));
        }
        self.committed = Some(cursor.to_owned());
        self.session = Some(session);
        Ok(())
    }
}

impl<B: Broker> Destination for KafkaDestination<B> {
    fn open(&mut self) -> Attempt<'_, Option<String>> {
        Box::pin(self.take_over())
    }

    fn deliver<'a>(&'a mut self, page: Page<'a>) -> Attempt<'a, ()> {
        Box::pin(self.commit(page))
    }
}

#[cfg(test)]
mod tests;
