//! What statements need to know about the log table of a change feed, and the parts of `SELECT` for it and for the
//! system tables that list its streams.

use super::FeedService;
use super::log::Log;
use super::window::WindowReader;
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::{ReadRequest, ReadResult};
use futures_util::future::{join_all, select};
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::ReadCommand;
use quorate_request::{Options, Share};
use quorate_types::{Deadline, RequestError};
use std::pin::pin;
use std::sync::Arc;

/// Reads the log tables of change feeds.
pub(crate) struct LogTables<W: World> {
    context: Arc<NodeContext<W>>,
    feeds: Arc<FeedService<W>>,
}

impl<W: World> LogTables<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, feeds: &Arc<FeedService<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            feeds: feeds.clone(),
        })
    }

    /// Runs one round of the reads of a page.
    pub(crate) async fn read(
        &self,
        options: &Options,
        read: &ReadRequest,
        commands: Vec<ReadCommand>,
        warnings: &mut Vec<String>,
    ) -> Vec<ReadResult> {
        let base = read.metadata.keyspaces.base_of_log(&read.table);
        let Some(log) = base.and_then(|base| Log::of(&self.feeds, &read.metadata, base.id)) else {
            let message = format!("table {} does not exist", read.table.name);
            return vec![Err(RequestError::Invalid(message))];
        };
        // Each read of the log has its own timeout, so a query that cannot end its page early would have none.
        if commands.iter().any(|command| command.after.is_some())
            && read.deadline.remaining(self.context.now()).is_zero()
        {
            return vec![Err(RequestError::ReadTimeout {
                level: read.level,
                received: 0,
                block_for: 1,
                data_present: false,
            })];
        }
        let actor = options.login.as_ref().map(|login| &*login.role);
        let reader = &WindowReader::new(&log, &read.table, actor, read.deadline);
        let results = join_all(commands.into_iter().map(|command| async move {
            let mut held = options.share.as_ref().map_or_default(Share::nothing);
            let reply = reader.read(&command, &mut held).await?;
            read.recorder.add_scanned(reply.scanned);
            Ok((reply, None, held))
        }))
        .await;
        for warning in reader.take_warnings() {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        results
    }

    /// Returns metadata that has the time of the generation, which is recorded just after the first feed. A Go client that
    /// once finds no generation ignores any that is dated before its start.
    pub(crate) async fn wait_for_generation(
        &self,
        deadline: Deadline,
    ) -> Result<Arc<Metadata>, RequestError> {
        loop {
            let last_change = self.context.changes.last();
            let metadata = self.context.current_metadata();
            let remaining = deadline.remaining(self.context.now());
            if metadata.feeds.generation_millis.is_some() {
                return Ok(metadata);
            } else if remaining.is_zero() {
                return Err(RequestError::Overloaded(
                "the start of the first change feed is not in the metadata log yet; retry later"
                    .to_owned(),
            ));
            }
            select(
                pin!(self.context.changes.after(last_change)),
                pin!(self.context.world.sleep(remaining)),
            )
            .await;
        }
    }
}

/// Returns the error for `EXPLAIN CONSISTENCY`.
pub(crate) fn no_consistency() -> RequestError {
    RequestError::Invalid(
        "EXPLAIN CONSISTENCY cannot be used on the log of a change feed, whose rows do not depend on the consistency level".to_owned(),
    )
}

/// Returns the error for `MAX_STALENESS`.
pub(crate) fn no_staleness() -> RequestError {
    RequestError::Invalid(
        "MAX_STALENESS cannot be used on the log of a change feed; give \"cdc$time\" an upper bound instead".to_owned(),
    )
}

#[inline]
pub(crate) fn is_log_table(table: &TableSchema) -> bool {
    table.id.is_feed_log()
}
