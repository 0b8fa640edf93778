//! The log position goes back, and opening reports a loss, only if writes may be missing.

use super::*;

#[test]
fn the_log_position_survives_crashes_trimming_and_dropped_tables() {
    let dir = temp_dir();
    let mut position = 0;
    for round in 0..8 {
        let (engine, _) = open(dir.path(), &[schema(1, 0)]);
        assert_eq!(engine.lost_writes(), None);
        assert!(engine.log_position() >= position, "round {round}");
        let before = engine.log_position();
        if round % 4 != 3 {
            // More than one segment.
            for c in 0..12 {
                apply(&engine, insert(1, b"k", c, &vec![7; 100_000], 1));
            }
            assert!(engine.log_position() > before);
        }
        position = engine.log_position();
        if round % 4 == 2 {
            block_on(engine.set_tables(Vec::new())).unwrap();
        }
        if round % 4 != 0 {
            block_on(engine.close()).unwrap();
        }
    }
}

#[test]
fn a_missing_log_is_reported_even_if_nothing_was_flushed() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 1, b"v", 1));
    let position = engine.log_position();
    drop(engine);
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    assert!(engine.lost_writes().is_some());
    assert!(engine.log_position() < position);
    drop(engine);

    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    assert!(
        engine.lost_writes().is_some(),
        "a restart must not hide the loss"
    );
    block_on(engine.clear_lost_writes()).unwrap();
    drop(engine);
    assert_eq!(open(dir.path(), &[schema(1, 0)]).0.lost_writes(), None);
}
