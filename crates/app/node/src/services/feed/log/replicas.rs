//! Finds the replicas of a feed that answer, and chooses consistency levels that they can satisfy.

use super::Log;
use crate::World;
use bytes::Bytes;
use quorate_coordinator::read::ReadPlan;
use quorate_data::paxos_state::PaxosInstance;
use quorate_feed::log::stream_key;
use quorate_lwt::Voters;
use quorate_types::{ConsistencyLevel, HostId, RequestError, TableId, Token, TokenRange};
use std::collections::BTreeSet;

/// The replicas that a read of the log asks. A replica stores only decided rows, but may lack some.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::services::feed) enum Source {
    /// The nearest one. If there is no majority to fill its holes, several of those that answer.
    Available,
    /// Enough to include one that has acknowledged a body.
    Quorum,
    /// A majority, which first decides any open append.
    Serial,
    /// All of them.
    All,
}

impl<W: World> Log<'_, W> {
    /// Returns the datacenter in which the feed is published, if it has one.
    pub(in crate::services::feed) fn datacenter(&self) -> Option<&str> {
        self.base.options.cdc_datacenter.as_deref()
    }

    /// Returns the Paxos instance of a partition of the log. It is the same on the nodes of all datacenters.
    pub(in crate::services::feed) fn instance_of(&self, key: Bytes) -> PaxosInstance {
        PaxosInstance {
            table: self.feed.log,
            key,
            datacenter: self
                .datacenter()
                .map(|name| Bytes::copy_from_slice(name.as_bytes())),
        }
    }

    /// Returns the current replicas that decide the appends to a stream, in ring order.
    pub(in crate::services::feed) fn voters_of(&self, stream: u8) -> Vec<HostId> {
        let token = Token::of_key(&stream_key(self.feed.log, stream));
        let Some(replicas) = self.metadata.replicas_in(self.feed.log, token) else {
            return Vec::new();
        };
        replicas
            .natural
            .iter()
            .filter(|replica| {
                self.datacenter()
                    .is_none_or(|name| name == &*replica.datacenter)
            })
            .map(|replica| replica.host_id)
            .collect()
    }

    /// Returns whether a node is up for a table, and not silent.
    pub(in crate::services::feed) fn answers(&self, table: TableId, host: HostId) -> bool {
        let context = &self.service.context;
        context.liveness_for(table)(host) && !context.silence.contains(host)
    }

    /// Returns the current and pending replicas of the base table, which are those of its log too.
    pub(in crate::services::feed) fn replicas(&self) -> BTreeSet<HostId> {
        let ranges = self.metadata.ranges_of(self.base);
        ranges
            .iter()
            .flat_map(|(_, set)| set.all())
            .map(|replica| replica.host_id)
            .collect()
    }

    /// Returns the replicas of the base table that do not answer.
    pub(in crate::services::feed) fn absent_replicas(&self) -> Vec<HostId> {
        let mut absent: Vec<HostId> = self
            .metadata
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| !self.answers(self.base.id, *host))
            .collect();
        if !absent.is_empty() {
            let replicas = self.replicas();
            absent.retain(|host| replicas.contains(host));
        }
        absent
    }

    /// Returns whether a range movement keeps some write of the base table out of reach of a read of all replicas.
    pub(in crate::services::feed) fn has_unread_holder(&self) -> bool {
        // A read can be planned again with newer metadata than that of the page.
        let current = self.service.context.current_metadata();
        [self.metadata, &current].into_iter().any(|metadata| {
            (metadata.movement.is_some() || metadata.absences.is_owed(self.base.id))
                && metadata
                    .ranges_of(self.base)
                    .iter()
                    .any(|(_, set)| set.has_unread_holder())
        })
    }

    /// Returns whether the replicas that answer can decide a Paxos round on a partition of the log.
    pub(in crate::services::feed) fn has_majority(&self, key: &Bytes) -> bool {
        Voters::of(self.metadata, &self.instance_of(key.clone())).is_ok_and(|voters| {
            voters
                .electorate
                .is_enough(|host| self.answers(self.feed.log, host))
        })
    }

    /// Returns the level at which any two requests for this feed have a replica in common, whichever nodes coordinate them.
    pub(in crate::services::feed) fn quorum_level(&self) -> ConsistencyLevel {
        match self.datacenter() {
            None => ConsistencyLevel::Quorum,
            Some(name) if name == &*self.service.context.identity().datacenter => {
                ConsistencyLevel::LocalQuorum
            }
            Some(_) => ConsistencyLevel::EachQuorum,
        }
    }

    /// Returns the level of a read of a partition of the log.
    pub(in crate::services::feed) fn level_of(
        &self,
        source: Source,
        key: &Bytes,
    ) -> ConsistencyLevel {
        match source {
            Source::Available if self.has_majority(key) => ConsistencyLevel::LocalOne,
            Source::Available => {
                let replicas = self.metadata.replicas_in(self.feed.log, Token::of_key(key));
                let answering = replicas
                    .iter()
                    .flat_map(|set| set.natural.iter())
                    .filter(|replica| self.answers(self.feed.log, replica.host_id));
                match answering.count() {
                    0 | 1 => ConsistencyLevel::One,
                    2 => ConsistencyLevel::Two,
                    _ => ConsistencyLevel::Three,
                }
            }
            Source::Quorum => self.quorum_level(),
            Source::Serial if self.datacenter().is_some() => ConsistencyLevel::LocalSerial,
            Source::Serial => ConsistencyLevel::Serial,
            Source::All => ConsistencyLevel::All,
        }
    }

    /// Returns the strongest quorum level at which the replicas that answer can serve a range of the base table.
    pub(in crate::services::feed) fn scan_level(&self, range: TokenRange) -> ConsistencyLevel {
        use ConsistencyLevel::{EachQuorum, LocalQuorum, Quorum};
        let Ok(keyspace) = self.metadata.keyspace(&self.base.keyspace) else {
            return Quorum;
        };
        let here = &self.service.context.identity().datacenter;
        let answers = |host| self.answers(self.base.id, host);
        let is_available = |level: &ConsistencyLevel| {
            self.metadata.placements.parts_of(range).all(|part| {
                let replicas = self
                    .metadata
                    .table_replicas(keyspace, self.base, part.end());
                ReadPlan::new(
                    *level,
                    &keyspace.replication,
                    &replicas,
                    here,
                    answers,
                    |_| 0,
                )
                .is_ok()
            })
        };
        [EachQuorum, Quorum, LocalQuorum]
            .into_iter()
            .find(is_available)
            .unwrap_or(Quorum)
    }

    /// Returns the reason for a lack of replicas, with the nodes that must return.
    pub(in crate::services::feed) fn missing_nodes(&self) -> String {
        let absent = self.absent_replicas();
        let names = self.service.context.cluster.list_nodes(&absent);
        match absent.len() {
            0 => "too few replicas are up, or they are slow".to_owned(),
            1 => format!("it needs node {names}, which does not answer"),
            _ => format!("it needs enough of the nodes {names}, which do not answer"),
        }
    }

    /// Names the missing nodes in an error about too few replicas. The client has not chosen the level in that error.
    pub(in crate::services::feed) fn explain(&self, error: RequestError) -> RequestError {
        if !matches!(error, RequestError::Unavailable { .. }) {
            return error;
        }
        RequestError::Overloaded(format!(
            "the change feed of {} cannot be read further, because {}: {error}",
            self.base.full_name(),
            self.missing_nodes()
        ))
    }
}
