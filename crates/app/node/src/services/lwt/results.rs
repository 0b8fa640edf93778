//! Fetches the result of a transaction that an earlier attempt has committed.

use super::{LwtService, SerialRequest};
use crate::World;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::Level;
use quorate_data::paxos_state::{KeptResult, Message, Reply, RequestId};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::Voters;
use std::pin::pin;

impl<W: World> LwtService<W> {
    /// Returns the result that a replica of the request's partition has kept for the transaction `id`.
    #[cold]
    pub(crate) async fn kept_result(
        &self,
        request: &SerialRequest,
        id: RequestId,
    ) -> Option<KeptResult> {
        let (context, primary) = (&self.context, &request.instance);
        let metadata = context.current_metadata();
        if metadata.level < Level::KEPT_RESULTS {
            return None;
        }
        let mut hosts: Vec<_> = Voters::of(&metadata, primary)
            .ok()?
            .replicas
            .iter()
            .map(|one| one.host_id)
            .collect();
        if hosts.contains(&context.me())
            && let Some(own) = self
                .replica
                .acceptor()
                .kept_result(&self.replica, primary, id)
                .await
        {
            return Some(own);
        }
        hosts.retain(|host| *host != context.me() && context.is_peer_up(*host));
        let message = Message::KeptResult(primary.clone(), id).encode();
        let mut calls = FuturesUnordered::new();
        for host in hosts.iter().copied() {
            let reply =
                context
                    .calls
                    .ask_peer(host, PeerRequest::Lwt(message.clone()), request.deadline);
            calls.push(async move { (host, reply.await) });
        }
        loop {
            let are_silent = || hosts.iter().all(|host| context.silence.contains(*host));
            let (host, reply) = context
                .silence
                .unless(pin!(calls.next()), are_silent)
                .await??;
            if let Ok(PeerReply::Lwt(reply)) = reply
                && let Ok(Reply::KeptResult(Some(result))) = Reply::decode(&reply)
            {
                return Some(result);
            }
            hosts.retain(|other| *other != host);
        }
    }
}
