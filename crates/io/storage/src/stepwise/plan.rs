//! Chooses a compaction that fits into the free space.
//!
//! The oldest level 0 files go to an empty level, which cuts them into files with narrow key ranges. Those then move
//! down a few at a time, each with only the files that it overlaps. A file that overlaps too much is split first.

use std::ops::RangeInclusive;

/// The lowest of RocksDB's seven levels.
const LAST_LEVEL: i32 = 6;

/// An SST file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct File {
    pub(super) name: String,
    pub(super) level: i32,
    pub(super) bytes: u64,
    pub(super) entries: u64,
    /// The smallest sequence number.
    pub(super) first_write: u64,
    pub(super) keys: RangeInclusive<Vec<u8>>,
}

/// One compaction. RocksDB adds the files of the output level that the inputs overlap.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) inputs: Vec<&'a File>,
    /// The output level.
    pub(super) level: i32,
    /// The size at which an output file ends.
    pub(super) file_bytes: u64,
}

impl Step<'_> {
    pub(super) fn is_split(&self) -> bool {
        self.inputs.iter().all(|file| file.level == self.level)
    }
}

/// Returns whether the upper levels are large enough to be worth rewriting the lowest. `shortfall` is the space that
/// must be freed before writes resume; several tables may each contribute a part.
pub(super) fn has_much_to_merge(files: &[File], shortfall: u64) -> bool {
    let upper = files.iter().filter(|file| file.level < LAST_LEVEL);
    bytes_of(upper) > (bytes_of(files) / 8).min(shortfall / 4)
}

/// Returns a step that reads at most `space` bytes. `files` must be in RocksDB's order.
pub(super) fn next_step(files: &[File], space: u64, file_bytes: u64) -> Option<Step<'_>> {
    let at = |level| -> Vec<&File> { files.iter().filter(|file| file.level == level).collect() };
    (0..LAST_LEVEL).find_map(|level| {
        let mut upper = at(level);
        let lower_level = files
            .iter()
            .map(|file| file.level)
            .filter(|other| *other > level)
            .min()
            .unwrap_or(LAST_LEVEL);
        let lower = at(lower_level);
        let step = |inputs, level| Step {
            inputs,
            level,
            file_bytes,
        };
        if level == 0 {
            upper.reverse();
            return match fitting_prefix(&upper, &lower, space) {
                Some(inputs) => Some(step(inputs, lower_level)),
                None if lower_level > 1 => {
                    Some(step(fitting_prefix(&upper, &[], space)?, lower_level - 1))
                }
                None => None,
            };
        }
        (0..upper.len()).find_map(|first| {
            let rest = upper.get(first..)?;
            match fitting_prefix(rest, &lower, space) {
                Some(inputs) => Some(step(inputs, lower_level)),
                None => split(rest.first()?, &lower, space),
            }
        })
    })
}

/// Returns the longest prefix of `upper` that can be merged into `lower`.
fn fitting_prefix<'a>(upper: &[&'a File], lower: &[&File], space: u64) -> Option<Vec<&'a File>> {
    (1..=upper.len())
        .filter_map(|count| upper.get(..count))
        .take_while(|inputs| {
            bytes_of(inputs.iter().copied()) + bytes_of(overlapping(inputs, lower)) <= space
        })
        .last()
        .map(<[_]>::to_vec)
}

/// Splits a large file below `file`, or else `file` itself.
fn split<'a>(file: &'a File, lower: &[&'a File], space: u64) -> Option<Step<'a>> {
    let largest = overlapping(&[file], lower)
        .into_iter()
        .max_by_key(|file| file.bytes);
    let input = largest
        .filter(|largest| largest.bytes > space / 3)
        .unwrap_or(file);
    // Files normally end between blocks, but one block of deletions can span a table. A limit of 0 ends them at each key.
    let is_by_key =
        (2..=16).contains(&input.entries) || input.entries <= 1_024 && input.bytes <= 16 << 10;
    (input.bytes <= space && input.entries != 1).then(|| Step {
        inputs: vec![input],
        level: input.level,
        file_bytes: if is_by_key { 0 } else { input.bytes / 4 },
    })
}

fn overlapping<'a>(inputs: &[&File], lower: &[&'a File]) -> Vec<&'a File> {
    let start = inputs.iter().map(|file| file.keys.start()).min();
    let end = inputs.iter().map(|file| file.keys.end()).max();
    lower
        .iter()
        .copied()
        .filter(|file| Some(file.keys.end()) >= start && Some(file.keys.start()) <= end)
        .collect()
}

fn bytes_of<'a>(files: impl IntoIterator<Item = &'a File>) -> u64 {
    files.into_iter().map(|file| file.bytes).sum()
}
