//! Tests the log on a simulated disk: torn writes, flipped bits, recycled segments, and power cuts
//! at every step.

use super::*;
use crate::disk::simulated::SimulatedDisk;
use crate::{CorruptionKind, CorruptionPolicy, LogCorruption, ReplaySummary, TornTail};
use proptest::prelude::*;
use quorate_encryption::NodeKey;
use quorate_random::Random;
use std::ops::Range;

mod encryption;

fn config(segment_bytes: u32, corruption_policy: CorruptionPolicy) -> LogConfig {
    LogConfig {
        segment_bytes,
        corruption_policy,
        ..LogConfig::new("/simulated")
    }
}

type Records = Vec<(LogPosition, Vec<u8>)>;

struct Opened {
    log: CommitLog,
    records: Records,
    summary: ReplaySummary,
}

fn open_with(disk: &SimulatedDisk, config: LogConfig) -> Result<Opened, LogError> {
    let (log, replay) = CommitLog::open_on(Arc::new(disk.clone()), config, false, Duration::ZERO)?;
    let summary = replay.summary().clone();
    let records: Records = replay
        .map(|record| record.map(|record| (record.position, record.payload.to_vec())))
        .collect::<Result<_, _>>()?;
    assert_eq!(summary.records, records.len() as u64);
    assert_eq!(
        summary.bytes,
        records
            .iter()
            .map(|(_, payload)| payload.len() as u64)
            .sum::<u64>()
    );
    Ok(Opened {
        log,
        records,
        summary,
    })
}

fn open(disk: &SimulatedDisk) -> Opened {
    open_with(disk, config(512, CorruptionPolicy::Refuse)).unwrap()
}

/// Appends payloads of `sizes` bytes, each starting with a distinct number.
fn append(log: &mut CommitLog, from: u32, sizes: &[usize]) -> Records {
    let payloads = sizes.iter().zip(from..).map(|(size, number)| {
        let mut payload = number.to_be_bytes().to_vec();
        payload.resize((*size).max(4), 0x5a);
        payload
    });
    payloads
        .map(|payload| (log.append(&payload).unwrap(), payload))
        .collect()
}

fn segment_name(id: u64) -> String {
    FileName::Segment(id).text()
}

fn bytes_of(record: &(LogPosition, Vec<u8>)) -> Range<usize> {
    let start = record.0.offset as usize;
    start..start + record.1.len() + RECORD_OVERHEAD as usize
}

/// A disk with one segment of five synced records.
fn five_records() -> (SimulatedDisk, Records) {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let mut records = Vec::new();
    for number in 0..5 {
        records.extend(append(&mut log, number, &[4 + 9 * number as usize]));
        log.sync().unwrap();
    }
    assert_eq!(log.segments().len(), 1);
    (disk.killed(), records)
}

/// A disk with three segments, the last one open.
fn three_segments() -> (SimulatedDisk, Records) {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let records = append(&mut log, 0, &[100; 11]);
    log.sync().unwrap();
    assert_eq!(log.segments().len(), 3);
    (disk.killed(), records)
}

fn corruption_at(
    segment: u64,
    offset: u32,
    kind: CorruptionKind,
    records_after: u64,
) -> LogCorruption {
    LogCorruption {
        position: LogPosition { segment, offset },
        kind,
        records_after,
    }
}

fn refused(disk: &SimulatedDisk) -> LogCorruption {
    let before = disk.operations();
    match open_with(disk, config(512, CorruptionPolicy::Refuse)) {
        Err(LogError::Corrupt(damage)) => {
            assert_eq!(disk.operations(), before, "a refusal changes nothing");
            damage
        }
        Err(other) => panic!("{other}"),
        Ok(opened) => panic!("opened with {:?}", opened.summary),
    }
}

#[test]
fn records_replay_in_order_with_their_positions() {
    let directory = tempfile::tempdir().unwrap();
    let real = LogConfig {
        segment_bytes: 4096,
        ..LogConfig::new(directory.path().join("a/b"))
    };
    let (mut log, replay) = CommitLog::open(real.clone()).unwrap();
    assert_eq!(replay.count(), 0);
    let mut records = append(&mut log, 0, &[100; 200]);
    log.close().unwrap();
    let (mut log, replay) = CommitLog::open(real.clone()).unwrap();
    let replayed: Records = replay
        .map(|record| record.unwrap())
        .map(|r| (r.position, r.payload.to_vec()))
        .collect();
    assert_eq!(replayed, records);
    assert!(records.is_sorted());
    records.extend(append(&mut log, 200, &[7]));
    assert_eq!(log.discard_before(records[150].0).unwrap(), 4);
    log.close().unwrap();
    let (_log, replay) = CommitLog::open(real).unwrap();
    assert_eq!(replay.last().unwrap().unwrap().position, records[200].0);
}

#[test]
fn a_directory_in_use_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let real = LogConfig {
        segment_bytes: 4096,
        ..LogConfig::new(directory.path())
    };
    let first = CommitLog::open(real.clone()).unwrap();
    assert!(matches!(
        CommitLog::open(real.clone()),
        Err(LogError::InUse { .. })
    ));
    drop(first);
    assert!(CommitLog::open(real).is_ok());
}

#[test]
fn records_that_cannot_be_logged_are_refused_and_the_log_goes_on() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    assert!(matches!(log.append(b""), Err(LogError::EmptyRecord)));
    let refused = log.append(&[1; 245]);
    assert!(matches!(
        refused,
        Err(LogError::Oversized {
            bytes: 245,
            bytes_max: 244
        })
    ));
    let longest = log.append(&[1; 244]).unwrap();
    let second = log.append_parts(&[&[1; 200], &[], &[2; 44]]).unwrap();
    assert_eq!((longest.segment, second.segment), (1, 2));
    log.sync().unwrap();
    let replayed = open(&disk.killed()).records;
    assert_eq!(replayed[1].1, [vec![1; 200], vec![2; 44]].concat());
}

#[test]
fn large_parts_bypass_the_buffer_and_are_stored_like_small_ones() {
    let large = Random::new(1).bytes(UNBUFFERED_BYTES_MIN);
    let large = large.as_slice();
    let records: [Vec<&[u8]>; 4] = [
        vec![b"small".as_slice()],
        vec![large],
        vec![&large[..4], large, &large[..0], large, &large[..9]],
        vec![large, large],
    ];
    let [whole, divided] = [usize::MAX, 1_000].map(|part_bytes| {
        let disk = SimulatedDisk::default();
        let config = config(1 << 19, CorruptionPolicy::Refuse);
        let mut log = open_with(&disk, config).unwrap().log;
        let mut positions = Vec::new();
        for parts in &records {
            let parts = parts.iter().flat_map(|part| part.chunks(part_bytes));
            positions.push(log.append_parts(&parts.collect::<Vec<_>>()).unwrap());
        }
        log.sync().unwrap();
        assert_eq!(
            log.buffer.capacity() < large.len(),
            part_bytes == usize::MAX
        );
        (positions, log.end(), disk.content(&segment_name(1)))
    });
    assert_eq!((whole.0, whole.1), (divided.0, divided.1));
    assert!(whole.2.iter().eq(&divided.2));
}

#[test]
fn large_record_that_fails_at_any_write_is_a_torn_tail() {
    let large = vec![7; UNBUFFERED_BYTES_MIN];
    let parts: [&[u8]; 3] = [b"head", &large, b"tail"];
    let config = config(1 << 19, CorruptionPolicy::Refuse);
    // The writes of the head, of the large part, and of the tail with the checksum.
    for step in 1..=3 {
        let disk = SimulatedDisk::default();
        let mut log = open_with(&disk, config.clone()).unwrap().log;
        let earlier = append(&mut log, 0, &[20]);
        log.sync().unwrap();
        disk.fail_at(disk.operations() + step, true);
        let appended = log.append_parts(&parts).and_then(|_| log.sync());
        assert!(appended.is_err() && log.is_poisoned(), "step {step}");
        let reopened = open_with(&disk.killed(), config.clone()).unwrap();
        assert_eq!(reopened.records, earlier, "step {step}");
    }
}

#[test]
fn a_log_cut_at_every_byte_of_its_last_two_records_replays_the_exact_prefix() {
    for synced_between in [true, false] {
        let disk = SimulatedDisk::default();
        let mut log = open(&disk).log;
        let mut records = append(&mut log, 0, &[20, 30]);
        log.sync().unwrap();
        records.extend(append(&mut log, 2, &[25]));
        if synced_between {
            log.sync().unwrap();
        }
        records.extend(append(&mut log, 3, &[35]));
        log.sync().unwrap();
        let whole = disk.content(&segment_name(1));
        let used = log.end().offset as usize;
        for cut in bytes_of(&records[2]).start..used {
            for zero_filled in [true, false] {
                let disk = disk.killed();
                let mut bytes = whole[..cut].to_vec();
                if zero_filled {
                    bytes.resize(whole.len(), 0);
                }
                disk.set_content(&segment_name(1), &bytes);
                let kept = records
                    .iter()
                    .filter(|record| bytes_of(record).end <= cut)
                    .count();
                check_prefix_and_go_on(&disk, &records[..kept]);
            }
        }
    }
}

/// Appends a group with payloads of `sizes` bytes.
fn append_group(log: &mut CommitLog, sizes: &[usize]) -> Records {
    let payloads: Vec<Vec<u8>> = sizes.iter().map(|size| vec![0x5a; *size]).collect();
    let slices: Vec<&[u8]> = payloads.iter().map(Vec::as_slice).collect();
    let mut position = log.append_group(&slices).unwrap();
    let mut records = Records::new();
    for payload in payloads {
        let next = position.next_in_group(&payload);
        records.push((position, payload));
        position = next;
    }
    records
}

/// **L12**.
#[test]
fn a_group_that_is_cut_or_has_a_hole_at_any_byte_is_not_replayed() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let mut records = append(&mut log, 0, &[20]);
    log.sync().unwrap();
    let start = log.end().offset as usize;
    records.extend(append_group(&mut log, &[5, 9, 7]));
    log.write_buffered().unwrap();
    let whole = disk.content(&segment_name(1));
    let end = log.end().offset as usize;
    for at in start..end {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for bytes in [&whole[..at], &flipped[..]] {
            let disk = disk.killed();
            disk.set_content(&segment_name(1), bytes);
            check_prefix_and_go_on(&disk, &records[..1]);
        }
    }
    check_prefix_and_go_on(&disk.killed(), &records);

    // Once the group is synced, a missing part of it is corruption.
    log.sync().unwrap();
    let (disk, mut bytes) = (disk.killed(), disk.content(&segment_name(1)));
    bytes[end - 1] ^= 1;
    disk.set_content(&segment_name(1), &bytes);
    assert_eq!(refused(&disk).position.offset as usize, start);
}

#[test]
fn a_group_stays_in_one_segment_and_has_the_limit_of_a_record() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let mut records = append(&mut log, 0, &[150, 150]);
    let end = log.end();
    let large = [1_u8; 101];
    let oversized = log.append_group(&[&large, &large]);
    assert!(matches!(oversized, Err(LogError::Oversized { .. })));
    assert_eq!(log.end(), end);
    records.extend(append_group(&mut log, &[50, 100]));
    assert_eq!((records[1].0.segment, records[2].0.segment), (1, 2));
    log.sync().unwrap();
    assert_eq!(open(&disk.killed()).records, records);
}

/// Checks that the log holds exactly `prefix`, and continues normally in a new segment.
fn check_prefix_and_go_on(disk: &SimulatedDisk, prefix: &[(LogPosition, Vec<u8>)]) {
    let Opened {
        mut log, records, ..
    } = open(disk);
    assert_eq!(records, prefix);
    assert!(prefix.is_empty() || log.end().segment != 1, "L5");
    let more = append(&mut log, 90, &[10, 200, 200]);
    log.sync().unwrap();
    let Opened {
        records, summary, ..
    } = open(&disk.killed());
    assert_eq!(records, [prefix, &more[..]].concat());
    assert_eq!(summary.torn_tail, None, "it was reported once, and closed");
}

#[test]
fn a_log_cut_in_its_first_record_or_its_header_starts_empty() {
    let (disk, _) = five_records();
    let whole = disk.content(&segment_name(1));
    for cut in 0..HEADER_BYTES as usize + 16 {
        for zero_filled in [true, false] {
            let disk = disk.killed();
            let mut bytes = whole[..cut].to_vec();
            if zero_filled {
                bytes.resize(whole.len(), 0);
            }
            disk.set_content(&segment_name(1), &bytes);
            // A cut in the zeros that begin a length looks like the end.
            let torn = !(24..28).contains(&cut);
            assert_eq!(
                open(&disk.killed()).summary.torn_tail.is_some(),
                torn,
                "cut at {cut}"
            );
            check_prefix_and_go_on(&disk, &[]);
        }
    }
}

#[test]
fn power_cut_during_header_rewrite_is_not_corruption() {
    for case in 0..400u64 {
        let mut rng = Random::new(case);
        let (disk, _) = five_records();
        disk.set_content(&segment_name(1), &[7; 10]);
        // Opening takes fourteen operations, the last ones at the old segment.
        disk.fail_at(1 + case % 14, true);
        let opened = open_with(&disk, config(512, CorruptionPolicy::Refuse));
        assert_eq!(opened.is_ok(), case % 14 == 13);
        assert_eq!(open(&disk.power_cut(&mut rng, case / 14 % 5)).records, []);
    }
}

#[test]
fn every_flipped_bit_is_reported() {
    let (disk, records) = five_records();
    let whole = disk.content(&segment_name(1));
    let used = bytes_of(&records[4]).end + frame::SYNCED_BYTES as usize;
    for bit in 0..whole.len() * 8 {
        let at = bit / 8;
        let disk = disk.killed();
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << (bit % 8);
        disk.set_content(&segment_name(1), &bytes);
        if at < bytes_of(&records[4]).end {
            // A record with its frame, the mark behind it, or the header.
            let hit = records.iter().position(|record| at < bytes_of(record).end);
            let record = &records[hit.unwrap()];
            let (offset, kind) = match at {
                0..24 => (0, CorruptionKind::Header),
                _ if at >= bytes_of(record).start => (record.0.offset, CorruptionKind::Record),
                _ => (
                    record.0.offset - frame::SYNCED_BYTES,
                    CorruptionKind::Record,
                ),
            };
            let found = refused(&disk);
            assert_eq!(
                (found.position.offset, found.kind),
                (offset, kind),
                "bit {bit}"
            );
            let Opened {
                records: replayed,
                summary,
                ..
            } = open_with(&disk, config(512, CorruptionPolicy::Skip)).unwrap();
            assert_eq!(summary.damage, [found]);
            let before = records
                .iter()
                .filter(|record| bytes_of(record).end <= offset as usize);
            assert_eq!(replayed.len(), before.count());
            assert_eq!(replayed, records[..replayed.len()]);
        } else {
            let Opened {
                records: replayed,
                summary,
                ..
            } = open(&disk);
            assert_eq!(replayed, records);
            let noticed = at < used + TERMINATOR.len();
            assert_eq!(summary.torn_tail.is_some(), noticed, "bit {bit}");
        }
    }
}

#[test]
fn every_flipped_bit_of_a_closed_segment_is_reported() {
    let (disk, records) = three_segments();
    let whole = disk.content(&segment_name(2));
    let in_segment = |id: u64| records.iter().filter(move |record| record.0.segment == id);
    let end = bytes_of(in_segment(2).next_back().unwrap()).end;
    for bit in 0..(end + frame::CLOSED_BYTES as usize) * 8 {
        let disk = disk.killed();
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        disk.set_content(&segment_name(2), &bytes);
        let found = refused(&disk);
        assert_eq!(found.position.segment, 2);
        assert!(found.position.offset as usize <= bit / 8);
        let Opened {
            mut log,
            records: replayed,
            summary,
        } = open_with(&disk, config(512, CorruptionPolicy::Skip)).unwrap();
        assert_eq!(summary.damage, std::slice::from_ref(&found));
        let left: Vec<_> = records
            .iter()
            .filter(|record| {
                record.0.segment != 2 || bytes_of(record).end <= found.position.offset as usize
            })
            .cloned()
            .collect();
        assert_eq!(replayed, left);
        // It stays reported until it is discarded.
        assert_eq!(refused(&disk.killed()), found);
        let discarded = log.discard_before(LogPosition {
            segment: 3,
            offset: 0,
        });
        assert_eq!(discarded.unwrap(), 2);
        assert_eq!(open(&disk.killed()).summary.damage, []);
    }
}

#[test]
fn missing_segment_is_corruption() {
    for (id, offset) in [(2, 0), (3, 0)] {
        let (disk, _) = three_segments();
        disk.remove_file(&segment_name(id));
        assert_eq!(
            refused(&disk),
            corruption_at(id, offset, CorruptionKind::Missing, 0)
        );
    }
    let (disk, records) = three_segments();
    disk.remove_file(&segment_name(3));
    let Opened {
        mut log,
        records: replayed,
        ..
    } = open_with(&disk, config(512, CorruptionPolicy::Skip)).unwrap();
    assert_eq!(replayed, records[..replayed.len()]);
    assert_eq!(
        append(&mut log, 50, &[9])[0].0.segment,
        4,
        "an id is not used twice"
    );
}

#[test]
fn truncated_closed_segment_is_corruption() {
    let (disk, records) = three_segments();
    let end = bytes_of(
        records
            .iter()
            .rfind(|record| record.0.segment == 2)
            .unwrap(),
    )
    .end;
    let bytes = disk.content(&segment_name(2));
    disk.set_content(&segment_name(2), &bytes[..end]);
    assert_eq!(
        refused(&disk),
        corruption_at(2, end as u32, CorruptionKind::Unclosed, 0)
    );
}

#[test]
fn zeroed_synced_record_is_corruption() {
    let (disk, records) = five_records();
    let mut bytes = disk.content(&segment_name(1));
    bytes[bytes_of(&records[1])].fill(0);
    disk.set_content(&segment_name(1), &bytes);
    assert_eq!(
        refused(&disk),
        corruption_at(1, records[1].0.offset, CorruptionKind::Record, 3)
    );
}

#[test]
fn a_gap_in_a_write_that_was_never_synced_is_a_torn_tail() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let mut records = append(&mut log, 0, &[20, 20]);
    log.sync().unwrap();
    records.extend(append(&mut log, 2, &[20, 20, 20]));
    log.write_buffered().unwrap();
    let mut bytes = disk.content(&segment_name(1));
    bytes[bytes_of(&records[2])].fill(0);
    let disk = disk.killed();
    disk.set_content(&segment_name(1), &bytes);
    let Opened {
        records: replayed,
        summary,
        ..
    } = open(&disk);
    assert_eq!(replayed, records[..2]);
    let position = LogPosition {
        offset: records[2].0.offset,
        ..records[0].0
    };
    assert_eq!(
        summary.torn_tail,
        Some(TornTail {
            position,
            records_after: 2
        })
    );
}

#[test]
fn a_segment_of_another_format_version_is_refused_whatever_the_policy() {
    let (disk, _) = five_records();
    let mut bytes = disk.content(&segment_name(1));
    bytes[11] = 9;
    let crc = crc32fast::hash(&bytes[..20]);
    bytes[20..24].copy_from_slice(&crc.to_be_bytes());
    disk.set_content(&segment_name(1), &bytes);
    let opened = open_with(&disk, config(512, CorruptionPolicy::Skip));
    assert!(matches!(
        opened,
        Err(LogError::FormatVersion {
            found: 9,
            expected: 1,
            ..
        })
    ));
}

#[test]
fn recycled_segment_never_replays_stale_records() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let mut number = 0;
    for _ in 0..6 {
        let records = append(&mut log, number, &[100; 9]);
        number += 9;
        log.sync().unwrap();
        log.discard_before(records[8].0).unwrap();
        // One record at the start of a recycled segment, whole old records right behind it.
        let Opened {
            records: kept,
            summary,
            ..
        } = open(&disk.killed());
        assert_eq!(kept, records[9 - kept.len()..]);
        assert_eq!(summary.torn_tail, None, "the end is marked");
        // The same holds if the terminator is lost.
        let current = segment_name(log.end().segment);
        let mut bytes = disk.content(&current);
        let end = log.end().offset as usize;
        bytes.drain(end..end + TERMINATOR.len());
        let lost = disk.killed();
        lost.set_content(&current, &bytes);
        assert_eq!(open(&lost).records, kept);
    }
    let recycled = disk.content(&segment_name(log.end().segment));
    assert!(recycled[log.end().offset as usize + 8..].contains(&0x5a));
}

#[test]
fn spare_segments_are_kept_up_to_their_limit_and_used_again() {
    let disk = SimulatedDisk::default();
    let few = LogConfig {
        spare_segments_max: 2,
        ..config(512, CorruptionPolicy::Refuse)
    };
    let mut log = open_with(&disk, few).unwrap().log;
    let records = append(&mut log, 0, &[100; 40]);
    assert_eq!(log.segments().len(), 10);
    assert_eq!(log.discard_before(records[39].0).unwrap(), 9);
    assert_eq!(disk.names().len(), 3);
    append(&mut log, 40, &[100; 8]);
    assert_eq!(log.segments().len(), 3);
    assert_eq!(disk.names().len(), 3);
}

#[test]
fn only_closed_segments_wholly_before_the_position_are_discarded() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let records = append(&mut log, 0, &[100; 9]);
    assert_eq!(log.discard_before(LogPosition::START).unwrap(), 0);
    assert_eq!(log.discard_before(records[3].0).unwrap(), 0);
    assert_eq!(log.discard_before(records[4].0).unwrap(), 1);
    assert_eq!(log.discard_before(log.end()).unwrap(), 1);
    log.sync().unwrap();
    assert_eq!(open(&disk.killed()).records, records[8..]);
}

#[test]
fn segment_size_can_change_between_runs() {
    let disk = SimulatedDisk::default();
    let mut expected = Vec::new();
    for (round, segment_bytes) in [512, 1024, 256, 512].into_iter().enumerate() {
        let opened = open_with(&disk, config(segment_bytes, CorruptionPolicy::Refuse)).unwrap();
        assert_eq!(opened.records, expected);
        let mut log = opened.log;
        if round % 2 == 1 {
            expected.extend(append(&mut log, round as u32 * 10, &[100; 7]));
        }
        log.close().unwrap();
    }
    let mut log = open(&disk).log;
    log.discard_before(log.end()).unwrap();
    assert_eq!(log.segments().len(), 1);
}

#[test]
fn resource_shortage_rejects_appends_without_poisoning() {
    use libc::{EAGAIN, EDQUOT, EINTR, EMFILE, ENFILE, ENOMEM, ENOSPC};
    for code in [EAGAIN, EDQUOT, EINTR, EMFILE, ENFILE, ENOMEM, ENOSPC] {
        let disk = SimulatedDisk::default();
        let mut log = open(&disk).log;
        let mut records = append(&mut log, 0, &[100; 4]);
        disk.set_shortage(Some(code));
        for _ in 0..3 {
            let refused = log.append(&[1; 100]);
            assert!(
                matches!(refused, Err(LogError::NoSegment { .. })),
                "{refused:?}"
            );
        }
        log.sync().unwrap();
        assert_eq!(open(&disk.killed()).records, records);
        disk.set_shortage(None);
        records.extend(append(&mut log, 4, &[100]));
        log.sync().unwrap();
        assert_eq!(open(&disk.killed()).records, records);
    }
}

#[test]
fn a_spare_that_could_not_be_opened_is_not_lost() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    append(&mut log, 0, &[100; 8]);
    log.discard_before(log.end()).unwrap();
    let names = disk.names().len();
    disk.set_shortage(Some(libc::EMFILE));
    assert!(log.append(&[1; 100]).is_err());
    disk.set_shortage(None);
    append(&mut log, 8, &[100]);
    assert_eq!(disk.names().len(), names);
}

#[test]
fn a_segment_that_cannot_be_made_is_tried_again_after_a_pause() {
    let disk = SimulatedDisk::default();
    let config = config(512, CorruptionPolicy::Refuse);
    let pause = Duration::from_hours(1);
    let opened = CommitLog::open_on(Arc::new(disk.clone()), config, false, pause);
    let (mut log, _) = opened.unwrap();
    append(&mut log, 0, &[100; 4]);
    disk.set_shortage(Some(libc::ENOSPC));
    assert!(log.append(&[1; 100]).is_err());
    let operations = disk.operations();
    disk.set_shortage(None);
    for _ in 0..3 {
        let refused = log.append(&[1; 100]).unwrap_err().to_string();
        assert!(refused.contains("No space left"), "{refused}");
    }
    assert_eq!(disk.operations(), operations);
}

/// Whichever step of preparing a segment fails transiently, the log continues or stops, and its
/// records are recovered.
#[test]
fn transient_failure_leaves_no_partial_segment() {
    let mut refused = 0;
    for (code, at) in [libc::ENOSPC, libc::EMFILE]
        .into_iter()
        .flat_map(|code| (1..150).map(move |at| (code, at)))
    {
        let disk = SimulatedDisk::default();
        let mut log = open(&disk).log;
        disk.fail_once_with(disk.operations() + at, code);
        let mut run = Run::new();
        for step in script(at) {
            let steps = std::slice::from_ref(&step);
            while let Err(LogError::NoSegment { .. }) = run.play(&mut log, steps) {
                run.records.pop();
                refused += 1;
            }
            if log.is_poisoned() {
                break;
            }
        }
        let power_cut = disk.power_cut(&mut Random::new(at), 2);
        run.clone().check(&open(&power_cut), at);
        run.check(&open(&disk.killed()), at);
    }
    assert!(refused > 20, "{refused}");
}

#[test]
fn positions_continue_after_a_known_position() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let known = LogPosition {
        segment: 7,
        offset: 300,
    };
    log.advance_past(known).unwrap();
    let records = append(&mut log, 0, &[100; 5]);
    assert!(records[0].0 > known);
    log.advance_past(known).unwrap();
    log.sync().unwrap();
    assert_eq!(log.end().segment, 9, "once is enough");
    assert_eq!(open(&disk.killed()).records, records);
}

#[test]
fn failed_preallocation_is_retried_on_demand() {
    let disk = SimulatedDisk::default();
    let config = config(512, CorruptionPolicy::Refuse);
    let (mut log, _) =
        CommitLog::open_on(Arc::new(disk.clone()), config, true, Duration::ZERO).unwrap();
    let before = disk.operations();
    disk.set_shortage(Some(libc::ENOSPC));
    append(&mut log, 0, &[100; 2]);
    while disk.operations() == before {
        std::thread::yield_now();
    }
    disk.set_shortage(None);
    append(&mut log, 2, &[100; 4]);
    assert_eq!(log.segments().len(), 2);
}

#[test]
fn segment_id_mismatch_is_corruption() {
    let (disk, records) = five_records();
    let mut bytes = disk.content(&segment_name(1));
    bytes.splice(
        ..HEADER_BYTES as usize,
        frame::encode_header(frame::SEGMENT_MAGIC, 9),
    );
    disk.set_content(&segment_name(1), &bytes);
    assert_eq!(
        refused(&disk),
        corruption_at(1, 0, CorruptionKind::Header, records.len() as u64)
    );
}

#[test]
fn nothing_is_written_or_synced_after_any_failure() {
    let mut failures = 0;
    for at in 1..200 {
        let disk = SimulatedDisk::default();
        let mut log = open(&disk).log;
        let before = disk.operations();
        disk.fail_at(before + at, false);
        let mut run = Run::new();
        if run.play(&mut log, &script(at)).is_ok() {
            assert!(disk.operations() < before + at);
            break;
        }
        failures += 1;
        assert!(log.is_poisoned(), "operation {at}");
        let count = disk.operations();
        assert!(matches!(log.append(b"x"), Err(LogError::Poisoned { .. })));
        assert!(matches!(log.sync(), Err(LogError::Poisoned { .. })));
        assert!(matches!(
            log.write_buffered(),
            Err(LogError::Poisoned { .. })
        ));
        assert!(matches!(
            log.discard_before(log.end()),
            Err(LogError::Poisoned { .. })
        ));
        assert!(log.close().is_err());
        assert_eq!(disk.operations(), count, "L6 after operation {at}");
        run.check(&open(&disk.killed()), at);
    }
    assert!(failures > 40);
}

#[test]
fn records_replayed_after_a_failed_sync_survive_a_power_cut() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).log;
    let records = append(&mut log, 0, &[20, 20]);
    log.write_buffered().unwrap();
    disk.fail_at(disk.operations() + 1, false);
    log.sync().unwrap_err();

    let restarted = disk.killed();
    let opened = open(&restarted);
    assert_eq!(opened.records, records);
    let after_power_cut = restarted.power_cut(&mut Random::new(0), 0);
    assert_eq!(open(&after_power_cut).records, records);
}

/// A model of the log: the appended records, and which of them must or may be recovered.
#[derive(Clone)]
struct Run {
    records: Records,
    /// Number of records that are synced.
    synced: usize,
    /// Number of records that may have been discarded.
    discarded: usize,
    number: u32,
}

#[derive(Debug, Clone)]
enum Step {
    Append(usize),
    Write,
    Sync,
    /// Discards everything before the record that is this far from the end.
    Discard(usize),
}

impl Run {
    fn new() -> Self {
        Self {
            records: Vec::new(),
            synced: 0,
            discarded: 0,
            number: 0,
        }
    }

    fn play(&mut self, log: &mut CommitLog, steps: &[Step]) -> Result<(), LogError> {
        for step in steps {
            match step {
                Step::Append(size) => {
                    self.number += 1;
                    let mut payload = self.number.to_be_bytes().to_vec();
                    payload.resize((*size).max(4), self.number as u8);
                    let segment = log.end().segment;
                    let appended = log.append(&payload);
                    if log.end().segment != segment {
                        self.synced = self.records.len();
                    }
                    match appended {
                        Ok(position) => self.records.push((position, payload)),
                        Err(error) => {
                            // The record may or may not have been written, but its position is
                            // known.
                            self.records.push((log.end(), payload));
                            return Err(error);
                        }
                    }
                }
                Step::Write => log.write_buffered()?,
                Step::Sync => {
                    log.sync()?;
                    self.synced = self.records.len();
                }
                Step::Discard(from_end) => {
                    let first = self.records.len().saturating_sub(*from_end);
                    if let Some((position, _)) = self.records.get(first) {
                        self.discarded = self.discarded.max(first);
                        log.discard_before(*position)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks that the recovered records are a contiguous range of those appended, including all
    /// synced ones (L4).
    fn check(&mut self, opened: &Opened, hint: u64) {
        let found = &opened.records;
        assert_eq!(opened.summary.damage, []);
        let start = match found.first() {
            Some(first) => self
                .records
                .iter()
                .position(|record| record.1 == first.1)
                .unwrap(),
            None => self.synced.max(self.discarded).min(self.records.len()),
        };
        let end = start + found.len();
        assert!(start <= self.discarded, "case {hint}: lost the oldest");
        assert!(
            end >= self.synced,
            "case {hint}: {end} records, {} were synced",
            self.synced
        );
        let payloads = |records: &[(LogPosition, Vec<u8>)]| {
            records
                .iter()
                .map(|record| record.1.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            payloads(found),
            payloads(&self.records[start..end]),
            "case {hint}"
        );
        let expected = self.records[start..end].iter().map(|record| record.0);
        let wrong = found
            .iter()
            .map(|record| record.0)
            .zip(expected)
            .find(|(a, b)| a != b);
        assert_eq!(wrong, None, "case {hint}");
        self.records.truncate(end);
        (self.synced, self.discarded) = (end, self.discarded.min(end));
    }
}

/// A varied run: batches, rolls, discards, recycling.
fn script(seed: u64) -> Vec<Step> {
    let mut rng = Random::new(seed);
    (0..60)
        .map(|_| match rng.below(10) {
            0..6 => Step::Append(4 + rng.below(150) as usize),
            6 => Step::Write,
            7..9 => Step::Sync,
            _ => Step::Discard(rng.below(6) as usize),
        })
        .collect()
}

/// **L1**, **L2**, **L4**.
#[test]
fn a_power_cut_at_any_operation_loses_nothing_that_was_synced() {
    cut_power_at_random(0..6_000, None);
}

#[test]
fn a_power_cut_loses_nothing_that_an_encrypted_log_has_synced() {
    cut_power_at_random(3_000..5_000, Some(&NodeKey::generate()));
}

fn cut_power_at_random(cases: Range<u64>, key: Option<&NodeKey>) {
    let settings = |segment_bytes| LogConfig {
        key: key.cloned(),
        ..config(segment_bytes, CorruptionPolicy::Refuse)
    };
    for case in cases {
        let mut rng = Random::new(case);
        let mut disk = SimulatedDisk::default();
        let mut run = Run::new();
        for _run in 0..4 {
            // The fault may also occur during opening.
            disk.fail_at(1 + rng.below(110), true);
            let segment_bytes = if rng.below(8) == 0 { 640 } else { 512 };
            let config = LogConfig {
                // The last cases mix growing segments with preallocated ones.
                preallocates: case < 4_000 || rng.below(4) == 0,
                ..settings(segment_bytes)
            };
            if let Ok(opened) = open_with(&disk, config) {
                run.check(&opened, case);
                let mut log = opened.log;
                let _ = run.play(&mut log, &script(rng.below(1 << 40)));
            }
            // After a kill, unsynced data is still there, and may be lost in the next power cut.
            disk = if rng.below(4) == 0 {
                disk.killed()
            } else {
                let kept_in_4 = rng.below(5);
                disk.power_cut(&mut rng, kept_in_4)
            };
        }
        run.check(&open_with(&disk, settings(512)).unwrap(), case);
    }
}

#[test]
fn a_power_cut_at_each_operation_of_one_run_loses_nothing_that_was_synced() {
    let steps = script(3);
    for at in 1.. {
        for kept_in_4 in 0..5 {
            let disk = SimulatedDisk::default();
            disk.fail_at(at, true);
            let mut run = Run::new();
            if let Ok(mut opened) = open_with(&disk, config(512, CorruptionPolicy::Refuse))
                && run.play(&mut opened.log, &steps).is_ok()
            {
                assert!(at > 60, "the run has that many operations");
                return;
            }
            let mut rng = Random::new(at * 8 + kept_in_4);
            run.clone()
                .check(&open(&disk.power_cut(&mut rng, kept_in_4)), at);
            run.check(&open(&disk.killed()), at);
        }
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (4usize..240).prop_map(Step::Append),
        1 => Just(Step::Write),
        2 => Just(Step::Sync),
        1 => (0usize..9).prop_map(Step::Discard),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn replay_matches_appended_records_across_restarts(
        runs in proptest::collection::vec(
            (proptest::collection::vec(any_step(), 0..40), any::<bool>()), 1..5),
    ) {
        let mut disk = SimulatedDisk::default();
        let mut run = Run::new();
        for (index, (steps, closed)) in runs.iter().enumerate() {
            let opened = open(&disk);
            run.check(&opened, index as u64);
            let mut log = opened.log;
            run.play(&mut log, steps).unwrap();
            if *closed {
                log.close().unwrap();
            } else {
                log.write_buffered().unwrap();
            }
            // Nothing is lost without a power cut.
            run.synced = run.records.len();
            disk = disk.killed();
        }
        run.check(&open(&disk), 99);
    }

    #[test]
    fn a_directory_of_garbage_never_panics(
        segments in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..600), 1..4),
        header_is_ours in any::<bool>(),
    ) {
        let disk = SimulatedDisk::default();
        for (id, bytes) in (1..).zip(&segments) {
            let file = disk.create(&segment_name(id)).unwrap();
            file.write_at(bytes, 0).unwrap();
            if header_is_ours {
                file.write_at(&frame::encode_header(frame::SEGMENT_MAGIC, id), 0).unwrap();
            }
        }
        for policy in [CorruptionPolicy::Refuse, CorruptionPolicy::Skip] {
            if let Ok(opened) = open_with(&disk.killed(), config(512, policy)) {
                prop_assert_eq!(opened.records, vec![]);
            }
        }
    }
}
