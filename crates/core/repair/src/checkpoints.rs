//! Checkpoints, from which a repair compares only the rows in the replicas' change journals.
//!
//! # Invariants
//!
//! * **CJ3** Each write that a replica had at the start of its visit, every replica had by the end of its own.
//! * **CJ4** A repair watermark rests on comparisons alone, never on delivery watermarks.

use bytes::Buf;
use quorate_cluster::Level;
use quorate_engine::journal::Visit;
use quorate_types::{Epoch, HostId, NowInSeconds, TableId, Token, TokenRange, murmur3_h1};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The longest time between two full passes over a range. Only they find silent corruption.
const FULL_PASS_SECS: u32 = 30 * 86_400;

/// Returns whether a range must be read in full again. The times vary, which spreads the ranges over many days.
pub fn is_full_pass_due(
    table: TableId,
    range: TokenRange,
    last: NowInSeconds,
    now: NowInSeconds,
) -> bool {
    let seed = table.0.as_u128() ^ u128::from(range.end().value().cast_unsigned());
    let advance = murmur3_h1(&seed.to_be_bytes()) as u32 % (FULL_PASS_SECS / 2);
    now.0.abs_diff(last.0) >= FULL_PASS_SECS - advance
}

/// The reason why **CJ3** holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// A full comparison at this time, and comparisons of all changes since.
    Compared(NowInSeconds),
    /// The delivery watermarks of the replicas, under the placement of this epoch.
    Delivered(Epoch),
    /// Like `Compared`, and each comparison has decided the open Paxos proposals (**PF3**).
    Decided(NowInSeconds),
}

impl Evidence {
    /// Returns the evidence of a full comparison that began at this time, in the form that a format level allows.
    pub fn of_full_pass(level: Level, begun: NowInSeconds) -> Self {
        if level >= Level::PAXOS_REPAIR {
            Self::Decided(begun)
        } else {
            Self::Compared(begun)
        }
    }
}

/// A point up to which the replicas of a range have each other's writes (**CJ3**).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The table.
    pub table: TableId,
    /// The range.
    pub range: TokenRange,
    /// The reason why it holds.
    pub evidence: Evidence,
    /// The cursors of each replica.
    pub visits: BTreeMap<HostId, Visit>,
}

/// The purpose of a session, which determines the checkpoints that it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairGoal {
    /// To compare all rows.
    Full,
    /// To advance the repair watermark at this time.
    Routine(NowInSeconds),
    /// Only to close a gap, under the placement of this epoch.
    Gap(Epoch),
}

impl RepairGoal {
    /// Returns the usable checkpoints of a range that has these replicas, newest first.
    pub fn select(
        self,
        mut checkpoints: Vec<Checkpoint>,
        replicas: &[HostId],
        level: Level,
    ) -> Vec<Checkpoint> {
        checkpoints.retain(|checkpoint| {
            let has_no_others = checkpoint.visits.len() == replicas.len();
            let fits = match (self, checkpoint.evidence) {
                // CJ4
                (Self::Full, _) | (Self::Routine(_), Evidence::Delivered(_)) => false,
                // An earlier release may have left an open proposal that the journals no longer list.
                (Self::Routine(_), Evidence::Compared(_)) if level >= Level::PAXOS_REPAIR => false,
                (Self::Routine(now), Evidence::Compared(last) | Evidence::Decided(last)) => {
                    has_no_others
                        && !is_full_pass_due(checkpoint.table, checkpoint.range, last, now)
                }
                (Self::Gap(_), Evidence::Compared(_) | Evidence::Decided(_)) => has_no_others,
                (Self::Gap(layout), Evidence::Delivered(known)) => layout == known,
            };
            fits && replicas
                .iter()
                .all(|host| checkpoint.visits.contains_key(host))
        });
        checkpoints.sort_by_key(|checkpoint| {
            let visit = replicas
                .first()
                .and_then(|host| checkpoint.visits.get(host));
            std::cmp::Reverse(visit.map(|visit| visit.before.position))
        });
        checkpoints
    }
}

impl Checkpoint {
    /// Encodes checkpoints as described in `docs/formats/journal.md`.
    pub fn encode_all<'a>(checkpoints: impl IntoIterator<Item = &'a Self>) -> Vec<u8> {
        let id = |id: Uuid| <[u64; 2]>::from(id.as_u64_pair());
        let mut words: Vec<u64> = Vec::new();
        for checkpoint in checkpoints {
            words.extend(id(checkpoint.table.0));
            words.extend(
                [checkpoint.range.start(), checkpoint.range.end().value()].map(i64::cast_unsigned),
            );
            words.extend(match checkpoint.evidence {
                Evidence::Compared(time) => [1, u64::from(time.0)],
                Evidence::Delivered(layout) => [2, layout.0],
                Evidence::Decided(time) => [3, u64::from(time.0)],
            });
            words.push(checkpoint.visits.len() as u64);
            for (host, visit) in &checkpoint.visits {
                words.extend(id(host.0));
                words.extend(visit.to_words());
            }
        }
        words.into_iter().flat_map(u64::to_be_bytes).collect()
    }

    /// Reads the result of [`Self::encode_all`]. Returns `None` for invalid input.
    pub fn decode_all(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut checkpoints = Vec::new();
        while !bytes.is_empty() {
            let mut word = || bytes.try_get_u64().ok();
            let table = TableId(Uuid::from_u64_pair(word()?, word()?));
            let range = TokenRange::new(word()?.cast_signed(), Token::new(word()?.cast_signed()))?;
            let evidence = match word()? {
                1 => Evidence::Compared(NowInSeconds(word()?.try_into().ok()?)),
                2 => Evidence::Delivered(Epoch(word()?)),
                3 => Evidence::Decided(NowInSeconds(word()?.try_into().ok()?)),
                _ => return None,
            };
            let mut visits = BTreeMap::new();
            for _ in 0..word()? {
                let host = HostId(Uuid::from_u64_pair(word()?, word()?));
                visits.insert(
                    host,
                    Visit::from_words([word()?, word()?, word()?, word()?]),
                );
            }
            checkpoints.push(Self {
                table,
                range,
                evidence,
                visits,
            });
        }
        Some(checkpoints)
    }
}

/// The checkpoints that one node holds. Losing or keeping an old one is safe, because the replicas check its cursors.
#[derive(Debug, Default)]
pub struct Checkpoints {
    tables: BTreeMap<TableId, Vec<Checkpoint>>,
    has_changed: bool,
}

impl Checkpoints {
    /// Reads the result of [`Self::encode_if_changed`]. Returns `None` for invalid input.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut all = Self::default();
        for checkpoint in Checkpoint::decode_all(bytes)? {
            all.tables
                .entry(checkpoint.table)
                .or_default()
                .push(checkpoint);
        }
        Some(all)
    }

    /// Adds a checkpoint in place of those of its kind that end within its range.
    pub fn record(&mut self, new: Checkpoint) {
        let known = self.tables.entry(new.table).or_default();
        if !known.contains(&new) {
            let kind =
                |checkpoint: &Checkpoint| matches!(checkpoint.evidence, Evidence::Delivered(_));
            known.retain(|old| kind(old) != kind(&new) || !new.range.contains(old.range.end()));
            known.push(new);
            self.has_changed = true;
        }
    }

    /// Returns the checkpoints that cover a whole range.
    pub fn covering(&self, table: TableId, range: TokenRange) -> Vec<Checkpoint> {
        let known = self.tables.get(&table).into_iter().flatten();
        known
            .filter(|checkpoint| checkpoint.range.intersection(range) == Some(range))
            .cloned()
            .collect()
    }

    /// Returns the encoding, without dropped tables, if a checkpoint was added since the last call.
    pub fn encode_if_changed(&mut self, exists: impl Fn(TableId) -> bool) -> Option<Vec<u8>> {
        std::mem::take(&mut self.has_changed).then(|| {
            self.tables.retain(|table, _| exists(*table));
            Checkpoint::encode_all(self.tables.values().flatten())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TABLE, host, range};

    fn checkpoint(evidence: Evidence, position: u64) -> Checkpoint {
        let visit = Visit::from_words([7, position, 7, position + 1]);
        Checkpoint {
            table: TABLE,
            range: range(0, 10),
            evidence,
            visits: [1, 2, 3].map(|number| (host(number), visit)).into(),
        }
    }

    #[test]
    fn checkpoint_serves_only_its_own_replicas_and_purpose() {
        let compared = checkpoint(Evidence::Decided(NowInSeconds(0)), 1);
        let delivered = checkpoint(Evidence::Delivered(Epoch(4)), 2);
        let mut stored = Checkpoints::default();
        stored.record(checkpoint(Evidence::Delivered(Epoch(4)), 0));
        stored.record(checkpoint(Evidence::Compared(NowInSeconds(0)), 0));
        stored.record(compared.clone());
        stored.record(delivered.clone());
        let stored = Checkpoints::decode(&stored.encode_if_changed(|_| true).unwrap()).unwrap();
        assert_eq!(stored.covering(TABLE, range(5, 11)), []);
        let select = |goal: RepairGoal, hosts: &[HostId]| {
            goal.select(stored.covering(TABLE, range(0, 5)), hosts, Level::NEWEST)
        };
        let (all, routine) = ([1, 2, 3].map(host), RepairGoal::Routine(NowInSeconds(9)));
        assert_eq!(
            select(RepairGoal::Gap(Epoch(4)), &all),
            [delivered, compared.clone()]
        );
        assert_eq!(
            select(RepairGoal::Gap(Epoch(5)), &all),
            select(routine, &all)
        );
        assert_eq!(select(routine, &all), [compared], "CJ4");
        assert_eq!(select(routine, &all[..2]), []);
        assert_eq!(select(routine, &[1, 2, 4].map(host)), []);
        assert_eq!(select(RepairGoal::Full, &all), []);
        assert_eq!(
            select(RepairGoal::Routine(NowInSeconds(FULL_PASS_SECS)), &all),
            []
        );
    }

    #[test]
    fn checkpoint_that_may_hide_open_proposals_ends_with_the_upgrade() {
        let evidence = Evidence::of_full_pass(Level::JOURNALS, NowInSeconds(0));
        let stored = Checkpoint::encode_all([&checkpoint(evidence, 1)]);
        let usable = |level| {
            let checkpoints = Checkpoint::decode_all(&stored).unwrap();
            RepairGoal::Routine(NowInSeconds(9))
                .select(checkpoints, &[1, 2, 3].map(host), level)
                .len()
        };
        assert_eq!([Level::JOURNALS, Level::PAXOS_REPAIR].map(usable), [1, 0]);
    }

    #[test]
    fn full_pass_reads_under_a_tenth_of_the_ranges_on_any_day() {
        let due = |day: u32| {
            let is_due = |end: &i64| {
                is_full_pass_due(
                    TABLE,
                    range(0, *end),
                    NowInSeconds(0),
                    NowInSeconds(day * 86_400),
                )
            };
            (1..=2_000).filter(is_due).count()
        };
        assert_eq!((due(15), due(30)), (0, 2_000));
        assert!((15..30).all(|day| due(day + 1) - due(day) < 200));
    }
}
