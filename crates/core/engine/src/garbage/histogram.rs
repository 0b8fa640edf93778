//! A histogram of bytes by the time at which they become garbage.
//!
//! Bins have similar weights instead of equal widths, because one file may have TTLs of a minute and of ten years. A
//! bin has the latest times of its contents, so no byte counts too early.

use quorate_types::NowInSeconds;

/// The number of bins at which a histogram is compressed while it is built.
const BINS_MAX: usize = 2_048;
/// While a histogram is built, a merged bin holds at most one part in this many.
const BUILDING_PARTS: u64 = 256;
/// The same for a finished histogram.
const FINISHED_PARTS: u64 = 32;

/// Bytes that are garbage once both times have been reached.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Bin {
    /// The time that the clock must reach.
    pub(super) expiry_secs: u32,
    /// The time that the purge cutoff must reach.
    pub(super) cutoff_secs: u32,
    pub(super) bytes: u64,
}

impl Bin {
    pub(super) fn absorb(&mut self, other: Self) {
        self.expiry_secs = self.expiry_secs.max(other.expiry_secs);
        self.cutoff_secs = self.cutoff_secs.max(other.cutoff_secs);
        self.bytes += other.bytes;
    }

    const fn times(&self) -> (u32, u32) {
        (self.expiry_secs, self.cutoff_secs)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Histogram(pub(super) Vec<Bin>);

impl Histogram {
    pub(super) fn add(&mut self, bin: Bin) {
        match self.0.last_mut() {
            Some(last) if last.times() == bin.times() => last.absorb(bin),
            _ => self.0.push(bin),
        }
        if self.0.len() >= BINS_MAX {
            self.compress(BUILDING_PARTS);
        }
    }

    pub(super) fn finish(&mut self) {
        self.compress(FINISHED_PARTS);
        self.0.shrink_to_fit();
    }

    pub(super) fn bytes_due(&self, now: NowInSeconds, cutoff_secs: u32) -> u64 {
        self.0
            .iter()
            .filter(|bin| bin.expiry_secs <= now.0 && bin.cutoff_secs <= cutoff_secs)
            .map(|bin| bin.bytes)
            .sum()
    }

    /// Leaves at most twice `parts` bins.
    fn compress(&mut self, parts: u64) {
        self.0.sort_unstable_by_key(Bin::times);
        self.merge_neighbors(|first, second| first.times() == second.times());
        let bytes_max = self.0.iter().map(|bin| bin.bytes).sum::<u64>() / parts;
        self.merge_neighbors(|first, second| first.bytes + second.bytes <= bytes_max);
    }

    fn merge_neighbors(&mut self, should_merge: impl Fn(&Bin, &Bin) -> bool) {
        self.0.dedup_by(|second, first| {
            let merges = should_merge(first, second);
            if merges {
                first.absorb(*second);
            }
            merges
        });
    }
}
