//! Removes shadowed data and purgeable tombstones from a row, for reads ([`normalize`]) and for tombstone GC
//! (`sweep`).
//!
//! These functions do not read other entries. The caller supplies the covering tombstone: the greatest of the partition
//! tombstone and the range tombstones over the row.

use crate::fragment::codec::{ActiveTombstones, FragmentWriter, Head, InColumn, ItemRef, Items};
use crate::fragment::{CellRef, CellStateRef, Expiring, Liveness, codec};
use crate::{CorruptFragment, Tombstone, spelling};
use bytes::Bytes;
use quorate_types::NowInSeconds;
use smallvec::SmallVec;

/// The properties of a row after [`normalize`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowVerdict {
    /// Whether the row is visible: its liveness or at least one cell is live.
    pub live: bool,
    /// Whether nothing remains of the row, not even a tombstone.
    pub empty: bool,
    /// The number of remaining tombstones and dead cells, for the tombstone limit.
    pub tombstones: u32,
}

/// Appends to `out` the part of a row that survives the `covering` partition or range tombstone, without tombstones
/// older than `purge_before_secs`. Expired cells are kept unchanged until they may be purged. On an error, `out` is
/// unchanged.
#[inline]
pub fn normalize(
    fragment: &[u8],
    covering: Option<Tombstone>,
    now: NowInSeconds,
    purge_before_secs: u32,
    out: &mut Vec<u8>,
) -> Result<RowVerdict, CorruptFragment> {
    if covering.is_none()
        && codec::plain_row(fragment, |_, _| {}).is_some_and(|marker| marker.is_live(now))
    {
        out.extend_from_slice(fragment);
        return Ok(RowVerdict {
            live: true,
            empty: false,
            tombstones: 0,
        });
    }
    normalize_any(fragment, covering, now, purge_before_secs, out)
}

#[inline(never)]
fn normalize_any(
    fragment: &[u8],
    covering: Option<Tombstone>,
    now: NowInSeconds,
    purge_before_secs: u32,
    out: &mut Vec<u8>,
) -> Result<RowVerdict, CorruptFragment> {
    let rules = PurgeRules {
        now,
        purge_before_secs,
        rewrites_expired: false,
    };
    let analysis = rules.analyze(fragment, covering)?;
    if analysis.changes {
        analysis.write(rules, fragment, out)?;
    } else {
        out.extend_from_slice(fragment);
    }
    Ok(analysis.verdict)
}

/// The action that a sweep takes on one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SweepVerdict {
    /// Leave the entry unchanged.
    Keep,
    /// Store these bytes instead.
    Rewrite(Bytes),
    /// Delete the entry.
    Drop,
}

/// Computes the tombstone GC action for a fully merged entry: removes shadowed data and purgeable tombstones, and
/// converts expired cells into tombstones. The change is invisible to every read whose time is at least `now` and whose
/// purge time is at least `purge_before_secs`.
pub fn sweep(
    fragment: &[u8],
    covering: Option<Tombstone>,
    now: NowInSeconds,
    purge_before_secs: u32,
) -> Result<SweepVerdict, CorruptFragment> {
    let rules = PurgeRules {
        now,
        purge_before_secs,
        rewrites_expired: true,
    };
    let analysis = rules.analyze(fragment, covering)?;
    if analysis.verdict.empty {
        return Ok(SweepVerdict::Drop);
    }
    if !analysis.changes {
        return Ok(SweepVerdict::Keep);
    }
    let mut out = Vec::with_capacity(fragment.len());
    analysis.write(rules, fragment, &mut out)?;
    Ok(SweepVerdict::Rewrite(Bytes::from(out)))
}

impl Expiring {
    /// Returns whether the TTL has run out at `now`.
    #[inline]
    pub const fn has_expired(self, now: NowInSeconds) -> bool {
        now.0 >= self.expiry
    }

    /// Returns the second at which the data was written. Once it has expired, `gc_grace` counts from this time.
    #[inline]
    pub const fn written_secs(self) -> u32 {
        self.expiry.saturating_sub(self.ttl)
    }
}

impl Liveness {
    /// Returns whether the marker has not expired at `now`.
    #[inline]
    pub(crate) fn is_live(self, now: NowInSeconds) -> bool {
        !self
            .expiring
            .is_some_and(|expiring| expiring.has_expired(now))
    }
}

impl Head {
    /// Returns whether the row has a liveness marker that has not expired at `now`.
    #[inline]
    pub(crate) fn is_live(&self, now: NowInSeconds) -> bool {
        self.liveness.is_some_and(|liveness| liveness.is_live(now))
    }
}

/// The classification of an item.
enum ItemStatus<'a> {
    Live,
    Dead,
    Rewritten(CellRef<'a>),
    Dropped,
}

/// The rules by which items are expired and purged.
#[derive(Clone, Copy)]
struct PurgeRules {
    now: NowInSeconds,
    purge_before_secs: u32,
    rewrites_expired: bool,
}

/// The result of a first pass over a fragment, from which the normalized fragment can be written.
struct Analysis<'a> {
    head: Head,
    items: Items<'a>,
    active: ActiveTombstones,
    verdict: RowVerdict,
    /// Whether the normalized fragment differs from the input.
    changes: bool,
}

impl PurgeRules {
    #[expect(
        clippy::inline_always,
        reason = "a scan would otherwise copy the large result for every row"
    )]
    #[inline(always)]
    fn analyze(
        self,
        fragment: &[u8],
        covering: Option<Tombstone>,
    ) -> Result<Analysis<'_>, CorruptFragment> {
        let covering = covering.map(|covering| self.at_its_timestamp(covering));
        let (before, items) = codec::open(fragment)?;
        let active = ActiveTombstones::new(before.deletion.max(covering));
        let head = self.head(&before, covering);
        let mut analysis = Analysis {
            head,
            items,
            active,
            verdict: RowVerdict {
                live: head.is_live(self.now),
                empty: head.is_empty(),
                tombstones: u32::from(head.deletion.is_some()),
            },
            changes: head != before,
        };
        let verdict = &mut analysis.verdict;
        let (mut items, mut active) = (analysis.items.clone(), active);
        let mut column_deletions = 0;
        loop {
            if covering.is_none() && items.visit_plain(|_, _| {}).is_some() {
                (verdict.live, verdict.empty) = (true, false);
            }
            let Some(item) = items.next()? else {
                break;
            };
            if item.key().0 == spelling::COLUMN {
                // Only spellings follow, and they do not affect the verdict (SPL1).
                analysis.changes |=
                    self.keep_spellings(fragment, analysis.active, verdict.empty, &mut |_| {})?;
                break;
            }
            let is_column = matches!(item, ItemRef::ColumnDeletion(..));
            match self.classify(item, &mut active) {
                ItemStatus::Dead if is_column => {
                    column_deletions += 1;
                    verdict.empty = false;
                }
                ItemStatus::Live => {
                    verdict.live = true;
                    verdict.empty = false;
                }
                ItemStatus::Dead => {
                    verdict.tombstones = verdict.tombstones.saturating_add(1);
                    verdict.empty = false;
                }
                ItemStatus::Rewritten(_) => {
                    verdict.tombstones = verdict.tombstones.saturating_add(1);
                    verdict.empty = false;
                    analysis.changes = true;
                }
                ItemStatus::Dropped => analysis.changes = true,
            }
        }
        if !verdict.live {
            // Overwriting a collection always writes a column deletion. In a live row it costs nothing to read.
            verdict.tombstones = verdict.tombstones.saturating_add(column_deletions);
        }
        Ok(analysis)
    }

    /// Passes to `keep` the spellings that still describe something. Returns whether there are others.
    #[cold]
    fn keep_spellings(
        self,
        fragment: &[u8],
        mut active: ActiveTombstones,
        is_row_empty: bool,
        keep: &mut dyn FnMut(&ItemRef<'_>),
    ) -> Result<bool, CorruptFragment> {
        let (_, mut items) = codec::open(fragment)?;
        let lowest_rank = lowest_kept_rank(items.clone())?;
        // Element spellings are in the order of their owners.
        let mut owners = items.clone();
        let mut candidate = owners.next()?;
        let mut has_obsolete = false;
        while let Some(item) = items.next()? {
            let cell = match item {
                ItemRef::Cell(cell) if cell.column == spelling::COLUMN => cell,
                _ => continue,
            };
            let mut is_needed = !is_row_empty
                && active.survives(&item)
                && spelling::rank(&cell).is_none_or(|rank| Some(rank) >= lowest_rank);
            if let Some((column, path)) = spelling::owner(&cell) {
                let position = (column, InColumn::Cell(Some(path)));
                while candidate.is_some_and(|candidate| candidate.key() < position) {
                    candidate = owners.next()?;
                }
                is_needed &= matches!(candidate, Some(found @ ItemRef::Cell(owner))
                    if found.key() == position
                        && owner.timestamp == cell.timestamp
                        && owner.state.live_value(self.now).is_some());
            }
            if is_needed {
                keep(&item);
            } else {
                has_obsolete = true;
            }
        }
        Ok(has_obsolete)
    }

    /// Returns the covering tombstone to compare with.
    ///
    /// Replicas may differ in a tombstone's local deletion time. In a read, a tombstone that the reply includes
    /// therefore covers all others with its timestamp, regardless of their local deletion time. A purgeable tombstone
    /// must not hide a later one that is not purgeable, and a sweep must not drop that later one either.
    const fn at_its_timestamp(self, covering: Tombstone) -> Tombstone {
        if self.rewrites_expired || self.may_purge(covering.local_deletion_secs) {
            return covering;
        }
        Tombstone {
            local_deletion_secs: u32::MAX,
            ..covering
        }
    }

    fn head(self, before: &Head, covering: Option<Tombstone>) -> Head {
        let row = before.deletion.filter(|&row| Some(row) > covering);
        let greatest = row.max(covering);
        let liveness = before.liveness.filter(|liveness| {
            let is_purgeable = |expiring: Expiring| {
                expiring.has_expired(self.now) && self.may_purge(expiring.written_secs())
            };
            greatest.is_none_or(|greatest| liveness.timestamp > greatest.deleted_at)
                && !liveness.expiring.is_some_and(is_purgeable)
        });
        Head {
            liveness,
            deletion: row.filter(|row| !self.may_purge(row.local_deletion_secs)),
            has_range_tombstones: before.has_range_tombstones,
        }
    }

    const fn may_purge(self, local_deletion_secs: u32) -> bool {
        local_deletion_secs < self.purge_before_secs
    }

    #[inline]
    fn classify<'a>(self, item: ItemRef<'a>, active: &mut ActiveTombstones) -> ItemStatus<'a> {
        if !active.survives(&item) {
            return ItemStatus::Dropped;
        }
        let cell = match item {
            ItemRef::ColumnDeletion(_, tombstone) => {
                return self.dead(tombstone.local_deletion_secs);
            }
            ItemRef::Cell(cell) => cell,
        };
        match cell.state {
            CellStateRef::Live(_) => ItemStatus::Live,
            CellStateRef::Expiring(_, expiring) if !expiring.has_expired(self.now) => {
                ItemStatus::Live
            }
            CellStateRef::Expiring(_, expiring) => {
                let local_deletion_secs = expiring.written_secs();
                match self.dead(local_deletion_secs) {
                    ItemStatus::Dead if self.rewrites_expired => ItemStatus::Rewritten(CellRef {
                        state: CellStateRef::Tombstone {
                            local_deletion_secs,
                        },
                        ..cell
                    }),
                    status => status,
                }
            }
            CellStateRef::Tombstone {
                local_deletion_secs,
            } => self.dead(local_deletion_secs),
        }
    }

    const fn dead<'a>(self, local_deletion_secs: u32) -> ItemStatus<'a> {
        if self.may_purge(local_deletion_secs) {
            ItemStatus::Dropped
        } else {
            ItemStatus::Dead
        }
    }
}

/// Returns the lowest [`spelling::rank`] that a row keeps, or `None` if it has too few key spellings to drop any.
fn lowest_kept_rank(mut items: Items<'_>) -> Result<Option<(i64, &[u8])>, CorruptFragment> {
    let mut ranks = SmallVec::<_, 4>::new();
    while let Some(item) = items.next()? {
        if let ItemRef::Cell(cell) = item {
            ranks.extend(spelling::rank(&cell));
        }
    }
    Ok(ranks
        .len()
        .checked_sub(spelling::KEY_FORMS_MAX)
        .map(|excess| *ranks.select_nth_unstable(excess).1))
}

impl Analysis<'_> {
    fn write(
        &self,
        rules: PurgeRules,
        fragment: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CorruptFragment> {
        let mut writer = FragmentWriter::new(&self.head, out);
        let (mut items, mut active) = (self.items.clone(), self.active);
        while let Some(item) = items.next()? {
            if item.key().0 == spelling::COLUMN {
                rules.keep_spellings(fragment, self.active, self.verdict.empty, &mut |kept| {
                    writer.item(kept);
                })?;
                break;
            }
            match rules.classify(item, &mut active) {
                ItemStatus::Live | ItemStatus::Dead => writer.item(&item),
                ItemStatus::Rewritten(cell) => writer.item(&ItemRef::Cell(cell)),
                ItemStatus::Dropped => {}
            }
        }
        Ok(())
    }
}
