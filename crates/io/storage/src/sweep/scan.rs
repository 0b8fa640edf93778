//! The scan phase of a sweep: finds, partition by partition, the entries that have data to purge.
//!
//! Runs on its own thread and writes nothing.

use super::SweepReport;
use super::chunk::{Candidate, CandidateKind, SweepChunk};
use crate::apply::{ApplySink, Control, WriterContext, run_on_writer, submit_control};
use crate::large_partitions::Meter;
use crate::pacer::Pacer;
use crate::pairs::{ReadStop, StoredPairs, Tier};
use crate::replay_floors;
use crate::state::State;
use crate::table::Table;
use quorate_commitlog::LogWriter;
use quorate_data::key::{is_hidden, split_key, split_range_tombstone, token_bounds};
use quorate_data::partition::{PairCursor, RangeTombstones, supersedes};
use quorate_data::paxos_state::is_purgeable;
use quorate_data::reconcile::SweepVerdict;
use quorate_data::{EntryKind, Row, Slice, Tombstone, reconcile};
use quorate_engine::{EngineError, PurgePolicy};
use quorate_types::TokenRange;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The number of entries to read from one snapshot. A leg ends after the partition in which it reaches this number.
const LEG_ENTRIES: u64 = 16_384;
/// The number of candidates in one control operation, which then takes well under a millisecond.
const CHUNK_ENTRIES: usize = 256;
/// The bytes to read between two pauses. This also bounds the rewritten rows that wait in memory.
const STEP_BYTES: usize = 1 << 20;

/// Sweeps all entries of a range.
pub(super) fn scan(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: Arc<Table>,
    policy: PurgePolicy,
    range: TokenRange,
) -> Result<SweepReport, EngineError> {
    // RF1. The cutoffs of background sweeps are chosen before a survey, so one flush serves all that follow it.
    let is_floor_current = policy.is_background && table.has_current_floor.load(Relaxed);
    let mut sweeper = Sweeper {
        // At time zero, only shadowed entries are removed.
        needs_floor: policy.now.0 > 0 && !is_floor_current,
        meter: Meter::new(table.written.last(), policy.purge_before_secs),
        state,
        writer,
        table,
        policy,
        range,
        pacer: Pacer::new(&state.health),
        step_bytes: 0,
        generation: 0,
        candidates: Vec::new(),
        is_cancelled: false,
        report: SweepReport::default(),
    };
    let (mut from, upper) = token_bounds(range);
    let swept = loop {
        match sweeper.leg(&from, upper.as_deref()) {
            Ok(Some(next)) => from = next,
            Ok(None) => break Ok(sweeper.report),
            Err(error) => break Err(error),
        }
    };
    if swept.is_ok() && !sweeper.is_cancelled {
        sweeper
            .meter
            .finish(range, &mut sweeper.table.large_partitions());
    }
    // The error can be ignored, because a stopped writer tracks no writes.
    let unwatch = |context: &mut WriterContext<'_>| {
        *context.watch = None;
        Ok(())
    };
    let _ = submit_control(state, writer, Control::new(unwatch, drop));
    swept
}

struct Sweeper<'a> {
    state: &'a State,
    writer: &'a LogWriter<ApplySink>,
    table: Arc<Table>,
    policy: PurgePolicy,
    range: TokenRange,
    pacer: Pacer<'a>,
    /// The bytes read since the last pause.
    step_bytes: usize,
    generation: u64,
    candidates: Vec<Candidate>,
    /// Whether the replay floor must be raised before anything is purged.
    needs_floor: bool,
    is_cancelled: bool,
    report: SweepReport,
    meter: Meter,
}

/// The scan state of the current partition.
#[derive(Default)]
struct PartitionScan {
    prefix: Vec<u8>,
    deletion: Option<Tombstone>,
    header: Option<HeaderScan>,
    ranges: Vec<RangeScan>,
    /// The same ranges for lookups, from the first row on.
    segments: Option<RangeTombstones>,
    /// Whether the partition has a corrupt entry, which any of its tombstones might cover.
    unreadable: bool,
}

struct HeaderScan {
    key: Vec<u8>,
    verdict: SweepVerdict,
    has_mark: bool,
}

struct RangeScan {
    key: Vec<u8>,
    range: (Slice, Tombstone),
    verdict: SweepVerdict,
}

impl Sweeper<'_> {
    /// Sweeps one leg, starting at `from`. Returns the key at which to continue, if any.
    fn leg(&mut self, from: &[u8], upper: Option<&[u8]>) -> Result<Option<Vec<u8>>, EngineError> {
        // Start tracking before the snapshot is taken, so that every write is either in the snapshot or tracked.
        self.watch()?;
        let family = self
            .table
            .handle(&self.state.db)
            .ok_or(EngineError::UnknownTable(self.table.id))?;
        let tier = Tier::Disk { fill_cache: false };
        let db = &self.state.db;
        let pairs = StoredPairs::new(db, self.table.id, family, tier, Some(db.snapshot()));
        let mut cursor = pairs.scan(from, upper);
        cursor.seek(from);
        let entries_before = self.report.entries_read;
        let mut partition: Option<PartitionScan> = None;
        while let Some((key, fragment)) = cursor.item().map_err(failed)? {
            let in_partition = partition
                .take_if(|partition| !key.starts_with(&partition.prefix))
                .map(|finished| self.finish(finished))
                .is_none();
            if !in_partition && self.report.entries_read - entries_before >= LEG_ENTRIES {
                let next = key.to_vec();
                self.send()?;
                return Ok((!self.is_cancelled).then_some(next));
            }
            self.report.entries_read += 1;
            self.meter.add(key, fragment);
            self.entry(&mut partition, key, fragment);
            self.step_bytes += key.len() + fragment.len();
            if self.step_bytes >= STEP_BYTES {
                self.step_bytes = 0;
                self.send()?;
                if self.policy.is_background {
                    self.pacer.pause()?;
                }
            } else if self.candidates.len() >= CHUNK_ENTRIES {
                self.send()?;
            }
            if self.is_cancelled {
                return Ok(None);
            }
            cursor.next();
        }
        if let Some(finished) = partition {
            self.finish(finished);
        }
        self.send()?;
        Ok(None)
    }

    fn watch(&mut self) -> Result<(), EngineError> {
        let table = Arc::clone(&self.table);
        let range = self.range;
        self.generation = run_on_writer(self.state, self.writer, move |context| {
            Ok(context.watch_writes(&table, range))
        })?;
        Ok(())
    }

    /// Sweeps the collected candidates on the writer thread.
    fn send(&mut self) -> Result<(), EngineError> {
        if !self.candidates.is_empty() && std::mem::take(&mut self.needs_floor) {
            // A survey during the flush must reset the flag.
            let is_current = &self.table.has_current_floor;
            is_current.store(true, Relaxed);
            replay_floors::flush_and_raise(self.state, self.writer, &self.table)
                .inspect_err(|_| is_current.store(false, Relaxed))?;
        }
        let mut candidates = std::mem::take(&mut self.candidates).into_iter();
        while candidates.len() > 0 && !self.is_cancelled {
            let chunk = SweepChunk {
                table: Arc::clone(&self.table),
                generation: self.generation,
                policy: self.policy.clone(),
                candidates: candidates.by_ref().take(CHUNK_ENTRIES).collect(),
            };
            let counts = run_on_writer(self.state, self.writer, move |context| chunk.run(context))?;
            self.report.entries_dropped += counts.dropped;
            self.report.entries_rewritten += counts.rewritten;
            self.report.tombstones_postponed += counts.postponed;
            self.report.entries_corrupt += counts.corrupt;
            self.report.entries_read_again += counts.read_again;
            self.is_cancelled |= counts.is_cancelled;
        }
        Ok(())
    }

    /// Processes one entry of the current partition.
    fn entry(&mut self, current: &mut Option<PartitionScan>, key: &[u8], fragment: &[u8]) {
        if current.is_none() {
            let Ok((_, _, suffix)) = split_key(key) else {
                self.corrupt("invalid storage key");
                return;
            };
            let prefix = key.strip_suffix(suffix).unwrap_or(key);
            *current = Some(PartitionScan {
                prefix: prefix.to_vec(),
                ..PartitionScan::default()
            });
        }
        let Some(partition) = current else { return };
        let suffix = key.get(partition.prefix.len()..).unwrap_or_default();
        let read = match EntryKind::of_suffix(suffix) {
            Some(EntryKind::Header) => self.header(partition, key, fragment),
            Some(EntryKind::RangeTombstone) => self.range(partition, key, suffix, fragment),
            Some(EntryKind::Static) => {
                self.row(key, fragment, partition.deletion, CandidateKind::Row)
            }
            Some(EntryKind::Row) if is_hidden(suffix) => {
                self.row(key, fragment, partition.deletion, CandidateKind::Hidden)
            }
            Some(EntryKind::Row) => {
                let clustering = suffix.get(1..).unwrap_or_default();
                let covering = partition.covering(clustering);
                self.row(key, fragment, covering, CandidateKind::Row)
            }
            Some(EntryKind::PaxosState) => {
                if is_purgeable(fragment, self.policy.paxos_before_secs) {
                    self.count_purged(key, fragment, &SweepVerdict::Drop);
                    self.candidates.push(Candidate {
                        key: key.to_vec(),
                        covering: None,
                        what: CandidateKind::PaxosState,
                        verdict: Some(SweepVerdict::Drop),
                    });
                }
                Ok(())
            }
            Some(EntryKind::Change) | None => Err("unknown entry kind".to_owned()),
        };
        if let Err(what) = read {
            partition.unreadable = true;
            self.corrupt(&what);
        }
    }

    fn corrupt(&mut self, what: &str) {
        self.report.entries_corrupt += 1;
        tracing::warn!(table = %self.table.id, error = what, "tombstone GC is skipping a corrupt entry");
    }

    fn verdict(
        &mut self,
        key: &[u8],
        fragment: &[u8],
        covering: Option<Tombstone>,
        purge_before_secs: u32,
    ) -> Result<SweepVerdict, String> {
        let verdict = reconcile::sweep(fragment, covering, self.policy.now, purge_before_secs)
            .map_err(|error| error.to_string())?;
        self.count_purged(key, fragment, &verdict);
        Ok(verdict)
    }

    fn count_purged(&mut self, key: &[u8], fragment: &[u8], verdict: &SweepVerdict) {
        let bytes = match verdict {
            SweepVerdict::Keep => 0,
            SweepVerdict::Rewrite(rest) => fragment.len().saturating_sub(rest.len()),
            SweepVerdict::Drop => key.len() + fragment.len(),
        };
        self.report.bytes_purged += bytes as u64;
    }

    fn header(
        &mut self,
        partition: &mut PartitionScan,
        key: &[u8],
        fragment: &[u8],
    ) -> Result<(), String> {
        let header = Row::decode(fragment).map_err(|error| error.to_string())?;
        partition.deletion = header.deletion;
        partition.header = Some(HeaderScan {
            key: key.to_vec(),
            verdict: self.verdict(key, fragment, None, self.policy.purge_before_secs)?,
            has_mark: header.has_range_tombstones,
        });
        Ok(())
    }

    fn range(
        &mut self,
        partition: &mut PartitionScan,
        key: &[u8],
        suffix: &[u8],
        fragment: &[u8],
    ) -> Result<(), String> {
        let slice = split_range_tombstone(suffix).map_err(|error| error.to_string())?;
        let row = Row::decode(fragment).map_err(|error| error.to_string())?;
        let tombstone = row.deletion.ok_or("a range tombstone without deletion")?;
        let (key, range) = (key.to_vec(), (slice, tombstone));
        let mut remove = |key, covering| {
            self.candidates.push(Candidate {
                key,
                covering: Some(covering),
                what: CandidateKind::Superseded,
                verdict: None,
            });
        };
        if let Some(last) = partition
            .ranges
            .last()
            .filter(|last| supersedes(&last.range, &range))
        {
            remove(key, last.range.1);
            return Ok(());
        }
        while let Some(last) = partition
            .ranges
            .pop_if(|last| supersedes(&range, &last.range))
        {
            remove(last.key, tombstone);
        }
        partition.ranges.push(RangeScan {
            verdict: self.verdict(
                &key,
                fragment,
                partition.deletion,
                self.policy.purge_before_secs,
            )?,
            key,
            range,
        });
        Ok(())
    }

    fn row(
        &mut self,
        key: &[u8],
        fragment: &[u8],
        covering: Option<Tombstone>,
        what: CandidateKind,
    ) -> Result<(), String> {
        let purge_before_secs = what.purge_before_secs(self.policy.purge_before_secs);
        let verdict = self.verdict(key, fragment, covering, purge_before_secs)?;
        if verdict != SweepVerdict::Keep {
            self.candidates.push(Candidate {
                key: key.to_vec(),
                covering,
                what,
                verdict: Some(verdict),
            });
        }
        Ok(())
    }

    /// Adds the partition's range tombstones and header as candidates, after all its other entries (**E5**).
    fn finish(&mut self, partition: PartitionScan) {
        let purgeable = partition
            .ranges
            .iter()
            .filter(|range| range.verdict != SweepVerdict::Keep);
        let all_ranges_go = purgeable.clone().count() == partition.ranges.len();
        let header = partition.header.and_then(|header| {
            let clear_mark = header.has_mark && all_ranges_go;
            (header.verdict != SweepVerdict::Keep || clear_mark).then_some(Candidate {
                key: header.key,
                covering: None,
                what: CandidateKind::Header { clear_mark },
                verdict: (!clear_mark).then_some(header.verdict),
            })
        });
        if partition.unreadable {
            let count = purgeable.count() + usize::from(header.is_some());
            self.report.tombstones_postponed += count as u64;
            return;
        }
        let ranges = partition
            .ranges
            .into_iter()
            .filter(|range| range.verdict != SweepVerdict::Keep)
            .map(|range| Candidate {
                key: range.key,
                covering: partition.deletion,
                what: CandidateKind::RangeTombstone,
                verdict: Some(range.verdict),
            });
        self.candidates.extend(ranges);
        self.candidates.extend(header);
    }
}

impl PartitionScan {
    /// Returns the tombstone that covers a row.
    fn covering(&mut self, clustering: &[u8]) -> Option<Tombstone> {
        let segments = self.segments.get_or_insert_with(|| {
            RangeTombstones::new(self.ranges.iter().map(|scan| scan.range.clone()).collect())
        });
        segments.covering(clustering).max(self.deletion)
    }
}

pub(super) fn failed(stop: ReadStop) -> EngineError {
    match stop {
        ReadStop::Failed(error) => error,
        ReadStop::WouldBlock => {
            EngineError::Io("internal error: a disk scan would have blocked".to_owned())
        }
    }
}
