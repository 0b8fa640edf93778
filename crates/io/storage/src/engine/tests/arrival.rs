//! Tests that the engine hands back the writes that may have lost to newer data.

use super::*;
use quorate_data::key::ONLY_ROW_SUFFIX;

#[test]
fn only_writes_older_than_competing_data_are_handed_back() {
    let directory = temp_dir();
    let (engine, _) = open(directory.path(), &[schema(1, 60)]);
    let row = || Bytes::from_static(&ONLY_ROW_SUFFIX);
    for (suffix, timestamp, may_lose) in [
        (row(), 10, false),
        (row(), 10, false),
        (row(), 9, true),
        (row_suffix(&clustering(1)), 5, false),
        (static_suffix(), 8, false),
        (static_suffix(), 7, true),
        (header_suffix(), 9, true),
        (header_suffix(), 20, false),
        (row(), 19, true),
        (static_suffix(), 19, true),
        (row(), 21, false),
    ] {
        let content = if suffix == header_suffix() {
            let deletion = Some(Tombstone {
                deleted_at: timestamp,
                local_deletion_secs: 1,
            });
            Row {
                deletion,
                ..Row::default()
            }
        } else {
            live_row(b"v", timestamp)
        };
        let mut write = mutation(1, b"k");
        write.insert(suffix.clone(), &content);
        let (sender, receiver) = mpsc::channel();
        engine.apply_with_callback(write.into(), move |result, suspect| {
            sender.send((result.is_ok(), suspect.is_some())).unwrap();
        });
        assert_eq!(
            receiver.recv_timeout(HANG_LIMIT),
            Ok((true, may_lose)),
            "{suffix:?} at {timestamp}"
        );
    }
}
