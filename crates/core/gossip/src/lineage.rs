//! Detects a data directory that has gone back in time.
//!
//! Every node reports its [`Progress`] to its peers, which store the latest report and send it back. The node
//! compares that report with its [`Lineage`], the list of runs that led to its data directory. A report from an
//! unknown run, or from beyond the point where a run ended, proves that acknowledged writes may be missing.

use crate::Generation;
use quorate_types::{Epoch, HostId};

/// The number of runs that are remembered. Reports about older ones are ignored.
const RUNS_MAX: usize = 64;

/// How far one run of a node has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// A random number that identifies the run. Generations can repeat after a restore.
    pub incarnation: u64,
    /// The gossip generation at the time.
    pub generation: Generation,
    /// The commit log position of the last acknowledged write.
    pub log_position: u64,
    /// The last metadata entry that was stored.
    pub epoch: Epoch,
}

impl Progress {
    /// The length of the encoding.
    pub const BYTES: usize = 32;

    /// Returns the four fields as big-endian integers.
    pub fn encode(self) -> Vec<u8> {
        let fields = [
            self.incarnation,
            self.generation.0,
            self.log_position,
            self.epoch.0,
        ];
        fields.map(u64::to_be_bytes).concat()
    }

    /// Reads the result of [`Progress::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[incarnation, generation, log_position, epoch], &[]) = bytes.as_chunks::<8>() else {
            return None;
        };
        Some(Self {
            incarnation: u64::from_be_bytes(incarnation),
            generation: Generation(u64::from_be_bytes(generation)),
            log_position: u64::from_be_bytes(log_position),
            epoch: Epoch(u64::from_be_bytes(epoch)),
        })
    }

    /// Returns whether this is the same run as `other`, and at least as far.
    pub fn covers(self, other: Self) -> bool {
        self.incarnation == other.incarnation
            && self.log_position >= other.log_position
            && self.epoch >= other.epoch
    }
}

/// The progress reports that accompany a gossip message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProgressExchange {
    /// The sender's progress. It is absent until the sender has passed the recipients' check, because it
    /// replaces the report that they have stored.
    pub sender: Option<Progress>,
    /// The nodes that the sender expects at the destination, each with the last report received from it.
    pub recipients: Vec<(HostId, Option<Progress>)>,
    /// An epoch at which the recipient's metadata history differs from the sender's, with the sender's hash.
    pub conflict: Option<(Epoch, u64)>,
    /// Whether the sender no longer waits for members that may have newer metadata.
    pub is_confirmed: bool,
}

/// The runs of a node whose writes are in its data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage {
    /// Reports from unknown runs of an earlier generation are obsolete.
    oldest_generation: u64,
    /// Oldest first. The last is the current run; the others hold what the next start found on disk.
    runs: Vec<Progress>,
}

impl Lineage {
    /// Adds a run. `start` holds the log position and epoch recovered from disk, where the previous run ended.
    pub fn begin(&mut self, start: Progress) {
        if let Some(previous) = self.runs.last_mut() {
            (previous.log_position, previous.epoch) = (start.log_position, start.epoch);
        }
        self.runs.push(start);
        if self.runs.len() > RUNS_MAX {
            self.runs.remove(0);
            let oldest = self.runs.first().map_or(0, |run| run.generation.0);
            self.oldest_generation = self.oldest_generation.max(oldest);
        }
    }

    /// Returns the generations of the runs before the current one.
    pub fn earlier_generations(&self) -> Vec<Generation> {
        self.runs
            .iter()
            .rev()
            .skip(1)
            .map(|run| run.generation)
            .collect()
    }

    /// Returns whether the data directory has everything that was written up to a report.
    pub fn contains(&self, report: Progress) -> bool {
        let is_reported = |run: &&Progress| run.incarnation == report.incarnation;
        match self.runs.iter().find(is_reported) {
            Some(run) => self.runs.last() == Some(run) || run.covers(report),
            None => report.generation.0 < self.oldest_generation,
        }
    }

    /// Records that the writes of all generations before `generation` have been repaired.
    pub fn mark_repaired(&mut self, generation: Generation) {
        self.runs.drain(..self.runs.len().saturating_sub(1));
        self.oldest_generation = self.oldest_generation.max(generation.0);
    }

    /// Returns the oldest generation (8 bytes) followed by the runs.
    pub fn encode(&self) -> Vec<u8> {
        let runs = self.runs.iter().flat_map(|run| run.encode());
        self.oldest_generation
            .to_be_bytes()
            .into_iter()
            .chain(runs)
            .collect()
    }

    /// Reads the result of [`Lineage::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (oldest, runs) = bytes.split_first_chunk()?;
        Some(Self {
            oldest_generation: u64::from_be_bytes(*oldest),
            runs: runs
                .chunks(Progress::BYTES)
                .map(Progress::decode)
                .collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(number: u64, log_position: u64, epoch: u64) -> Progress {
        Progress {
            incarnation: number,
            generation: Generation(100 + number),
            log_position,
            epoch: Epoch(epoch),
        }
    }

    fn lineage(starts: &[Progress]) -> Lineage {
        let mut lineage = Lineage::default();
        for start in starts {
            lineage.begin(*start);
        }
        Lineage::decode(&lineage.encode()).unwrap()
    }

    #[test]
    fn ordinary_restarts_contain_all_reports() {
        let lineage = lineage(&[run(1, 0, 0), run(2, 50, 7)]);
        for report in [run(1, 10, 3), run(1, 50, 7), run(2, 900, 9)] {
            assert!(lineage.contains(report), "{report:?}");
        }
    }

    #[test]
    fn a_loss_is_detected_after_further_writes_and_restarts() {
        let lineage = lineage(&[run(1, 0, 0), run(3, 50, 7), run(4, 900, 20)]);
        for report in [run(1, 51, 7), run(1, 50, 8), run(2, 10, 3)] {
            assert!(!lineage.contains(report), "{report:?}");
        }
    }

    #[test]
    fn repair_makes_earlier_reports_obsolete() {
        let mut lineage = lineage(&[run(1, 0, 0), run(3, 50, 7)]);
        lineage.mark_repaired(Generation(103));
        for report in [run(1, 51, 7), run(2, 60, 7), run(3, 70, 7)] {
            assert!(lineage.contains(report), "{report:?}");
        }
        assert!(!lineage.contains(run(4, 70, 7)));
    }

    #[test]
    fn reports_about_forgotten_runs_are_ignored() {
        let starts: Vec<Progress> = (1..=100).map(|number| run(number, number, 1)).collect();
        let lineage = lineage(&starts);
        assert_eq!(lineage.runs.len(), RUNS_MAX);
        assert!(starts.iter().all(|start| lineage.contains(*start)));
    }
}
