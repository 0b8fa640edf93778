//! A node whose metadata log is damaged takes the cluster's over anew, before its engine is opened.
//!
//! What it has lost binds it still: it may have accepted a value for a slot that is not decided yet, and
//! may have known the last entry before anybody else. Each entry that it knew was accepted by a majority,
//! so some other metadata replica knows the one before it. Therefore all of them are asked, the newest
//! state is taken, and for the two slots after it this node has no vote: it is silent.
//!
//! Where every two majorities share two nodes, the other one remembers and nobody need be silent. So it is
//! where the votes are even in number, or where another node is silent already: a second renewal does not
//! stop the log.

use super::LOG_BLOB;
use super::STATE_BLOB;
use crate::membership::metadata_log::records::LogFile;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_internode::PeerRequest;
use quorate_paxos::Request;
use quorate_types::Ballot;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::HostId;
use std::collections::BTreeSet;

/// What the other nodes have said so far.
#[derive(Debug)]
pub struct Renewal {
    me: HostId,
    cluster_name: String,
    newest: Option<Metadata>,
    answered: BTreeSet<HostId>,
}

impl Renewal {
    /// Nobody has been asked.
    pub fn new(me: HostId, cluster_name: &str) -> Self {
        Self {
            me,
            cluster_name: cluster_name.to_owned(),
            newest: None,
            answered: BTreeSet::new(),
        }
    }

    /// Takes the state that a node sent; `from` when it is known which.
    ///
    /// # Errors
    /// In words, when it is no state of this cluster.
    pub fn heard(&mut self, from: Option<HostId>, state: &[u8]) -> Result<(), String> {
        let state = Metadata::decode(state).map_err(|damage| damage.to_string())?;
        let others = self.newest.as_ref().map(|newest| newest.cluster_id);
        if state.cluster_name != self.cluster_name
            || others.is_some_and(|others| others != state.cluster_id)
        {
            return Err(format!(
                "the metadata belongs to another cluster, '{}' ({})",
                state.cluster_name, state.cluster_id
            ));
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

    /// Who must answer still: the metadata replicas. `None` before anybody has told who they are.
    pub fn missing(&self) -> Option<Vec<(HostId, Endpoint)>> {
        let newest = self.newest.as_ref()?;
        let missing = newest
            .metadata_replicas
            .iter()
            .filter(|host| **host != self.me && !self.answered.contains(host))
            .filter_map(|host| newest.nodes.get(host))
            .map(|node| (node.host_id, node.internode.clone()));
        Some(missing.collect())
    }

    /// Whom to ask whether they are silent. It is a prepare that binds nobody; who is silent fails it.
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
            .filter(|host| **host != self.me)
            .filter_map(|host| newest.nodes.get(host))
            .map(|node| {
                let question = PeerRequest::Metadata(question.clone());
                (node.host_id, node.internode.clone(), question)
            })
            .collect()
    }

    /// The small files that replace this node's own, by name, in the order to write them; `silent` others
    /// have no vote now.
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
