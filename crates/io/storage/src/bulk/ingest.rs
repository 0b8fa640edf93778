//! Bulk ingestion: writes sorted partitions to SST files and adds those to a table.
//!
//! Entries are written as puts where the table has no keys, and otherwise as merge operands. The table's contents summary
//! is extended and flushed before a file is added. Otherwise a later or replayed write could be stored as a put, and
//! hide ingested cells (**E4**).

use super::target::Target;
use crate::apply::{ApplySink, run_on_writer};
use crate::error;
use crate::snapshot_catalog::Scratch;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_commitlog::LogWriter;
use quorate_data::key::{partition_prefix, write_partition_prefix};
use quorate_data::reconcile::{Version, merge_or_quarantine};
use quorate_data::{Entry, EntryKind, Mutation, PartitionData};
use quorate_engine::{DiskAdmission, EngineError};
use quorate_types::{Epoch, ProtocolBug, TableId};
use rocksdb::{IngestExternalFileOptions, Options, ReadOptions, SstFileWriter};
use std::collections::BTreeMap;
use std::iter;

const FILE_NAME: &str = "rows.sst";
const SAMPLE_BYTES: usize = 64 << 10;

/// The first and last key of some entries.
type Span = (Vec<u8>, Vec<u8>);

/// A file that is being written.
struct NewFile<'a> {
    writer: SstFileWriter<'a>,
    scratch: Scratch,
    /// A detached table with the contents summary of the file.
    summary: Table,
    /// The keys that were written as puts.
    put_spans: Vec<Span>,
    last_key: Vec<u8>,
    /// The entries of the last partition that are not rows, by key.
    last_non_rows: BTreeMap<Vec<u8>, Bytes>,
}

/// Ingests the pages that `next_page` returns, until it returns `None`.
pub(crate) fn ingest(
    state: &State,
    writer: &LogWriter<ApplySink>,
    planned: (TableId, Epoch),
    mut next_page: impl FnMut() -> Result<Option<Vec<PartitionData>>, EngineError>,
) -> Result<(), EngineError> {
    let target = Target::new(state, planned)?;
    let mut first = next_page()?;
    let options = state.shared.ingested_file_options(
        target.table.schema().as_deref(),
        first.as_deref().is_none_or(is_compressible),
    );
    let (mut file, mut late) = (NewFile::create(state, &options, planned.0)?, Vec::new());
    while let Some(page) = first
        .take()
        .map_or_else(&mut next_page, |page| Ok(Some(page)))?
    {
        state.health.check_writable()?;
        state
            .health
            .disk_admission()
            .check(DiskAdmission::Everything)?;
        let mut page = normalize(planned, page);
        late.extend(file.take_out_of_order(&mut page));
        let Some(span) = span_of(&page) else { continue };
        let puts = is_vacant(state, &target, &span)?;
        if puts {
            file.put_spans.push(span);
        }
        file.append(&page, puts)
            .map_err(|error| write_failed(&error))?;
    }
    file.install(state, writer, &target)?;
    if late.is_empty() {
        return Ok(());
    }
    let mut file = NewFile::create(state, &options, planned.0)?;
    file.append(&normalize(planned, late), false)
        .map_err(|error| write_failed(&error))?;
    file.install(state, writer, &target)
}

impl<'a> NewFile<'a> {
    fn create(state: &State, options: &'a Options, table: TableId) -> Result<Self, EngineError> {
        let (mut writer, scratch) = (SstFileWriter::create(options), state.snapshots.scratch()?);
        writer
            .open(scratch.join(FILE_NAME))
            .map_err(|error| write_failed(&error))?;
        Ok(Self {
            writer,
            scratch,
            summary: Table::new(table, None),
            put_spans: Vec::new(),
            last_key: Vec::new(),
            last_non_rows: BTreeMap::new(),
        })
    }

    /// Removes the entries of a page that precede the end of the file, and returns those that the file lacks. A page that
    /// continues a partition begins with its static row and with the tombstones for that page.
    fn take_out_of_order(&self, page: &mut Vec<Mutation>) -> Option<PartitionData> {
        let first = page.first_mut()?;
        let prefix = partition_prefix(first.token(), &first.key);
        let Mutation { key, entries, .. } = first;
        let key_of = |entry: &Entry| [&prefix[..], &entry.suffix].concat();
        let is_new = |entry: &Entry| {
            self.last_non_rows.get(&key_of(entry)).is_none_or(|known| {
                merge_or_quarantine(Some(known), iter::once(&*entry.fragment)) != **known
            })
        };
        let count = entries.partition_point(|entry| key_of(entry) <= self.last_key);
        let late = PartitionData {
            key: Bytes::copy_from_slice(key),
            entries: entries
                .drain(..count)
                .filter(is_new)
                .map(|entry| detached(&entry))
                .collect(),
        };
        if entries.is_empty() {
            page.remove(0);
        }
        (!late.entries.is_empty()).then_some(late)
    }

    fn append(&mut self, page: &[Mutation], puts: bool) -> Result<(), rocksdb::Error> {
        let (key, mut versions) = (&mut self.last_key, self.summary.versions());
        let mut prefix = Vec::new();
        for partition in page {
            prefix.clear();
            write_partition_prefix(partition.token(), &partition.key, &mut prefix);
            if !self.last_non_rows.is_empty() && !key.starts_with(&prefix) {
                self.last_non_rows.clear();
            }
            for Entry { suffix, fragment } in &partition.entries {
                key.clone_from(&prefix);
                key.extend_from_slice(suffix);
                match EntryKind::of_suffix(suffix) {
                    Some(EntryKind::Row) => {
                        versions.rows.record(&prefix, 0, Version::of(fragment).ok());
                    }
                    Some(EntryKind::PaxosState) => _ = versions.paxos_states.note(0, fragment),
                    _ => {
                        self.summary.note_non_row(partition.token());
                        self.last_non_rows.insert(key.clone(), fragment.clone());
                    }
                }
                if puts {
                    self.writer.put(&*key, fragment)?;
                } else {
                    self.writer.merge(&*key, fragment)?;
                }
            }
        }
        Ok(())
    }

    fn install(
        mut self,
        state: &State,
        writer: &LogWriter<ApplySink>,
        target: &Target,
    ) -> Result<(), EngineError> {
        self.writer.finish().map_err(|error| write_failed(&error))?;
        let (summary, summarized) = (self.summary, target.clone());
        run_on_writer(state, writer, move |context| {
            summarized.family(context.state)?;
            if !context
                .state
                .config
                .is_injected(ProtocolBug::SkipIngestionSummary)
            {
                summarized.table.include_summary(&summary);
            }
            Ok(())
        })?;
        target.advance_position(state, writer)?;
        target.flush(state)?;
        let (target, path, put_spans) =
            (target.clone(), self.scratch.join(FILE_NAME), self.put_spans);
        run_on_writer(state, writer, move |context| {
            for span in &put_spans {
                if !is_vacant(context.state, &target, span)? {
                    return Err(EngineError::Overloaded(
                        "the range was written to during a bulk ingestion",
                    ));
                }
            }
            let family = target.family(context.state)?;
            target.note_written(context);
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            // Otherwise a concurrent read of any table gives the file a sequence number, and RocksDB later rewrites it
            // only to remove that.
            options.set_snapshot_consistency(false);
            options.set_fill_cache(false);
            options.set_prefetch_lmax_index_and_filter_blocks(false);
            let ingested = target.table.change_any_keys(|| {
                context
                    .state
                    .db
                    .ingest_external_file_cf_opts(&family, &options, vec![path])
            });
            ingested.map_err(|error| error::rocksdb("ingest an SST file", &error))
        })
    }
}

/// Returns whether LZ4 shrinks a sample of the rows by an eighth. RocksDB stores a block uncompressed if it saves less.
fn is_compressible(page: &[PartitionData]) -> bool {
    let entries = page.iter().flat_map(|partition| {
        partition
            .entries
            .iter()
            .flat_map(|entry| [&partition.key, &entry.suffix, &entry.fragment])
    });
    let sample: Vec<u8> = entries.flatten().copied().take(SAMPLE_BYTES).collect();
    lz4_flex::block::compress(&sample).len() < sample.len() / 8 * 7
}

/// Copies an entry, so that it does not keep its whole page in memory.
fn detached(entry: &Entry) -> Entry {
    Entry {
        suffix: Bytes::copy_from_slice(&entry.suffix),
        fragment: Bytes::copy_from_slice(&entry.fragment),
    }
}

fn write_failed(error: &rocksdb::Error) -> EngineError {
    error::rocksdb("write an SST file", error)
}

/// Returns whether the table has no key in a span.
fn is_vacant(state: &State, target: &Target, (first, last): &Span) -> Result<bool, EngineError> {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options.fill_cache(false);
    options.set_iterate_upper_bound([last, &[0][..]].concat());
    let mut cursor = state
        .db
        .raw_iterator_cf_opt(&target.family(state)?, options);
    cursor.seek(first);
    cursor
        .status()
        .map_err(|error| error::rocksdb("read", &error))?;
    Ok(!cursor.valid())
}

fn span_of(page: &[Mutation]) -> Option<Span> {
    let (first, last) = (page.first()?, page.last()?);
    let key = |partition: &Mutation, entry: &Entry| {
        [
            &partition_prefix(partition.token(), &partition.key)[..],
            &entry.suffix,
        ]
        .concat()
    };
    Some((
        key(first, first.entries.first()?),
        key(last, last.entries.last()?),
    ))
}

/// Returns each partition once, with sorted and distinct entries.
fn normalize((table, epoch): (TableId, Epoch), partitions: Vec<PartitionData>) -> Vec<Mutation> {
    Mutation::of_pages(table, epoch, partitions).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_random::Random;

    #[test]
    fn text_is_compressible_and_random_bytes_are_not() {
        let page = |value: Vec<u8>| {
            [PartitionData {
                key: Bytes::from_static(b"key"),
                entries: vec![Entry {
                    suffix: Bytes::new(),
                    fragment: value.into(),
                }],
            }]
        };
        assert!(is_compressible(&page(b"some text ".repeat(10_000))));
        assert!(!is_compressible(&page(Random::new(1).bytes(100_000))));
    }
}
