//! Replaces the extracts on which the promising replicas differ. Their whole rows are read, merged and repaired page by
//! page, and the extract is built from the merged pages.

use super::{RoundContext, Rounds};
use crate::World;
use futures_util::future::try_join_all;
use quorate_data::paxos_state::{Message, Reply};
use quorate_data::read::{Extractor, RoundRead};
use quorate_data::{DataReply, ReadCommand};
use quorate_lwt::extracts::replace_reply;
use quorate_lwt::leader::RoundBallot;
use quorate_lwt::prepare::{check_older, merge_page};
use quorate_lwt::{ReplicaPromise, RoundError};
use quorate_types::{Ballot, Deadline, HostId};

impl<W: World> Rounds<W> {
    /// Gives all promises the same, merged extract for the `disputed` reads.
    pub(super) async fn reconcile(
        &self,
        round_context: &RoundContext,
        RoundBallot { ballot, before }: RoundBallot,
        (reads, disputed): (&[RoundRead], &[usize]),
        promises: &mut [ReplicaPromise],
    ) -> Result<(), RoundError> {
        let context = &self.lwt.context;
        let until = Deadline(context.now().after(context.live.longer_write_timeout()));
        let hosts: Vec<HostId> = promises.iter().map(|promise| promise.host).collect();
        for index in disputed {
            let Some(read) = reads.get(*index) else {
                continue;
            };
            let mut extractor = Extractor::new(read);
            while let Some(command) = extractor.next_page().cloned() {
                // The repairs so far remain, so the next round has less to do.
                if until.has_passed(context.now()) {
                    return Err(RoundError::Changed);
                }
                let mut calls = Vec::with_capacity(hosts.len());
                for host in &hosts {
                    calls.push(self.read_page(*host, ballot, &command, until));
                }
                let pages = try_join_all(calls).await?;
                let epoch = round_context.metadata.epoch;
                let (page, repairs) = merge_page(epoch, &command, &hosts, &pages)?;
                drop(pages);
                self.repair(repairs).await?;
                extractor.add(&page)?;
                check_older(extractor.newest(), before)?;
            }
            replace_reply(promises, *index, &extractor.finish());
        }
        Ok(())
    }

    /// Reads from a replica that has promised `ballot`.
    pub(super) async fn read_page(
        &self,
        host: HostId,
        ballot: Ballot,
        command: &ReadCommand,
        until: Deadline,
    ) -> Result<DataReply, RoundError> {
        let lwt = &self.lwt;
        if host == lwt.context.me() {
            let acceptor = lwt.replica.acceptor();
            let page = acceptor.read_page(&lwt.replica, &self.instance, ballot, command.clone());
            return Ok(page.await?);
        }
        let message = Message::Page {
            instance: self.instance.clone(),
            ballot,
            command: command.encode(),
        };
        match self.ask_replica(host, &message, until).await? {
            Some(Reply::Page(page)) => {
                DataReply::decode(page).map_err(|_| RoundError::Behind(vec![host]))
            }
            Some(Reply::Preempted(ballot)) => Err(RoundError::Preempted(ballot)),
            // The next round asks this replica last.
            _ => Err(RoundError::Behind(vec![host])),
        }
    }
}
