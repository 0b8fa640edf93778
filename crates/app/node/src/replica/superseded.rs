//! Applies the writes of clients, and checks whether they lost to a higher timestamp.
//!
//! The check reads the row between the write and its acknowledgement. It runs if the coordinator asks for it, and
//! otherwise at a limited rate for the *suspects*: the writes that the engine cannot show to be the newest.

use super::LocalReplica;
use crate::World;
use crate::context::NodeContext;
use crate::context::history::has_plain_rows;
use crate::context::peer_calls::PeerFailure;
use futures_util::future::{Either, select};
use quorate_cluster::Access;
use quorate_data::EncodedMutation;
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_system::SupersededWrite;
use quorate_verify::{RateLimit, Superseded};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The rate at which suspects are checked.
const CHECKS_PER_SECOND: u64 = 100;
/// A check is abandoned after this fraction of the write timeout, so that a slow read does not fail a write.
const TIMEOUT_DIVISOR: u32 = 8;

type Acknowledgement = Result<Option<Superseded>, PeerFailure>;

impl<W: World> LocalReplica<W> {
    /// Like [`Self::apply_planned`], and reports whether the write was found to be superseded.
    pub(crate) async fn apply_client_write(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        always_check: bool,
    ) -> Acknowledgement {
        let (reply_tx, reply_rx) = oneshot::channel();
        // The caller may have been dropped.
        self.apply_client_write_then(mutation, always_check, |applied| {
            drop(reply_tx.send(applied));
        });
        reply_rx
            .await
            .unwrap_or_else(|_| Err(EngineError::Closed.into()))
    }

    /// Like [`Self::apply_client_write`], but calls `on_complete` once, on any thread. The callback must not block.
    pub(crate) fn apply_client_write_then(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        always_check: bool,
        on_complete: impl FnOnce(Acknowledgement) + Send + 'static,
    ) {
        let requested = always_check.then(|| Box::new(mutation.clone()));
        let sample = self.load.begin_sample();
        self.apply_planned_then(Access::Write, mutation, move |replica, applied| {
            replica.load.end_sample(sample.filter(|_| applied.is_ok()));
            match (applied, requested) {
                (Err(failure), _) => on_complete(Err(failure)),
                (Ok(None), None) => on_complete(Ok(None)),
                (Ok(_), Some(mutation)) => {
                    replica
                        .superseded_check
                        .start(*mutation, true, Box::new(on_complete));
                }
                (Ok(Some(suspect)), None) => {
                    replica
                        .superseded_check
                        .start(*suspect, false, Box::new(on_complete));
                }
            }
        });
    }
}

/// Checks whether applied writes were superseded.
pub(super) struct SupersededCheck<W: World> {
    context: Arc<NodeContext<W>>,
    suspect_checks: RateLimit<CHECKS_PER_SECOND>,
}

impl<W: World> SupersededCheck<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            suspect_checks: RateLimit::default(),
        })
    }

    /// Checks an applied write, unless it is only a suspect and exceeds their rate.
    pub(super) async fn check(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        is_requested: bool,
    ) -> Option<Superseded> {
        let (reply_tx, reply_rx) = oneshot::channel();
        // The caller may have been dropped.
        let on_complete = move |checked: Acknowledgement| drop(reply_tx.send(checked));
        self.start(mutation, is_requested, Box::new(on_complete));
        reply_rx.await.ok()?.ok()?
    }

    /// Starts the check on a task of its own, because the caller may be the commit log's thread.
    #[cold]
    fn start(
        self: &Arc<Self>,
        mutation: EncodedMutation,
        is_requested: bool,
        on_complete: Box<dyn FnOnce(Acknowledgement) + Send>,
    ) {
        let metadata = self.context.peek();
        let Some(table) = metadata.table_by_id(mutation.table).filter(|table| {
            has_plain_rows(table) && (is_requested || self.suspect_checks.admit(self.context.now()))
        }) else {
            return on_complete(Ok(None));
        };
        let (check, has_clustering) = (self.clone(), !table.clustering().is_empty());
        self.context.world.spawn(async move {
            let superseded = check.find_superseded(&mutation, has_clustering).await;
            on_complete(Ok(superseded));
        });
    }

    async fn find_superseded(
        &self,
        mutation: &EncodedMutation,
        has_clustering: bool,
    ) -> Option<Superseded> {
        let read = pin!(self.context.engine().read(Superseded::read(
            mutation,
            has_clustering,
            self.context.clock.now_in_seconds()
        )?));
        let timeout = pin!(
            self.context
                .world
                .sleep(self.context.config.write_timeout / TIMEOUT_DIVISOR)
        );
        let Either::Left((Ok(stored), _)) = select(read, timeout).await else {
            return None;
        };
        let superseded = Superseded::find(mutation, has_clustering, &stored)?;
        let write = SupersededWrite {
            table: mutation.table,
            token: mutation.token(),
            detected_millis: self.context.clock.unix_millis(),
            written: superseded.written,
            winner: superseded.winner,
        };
        self.context.superseded_log.add(write, superseded.is_race());
        self.context.metrics.superseded_write(mutation.table);
        Some(superseded)
    }
}
