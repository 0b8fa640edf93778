//! The parts that a running backup has finished. They can overlap, if two nodes each took the other for down.

use crate::{Part, TableVersion};
use quorate_types::{Token, TokenRange};
use std::collections::BTreeMap;

/// The finished parts of each table, ordered by their start.
#[derive(Debug, Default)]
pub struct Coverage(BTreeMap<TableVersion, Vec<Part>>);

impl Coverage {
    /// Adds a finished part.
    pub fn add(&mut self, table: TableVersion, part: Part) {
        let parts = self.0.entry(table).or_default();
        parts.insert(
            parts.partition_point(|other| other.start <= part.start),
            part,
        );
    }

    /// Returns the ranges of a table that no part covers.
    pub fn gaps(&self, table: TableVersion) -> Vec<TokenRange> {
        let (mut gaps, mut covered) = (Vec::new(), i64::MIN);
        for part in self.0.get(&table).into_iter().flatten() {
            if part.start > covered {
                gaps.extend(TokenRange::new(covered, Token::new(part.start)));
            }
            covered = covered.max(part.end);
        }
        gaps.extend(TokenRange::new(covered, Token::MAX));
        gaps
    }

    /// Returns parts that cover the ring exactly once, or `None` if there are gaps.
    pub fn cover(&self, table: TableVersion) -> Option<Vec<Part>> {
        let (mut cover, mut covered) = (Vec::<Part>::new(), i64::MIN);
        for part in self.0.get(&table)? {
            if part.start <= covered && covered < part.end {
                let mut clipped = Part {
                    start: covered,
                    ..part.clone()
                };
                clipped.retain_chunks(|chunk| chunk.last > covered);
                match cover.last_mut() {
                    // An empty table takes one part, however many ranges the ring has.
                    Some(last)
                        if last
                            .all_chunks()
                            .chain(clipped.all_chunks())
                            .next()
                            .is_none() =>
                    {
                        last.cursors = None;
                        last.end = clipped.end;
                        last.all_replicas &= clipped.all_replicas;
                    }
                    _ => cover.push(clipped),
                }
                covered = part.end;
            }
        }
        (covered == i64::MAX).then_some(cover)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TableBackup;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn filling_the_gaps_gives_an_exact_cover(spans in prop::collection::vec((-9_i64..9, 1_i64..6), 0..8)) {
            let version = TableVersion::from((uuid::Uuid::nil(), 0));
            let part = Part::empty;
            let mut coverage = Coverage::default();
            for (start, length) in spans {
                coverage.add(version, part(start, start + length));
            }
            for gap in coverage.gaps(version) {
                prop_assert_eq!(coverage.cover(version), None);
                coverage.add(version, part(gap.start(), gap.end().value()));
            }
            let table = TableBackup { version, name: String::new(), parts: coverage.cover(version).unwrap() };
            prop_assert!(table.covers_ring() && coverage.gaps(version).is_empty());
        }
    }
}
