//! The writer thread's part of a sweep: drops or rewrites the candidates.

use crate::apply::WriterContext;
use crate::error;
use crate::sweep_watch::SweepWatch;
use crate::table::Table;
use quorate_data::paxos_state::is_purgeable;
use quorate_data::reconcile::SweepVerdict;
use quorate_data::{CorruptFragment, Row, Tombstone, reconcile};
use quorate_engine::{EngineError, PurgePolicy};
use rocksdb::WriteBatch;
use std::sync::Arc;

/// An entry in which the scan found data to purge.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) key: Vec<u8>,
    /// The covering tombstone that the scan found. It is still valid, because only sweeps remove tombstones and only
    /// one sweep runs at a time.
    pub(crate) covering: Option<Tombstone>,
    pub(crate) what: CandidateKind,
    /// The scan's verdict, which holds until the entry is written. Without one, the entry is read again.
    pub(crate) verdict: Option<SweepVerdict>,
}

/// The kind of a candidate entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CandidateKind {
    /// A row or static row, which can be swept independently of other entries.
    Row,
    /// A hidden row, which no statement can select. It is purged as soon as it has expired.
    Hidden,
    /// A range tombstone. The data that it covers must be purged first (**E5**).
    RangeTombstone,
    /// A range tombstone that a newer or equal one contains. It can be removed at any time.
    Superseded,
    /// Paxos state, which is kept or removed as a whole.
    PaxosState,
    /// A partition's header (**E5**).
    Header {
        /// Whether no range tombstone remains, so that the header's flag can be cleared.
        clear_mark: bool,
    },
}

impl CandidateKind {
    /// Returns the purge time for this kind of entry, given that of the table's rows.
    pub(crate) const fn purge_before_secs(self, purge_before_secs: u32) -> u32 {
        match self {
            Self::Hidden => u32::MAX,
            Self::Superseded | Self::PaxosState => 0,
            Self::Row | Self::RangeTombstone | Self::Header { .. } => purge_before_secs,
        }
    }
}

/// A batch of candidates from one table.
pub(crate) struct SweepChunk {
    pub(crate) table: Arc<Table>,
    /// The table's generation (its truncation count) when the scan of the snapshot began. A truncation
    /// invalidates the chunk.
    pub(crate) generation: u64,
    pub(crate) policy: PurgePolicy,
    pub(crate) candidates: Vec<Candidate>,
}

/// The results of sweeping a chunk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SweepCounts {
    pub(crate) dropped: u64,
    pub(crate) rewritten: u64,
    pub(crate) postponed: u64,
    pub(crate) corrupt: u64,
    pub(crate) read_again: u64,
    /// Whether nothing was done, because the table was truncated or dropped or the purge policy was revoked.
    pub(crate) is_cancelled: bool,
}

impl SweepChunk {
    /// Sweeps the candidates. Must run on the writer thread.
    pub(crate) fn run(&self, context: &WriterContext<'_>) -> Result<SweepCounts, EngineError> {
        let (state, watch) = (context.state, context.watch.as_ref());
        let mut counts = SweepCounts::default();
        let is_same = !self.table.is_dropped() && self.table.generation() == self.generation;
        let family = (is_same && (self.policy.is_still_valid)())
            .then(|| self.table.handle(&state.db))
            .flatten();
        let Some(family) = family else {
            counts.is_cancelled = true;
            return Ok(counts);
        };
        let mut batch = WriteBatch::default();
        let mut stage = |key: &[u8], verdict: &SweepVerdict| match verdict {
            SweepVerdict::Keep => {}
            SweepVerdict::Rewrite(fragment) => {
                batch.put_cf(&family, key, fragment);
                counts.rewritten += 1;
            }
            SweepVerdict::Drop => {
                batch.delete_cf(&family, key);
                counts.dropped += 1;
            }
        };
        for candidate in &self.candidates {
            if let Some(verdict) = &candidate.verdict
                && watch.is_some_and(|watch| self.is_current(candidate, watch))
            {
                stage(&candidate.key, verdict);
                continue;
            }
            counts.read_again += 1;
            let stored = state
                .db
                .get_pinned_cf(&family, &candidate.key)
                .map_err(|error| error::rocksdb("read", &error))?;
            let Some(stored) = stored else {
                continue;
            };
            let oldest_write = watch.map_or(Some(i64::MIN), |watch| {
                watch.oldest_write(self.table.id, &candidate.key)
            });
            if matches!(
                candidate.what,
                CandidateKind::RangeTombstone | CandidateKind::Header { .. }
            ) && oldest_write.is_some_and(|oldest| {
                oldest <= reconcile::newest_timestamp(&stored).unwrap_or(i64::MAX)
            }) {
                // E5
                counts.postponed += 1;
                continue;
            }
            match self.decide(candidate, &stored, oldest_write.is_some()) {
                Ok(verdict) => stage(&candidate.key, &verdict),
                Err(_) => counts.corrupt += 1,
            }
        }
        if !batch.is_empty() {
            let keys = self.candidates.iter().map(|candidate| &candidate.key[..]);
            self.table.skip_index().note_purge(keys);
            state
                .db
                .write_opt(&batch, context.options)
                .map_err(|error| state.health.rocksdb_failed("write", &error))?;
            self.table.publish_changes();
        }
        Ok(counts)
    }

    /// Returns whether nothing has happened since the scan that could change its verdict.
    fn is_current(&self, candidate: &Candidate, watch: &SweepWatch) -> bool {
        // E5: these tombstones also depend on the other entries of their partition.
        let covers_others = matches!(
            candidate.what,
            CandidateKind::RangeTombstone | CandidateKind::Header { .. }
        );
        watch.is_unchanged(&self.table, &candidate.key)
            && (!covers_others || watch.oldest_write(self.table.id, &candidate.key).is_none())
    }

    fn decide(
        &self,
        candidate: &Candidate,
        stored: &[u8],
        is_written: bool,
    ) -> Result<SweepVerdict, CorruptFragment> {
        if candidate.what == CandidateKind::PaxosState {
            return Ok(if is_purgeable(stored, self.policy.paxos_before_secs) {
                SweepVerdict::Drop
            } else {
                SweepVerdict::Keep
            });
        }
        let purge_before_secs = candidate
            .what
            .purge_before_secs(self.policy.purge_before_secs);
        let verdict = reconcile::sweep(
            stored,
            candidate.covering,
            self.policy.now,
            purge_before_secs,
        )?;
        // A concurrent write may have added a range tombstone.
        if candidate.what == (CandidateKind::Header { clear_mark: true }) && !is_written {
            return without_mark(stored, verdict);
        }
        Ok(verdict)
    }
}

/// Returns the verdict for a header whose range tombstone flag is also cleared.
fn without_mark(stored: &[u8], verdict: SweepVerdict) -> Result<SweepVerdict, CorruptFragment> {
    let left = match &verdict {
        SweepVerdict::Keep => stored,
        SweepVerdict::Rewrite(fragment) => fragment,
        SweepVerdict::Drop => return Ok(SweepVerdict::Drop),
    };
    let mut header = Row::decode(left)?;
    if !header.has_range_tombstones {
        return Ok(verdict);
    }
    header.has_range_tombstones = false;
    if header.is_empty() {
        return Ok(SweepVerdict::Drop);
    }
    Ok(SweepVerdict::Rewrite(header.encode()))
}

#[cfg(test)]
impl SweepChunk {
    /// A chunk that would replace one row.
    pub(crate) fn of_row(table: &Arc<Table>, key: Vec<u8>, row: &Row) -> Self {
        let mut chunk = Self::of_header(table, table.generation(), key);
        chunk.candidates[0].what = CandidateKind::Row;
        chunk.candidates[0].verdict = Some(SweepVerdict::Rewrite(row.encode()));
        chunk
    }

    /// A chunk that would purge one header.
    pub(crate) fn of_header(table: &Arc<Table>, generation: u64, key: Vec<u8>) -> Self {
        Self {
            table: Arc::clone(table),
            generation,
            policy: PurgePolicy::after_gc_grace(quorate_types::NowInSeconds(u32::MAX)),
            candidates: vec![Candidate {
                key,
                covering: None,
                what: CandidateKind::Header { clear_mark: false },
                verdict: Some(SweepVerdict::Drop),
            }],
        }
    }
}
