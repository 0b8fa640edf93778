//! Sends and answers the messages of a verification.

use super::{Verifier, loss_sharing};
use crate::World;
use crate::context::NodeContext;
use crate::context::history::History;
use crate::context::lag::Lag;
use crate::context::peer_calls::PeerFailure;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::Metadata;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lag::{Backlog, GapCause};
use quorate_types::{Deadline, Epoch, HostId, TableId};
use quorate_verify::Cause;
use quorate_verify::message::{Reply, Request, decode, encode};

/// Answers the encoded request of a peer.
pub(crate) async fn answer<W: World>(
    context: &NodeContext<W>,
    history: &History<W>,
    request: &[u8],
) -> Result<Bytes, PeerFailure> {
    let request: Request = decode(request).map_err(PeerFailure::corrupt)?;
    Ok(encode(&reply_to(context, history, &request).await?))
}

async fn reply_to<W: World>(
    context: &NodeContext<W>,
    history: &History<W>,
    request: &Request,
) -> Result<Reply, PeerFailure> {
    Ok(match request {
        Request::Delivery => {
            context.lag.hurry_barriers();
            let oldest = context.lag.delivery_lag();
            let node = oldest.held_back_by.unwrap_or_else(|| context.me());
            Reply::Delivery {
                age_micros: oldest.lag.map(|age| age.as_micros() as u64),
                node: node.0,
                cause: match context.lag.backlog_of(node) {
                    Some(Backlog::Unreachable) => Cause::NodeDown,
                    Some(Backlog::NotReady) => Cause::NotReady,
                    Some(Backlog::Hints) => Cause::HintsPending,
                    Some(Backlog::Writes) | None => Cause::WritesPending,
                },
            }
        }
        Request::Gaps(tables) => {
            let metadata = context.current_metadata();
            Reply::Gaps {
                layout: metadata.layout.changed.0,
                tables: tables
                    .iter()
                    .map(|id| gaps(&context.lag, context.me(), &metadata, TableId(*id)))
                    .collect(),
            }
        }
        Request::History(tables, from) => {
            let tables: Vec<_> = tables.iter().copied().map(TableId).collect();
            Reply::History(history.page(&tables, *from))
        }
        Request::Losses { tables, accept } => {
            if *accept {
                loss_sharing::delete(
                    &context.loss_store,
                    &context.world,
                    &context.changes,
                    tables,
                )
                .await?;
            }
            Reply::Losses(context.loss_store.current().of_tables(tables))
        }
        Request::StoreLosses { epoch, losses } => {
            loss_sharing::store(
                &context.loss_store,
                &context.world,
                &context.current_metadata(),
                Epoch(*epoch),
                losses,
            )
            .await?;
            Reply::StoreLosses
        }
    })
}

/// Returns the last tokens of this node's ranges of a table that have a gap.
fn gaps<W: World>(
    lag: &Lag<W>,
    me: HostId,
    metadata: &Metadata,
    table: TableId,
) -> Vec<(i64, Cause)> {
    let ranges = metadata
        .table_by_id(table)
        .into_iter()
        .flat_map(|table| metadata.ranges_of(table));
    let own = ranges.filter(|(_, set)| set.natural.iter().any(|it| it.host_id == me));
    own.filter_map(|(range, _)| {
        let cause = match lag.gap_in(table, range)? {
            GapCause::Fenced => Cause::LogCorrupt,
            _ => Cause::GapOpen,
        };
        Some((range.end().value(), cause))
    })
    .collect()
}

impl<W: World> Verifier<W> {
    /// Returns the reply of a node, which may be this one, or `None` if it is down or does not answer.
    pub(super) async fn ask(&self, host: HostId, request: &Request) -> Option<Reply> {
        let context = &self.context;
        if !context.is_peer_up(host) {
            return None;
        }
        if host == context.me() {
            return reply_to(context, &self.history, request).await.ok();
        }
        let request = PeerRequest::Verify(encode(request));
        let call = context.calls.ask_peer(host, request, self.call_deadline());
        match context.prober.unless_hung(host, call).await? {
            Ok(PeerReply::Verify(reply)) => decode(&reply).ok(),
            _ => None,
        }
    }

    /// Asks several nodes concurrently.
    pub(super) async fn ask_all(
        &self,
        hosts: Vec<HostId>,
        request: &Request,
    ) -> Vec<(HostId, Option<Reply>)> {
        let calls = join_all(hosts.iter().map(|host| self.ask(*host, request)));
        let replies = calls.await;
        hosts.into_iter().zip(replies).collect()
    }

    pub(super) fn call_deadline(&self) -> Deadline {
        Deadline(self.context.now().after(self.context.config.read_timeout))
    }
}
