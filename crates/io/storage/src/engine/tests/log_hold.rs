//! Tests of the commit log's support for the archive.

use super::*;
use quorate_engine::LogRecord;

fn read_all(engine: &DiskEngine, mut from: u64) -> Option<Vec<LogRecord>> {
    let mut records = Vec::new();
    loop {
        let page = block_on(engine.read_log(from)).unwrap()?;
        from = page.records.last().map_or(from, |(_, after)| *after);
        records.extend(page.records.into_iter().map(|(record, _)| record));
        if page.is_last {
            return Some(records);
        }
    }
}

#[test]
fn a_held_log_survives_flushes_and_restarts_but_not_a_full_disk() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    (config.log.is_held, config.disk_free_bytes_min) = (true, Some(1 << 20));
    let (engine, _) = DiskEngine::open(config.clone(), &[schema(1, 0)]).unwrap();
    let from = block_on(engine.log_catalog("schema".into())).unwrap();
    let mut expected = vec![LogRecord::Catalog("schema".into())];
    for row in 0..40 {
        let mutation = insert(
            1,
            b"k",
            row,
            &vec![7; config.log.segment_bytes as usize / 8],
            1,
        );
        expected.push(LogRecord::Mutation(mutation.bytes().clone()));
        apply(&engine, mutation);
    }
    block_on(engine.close()).unwrap();
    drop(engine);

    let (engine, report) = DiskEngine::open(config.clone(), &[schema(1, 0)]).unwrap();
    assert_eq!((report.lost_writes, report.records_replayed), (None, 0));
    let mut records = read_all(&engine, from).unwrap();
    assert!(matches!(
        records[..],
        [LogRecord::Clock(_), .., LogRecord::Clock(_)]
    ));
    records.retain(|record| !matches!(record, LogRecord::Clock(_)));
    assert!(records == expected);
    drop(engine);

    config.disk_free_bytes_min = Some(1 << 60);
    let (engine, _) = DiskEngine::open(config, &[schema(1, 0)]).unwrap();
    trim(&engine.inner.state, &engine.inner.writer).unwrap();
    assert!(read_all(&engine, from).is_none());
}
