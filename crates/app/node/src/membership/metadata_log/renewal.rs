//! Replaces a corrupt metadata log with the cluster's state, before the engine is opened.
//!
//! The lost records still bind the node: it may have accepted a value for an undecided slot, and it may have been the
//! first to learn the last entry. Every entry that it knew was accepted by a majority, so another metadata replica
//! knows the entry before it. The node therefore asks enough other metadata replicas to have one of every majority,
//! adopts the newest state, and does not vote in the next two slots (it is *silent*).
//!
//! If any two majorities share two nodes, the other node remembers, and silence is unnecessary. That is the case if the
//! number of voters is even, or if another node is already silent, so a second renewal does not stop the log.

use super::{LOG_BLOB, STATE_BLOB};
use crate::membership::metadata_log::records::LogFile;
use bytes::Bytes;
use quorate_cluster::{CorruptMetadata, Metadata};
use quorate_internode::PeerRequest;
use quorate_paxos::Request;
use quorate_types::{Ballot, ClusterId, Endpoint, Epoch, HostId};
use std::collections::BTreeSet;

/// The reason why a peer's state cannot be used to renew the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenewalError {
    /// The state cannot be decoded.
    #[error(transparent)]
    Corrupt(#[from] CorruptMetadata),
    /// The state differs from this node in the cluster name, or from an earlier reply in the cluster id.
    #[error("the metadata belongs to another cluster, '{name}' ({id})")]
    OtherCluster {
        /// The name of the peer's cluster.
        name: String,
        /// The id of the peer's cluster.
        id: ClusterId,
    },
    /// The state has another history than an earlier reply.
    #[error("the metadata of the other nodes has forked; resolve that with --adopt-metadata first")]
    Forked,
}

/// The replies collected for renewing a metadata log.
#[derive(Debug)]
pub struct Renewal {
    me: HostId,
    cluster_name: String,
    newest: Option<Metadata>,
    answered: BTreeSet<HostId>,
}

impl Renewal {
    /// Returns a renewal without any replies.
    pub fn new(me: HostId, cluster_name: &str) -> Self {
        Self {
            me,
            cluster_name: cluster_name.to_owned(),
            newest: None,
            answered: BTreeSet::new(),
        }
    }

    /// Records the state that a node sent. `from` is that node, if known.
    ///
    /// # Errors
    /// If the state is corrupt or belongs to another cluster.
    pub fn record_reply(&mut self, from: Option<HostId>, state: &[u8]) -> Result<(), RenewalError> {
        let state = Metadata::decode(state)?;
        let others = self.newest.as_ref().map(|newest| newest.cluster_id);
        if state.cluster_name != self.cluster_name
            || others.is_some_and(|others| others != state.cluster_id)
        {
            return Err(RenewalError::OtherCluster {
                name: state.cluster_name,
                id: state.cluster_id,
            });
        }
        if self
            .newest
            .as_ref()
            .is_some_and(|newest| newest.is_forked_from(&state))
        {
            return Err(RenewalError::Forked);
        }
        self.answered.extend(from);
        if self
            .newest
            .as_ref()
            .is_none_or(|newest| newest.epoch < state.epoch)
        {
            self.newest = Some(state);
        }
        Ok(())
    }

    /// Returns the metadata replicas that have not replied yet, or none of them if enough have. Returns `None` before
    /// the first reply has named them.
    pub fn missing(&self) -> Option<Vec<(HostId, Endpoint)>> {
        let newest = self.newest.as_ref()?;
        let replicas = &newest.metadata_replicas;
        let answered = replicas.intersection(&self.answered).count();
        // The others, together with this node, cannot have decided an entry.
        if replicas.len() - answered <= replicas.len() / 2 {
            return Some(Vec::new());
        }
        let missing = newest
            .metadata_replicas
            .iter()
            .filter(|host| **host != self.me && !self.answered.contains(host))
            .filter_map(|host| newest.nodes.get(host))
            .map(|node| (node.host_id, node.internode.clone()));
        Some(missing.collect())
    }

    /// Returns the voters that have replied, each with a request that tests whether it is silent. The request is a
    /// prepare that binds no acceptor, and a silent node fails it.
    pub fn voters(&self) -> Vec<(HostId, Endpoint, PeerRequest)> {
        let Some(newest) = &self.newest else {
            return Vec::new();
        };
        let question = Request::Prepare {
            slot: newest.epoch.next(),
            ballot: Ballot::NONE,
        };
        let others = newest.metadata_replicas.iter();
        others
            .filter(|host| self.answered.contains(host))
            .filter_map(|host| newest.nodes.get(host))
            .map(|node| {
                let question = PeerRequest::Metadata(question.clone());
                (node.host_id, node.internode.clone(), question)
            })
            .collect()
    }

    /// Returns the replacement blobs by name, in the order in which to write them. `silent` is the number of
    /// other nodes that do not vote at present.
    pub fn files(&self, silent: usize) -> Vec<(&'static str, Bytes)> {
        let Some(newest) = &self.newest else {
            return Vec::new();
        };
        let votes = newest.metadata_replicas.len();
        let majority = votes / 2 + 1;
        let shared_by_majorities = (2 * majority + silent).saturating_sub(votes);
        let silent_until =
            if newest.metadata_replicas.contains(&self.me) && votes > 1 && shared_by_majorities < 2
            {
                newest.epoch.next().next()
            } else {
                Epoch::NONE
            };
        let log = LogFile::renewed(newest.epoch, silent_until);
        vec![(LOG_BLOB, log.encode()), (STATE_BLOB, newest.encode())]
    }
}
