//! Tests the compression and compaction of tables with large values.

use super::*;
use quorate_random::Random;

const VALUE_BYTES: usize = 32 << 10;

#[test]
fn compression_resumes_after_incompressible_values() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let noise = Random::new(1).bytes(VALUE_BYTES);
    let zeros = vec![0; VALUE_BYTES];
    let value_of = |c: i32| if c < 40 { &noise } else { &zeros };
    for first in (0..160).step_by(10) {
        let mut rows = mutation(1, b"k");
        for c in first..first + 10 {
            rows.insert(row_suffix(&clustering(c)), &live_row(value_of(c), 1));
        }
        apply(&engine, rows.into());
    }
    block_on(engine.flush(None)).unwrap();
    block_on(engine.compact(table_id(1))).unwrap();
    let files = engine.inner.state.db.live_files().unwrap();
    let bytes: usize = files.iter().map(|file| file.size).sum();
    assert!(bytes < 80 * VALUE_BYTES, "{bytes}");
    for c in 0..160 {
        assert!(value(&engine, 1, b"k", c).is_some_and(|stored| stored[..] == value_of(c)[..]));
    }
}
