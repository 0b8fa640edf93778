//! Merges the outboxes of one stream into batches.
//!
//! An old page stays valid: whatever it lacks before its own bound had been published when it was read. A slow node's page
//! can therefore join a later batch.

use crate::{ChangeId, Offer, stub};
use bytes::Bytes;
use quorate_data::outbox::OutboxPage;
use quorate_types::{HostId, ProtocolBug};
use std::collections::BTreeMap;

/// The size at which a batch ends.
const BATCH_BYTES: usize = 4 << 20;
/// The number of different seconds in the IDs of a batch.
const BATCH_SECONDS_MAX: usize = 128;

/// The changes for one append.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Batch {
    /// The encoded changes, sorted by ID and without duplicates. Some may be in the log, or be [stubs](stub).
    pub changes: Vec<(ChangeId, Bytes)>,
    /// See **CF4**.
    pub horizon: ChangeId,
    /// Whether the head must advance even without a change.
    pub wants_head: bool,
    /// Whether an outbox has more changes that are due.
    pub has_backlog: bool,
    /// The changes that each node has contributed.
    sources: BTreeMap<HostId, Vec<ChangeId>>,
}

/// The pages that a sequencer has received for a stream, and the changes that their senders may remove.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Collector {
    offers: BTreeMap<HostId, Offer>,
    releases: BTreeMap<HostId, Vec<ChangeId>>,
    /// The highest horizon of a published batch.
    published_before: ChangeId,
    id_watermark: u64,
    /// Whether the next batch must be appended even without a change, to delete old IDs.
    wants_head: bool,
}

impl Collector {
    /// Returns whether another page from a node could add anything.
    pub fn wants_page(&self, host: HostId) -> bool {
        self.offers.get(&host).is_none_or(|Offer { page, .. }| {
            let first = page.changes.first();
            !page.is_full && first.is_none_or(|(_, change)| !stub::is_stub(change))
        })
    }

    /// Returns the size of the pages.
    pub fn bytes(&self) -> usize {
        self.offers
            .values()
            .flat_map(|offer| &offer.page.changes)
            .map(|item| size_of_val(item) + item.1.len())
            .sum()
    }

    /// Discards the pages. Their nodes offer the changes again.
    pub fn discard_pages(&mut self) {
        self.offers.clear();
    }

    /// Returns the changes that a node may remove. If it does not, it offers them again.
    pub fn take_release(&mut self, host: HostId) -> Vec<ChangeId> {
        self.releases.remove(&host).unwrap_or_default()
    }

    /// Replaces the page of a node.
    pub fn on_offer(&mut self, host: HostId, mut offer: Offer) {
        offer.wants_head |= self
            .offers
            .get(&host)
            .is_some_and(|earlier| earlier.wants_head);
        if ProtocolBug::PullAfterLastId.is_injected() {
            offer
                .page
                .changes
                .retain(|(id, _)| *id >= self.published_before);
        }
        detach(&mut offer.page);
        self.offers.insert(host, offer);
    }

    /// Takes the feed's ID watermark. If it has risen, the pages are discarded: they are copies that no survey has counted
    /// (**CF7**).
    pub fn on_id_watermark(&mut self, watermark: u64) {
        if watermark > self.id_watermark {
            self.id_watermark = watermark;
            self.wants_head = true;
            self.offers.clear();
        }
    }

    /// Returns whether no page gives a reason to append, and discards the pages if so.
    pub fn skip_if_idle(&mut self) -> bool {
        let is_idle = !self.wants_head
            && self
                .offers
                .values()
                .all(|offer| offer.page.changes.is_empty() && !offer.wants_head);
        if is_idle {
            self.offers.clear();
        }
        is_idle
    }

    /// Turns the pages into a batch of at most `changes_max`, if their senders are a quorum.
    pub fn take_batch(
        &mut self,
        changes_max: usize,
        is_quorum: impl Fn(&dyn Fn(HostId) -> bool) -> bool,
    ) -> Option<Batch> {
        let horizon = self.horizon(is_quorum)?;
        let mut batch = Batch {
            horizon,
            wants_head: std::mem::take(&mut self.wants_head),
            ..Batch::default()
        };
        for (
            host,
            Offer {
                mut page,
                wants_head,
            },
        ) in std::mem::take(&mut self.offers)
        {
            batch.wants_head |= wants_head;
            batch.has_backlog |= page.is_full;
            // A change beyond the bound of its own page is too far in the future to wait for.
            page.changes
                .retain(|(id, _)| *id < horizon || *id >= page.complete_before);
            batch
                .sources
                .insert(host, page.changes.iter().map(|(id, _)| *id).collect());
            batch.changes.append(&mut page.changes);
        }
        batch.changes.sort_by_key(|(id, _)| *id);
        batch.changes.dedup_by_key(|(id, _)| *id);
        batch.limit(changes_max);
        Some(batch)
    }

    /// **CF4**
    fn horizon(&self, is_quorum: impl Fn(&dyn Fn(HostId) -> bool) -> bool) -> Option<ChangeId> {
        let bounds = || self.offers.values().map(|offer| offer.page.complete_before);
        let reaches = |bound: &ChangeId| {
            is_quorum(&|host| {
                self.offers
                    .get(&host)
                    .is_some_and(|offer| offer.page.complete_before >= *bound)
            }) || ProtocolBug::PassWithoutQuorum.is_injected()
        };
        let lowest = bounds().min().filter(reaches)?;
        if ProtocolBug::IgnoreFullPage.is_injected() {
            return bounds().max();
        }
        // A node that receives hours of hints offers published changes, and must not hold up the others.
        let without_laggards = bounds()
            .filter(|bound| *bound > self.published_before)
            .min();
        let horizon = without_laggards
            .filter(|bound| *bound == lowest || reaches(bound))
            .unwrap_or(lowest);
        debug_assert!(
            reaches(&horizon),
            "CF4: the pages of no quorum are complete before {horizon:?}"
        );
        Some(horizon)
    }

    /// Records whether all changes of a batch are now in the log (**CF2**).
    pub fn on_finished(&mut self, batch: Batch, is_published: bool) {
        if is_published || ProtocolBug::ReleaseUnpublished.is_injected() {
            self.published_before = self.published_before.max(batch.horizon);
            for (host, mut ids) in batch.sources {
                self.releases.entry(host).or_default().append(&mut ids);
            }
        }
    }
}

/// Copies the changes of a page to a buffer of their own. They would otherwise keep the whole reply in memory.
fn detach(page: &mut OutboxPage) {
    let changes: Vec<&[u8]> = page.changes.iter().map(|(_, change)| &**change).collect();
    let mut buffer = Bytes::from(changes.concat());
    for (_, change) in &mut page.changes {
        *change = buffer.split_to(change.len());
    }
}

impl Batch {
    /// Returns the size of the changes, including those that have not been fetched.
    pub fn bytes(&self) -> usize {
        self.changes
            .iter()
            .map(|(_, change)| stub::change_bytes(change))
            .sum()
    }

    /// Returns the nodes that have offered a change.
    pub fn holders_of(&self, id: ChangeId) -> Vec<HostId> {
        self.sources
            .iter()
            .filter(|(_, ids)| ids.binary_search(&id).is_ok())
            .map(|(host, _)| *host)
            .collect()
    }

    /// Replaces a stub with its change.
    pub fn on_fetched(&mut self, id: ChangeId, change: Bytes) {
        if let Some((_, item)) = self.changes.iter_mut().find(|(other, _)| *other == id) {
            *item = change;
        }
    }

    fn limit(&mut self, changes_max: usize) {
        let mut bytes = 0;
        let mut seconds = 0;
        let mut pairs = self
            .changes
            .iter()
            .zip(self.changes.iter().skip(1))
            .zip(1..);
        let end = pairs.find_map(|(((id, change), (next_id, _)), count)| {
            bytes += stub::change_bytes(change);
            seconds += usize::from(id.second() != next_id.second());
            (count >= changes_max || bytes >= BATCH_BYTES || seconds >= BATCH_SECONDS_MAX)
                .then_some((count, *next_id))
        });
        if let Some((count, first_omitted)) = end {
            self.changes.truncate(count);
            self.horizon = self.horizon.min(first_omitted);
            self.has_backlog = true;
            for ids in self.sources.values_mut() {
                ids.retain(|id| *id < first_omitted);
            }
        }
    }
}
