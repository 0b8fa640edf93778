//! Tests of an encrypted log. The parent module's test of power cuts also runs with a key.

use super::*;
use crate::encryption::KEY_MARK_END;

const KEY: NodeKey = NodeKey::from_bytes([1; 32]);

fn encrypted(segment_bytes: u32) -> LogConfig {
    LogConfig {
        key: Some(KEY),
        ..config(segment_bytes, CorruptionPolicy::Refuse)
    }
}

fn reveals_a_payload(disk: &SimulatedDisk) -> bool {
    let has_run = |name: &String| disk.content(name).windows(8).any(|run| run == [0x5a; 8]);
    disk.names().iter().any(has_run)
}

#[test]
fn records_of_all_sizes_and_groups_are_encrypted_and_replayed() {
    for (settings, is_plain) in [
        (encrypted(4 << 20), false),
        (config(4 << 20, CorruptionPolicy::Refuse), true),
    ] {
        let disk = SimulatedDisk::default();
        let mut log = open_with(&disk, settings.clone()).unwrap().log;
        let mut records = append_group(&mut log, &[30, 40]);
        let largest = settings.record_bytes_max() as usize;
        records.extend(append(&mut log, 0, &[20, 70_000, largest, largest, 20]));
        let position = log.append_parts(&[&[0x5a; 9], &[], &[0x5a; 33]]).unwrap();
        records.push((position, vec![0x5a; 42]));
        log.close().unwrap();
        assert_eq!(reveals_a_payload(&disk), is_plain);
        assert!(open_with(&disk, settings).unwrap().records == records);
    }
}

/// A coordinator without encryption must be able to send its largest mutation to a replica with it.
#[test]
fn smallest_segment_takes_the_largest_record_and_group() {
    for preallocates in [true, false] {
        let settings = LogConfig {
            preallocates,
            ..encrypted(frame::SEGMENT_BYTES_MIN)
        };
        let largest = config(frame::SEGMENT_BYTES_MIN, CorruptionPolicy::Refuse).record_bytes_max();
        let disk = SimulatedDisk::default();
        let mut log = open_with(&disk, settings.clone()).unwrap().log;
        let mut records = Records::new();
        for _ in 0..3 {
            records.extend(append(&mut log, 0, &[largest as usize]));
            log.sync().unwrap();
            records.extend(append_group(&mut log, &[36, 36]));
            log.sync().unwrap();
        }
        assert_eq!(
            open_with(&disk.killed(), settings).unwrap().records,
            records
        );
    }
}

/// **EN1**: two copies of a disk share the segment that was prepared, but not its key stream.
#[test]
fn copies_of_a_prepared_segment_get_different_key_streams() {
    let disk = SimulatedDisk::default();
    drop(open_with(&disk, encrypted(512)).unwrap());
    let [first, second] = [disk.killed(), disk.killed()].map(|copy| {
        let mut log = open_with(&copy, encrypted(512)).unwrap().log;
        let records = append(&mut log, 0, &[40]);
        log.close().unwrap();
        assert_eq!(records[0].0.segment, 1);
        copy.content(&segment_name(1))[bytes_of(&records[0])].to_vec()
    });
    assert_ne!(first, second);
}

#[test]
fn log_cut_at_any_byte_of_its_key_mark_starts_empty_and_goes_on() {
    for cut in HEADER_BYTES..KEY_MARK_END + 16 {
        let disk = SimulatedDisk::default();
        let mut log = open_with(&disk, encrypted(512)).unwrap().log;
        append(&mut log, 0, &[40]);
        log.write_buffered().unwrap();
        let disk = disk.killed();
        let mut bytes = disk.content(&segment_name(1));
        bytes[cut as usize..].fill(0);
        disk.set_content(&segment_name(1), &bytes);

        let mut opened = open_with(&disk, encrypted(512)).unwrap();
        assert_eq!(opened.records, []);
        let records = append(&mut opened.log, 1, &[40]);
        opened.log.close().unwrap();
        assert_eq!(open_with(&disk, encrypted(512)).unwrap().records, records);
    }
}

fn one_synced_record(settings: LogConfig) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let mut log = open_with(&disk, settings).unwrap().log;
    append(&mut log, 0, &[40]);
    log.sync().unwrap();
    disk.killed()
}

#[test]
fn every_flipped_bit_of_a_key_mark_is_corruption() {
    let intact = one_synced_record(encrypted(512));
    for bit in HEADER_BYTES as usize * 8..KEY_MARK_END as usize * 8 {
        let disk = intact.killed();
        let mut bytes = disk.content(&segment_name(1));
        bytes[bit / 8] ^= 1 << (bit % 8);
        disk.set_content(&segment_name(1), &bytes);
        let error = open_with(&disk, encrypted(512)).err().unwrap();
        assert!(matches!(error, LogError::Corrupt(_)), "bit {bit}: {error}");
    }
}

#[test]
fn log_of_another_key_is_refused_unchanged_and_is_not_corruption() {
    let other = NodeKey::from_bytes([2; 32]);
    for (written_with, key) in [
        (Some(KEY), Some(other)),
        (Some(KEY), None),
        (None, Some(KEY)),
    ] {
        let disk = one_synced_record(LogConfig {
            key: written_with,
            ..encrypted(512)
        });
        let operations = disk.operations();
        let settings = LogConfig {
            key,
            ..config(512, CorruptionPolicy::Skip)
        };
        let error = open_with(&disk, settings).err().unwrap();
        assert!(matches!(error, LogError::OtherKey { .. }), "{error}");
        assert_eq!(disk.operations(), operations);
    }
}
