//! Tests of segments, bodies, expiry and the cache of published IDs.

use super::*;

/// Returns bytes that do not compress.
fn noise(seed: u64, bytes: u64) -> Vec<u8> {
    (0..bytes / 8)
        .flat_map(|index| hash_of((seed, index)).to_be_bytes())
        .collect()
}

#[test]
fn large_batch_is_split_into_segments_and_parts_that_read_back() {
    let batch = batch_of(
        (0..)
            .zip([150_000, 140_000, 650_000, 8, 8])
            .map(|(id, bytes)| change(id, 1, &noise(id, bytes))),
    );
    let mut log = Log::default();
    log.publish(
        &batch,
        AppendContext {
            now_micros: 100,
            ..CONTEXT
        },
    );
    let segments = log.segments_after(0);
    let shapes: Vec<_> = segments
        .iter()
        .map(|it| (it.start.offset..it.end.offset, it.parts))
        .collect();
    assert_eq!(shapes, [(0..2, 3), (2..3, 7), (3..5, 0)]);
    let records: Vec<_> = segments
        .iter()
        .flat_map(|segment| log.records(segment, 0))
        .collect();
    assert!(
        records
            .iter()
            .map(|it| (it.id, it.change.to_bytes()))
            .eq(batch.changes)
    );
    assert!(
        records
            .iter()
            .map(|it| (it.end.offset, it.end.time))
            .eq((1..=5).zip(100..))
    );
    assert_eq!(log.head().end, records[4].end);
}

#[test]
fn bodies_and_ids_without_a_watermark_outlive_their_segment_and_the_head_never_expires() {
    let batch = batch_of([change(1, 1, &noise(1, 8_000))]);
    let mut log = Log::default();
    let head = log.publish(&batch, CONTEXT).unwrap().head;
    let segment = log.segments_after(0).remove(0);
    log.now_secs = CONTEXT.ttl_secs + 1;
    assert_eq!(log.segments_after(0).len(), 1);
    log.now_secs += 20;
    assert_eq!(log.segments_after(0), []);
    assert_eq!(log.records(&segment, 0).len(), 1);
    assert_eq!(log.publish(&batch, CONTEXT), None);
    log.now_secs = 1 << 30;
    assert_eq!(log.values(STREAM, Slice::hidden()), [head.to_bytes()]);
    assert!(log.values(segment.body, Slice::hidden()).is_empty());
}

#[test]
fn idle_stream_appends_only_for_a_waiting_consumer_or_a_truncation() {
    let (mut log, mut batch) = (Log::default(), Batch::default());
    assert_eq!(log.publish(&batch, CONTEXT), None);
    let truncated = AppendContext {
        truncated: Epoch(4),
        now_micros: 50,
        ..CONTEXT
    };
    log.publish(&batch, truncated);
    assert_eq!(log.publish(&batch, truncated), None);
    batch.wants_head = true;
    for horizon in [40, 30] {
        batch.horizon.micros = horizon;
        log.publish(&batch, CONTEXT);
    }
    let truncation = Truncation {
        epoch: Epoch(4),
        time: 50,
    };
    assert_eq!(
        log.head(),
        Head {
            time: 52,
            horizon: 40,
            truncation,
            ..Head::default()
        }
    );
    assert_eq!(log.segments_after(0), []);
}

#[test]
fn ids_are_read_only_for_seconds_that_have_left_the_cache() {
    let (mut log, mut appender) = (Log::default(), Appender::default());
    let batch_at = |seconds: &[u64]| {
        let mut batch = batch_of(seconds.iter().map(|second| change(second * SECOND, 1, b"")));
        batch.horizon.micros = seconds.last().unwrap() * SECOND + 1;
        batch
    };
    for second in 1..=20 {
        let batch = batch_at(&[second]);
        assert!(appender.clone().missing_seconds(&batch).is_empty());
        let append = log.plan(&mut appender, &batch, CONTEXT).unwrap();
        assert!(log.swap(&append));
        appender.on_applied(append);
    }
    let late = batch_at(&[2, 19, 21]);
    assert_eq!(appender.clone().missing_seconds(&late), [2]);
    assert_eq!(
        log.plan(&mut appender, &late, CONTEXT).unwrap().ids,
        [ChangeId::first_at(21 * SECOND)]
    );
}

#[test]
fn segment_locates_offsets_and_times_and_rejects_a_cut_body() {
    let mut log = Log::default();
    for (now_micros, ids) in [(10, 0..1), (100, 1..4)] {
        log.publish(
            &batch_of(ids.map(|id| change(id, 1, b"key"))),
            AppendContext {
                now_micros,
                ..CONTEXT
            },
        );
    }
    let mut segment = log.segments_after(10).remove(0);
    assert_eq!(
        [0, 1, 2, 4, 5].map(|offset| Some(segment.place_at(offset)?.time)),
        [None, Some(10), Some(100), Some(102), None]
    );
    assert_eq!(
        [0, 100, 101, 102, 103, u64::MAX].map(|time| segment.place_before(time).offset),
        [1, 1, 2, 3, 4, 4]
    );
    for length in 0..segment.body.len() {
        assert_eq!(
            segment.records(&segment.body[..length], 0),
            None,
            "{length}"
        );
    }
    segment.end.offset += 1;
    assert_eq!(segment.records(&segment.body, 0), None);
}

#[test]
fn horizon_of_a_wrong_clock_is_withdrawn() {
    let mut log = Log::default();
    for (now_secs, horizon_secs) in [(3_600, 3_600), (10, 10), (9, 10)] {
        let mut batch = batch_of([change(now_secs, 1, b"k")]);
        batch.horizon = ChangeId::first_at(now_secs * SECOND);
        log.publish(
            &batch,
            AppendContext {
                now_micros: now_secs * SECOND,
                ..CONTEXT
            },
        );
        assert_eq!(log.head().horizon, horizon_secs * SECOND);
        assert!(log.head().as_of(10 * SECOND).horizon <= 10 * SECOND);
    }
}

/// **CF7**.
#[test]
fn ids_are_kept_until_the_watermark_passes_their_append() {
    let context = |now_micros, watermark| AppendContext {
        now_micros,
        id_watermark: Some(watermark),
        ..CONTEXT
    };
    let [first, second] = [1, 2].map(|micros| batch_of([change(micros, 1, b"k")]));
    let mut log = Log::default();
    log.publish(&first, context(10, 0));
    log.publish(&second, context(20, 0));
    log.now_secs = 1 << 30;
    let mut idle = Batch::default();
    idle.wants_head = true;
    // The first watermark is in the future, and the last one precedes the second append.
    for (watermark, rows) in [(99, 3), (10, 3), (20, 2)] {
        assert_eq!(log.publish(&first, context(30, watermark)), None);
        let append = log.publish(&idle, context(30, watermark)).unwrap();
        assert_eq!(log.head(), append.head);
        assert_eq!(log.values(STREAM, Slice::hidden()).len(), rows);
    }
    assert_eq!(log.publish(&second, context(40, 20)), None);
}

#[test]
fn retry_skips_the_parts_that_are_stored_and_later_overwrites_them() {
    let (mut log, mut appender) = (Log::default(), Appender::default());
    let large = change(5, 1, &noise(5, 300_000));
    let alone = batch_of([large.clone()]);
    let failed = log.plan(&mut appender, &alone, CONTEXT).unwrap();
    assert_eq!(failed.bodies.len(), 4);
    let stored = &failed.bodies[..3];
    for (key, part) in stored {
        log.write(key.clone(), vec![part.clone()]);
    }
    appender.on_stored(stored, CONTEXT);
    appender.on_failed(&alone);

    let batch = batch_of([change(1, 1, b"late"), large.clone()]);
    let at = |secs| AppendContext {
        now_micros: secs * SECOND,
        ..CONTEXT
    };
    let rows = |parts: &[(Bytes, Entry)]| -> Vec<(Bytes, Bytes)> {
        let row = |(key, part): &(Bytes, Entry)| (key.clone(), part.suffix.clone());
        parts.iter().map(row).collect()
    };
    let late = log.plan(&mut appender, &batch, at(60)).unwrap();
    assert_eq!(rows(&late.bodies), rows(&failed.bodies));
    let prompt = log.plan(&mut appender, &batch, at(9)).unwrap();
    assert_eq!(rows(&prompt.bodies), rows(&failed.bodies[3..]));

    assert!(log.swap(&prompt));
    log.now_secs = 9 + CONTEXT.ttl_secs + 14;
    let segment = log.segments_after(0).pop().unwrap();
    assert_eq!(log.records(&segment, 0)[0].change.to_bytes(), large.1);
}
