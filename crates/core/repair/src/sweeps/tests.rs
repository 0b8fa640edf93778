//! Tests which spans tombstone GC chooses, and when.

use super::*;
use crate::testing::{TABLE, range};
use quorate_engine::{FileGarbage, GarbageSummary, Shadowed};
use quorate_types::Monotonic;
use std::sync::Arc;

const HOUR: Duration = Duration::from_hours(1);

/// Returns one file for each percentage of garbage. Each has 100 tokens and fills a span.
fn files(percentages: &[u64]) -> Vec<FileGarbage> {
    let mut summary = GarbageSummary::default();
    summary.bytes = 100;
    let summary = Arc::new(summary);
    (0_i64..)
        .zip(percentages)
        .map(|(number, &bytes)| {
            let tokens = range(number * 100, number * 100 + 100);
            FileGarbage {
                tokens,
                bytes_on_disk: map::SPAN_BYTES_MAX,
                summary: Some(summary.clone()),
                shadowed: (bytes > 0).then_some(Shadowed { bytes, tokens }),
            }
        })
        .collect()
}

fn map_of(files: &[FileGarbage], tokens: TokenRange) -> GarbageMap {
    let local = SweepRange {
        tokens,
        purge_before_secs: 0,
        paxos_before_secs: 0,
    };
    GarbageMap::new(files, &[local], NowInSeconds(0))
}

fn chosen(files: &[FileGarbage], local: TokenRange, is_disk_full: bool) -> Option<TokenRange> {
    CollectionPlanner::new(HOUR)
        .choose(TABLE, &map_of(files, local), is_disk_full, Monotonic(0))
        .map(|collection| collection.tokens)
}

#[test]
fn collection_has_the_same_size_in_a_table_ten_times_as_large() {
    for spans in [100, 1_000] {
        let mut percentages = vec![1; spans];
        percentages[10..13].copy_from_slice(&[17, 50, 17]);
        let files = files(&percentages);
        assert_eq!(
            chosen(&files, TokenRange::FULL, false),
            Some(range(1_000, 1_300))
        );
        assert_eq!(chosen(&files, range(1_200, 9_000), false), None);
    }
    assert_eq!(
        chosen(&files(&[50; 100]), TokenRange::FULL, false),
        Some(range(8_400, 10_000))
    );
}

#[test]
fn sparse_garbage_is_collected_only_on_a_full_disk() {
    let files = files(&[0, 5, 0]);
    assert_eq!(chosen(&files, TokenRange::FULL, false), None);
    assert_eq!(
        chosen(&files, TokenRange::FULL, true),
        Some(range(100, 200))
    );
}

#[test]
fn file_without_statistics_is_collected_after_known_garbage() {
    let mut files = files(&[30, 0, 0]);
    files[2].summary = None;
    assert_eq!(chosen(&files, TokenRange::FULL, false), Some(range(0, 100)));
    files[0].shadowed = None;
    assert_eq!(
        chosen(&files, TokenRange::FULL, false),
        Some(range(200, 300))
    );
}

#[test]
fn clean_file_without_statistics_is_read_daily_and_never_rewritten() {
    let mut files = files(&[0]);
    files[0].summary = None;
    let map = map_of(&files, TokenRange::FULL);
    let mut planner = CollectionPlanner::new(HOUR);
    let mut rounds = Vec::new();
    for round in 0..50_u32 {
        let now = Monotonic(0).after(HOUR * round);
        while let Some(collection) = planner.choose(TABLE, &map, true, now) {
            assert!(!collection.needs_compaction(0) && collection.needs_compaction(1));
            planner.finish(TABLE, collection, 0, now);
            rounds.push(round);
        }
    }
    assert_eq!(rounds, [0, 24, 48]);
}

#[test]
fn spans_grow_with_the_files() {
    for (file_bytes, spans) in [(8 << 20, 2), (32 << 20, 8), (256 << 20, 8)] {
        let mut files = files(&[0; 64]);
        for file in &mut files {
            file.bytes_on_disk = file_bytes;
        }
        assert_eq!(map_of(&files, TokenRange::FULL).spans.len(), spans);
    }
}

#[test]
fn only_futile_collections_back_off() {
    let rounds_with_collection = |bytes_purged| {
        let map = map_of(&files(&[50]), TokenRange::FULL);
        let mut planner = CollectionPlanner::new(HOUR);
        let mut rounds = Vec::new();
        for round in 0..80_u32 {
            let now = Monotonic(0).after(HOUR * round);
            while let Some(collection) = planner.choose(TABLE, &map, false, now) {
                planner.finish(TABLE, collection, bytes_purged, now);
                rounds.push(round);
            }
        }
        rounds
    };
    assert_eq!(rounds_with_collection(50).len(), 80);
    assert_eq!(rounds_with_collection(0), [0, 1, 3, 7, 15, 31, 55, 79]);
}

#[test]
fn full_pass_covers_the_ring_evenly_across_restarts() {
    let map = map_of(&files(&[0; 8]), TokenRange::FULL);
    let mut schedule = SweepSchedule::default();
    let mut position = i64::MIN;
    let mut hours = Vec::new();
    for hour in 0..=80 {
        schedule = SweepSchedule::decode(&schedule.encode()).unwrap();
        while let Some(step) = schedule.due_step(TABLE, &map, HOUR * 80, NowInSeconds(hour * 3_600))
        {
            assert_eq!(step.tokens.start(), position);
            position = step.tokens.end().value();
            hours.push(hour);
            schedule.finish_step(TABLE, step);
        }
    }
    assert_eq!(position, i64::MAX);
    assert_eq!(hours, [10, 20, 30, 40, 50, 60, 70, 80]);

    let mut steps_after_outage = 0;
    while let Some(step) = schedule.due_step(TABLE, &map, HOUR * 80, NowInSeconds(u32::MAX)) {
        steps_after_outage += 1;
        schedule.finish_step(TABLE, step);
    }
    assert_eq!(steps_after_outage, 8);
}

#[test]
fn restart_does_not_postpone_the_next_round() {
    let schedule =
        SweepSchedule::decode(&SweepSchedule::new(NowInSeconds(10_000)).encode()).unwrap();
    let delays =
        [0, 13_000, 99_000].map(|now| schedule.first_delay(HOUR, NowInSeconds(now)).as_secs());
    assert_eq!(delays, [3_600, 600, 60]);
}

#[test]
fn partition_of_mostly_tombstones_is_swept_daily() {
    let partition = |token, rows, tombstones| LargePartition {
        token: Token::new(token),
        key: None,
        bytes: 0,
        rows,
        tombstones,
        measured_millis: 0,
    };
    let mut schedule = SweepSchedule::default();
    let mut swept = Vec::new();
    for _ in 0..48 {
        schedule.begin_round(NowInSeconds(0), |_| true);
        swept.extend(
            schedule.due_partitions(|| vec![partition(1, 10, 5_000), partition(2, 90_000, 5_000)]),
        );
    }
    assert_eq!(swept, [Token::new(1); 2]);
}
