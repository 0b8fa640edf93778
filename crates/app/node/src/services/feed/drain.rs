//! Makes TRUNCATE, which deletes a table's outboxes, wait until their changes have been published.

use super::peers::FeedPeers;
use super::status::FeedStatus;
use crate::World;
use crate::context::NodeContext;
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use quorate_feed::Drain;
use quorate_types::{Deadline, HostId, ProtocolBug, RequestError, TableId};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a node is asked again whether its outboxes are empty.
const DRAIN_PAUSE: Duration = Duration::from_millis(100);

/// The two waits of a TRUNCATE: one before its table's writes are paused, and one afterwards.
pub(crate) struct OutboxDrain<W: World> {
    context: Arc<NodeContext<W>>,
    peers: Arc<FeedPeers<W>>,
    status: Arc<FeedStatus<W>>,
}

impl<W: World> OutboxDrain<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        peers: &Arc<FeedPeers<W>>,
        status: &Arc<FeedStatus<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            peers: peers.clone(),
            status: status.clone(),
        })
    }

    /// Waits until the nodes that have left have handed over their outboxes. They cannot while writes are paused.
    pub(crate) async fn before_pause(
        &self,
        table: TableId,
        deadline: Deadline,
    ) -> Result<(), RequestError> {
        let context = &self.context;
        let is_pending = || {
            let metadata = context.peek();
            metadata.feed_of(table).is_some() && !metadata.feeds.departed.is_empty()
        };
        while is_pending() && !ProtocolBug::TruncateWithOutbox.is_injected() {
            if deadline.has_passed(context.now()) {
                return Err(RequestError::Truncate(
                    "a decommissioned node has not yet handed over its unpublished changes; the table was not truncated".to_owned(),
                ));
            }
            context.world.sleep(DRAIN_PAUSE).await;
        }
        Ok(())
    }

    /// Waits until the changes of a table whose writes are paused have been published.
    pub(crate) async fn before_truncate(
        &self,
        table: TableId,
        deadline: Deadline,
        is_enough: impl Fn(&BTreeSet<HostId>) -> bool,
    ) -> Result<(), RequestError> {
        if self.wait_for_outboxes(table, deadline, is_enough).await {
            return Ok(());
        }
        Err(RequestError::Truncate(
            "the table's change feed has changes that could not be published in time; the table was not truncated; run `quorate admin doctor`".to_owned(),
        ))
    }

    /// Returns whether enough nodes confirm by the deadline that their outboxes of a table are empty.
    async fn wait_for_outboxes(
        &self,
        table: TableId,
        deadline: Deadline,
        is_enough: impl Fn(&BTreeSet<HostId>) -> bool,
    ) -> bool {
        let context = &self.context;
        let metadata = context.current_metadata();
        let Some((base, feed)) = metadata
            .table_by_id(table)
            .zip(metadata.feed_of(table))
            .filter(|_| !ProtocolBug::TruncateWithOutbox.is_injected())
        else {
            return true;
        };
        if !metadata.feeds.departed.is_empty() {
            return false;
        }
        let ask = |host, is_repeated| async move {
            if is_repeated {
                context.world.sleep(DRAIN_PAUSE).await;
            }
            let request = self.peers.barrier_request(table);
            let reply = self.peers.ask(host, request).await;
            (host, reply.ok().map(|reply| reply.is_drained))
        };
        let hosts: Vec<HostId> = metadata.present_nodes().map(|node| node.host_id).collect();
        let mut replies: FuturesUnordered<_> = hosts.iter().map(|host| ask(*host, false)).collect();
        let mut drain = Drain::new(hosts, deadline, is_enough);
        if (0..feed.id.streams)
            .any(|stream| self.status.blocker(&metadata, base, feed, stream).is_some())
        {
            drain.on_stalled(context.now());
        }
        loop {
            let timeout = pin!(
                context
                    .world
                    .sleep(drain.deadline().remaining(context.now()))
            );
            let Either::Left((Some((host, is_drained)), _)) = select(replies.next(), timeout).await
            else {
                break;
            };
            if is_drained == Some(false) {
                drain.on_changes(host);
            }
            if is_drained != Some(true) {
                replies.push(ask(host, true));
            } else if drain.on_drained(host, context.now(), |host| context.is_peer_up(host)) {
                break;
            }
        }
        drain.may_truncate()
    }
}
