//! Decides whether a scan is cheaper than a read of the changed rows.
//!
//! Their number does not tell. New rows lie together in small files, but as many updates may touch every block, and
//! their lookups read the filters too. A sample of dense changes is therefore read on trial. Its blocks stay in the
//! cache, so the job does not read them from the disk again.

use crate::keys::ENTRIES_START;
use crate::pairs::Tier;
use crate::read::execute;
use crate::rocks::BLOCK_BYTES;
use crate::state::State;
use crate::table::Table;
use crate::{EngineConfig, encrypted_env};
use quorate_data::ReadCommand;
use quorate_data::key::token_bounds;
use quorate_engine::journal::ChangePage;
use quorate_types::{Epoch, NowInSeconds, TokenRange};
use rocksdb::Range;
use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;

/// The number of partitions in a sample. Only the changes of many partitions are spread evenly over the tokens.
const SAMPLE_PARTITIONS: RangeInclusive<usize> = 64..=256;
/// The largest average number of slices in these partitions. More would come from a few busy ones.
const SAMPLE_SLICES_PER_PARTITION: usize = 8;
/// The smallest size of a sample's range in the files. Sizes are only known to a block.
const SAMPLE_BYTES_MIN: u64 = 16 << 10;
/// The size of the rows at which a trial ends.
const TRIAL_BYTES_MAX: u32 = 4 << 20;

/// Returns whether the first rows of a page cost three quarters of their range or more. Most of the rest would be spent
/// on the journal. Blocks on the disk.
pub(crate) fn is_scan_cheaper(state: &State, table: &Table, page: &ChangePage) -> bool {
    let Some((sample, slices)) = sample_of(page) else {
        return false;
    };
    let dense = SAMPLE_BYTES_MIN..=(slices * BLOCK_BYTES) as u64;
    file_bytes(state, table, sample.range)
        .filter(|bytes| dense.contains(bytes))
        .is_some_and(|bytes| read_on_trial(state, table, &sample) >= Some(bytes / 4 * 3))
}

/// Returns the first partitions of a page and their number of slices, if they represent the table.
fn sample_of(page: &ChangePage) -> Option<(ChangePage, usize)> {
    let first = page.partitions.iter().take(*SAMPLE_PARTITIONS.end());
    let slices: usize = first.clone().map(|(_, change)| change.slices.len()).sum();
    if !SAMPLE_PARTITIONS.contains(&first.len())
        || slices > SAMPLE_SLICES_PER_PARTITION * first.len()
    {
        return None;
    }
    let partitions: BTreeMap<_, _> = first
        .map(|(key, change)| (key.clone(), change.clone()))
        .collect();
    let ((last, _), _) = partitions.last_key_value()?;
    let range = TokenRange::new(page.range.start(), *last)?;
    Some((ChangePage { range, partitions }, slices))
}

/// Estimates the size of a range in the table's files.
fn file_bytes(state: &State, table: &Table, range: TokenRange) -> Option<u64> {
    let (lower, upper) = token_bounds(range);
    let upper = upper.unwrap_or_else(|| vec![u8::MAX; lower.len()]);
    let keys = [Range::new(lower.as_slice().max(&ENTRIES_START), &upper)];
    let family = table.handle(&state.db)?;
    let sizes = state.db.get_approximate_sizes_cf(&family, &keys);
    sizes.ok()?.first().copied()
}

/// Reads the rows of a page into the block cache, and returns the number of bytes that came from the files.
fn read_on_trial(state: &State, table: &Table, page: &ChangePage) -> Option<u64> {
    let command = ReadCommand::all_of(
        (table.id, Epoch(0)),
        page.target(),
        NowInSeconds(0),
        TRIAL_BYTES_MAX,
    );
    let before = thread_bytes_read(&state.config)?;
    // The job's own read reports any failure.
    drop(execute(
        state,
        table,
        &command,
        Tier::Disk { fill_cache: true },
    ));
    thread_bytes_read(&state.config)?.checked_sub(before)
}

/// Returns the kernel's count, because the release build of RocksDB has no performance counters.
///
/// An encrypted node has disabled core dumps, after which only root can read that count. It uses its cipher's instead.
fn thread_bytes_read(config: &EngineConfig) -> Option<u64> {
    if config.key.is_some() {
        return Some(encrypted_env::thread_bytes());
    }
    let counters = fs::read_to_string("/proc/thread-self/io").ok()?;
    let mut lines = counters.lines();
    lines
        .find_map(|line| line.strip_prefix("rchar: "))?
        .parse()
        .ok()
}
