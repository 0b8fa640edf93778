//! The driver's side of a session: keeps all entries, and sends each request only those that it needs.
//!
//! Only a coordinator can expire an entry. Some requests therefore also carry entries of other partitions, in rotation.

use super::{DETAILED_ENTRIES_MAX, Entry, Prefix, SessionToken, Stamp, Tag, TokenError};
use crate::Token;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The number of entries from which coordinators are asked to use quorums instead of adding partitions.
pub(super) const CAPACITY: usize = 8_192;
/// The number of entries that a request offers for expiry.
const EXPIRY_BATCH: usize = 32;
/// One request in this many offers entries for expiry, which is twice the rate at which they are added.
const EXPIRY_INTERVAL: u64 = 16;

/// The state of one session. Its requests may run concurrently.
#[derive(Debug, Clone, Default)]
pub struct SessionState {
    /// `None` before the first response.
    cluster: Option<Tag>,
    /// The token to send before the first response: empty, or a resumed token that this build cannot decode.
    opaque: Bytes,
    entries: BTreeSet<Entry>,
    /// The entry that was last offered for expiry.
    cursor: Entry,
    requests: u64,
}

impl SessionState {
    /// Continues the session of an exported token. An invalid token is sent unchanged, so the server reports it.
    pub fn resume(token: &[u8]) -> Self {
        let mut state = Self::default();
        let is_whole = SessionToken::decode(token).is_ok_and(|token| token.only.is_none());
        if !is_whole || state.merge(&[], token).is_err() {
            state.opaque = Bytes::copy_from_slice(token);
        }
        state
    }

    /// Returns a token for the whole session. It is empty before the first response.
    pub fn export(&self) -> Bytes {
        self.encode(None, self.all_entries())
    }

    /// Returns the token for a request. `partition` is the routing token of a single-partition statement.
    pub fn token_for(&mut self, partition: Option<Token>) -> Bytes {
        let only = partition.map(Prefix::of);
        let mut entries = match only {
            Some(_) => self.entries_of(None).chain(self.entries_of(only)).collect(),
            None => self.all_entries(),
        };
        if entries.len() == self.entries.len() {
            return self.encode(None, entries);
        }
        self.requests += 1;
        if only.is_none() || self.requests.is_multiple_of(EXPIRY_INTERVAL) {
            self.offer_for_expiry(only, &mut entries);
        }
        self.encode(only, entries)
    }

    /// Applies the changes that a coordinator made to a token. Responses may be merged in any order.
    pub fn merge(&mut self, sent: &[u8], returned: &[u8]) -> Result<(), TokenError> {
        let mut returned = SessionToken::decode(returned)?;
        if self
            .cluster
            .is_some_and(|cluster| cluster != returned.cluster)
        {
            return Err(TokenError::Foreign);
        }
        let mut sent = SessionToken::decode(sent).unwrap_or_default().entries;
        if self.cluster.is_none() {
            // The entries of an opaque token are not in the set yet.
            sent.clear();
        }
        self.cluster = Some(returned.cluster);
        sent.sort_unstable();
        returned.entries.sort_unstable();
        for entry in &sent {
            if returned.entries.binary_search(entry).is_err() {
                self.entries.remove(entry);
            }
        }
        // An unchanged entry may be a summary, or another response may have expired it.
        let is_new = |entry: &Entry| sent.binary_search(entry).is_err();
        self.entries
            .extend(returned.entries.into_iter().filter(is_new));
        Ok(())
    }

    fn entries_of(&self, partition: Option<Prefix>) -> impl Iterator<Item = Entry> {
        let first = Entry {
            partition,
            ..Entry::default()
        };
        let rest = self.entries.range(first..);
        rest.take_while(move |entry| entry.partition == partition)
            .cloned()
    }

    /// Returns all entries, or a stricter summary by table if they are too many.
    fn all_entries(&self) -> Vec<Entry> {
        if self.entries.len() <= DETAILED_ENTRIES_MAX {
            return self.entries.iter().cloned().collect();
        }
        let mut summaries = BTreeMap::new();
        for entry in self.entries.iter().filter(|it| it.partition.is_some()) {
            let key = (entry.table, entry.quorum, entry.stamp.clock);
            let summary = summaries
                .entry(key)
                .or_insert_with(|| entry.for_whole_table());
            summary.stamp = summary.stamp.max(entry.stamp);
            summary.epoch = summary.epoch.max(entry.epoch);
        }
        self.entries_of(None)
            .chain(summaries.into_values())
            .collect()
    }

    fn offer_for_expiry(&mut self, only: Option<Prefix>, entries: &mut Vec<Entry>) {
        let after = (Bound::Excluded(self.cursor.clone()), Bound::Unbounded);
        let rotated = self
            .entries
            .range(after)
            .chain(self.entries.range(..=self.cursor.clone()));
        let others = rotated.filter(|entry| entry.partition.is_some() && entry.partition != only);
        entries.extend(others.take(EXPIRY_BATCH).cloned());
        self.cursor = entries.last().cloned().unwrap_or_default();
    }

    fn encode(&self, only: Option<Prefix>, entries: Vec<Entry>) -> Bytes {
        let Some(cluster) = self.cluster else {
            return self.opaque.clone();
        };
        let mut token = SessionToken {
            cluster,
            only,
            is_full: self.entries.len() >= CAPACITY,
            entries,
        };
        token.limit_entries(Stamp::default());
        token.encode()
    }

    #[cfg(test)]
    pub(super) fn entry_count(&self) -> usize {
        self.entries.len()
    }
}
