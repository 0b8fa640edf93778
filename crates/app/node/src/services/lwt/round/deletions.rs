//! Makes the ballot of a round later than the rows in the ranges that its requests delete.

use super::{RoundContext, Rounds};
use crate::World;
use crate::replica::acceptor::newest_in;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_data::paxos_state::{Message, Reply};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::RoundError;
use quorate_types::{Deadline, HostId};

impl<W: World> Rounds<W> {
    /// Returns a time that no timestamp in the encoded `ranges` exceeds on a read quorum.
    pub(super) async fn newest_deleted(
        &self,
        round_context: &RoundContext,
        ranges: Vec<Bytes>,
    ) -> Result<u64, RoundError> {
        let (context, epoch) = (&self.lwt.context, round_context.metadata.epoch);
        let message = Message::Newest {
            instance: self.instance.clone(),
            epoch,
            ranges: ranges.clone(),
        }
        .encode();
        let until = Deadline(context.now().after(context.live.longer_write_timeout()));
        let ask = |host: HostId| {
            context
                .calls
                .ask_peer(host, PeerRequest::Lwt(message.clone()), until)
                .map(move |reply| {
                    let newest = match reply {
                        Ok(PeerReply::Lwt(reply))
                            if let Ok(Reply::Newest(newest)) = Reply::decode(&reply) =>
                        {
                            Ok(newest)
                        }
                        Ok(_) => Err(RoundError::Failed(
                            "a replica sent an unexpected reply".to_owned(),
                        )),
                        Err(failure) if failure.is_stale => Err(RoundError::Outdated(host)),
                        Err(failure) => Err(RoundError::Failed(failure.message)),
                    };
                    (host, newest)
                })
        };
        let own = newest_in(&self.lwt.replica, &self.instance, epoch, &ranges)
            .map(|newest| (context.me(), newest.map_err(RoundError::from)));
        let mut calls: FuturesUnordered<_> = round_context
            .others
            .iter()
            .map(|host| ask(*host).left_future())
            .collect();
        calls.push(own.right_future());
        let (mut answered, mut newest, mut error) = (Vec::new(), 0, None);
        while !round_context
            .voters
            .electorate
            .is_enough_to_read(|host| answered.contains(&host))
        {
            match calls.next().await {
                Some((host, Ok(micros))) => {
                    answered.push(host);
                    newest = micros.max(newest);
                }
                Some((_, Err(outdated @ RoundError::Outdated(_)))) => return Err(outdated),
                Some((_, Err(failed))) => error = Some(failed),
                None => {
                    return Err(error.unwrap_or_else(|| {
                        RoundError::Failed("too few replicas are up".to_owned())
                    }));
                }
            }
        }
        Ok(newest)
    }
}
