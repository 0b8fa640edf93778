//! The parts of `SELECT` for the log table of a change feed, and for the system tables that list its streams.

use super::select::ReadResult;
use super::{Executor, Request};
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::ReadRequest;
use crate::services::feed::log::Log;
use crate::services::feed::window::WindowReader;
use futures_util::future::{join_all, select};
use quorate_cluster::Metadata;
use quorate_data::ReadCommand;
use quorate_types::{Deadline, RequestError};
use std::pin::pin;
use std::sync::Arc;

/// Runs one round of the reads of a page.
pub(super) async fn log_reads<W: World>(
    executor: &Executor<W>,
    request: &Request<'_>,
    read: &ReadRequest,
    commands: Vec<ReadCommand>,
    warnings: &mut Vec<String>,
) -> Vec<ReadResult> {
    let base = read.metadata.base_of_log(&read.table);
    let Some(log) = base.and_then(|base| Log::of(&executor.feeds, &read.metadata, base.id)) else {
        let message = format!("table {} does not exist", read.table.name);
        return vec![Err(RequestError::Invalid(message))];
    };
    // Each read of the log has its own timeout, so a query that cannot end its page early would have none.
    if commands.iter().any(|command| command.after.is_some())
        && read.deadline.remaining(executor.context.now()).is_zero()
    {
        return vec![Err(RequestError::ReadTimeout {
            level: read.level,
            received: 0,
            block_for: 1,
            data_present: false,
        })];
    }
    let actor = request.options.login.as_ref().map(|login| &*login.role);
    let reader = &WindowReader::new(&log, &read.table, actor, read.deadline);
    let results = join_all(commands.into_iter().map(|command| async move {
        let mut held = request.empty_reservation();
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

/// Returns the error for `EXPLAIN CONSISTENCY`.
pub(super) fn no_consistency() -> RequestError {
    RequestError::Invalid(
        "EXPLAIN CONSISTENCY cannot be used on the log of a change feed, whose rows do not depend on the consistency level".to_owned(),
    )
}

/// Returns metadata that has the time of the generation, which is recorded just after the first feed. A Go client that
/// once finds no generation ignores any that is dated before its start.
pub(super) async fn wait_for_generation<W: World>(
    context: &NodeContext<W>,
    deadline: Deadline,
) -> Result<Arc<Metadata>, RequestError> {
    loop {
        let last_change = context.last_change();
        let metadata = context.current_metadata();
        let remaining = deadline.remaining(context.now());
        if metadata.feeds.generation_millis.is_some() {
            return Ok(metadata);
        } else if remaining.is_zero() {
            return Err(RequestError::Overloaded(
                "the start of the first change feed is not in the metadata log yet; retry later"
                    .to_owned(),
            ));
        }
        select(
            pin!(context.change_after(last_change)),
            pin!(context.world.sleep(remaining)),
        )
        .await;
    }
}
