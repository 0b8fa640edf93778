//! Sizes and merges the pages in which a repair session reads Paxos state.
//!
//! These pages are the outer loop of a session: it reads a page of Paxos state, repairs the rows of the partitions
//! that the page covers, and only then repairs their Paxos state (**CM1**).

use crate::{PAGE_TIMEOUT, PageLimits};
use bytes::Bytes;
use quorate_data::{DataReply, Entry, Mutation, Position};
use quorate_types::{Epoch, HostId, TableId, Token, TokenRange};
use std::collections::BTreeMap;
use std::time::Duration;

/// The initial number of partitions in a page. It is small, because each large partition needs a lookup.
const PARTITIONS_INITIAL: u32 = 500;

/// The size of the next page of Paxos state.
#[derive(Debug)]
pub struct PaxosPager {
    partitions: u32,
}

impl Default for PaxosPager {
    fn default() -> Self {
        Self {
            partitions: PARTITIONS_INITIAL,
        }
    }
}

impl PaxosPager {
    /// Returns the number of partitions to read.
    pub const fn partitions(&self) -> u32 {
        self.partitions
    }

    /// Shrinks the page after a failed read, because it may have been too large for the timeout. Returns whether to
    /// retry.
    pub fn on_failure(&mut self) -> bool {
        let can_shrink = self.partitions > 1;
        self.partitions = (self.partitions / 10).max(1);
        can_shrink
    }

    /// Grows the page if the read was far from its timeout.
    pub fn on_success(&mut self, took: Duration, limits: PageLimits) {
        if took < PAGE_TIMEOUT / 20 {
            self.partitions = (self.partitions * 2).min(limits.paxos_states);
        }
    }
}

/// The Paxos state of the partitions that the replies of all replicas cover.
#[derive(Debug)]
pub struct PaxosPage {
    /// The state on each replica, by partition key.
    states: BTreeMap<Bytes, Vec<Option<Entry>>>,
    /// The last partition covered, or `None` at the end of the range.
    last: Option<Position>,
}

impl PaxosPage {
    /// Combines one reply from each replica. The page ends where the shortest reply ends.
    pub fn new(replies: Vec<DataReply>) -> Self {
        let replicas = replies.len();
        let stops = replies.iter().filter_map(|reply| reply.stopped_at.as_ref());
        let last = stops.min_by_key(|stop| (stop.token, &stop.key)).cloned();
        let mut states = BTreeMap::new();
        for (index, reply) in replies.into_iter().enumerate() {
            for partition in reply.partitions {
                let position = (Token::of_key(&partition.key), &partition.key);
                if last
                    .as_ref()
                    .is_some_and(|last| position > (last.token, &last.key))
                {
                    break;
                }
                let of_replicas = states.entry(partition.key);
                let of_replicas = of_replicas.or_insert_with(|| vec![None; replicas]);
                if let Some(state) = of_replicas.get_mut(index) {
                    *state = partition.entries.into_iter().next();
                }
            }
        }
        Self { states, last }
    }

    /// Returns the position after which the next page begins, or `None` at the end of the range.
    pub const fn last(&self) -> Option<&Position> {
        self.last.as_ref()
    }

    /// Returns the part of `range` that the page covers.
    pub fn covered(&self, range: TokenRange) -> Option<TokenRange> {
        let end = self.last().map_or(range.end(), |last| last.token);
        TokenRange::new(range.start(), end)
    }

    /// Returns the part of `range` that remains. It includes the last token again, because more keys may have it.
    pub fn remaining(&self, range: TokenRange) -> Option<TokenRange> {
        TokenRange::new(self.last()?.token.value().saturating_sub(1), range.end())
    }

    /// Returns the merged state of each partition.
    pub fn merged(&self, table: TableId, epoch: Epoch) -> impl Iterator<Item = Mutation> {
        self.states.iter().map(move |(key, of_replicas)| {
            let empty = Mutation::new(table, epoch, key.clone());
            let each = of_replicas.iter().flatten().map(|entry| Mutation {
                entries: vec![entry.clone()],
                ..empty.clone()
            });
            each.fold(empty.clone(), Mutation::merge)
        })
    }

    /// Returns whether the page is known to have reached a partition of its range.
    pub(crate) fn has_read(&self, key: &Bytes) -> bool {
        self.last.is_none() || self.states.contains_key(key)
    }

    /// Replaces the state of the partitions that a later page of the same replicas has too.
    pub fn update(&mut self, later: Self) {
        for (key, of_replicas) in later.states {
            if let Some(known) = self.states.get_mut(&key) {
                *known = of_replicas;
            }
        }
    }

    /// Returns the merged state of each partition for each replica whose state differs from it. `hosts` is in the
    /// order of the replies.
    pub fn repairs(
        &self,
        table: TableId,
        epoch: Epoch,
        hosts: &[HostId],
    ) -> Vec<(HostId, Bytes, Vec<Entry>)> {
        let mut repairs = Vec::new();
        for ((key, of_replicas), merged) in self.states.iter().zip(self.merged(table, epoch)) {
            let merged = merged.entries;
            let stale = hosts.iter().zip(of_replicas);
            let stale = stale.filter(|(_, entry)| entry.as_ref() != merged.first());
            repairs.extend(stale.map(|(host, _)| (*host, key.clone(), merged.clone())));
        }
        repairs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TABLE, host, range};
    use quorate_data::PartitionData;
    use quorate_data::paxos_state::write_promise;
    use quorate_types::Ballot;

    fn promise(key: &Bytes, micros: u16) -> PartitionData {
        let mut mutation = Mutation::new(TABLE, Epoch(1), key.clone());
        write_promise(
            &mut mutation,
            None,
            Ballot {
                micros: micros.into(),
                proposer: host(1),
            },
        );
        PartitionData {
            key: mutation.key,
            entries: mutation.entries,
        }
    }

    fn reply(partitions: Vec<PartitionData>, last: Option<&Bytes>) -> DataReply {
        let stopped_at = last.map(|key| Position {
            token: Token::of_key(key),
            key: key.clone(),
            suffix: Bytes::new(),
            rows_seen: 0,
        });
        DataReply {
            partitions,
            stopped_at,
            ..DataReply::default()
        }
    }

    #[test]
    fn page_shrinks_after_failures_until_one_partition_fails() {
        let mut pager = PaxosPager::default();
        let sizes = std::iter::from_fn(|| pager.on_failure().then(|| pager.partitions()));
        assert_eq!(sizes.collect::<Vec<_>>(), [50, 5, 1]);
    }

    #[test]
    fn page_grows_only_after_fast_reads() {
        let mut pager = PaxosPager::default();
        pager.on_success(PAGE_TIMEOUT / 20, PageLimits::LOCAL);
        assert_eq!(pager.partitions(), PARTITIONS_INITIAL);
        for _ in 0..3 {
            pager.on_success(Duration::ZERO, PageLimits::LOCAL);
        }
        assert_eq!(pager.partitions(), PageLimits::LOCAL.paxos_states);
    }

    #[test]
    fn newest_promise_is_sent_to_the_replicas_that_lack_it() {
        let key = Bytes::from_static(b"a");
        let states = [vec![promise(&key, 1)], vec![promise(&key, 2)], vec![]];
        let page = PaxosPage::new(states.map(|state| reply(state, None)).into());
        let expected = [1, 3].map(|number| (host(number), key.clone(), promise(&key, 2).entries));
        assert_eq!(
            page.repairs(TABLE, Epoch(1), &[1, 2, 3].map(host)),
            expected
        );
        assert_eq!(page.covered(range(0, 9)), Some(range(0, 9)));
        assert_eq!(page.remaining(range(0, 9)), None);
    }

    #[test]
    fn page_ends_with_the_shortest_reply_and_its_last_token_is_read_again() {
        let mut keys = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        keys.sort_by_key(|key| Token::of_key(key));
        let [first, second] = &keys;
        let page = PaxosPage::new(vec![
            reply(vec![promise(first, 1), promise(second, 1)], Some(second)),
            reply(vec![promise(first, 1)], Some(first)),
        ]);
        assert_eq!(page.repairs(TABLE, Epoch(1), &[1, 2].map(host)), []);
        let token = Token::of_key(first).value();
        assert_eq!(page.covered(TokenRange::FULL), Some(range(i64::MIN, token)));
        assert_eq!(
            page.remaining(TokenRange::FULL),
            Some(range(token - 1, i64::MAX))
        );
    }
}
