//! Carries out the requests about named consumers. Each change is a compare-and-swap on the state that
//! [`Group`] has decided from.

use super::{check_feed, new_cursor};
use crate::World;
use crate::services::feed::backlogs;
use crate::services::feed::log::{ConsumerRows, Log, Source};
use quorate_cluster::{Level, Setting};
use quorate_feed::hold::RETENTION_SECS_MAX;
use quorate_feed::{Cursor, FeedError, Group, MemberSync, Start, check_name};
use quorate_request::{ConsumerAction, ConsumerReply, ConsumerRequest};
use quorate_types::RequestError;
use std::time::Duration;

/// The longest pause after a request's first conflict with another member. It grows with each further conflict.
const CONFLICT_PAUSE_MILLIS: u64 = 10;

/// Answers an authorized request. `may_alter` is whether the role may use the consumers that other roles have created.
pub(crate) async fn answer<W: World>(
    request: &ConsumerRequest,
    log: &Log<'_, W>,
    may_alter: bool,
) -> Result<ConsumerReply, FeedError> {
    if log.metadata.level < Level::FEED_CONSUMERS {
        return Err(invalid(
            "named consumers need format level 6; upgrade all nodes, and run `quorate admin finalize`".to_owned(),
        ));
    }
    let consumer = NamedConsumer {
        log,
        rows: ConsumerRows { log },
        name: &request.consumer,
        role: request.options.login.as_ref().map(|login| &*login.role),
        may_alter,
    };
    match Box::pin(consumer.perform(&request.action)).await {
        Err(FeedError::Request(error)) => Err(log.explain(error).into()),
        result => result,
    }
}

fn invalid(message: String) -> FeedError {
    RequestError::Invalid(message).into()
}

/// One request's access to a consumer.
struct NamedConsumer<'a, W: World> {
    log: &'a Log<'a, W>,
    rows: ConsumerRows<'a, W>,
    name: &'a str,
    role: Option<&'a str>,
    may_alter: bool,
}

impl<W: World> NamedConsumer<'_, W> {
    async fn perform(&self, action: &ConsumerAction) -> Result<ConsumerReply, FeedError> {
        if !matches!(action, ConsumerAction::List) {
            check_name("consumer", self.name)?;
        }
        match action {
            ConsumerAction::Sync { sync, start } => self.sync(sync, start).await,
            ConsumerAction::List => {
                let registry = self.rows.registry(Source::Serial).await?;
                let backlogs = backlogs::read(&self.rows, &registry).await?;
                let reports = backlogs.into_iter().map(|backlog| backlog.report);
                Ok(ConsumerReply::Listed(reports.collect()))
            }
            ConsumerAction::Reset(start) => {
                let cursor = self.start_cursor(start).await?;
                self.update(|group| {
                    self.existing(group.as_mut())?.reset(&cursor);
                    Ok(ConsumerReply::Done)
                })
                .await
            }
            ConsumerAction::Retain(secs) if *secs > RETENTION_SECS_MAX => Err(invalid(
                "the retention period of a consumer can be at most 365 days".to_owned(),
            )),
            ConsumerAction::Retain(secs) => {
                self.update(|group| {
                    self.existing(group.as_mut())?.retention_secs = Some(*secs);
                    Ok(ConsumerReply::Done)
                })
                .await
            }
            ConsumerAction::Drop => {
                self.update(|group| {
                    self.existing(group.as_mut())?;
                    *group = None;
                    Ok(ConsumerReply::Done)
                })
                .await
            }
        }
    }

    async fn sync(&self, sync: &MemberSync, start: &Start) -> Result<ConsumerReply, FeedError> {
        sync.check()?;
        let log = self.log;
        if let Some(cursor) = &sync.acknowledged {
            check_feed(log, cursor)?;
        }
        // Only a join creates a consumer. The members of a dropped one would otherwise skip to a new start.
        let mut created = None;
        if sync.fence == 0 && !sync.is_leaving {
            let registry = self.rows.registry(Source::Serial).await?;
            if registry.get(self.name).is_none() {
                let cursor = self.start_cursor(start).await?;
                let role = self.role.map(str::to_owned);
                created = Some(Group::new(self.name.to_owned(), role, &cursor));
            }
        }
        self.update(|group| {
            if group.is_none() {
                group.clone_from(&created);
            }
            let group = self.existing(group.as_mut())?;
            if group.role.as_deref() != self.role && !self.may_alter {
                return Err(RequestError::Unauthorized(format!(
                    "Another role has created the consumer {}; joining it needs the ALTER permission on {}",
                    self.name,
                    log.base.full_name()
                ))
                .into());
            }
            let assignment = group.sync(sync, log.truncated(), log.service.now_micros())?;
            Ok(ConsumerReply::Assigned(Box::new(assignment), log.base.clone()))
        })
        .await
    }

    fn existing<'g>(&self, group: Option<&'g mut Group>) -> Result<&'g mut Group, FeedError> {
        group.ok_or_else(|| {
            invalid(format!(
                "the change feed of {} has no consumer named {}",
                self.log.base.full_name(),
                self.name
            ))
        })
    }

    /// Returns a position in all streams.
    async fn start_cursor(&self, start: &Start) -> Result<Cursor, FeedError> {
        let streams: Vec<u8> = (0..self.log.feed.id.streams).collect();
        let Start::Cursor(cursor) = start else {
            return new_cursor(self.log, start, streams).await;
        };
        check_feed(self.log, cursor)?;
        if cursor.streams.len() < streams.len() {
            return Err(invalid(
                "a named consumer can start only from a cursor that has all streams".to_owned(),
            ));
        }
        Ok(Cursor::clone(cursor))
    }

    /// Applies a change to the current state of the consumer, which is `None` if it does not exist.
    async fn update(
        &self,
        change: impl Fn(&mut Option<Group>) -> Result<ConsumerReply, FeedError> + Send,
    ) -> Result<ConsumerReply, FeedError> {
        let log = self.log;
        let context = &log.service.context;
        let deadline = log.service.deadline(Setting::WriteTimeout);
        let mut pause_millis_max = CONFLICT_PAUSE_MILLIS;
        loop {
            let registry = self.rows.registry(Source::Serial).await?;
            let mut group = registry.get(self.name).cloned();
            let reply = change(&mut group)?;
            let Some(swap) = registry.put(self.name, group, log.service.now_micros())? else {
                return Ok(reply);
            };
            if self.rows.swap_registry(swap).await? {
                return Ok(reply);
            }
            if context.now() >= deadline.0 {
                return Err(RequestError::Overloaded(format!(
                    "the consumer {} was not changed, because its members keep changing it; retry",
                    self.name
                ))
                .into());
            }
            let pause = Duration::from_millis(context.world.random() % pause_millis_max);
            context.world.sleep(pause).await;
            pause_millis_max += CONFLICT_PAUSE_MILLIS;
        }
    }
}
