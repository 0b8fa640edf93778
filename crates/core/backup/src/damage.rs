//! The effect of damaged objects on a backup, and the salvage of its other rows.

use crate::{Chunk, Manifest, Part, TableBackup};
use quorate_cluster::LostRange;
use std::collections::BTreeSet;
use uuid::Uuid;

/// The IDs of the data objects that were found missing, corrupt or archived.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Damage(pub BTreeSet<Uuid>);

impl Damage {
    /// Returns whether any object of a chunk is damaged.
    pub fn touches(&self, chunk: &Chunk) -> bool {
        chunk.objects().any(|object| self.0.contains(&object.id))
    }

    /// Returns whether the rows of a chunk are lost. A restore does not read its index.
    pub fn loses(&self, chunk: &Chunk) -> bool {
        chunk
            .delta
            .iter()
            .chain([&chunk.base])
            .any(|object| self.0.contains(&object.id))
    }

    /// Returns the names of the tables that have lost rows.
    pub fn tables_of(&self, manifest: &Manifest) -> BTreeSet<String> {
        manifest
            .tables
            .iter()
            .filter(|table| table.chunks().iter().any(|(_, chunk)| self.loses(chunk)))
            .map(|table| table.name.clone())
            .collect()
    }

    /// Returns the ranges in which a table has lost rows, in token order. Consecutive lost chunks form one range.
    pub fn lost_ranges(&self, table: &TableBackup) -> Vec<LostRange> {
        let mut ranges: Vec<LostRange> = Vec::new();
        let mut follows_loss = false;
        let mut chunks = table.chunks();
        chunks.sort_by_key(|(tokens, _)| tokens.start());
        let mut intact_until = i64::MIN;
        for (tokens, chunk) in chunks {
            let is_lost = self.loses(chunk);
            if is_lost {
                let end = tokens.end().value();
                match ranges.last_mut() {
                    Some(last)
                        if follows_loss && intact_until <= last.end
                            || tokens.start() <= last.end =>
                    {
                        last.end = last.end.max(end);
                    }
                    _ => ranges.push(LostRange {
                        start: tokens.start(),
                        end,
                    }),
                }
            } else {
                intact_until = intact_until.max(tokens.end().value());
            }
            follows_loss = is_lost;
        }
        ranges
    }
}

impl TableBackup {
    /// Removes all rows in the given ranges, which are in token order.
    ///
    /// Skipping only the damaged chunks would be wrong: a partition can continue in an intact chunk, and its rows there
    /// would appear without the tombstones that cover them.
    pub fn exclude(&mut self, lost: &[LostRange]) {
        for part in std::mem::take(&mut self.parts) {
            let mut start = part.start;
            let overlapping = lost
                .iter()
                .skip(lost.partition_point(|range| range.end <= part.start))
                .take_while(|range| range.start < part.end);
            for range in overlapping {
                self.parts.extend(clip(&part, start, range.start));
                start = range.end;
            }
            self.parts.extend(clip(&part, start, part.end));
        }
    }
}

fn clip(part: &Part, start: i64, end: i64) -> Option<Part> {
    (start < end).then(|| {
        let mut clipped = Part {
            start,
            end,
            ..part.clone()
        };
        clipped.retain_chunks(|chunk| start < chunk.last && chunk.first <= end);
        clipped
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ObjectRef;

    fn chunk(id: u128, first: i64, last: i64) -> Chunk {
        let object = |id| ObjectRef {
            id: Uuid::from_u128(id),
            slice: None,
            bytes: 1,
        };
        Chunk {
            first,
            last,
            anchor: 0,
            bytes: 1,
            digest: bytes::Bytes::new(),
            base: object(id),
            index: object(99),
            delta: None,
            uploads: 1,
            uploaded_bytes: 1,
        }
    }

    #[test]
    fn a_lost_patch_loses_the_rows_that_it_replaces() {
        let part = Part {
            chunks: vec![chunk(1, 1, 50)],
            patch: vec![chunk(2, 10, 20)],
            ..Part::empty(0, 50)
        };
        let table = TableBackup {
            version: (Uuid::nil(), 0).into(),
            name: String::new(),
            parts: vec![part],
        };
        let damage = Damage([table.parts[0].patch[0].base.id].into());
        let lost: Vec<_> = damage
            .lost_ranges(&table)
            .iter()
            .map(|range| (range.start, range.end))
            .collect();
        assert_eq!(lost, [(9, 20)]);
    }

    #[test]
    fn a_part_with_cursors_is_not_lost_with_its_small_pack() {
        let mut packed = chunk(1, 1, 5);
        packed.base.slice = Some(crate::PackSlice {
            offset: 0,
            bytes: 1,
            pack_bytes: 9,
        });
        let cursors = Some(crate::PartCursors::new(0, Vec::new()));
        let parts = vec![Part {
            chunks: vec![packed],
            cursors,
            ..Part::empty(0, 5)
        }];
        let tables = vec![TableBackup {
            version: (Uuid::nil(), 0).into(),
            name: String::new(),
            parts,
        }];
        let mut manifest = Manifest {
            header: crate::Header::default(),
            tables: tables.clone(),
        };
        manifest.retain_reusable_packs(0);
        assert_eq!(manifest.tables, tables);
    }

    #[test]
    fn salvage_keeps_exactly_the_partitions_without_a_damaged_chunk() {
        let part = |start, end, chunks| Part {
            chunks,
            ..Part::empty(start, end)
        };
        let whole = TableBackup {
            version: (Uuid::nil(), 0).into(),
            name: "k.t".to_owned(),
            parts: vec![
                part(
                    i64::MIN,
                    6,
                    vec![
                        chunk(0, 1, 3),
                        chunk(1, 3, 3),
                        chunk(2, 3, 5),
                        chunk(3, 6, 8),
                    ],
                ),
                part(6, i64::MAX, vec![chunk(4, 5, 8), chunk(5, 8, 9)]),
            ],
        };
        let chunks_at = |table: &TableBackup, token| -> Vec<Chunk> {
            let token = quorate_types::Token::new(token);
            table
                .chunks()
                .into_iter()
                .filter(|(range, _)| range.contains(token))
                .map(|(_, chunk)| chunk.clone())
                .collect()
        };
        for mask in 0..64_u128 {
            let damage = Damage(
                (0..6)
                    .filter(|id| (mask >> id) & 1 == 1)
                    .chain([99])
                    .map(Uuid::from_u128)
                    .collect(),
            );
            let lost = damage.lost_ranges(&whole);
            let mut salvaged = whole.clone();
            salvaged.exclude(&lost);
            for token in 1..=9 {
                let mut expected = chunks_at(&whole, token);
                if expected.iter().any(|chunk| damage.loses(chunk)) {
                    expected.clear();
                }
                let is_listed = lost
                    .iter()
                    .any(|range| range.start < token && token <= range.end);
                assert_eq!(is_listed, expected.is_empty(), "{mask:b} at {token}");
                assert_eq!(chunks_at(&salvaged, token), expected, "{mask:b} at {token}");
            }
        }
    }
}
